"""A leader whose disk hangs resigns. Disks that are merely slow cause no election."""

import logging

import pytest

from kvstore.base.ids import LogIndex
from kvstore.base.limits import MIB
from kvstore.raft.consensus import EntryKind
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult
from tests.support.simulated.member_lab import ELECTION_S, MemberLab

HANGS_S = 60.0
PUT = rpc_pb2.PutRequest(key=b"k", value=b"stuck")


def settled(members: int = 3) -> MemberLab:
    lab = MemberLab(members)
    lab.put(lab.leader(), b"k", b"first")
    lab.elapse(1.0)
    return lab


def hang(lab: MemberLab, leader: Machine) -> list[CallResult]:
    """Hang the leader's next sync; return the list that gets the response to its put."""
    results: list[CallResult] = []
    leader.hold_disk(HANGS_S)
    lab.submit(leader, "KV/Put", PUT, results)
    return results


def readiness(lab: MemberLab, machine: Machine) -> list[str]:
    """Return the failing checks of `/readyz`, all of which must finish promptly."""
    results: list[list[str]] = []
    checks = HealthChecks(machine.node.member)
    checks.run("readyz", checks.names["readyz"], lambda lines, has_failed: results.append(lines))
    lab.elapse(0.05)
    (lines,) = results
    return [line for line in lines if line.startswith("[-]")]


def test_without_a_quorum_readiness_fails_at_once() -> None:
    lab = settled(3)
    last, *others = lab.machines
    for machine in others:
        machine.pause(HANGS_S)
    lab.elapse(7 * ELECTION_S)
    assert readiness(lab, last) == ["[-]linearizable_read failed: etcdserver: no leader\n"]


@pytest.mark.parametrize("members", [3, 5])
def test_a_leader_whose_sync_hangs_is_replaced_within_two_election_timeouts(
    members: int, caplog: pytest.LogCaptureFixture
) -> None:
    lab = settled(members)
    former = lab.leader()
    with caplog.at_level(logging.ERROR):
        hang(lab, former)
        lab.elapse(2 * ELECTION_S)

    (successor,) = [machine for machine in lab.machines if machine.leads]
    assert successor is not former
    lab.put(successor, b"k", b"goes on")
    (failed,) = readiness(lab, former)
    assert "a sync of the log has not returned" in failed
    (record,) = caplog.records
    assert record.message.startswith("giving up leadership: a sync of the log hangs")


def test_a_stalled_member_saves_no_term_and_follows_again_afterwards() -> None:
    """Saving a term would block the loop behind the sync, and with it probes and reads."""
    lab = settled()
    former = lab.leader()
    term = former.journal.term
    hang(lab, former)
    lab.elapse(2 * ELECTION_S)
    successor = lab.leader()
    successor.kill()
    lab.elapse(10 * ELECTION_S)
    assert (former.journal.term, former.leads) == (term, False)

    former.hold_disk(0.0)
    lab.elapse(10 * ELECTION_S)

    lab.put(former, b"k", b"back")
    assert readiness(lab, former) == []


def test_a_hung_sync_without_an_entry_is_detected_too() -> None:
    lab = settled()
    former = lab.leader()
    consensus = former.node.member.consensus
    former.hold_disk(HANGS_S)
    consensus.compact(consensus.applied_index)

    lab.elapse(2 * ELECTION_S)

    assert not former.leads
    lab.put(lab.leader(), b"k", b"goes on")


def test_a_stalled_leader_stays_and_serves_reads_until_its_peers_are_a_quorum() -> None:
    lab = settled()
    former, away = lab.leader(), lab.follower()
    away.kill()
    hang(lab, former)
    lab.elapse(20 * ELECTION_S)
    assert former.leads
    assert lab.value(former, b"k") == b"first"
    assert readiness(lab, former) == []

    away.restart()
    lab.elapse(4 * ELECTION_S)

    assert not former.leads
    lab.put(lab.leader(), b"k", b"goes on")


@pytest.mark.parametrize("members", [1, 2, 3])
def test_disks_that_are_all_slow_cause_no_election_and_no_extra_entry(members: int) -> None:
    lab = settled(members)
    leader = lab.leader()
    consensus = leader.node.member.consensus
    term, first = consensus.term, LogIndex(consensus.last_index + 1)

    for _ in range(5):
        for machine in lab.machines:
            machine.hold_disk((3 if machine is leader else 2.2) * ELECTION_S)
        results: list[CallResult] = []
        lab.submit(leader, "KV/Put", PUT, results)
        lab.elapse(2.5 * ELECTION_S)
        assert readiness(lab, leader) == []
        lab.elapse(ELECTION_S)
        assert [type(result) for result in results] == [bytes]

    assert consensus.term == term
    if members > 1:  # a single member has trimmed these entries, and has no peers to probe
        entries = leader.journal.batch(first, MIB, upto=consensus.last_index)
        assert {entry.kind for entry in entries} == {EntryKind.COMMAND}
