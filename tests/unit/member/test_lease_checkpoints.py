"""Time that has passed counts across elections and restarts, and still no lease ends early."""

from dataclasses import replace
from random import Random

import pytest

from kvstore.apply.command import OperationKind
from kvstore.base.cluster_version import LEASE_CHECKPOINTS
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab
from tests.unit.member.test_read_replicas import new_cluster

LEASE = 7


def lab_with_lease(ttl_s: int, members: int = 3, version: int = LEASE_CHECKPOINTS) -> MemberLab:
    lab = new_cluster(members, version=version)
    while lab.leader().node.versions.version < version:
        lab.elapse(0.1)
    lab.grant(lab.leader(), LEASE, ttl_s)
    return lab


def left_s(lab: MemberLab, lease: int = LEASE) -> int:
    request = rpc_pb2.LeaseTimeToLiveRequest(ID=lease)
    path = "Lease/LeaseTimeToLive"
    response = lab.call(lab.leader(), path, request, rpc_pb2.LeaseTimeToLiveResponse)
    assert isinstance(response, rpc_pb2.LeaseTimeToLiveResponse), response
    return response.TTL


def restart_all(lab: MemberLab, down_s: float = 0.0) -> None:
    for machine in lab.machines:
        machine.cut_power()
    lab.elapse(down_s)
    for machine in lab.machines:
        machine.start()


def test_a_new_leader_goes_on_with_the_remaining_time() -> None:
    lab = lab_with_lease(600)
    lab.elapse(10)
    lab.leader().kill()
    assert 589 <= left_s(lab) <= 591


def test_an_outage_does_not_count() -> None:
    lab = lab_with_lease(20)
    lab.elapse(10)
    restart_all(lab, down_s=60)
    assert 9 <= left_s(lab) <= 11


def test_a_leader_without_a_quorum_logs_no_time() -> None:
    lab = lab_with_lease(20)
    former = lab.leader()
    lab.elapse(0.9)
    before = former.node.member.consensus.last_index
    for machine in lab.machines:
        if machine is not former:
            machine.pause(5)
    lab.elapse(3)
    assert former.node.member.consensus.last_index == before


def test_an_acknowledged_renewal_survives_a_power_cut() -> None:
    lab = lab_with_lease(10)
    lab.elapse(8)
    for machine in lab.machines:
        machine.hold_disk(0.2)
    assert lab.renew(lab.follower(), LEASE) == 10
    restart_all(lab)
    assert left_s(lab) == 10


def test_a_new_leader_waits_for_the_entries_of_earlier_terms() -> None:
    lab = lab_with_lease(10)
    lab.leader().kill()
    while not any(machine.is_alive and machine.leads for machine in lab.machines):
        lab.elapse(0.0005)
    node = lab.leader().node
    assert node.member.machine.applied.term < node.member.consensus.term
    node.keeper._settle()  # as after the first part of a long log
    assert not node.member.machine.lessor.is_primary


def test_a_holder_that_renews_on_time_causes_no_entries() -> None:
    lab = lab_with_lease(4)
    indexes = set()
    for _ in range(4):
        lab.elapse(2)
        assert lab.renew(lab.follower(), LEASE) == 4
        indexes.add(lab.leader().node.member.consensus.last_index)
    assert len(indexes) == 1


def test_a_holder_that_is_on_time_has_its_whole_ttl_to_find_the_new_leader() -> None:
    lab = lab_with_lease(10)
    lab.elapse(4)
    lab.leader().kill()
    assert left_s(lab) == 10


def test_a_holder_keeps_its_lease_on_a_full_disk() -> None:
    lab = lab_with_lease(9, members=1)
    alone = lab.leader()
    lab.elapse(2.5)
    alone.fill_disk()
    for _ in range(6):
        assert lab.renew(alone, LEASE) == 6
        lab.elapse(3)
    alone.free_disk()
    lab.elapse(1)
    assert lab.renew(alone, LEASE) == 9


def test_a_renewal_on_a_full_disk_promises_only_what_a_restart_keeps() -> None:
    lab = lab_with_lease(20, members=1)
    lab.elapse(10)
    lab.leader().fill_disk()
    promised_s = lab.renew(lab.leader(), LEASE)
    restart_all(lab)
    assert 0 < promised_s <= left_s(lab)


def test_checkpoints_wait_for_their_cluster_version() -> None:
    lab = lab_with_lease(20, version=LEASE_CHECKPOINTS - 1)
    lab.elapse(8)
    lab.leader().kill()
    assert left_s(lab) == 20
    assert OperationKind.LEASE_CHECKPOINT not in lab.oracle.first_use


def test_a_renewal_at_a_leader_that_resigns_is_served_by_its_successor() -> None:
    lab = lab_with_lease(10)
    lab.elapse(2)
    former = lab.leader()
    former.node.member.consensus.transfer_leadership()
    assert lab.renew(former, LEASE) == 10


def embed(machine: Machine, opened_at_ms: int = 0) -> int:
    member = machine.node.member
    opened_at_ms = opened_at_ms or int(1000 * member.clock.unix())
    member.config = replace(member.config, opened_at_ms=opened_at_ms)
    return opened_at_ms


@pytest.mark.parametrize(("was_closed", "expected_s"), [(True, 39), (False, 60)])
def test_a_lone_node_counts_its_downtime_only_if_it_was_closed(was_closed, expected_s) -> None:
    lab = lab_with_lease(60, members=1)
    (alone,) = lab.machines
    restart_all(lab)
    opened_at_ms = embed(alone)
    lab.elapse(10)
    assert lab.renew(alone, LEASE) == 60
    lab.elapse(0.01)
    restart_all(lab, down_s=20)
    embed(alone, 0 if was_closed else opened_at_ms)
    assert left_s(lab) == expected_s


def test_a_full_lone_node_promises_only_what_it_keeps_when_it_is_closed() -> None:
    lab = lab_with_lease(20, members=1)
    (alone,) = lab.machines
    restart_all(lab)
    embed(alone)
    lab.elapse(1)
    alone.fill_disk()
    for _ in range(3):
        lab.elapse(4)
        promised_s = lab.renew(alone, LEASE)
    renewed_at = lab.sim.now
    restart_all(lab, down_s=1)
    embed(alone)
    assert left_s(lab) + 1 > promised_s - (lab.sim.now - renewed_at) > 0


def test_a_mark_that_a_full_disk_has_refused_shortens_no_renewal() -> None:
    lab = lab_with_lease(2, members=1)
    lab.leader().fill_disk()
    lab.elapse(1.2)
    assert lab.renew(lab.leader(), LEASE) == 2


def test_refused_checkpoints_move_no_leadership() -> None:
    lab = lab_with_lease(3600)
    lab.elapse(0.5)
    term = lab.leader().node.member.consensus.term
    for machine in lab.machines:
        machine.fill_disk()
    lab.elapse(3)
    assert lab.leader().node.member.consensus.term == term


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_frequent_elections_end_an_abandoned_lease_and_no_other(seed: int) -> None:
    rng, lab = Random(seed), lab_with_lease(30)
    began, served_s, living = lab.sim.now, 0.0, LEASE + 1
    lab.grant(lab.leader(), living, 5)
    while left_s(lab) >= 0:
        assert served_s < 45
        term_s = rng.uniform(2, 4.5)
        lab.elapse(term_s)
        served_s += term_s
        assert lab.renew(lab.follower(), living) == 5
        if rng.random() < 0.3:
            restart_all(lab, down_s=rng.uniform(0, 10))
        else:
            leader = lab.leader()
            leader.kill()
            leader.start()
    assert lab.sim.now - began >= 30
