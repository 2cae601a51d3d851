"""Which refusals stop a member: those of a majority, or any if its data may be lost."""

from dataclasses import replace

import pytest

from kvstore.base.errors import (
    DiskEmptied,
    ForeignDataDirectory,
    HistoryAbandoned,
    MemberFailed,
    MemberRemoved,
    MemberSuperseded,
    MemberTooOld,
)
from kvstore.base.etcd_ids import restored_cluster_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.member.config import PeersConfig
from kvstore.member.repair.messages import Response, Verdict
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.history import History
from kvstore.server.lifecycle.identity import cluster_to_join
from kvstore.server.lifecycle.requester import REPAIRABLE
from kvstore.server.lifecycle.standings import FOREIGN_AFTER_S, Standings
from kvstore.simulation.machine import Machine
from kvstore.transport.session import Refusal
from tests.support.simulated.member_lab import MemberLab
from tests.support.simulated.repair_lab import RepairLab

pytestmark = pytest.mark.slow

FOREIGN = [Refusal.WRONG_CLUSTER, Refusal.ALREADY_BOOTSTRAPPED, Refusal.OTHER_BIRTH]


def running(members: int = 3) -> MemberLab:
    lab = MemberLab(members)
    lab.put(lab.leader(), b"k", b"v")
    lab.elapse(1.0)
    return lab


def refused(  # noqa: PLR0913 - keyword options
    lab: MemberLab,
    machine: Machine,
    peers: list[Machine],
    reason: Refusal,
    *,
    for_s: float = FOREIGN_AFTER_S + 2,
    every_s: float = 1.0,
) -> MemberFailed | None:
    """Have `peers` refuse `machine` again and again; return the failure that stops it."""
    refusals = Standings(machine.node.member, repairs_itself=True)
    for _ in range(int(for_s / every_s)):
        for peer in peers:
            if failure := refusals.decide(peer.id, reason):
                return failure
        lab.elapse(every_s)
    return None


def cut_off(lab: MemberLab) -> tuple[Machine, list[Machine]]:
    machine, *peers = lab.machines
    lab.isolate(machine)
    lab.elapse(0.1)
    return machine, peers


def restarted(lab: MemberLab) -> tuple[Machine, list[Machine]]:
    """Restart a member alone, with its whole log in its checkpoint."""
    machine, peers = cut_off(lab)
    machine.node.housekeeping.when_checkpointed(lambda: None)
    lab.elapse(1.0)
    machine.kill()
    machine.start()
    return machine, peers


@pytest.mark.parametrize("reason", list(Refusal))
@pytest.mark.parametrize(("members", "minority"), [(3, 1), (5, 2)])
def test_a_minority_does_not_stop_a_member(reason: Refusal, members: int, minority: int) -> None:
    lab = running(members)
    machine, peers = cut_off(lab)
    assert refused(lab, machine, peers[:minority], reason) is None


@pytest.mark.parametrize(
    ("reason", "kind"), [(Refusal.REMOVED, MemberRemoved), (Refusal.TOO_OLD, MemberTooOld)]
)
@pytest.mark.parametrize("members", [2, 3])
def test_a_member_that_can_have_no_quorum_stops_at_once(
    reason: Refusal, kind: type, members: int
) -> None:
    lab = running(members)
    machine, peers = cut_off(lab)
    assert isinstance(refused(lab, machine, peers, reason, for_s=1), kind)


@pytest.mark.parametrize("reason", FOREIGN)
def test_a_member_with_another_history_than_the_majority_stops_unrepaired(reason: Refusal) -> None:
    lab = running()
    machine, peers = cut_off(lab)
    failure = refused(lab, machine, peers, reason)
    assert isinstance(failure, ForeignDataDirectory)
    assert not isinstance(failure, REPAIRABLE)
    assert "members 2, 3" in str(failure)
    assert "move the data directory away" in str(failure)


def test_refusals_that_pass_or_pause_stop_nobody() -> None:
    lab = running()
    machine, peers = cut_off(lab)
    assert refused(lab, machine, peers, Refusal.WRONG_CLUSTER, for_s=FOREIGN_AFTER_S - 1) is None
    assert refused(lab, machine, peers, Refusal.OTHER_BIRTH, for_s=30, every_s=6) is None


@pytest.mark.parametrize("reason", [Refusal.WRONG_MEMBER, Refusal.WRONG_VERSION])
def test_a_peer_that_refuses_for_another_reason_is_not_of_another_history(reason: Refusal) -> None:
    lab = running()
    machine, (stale, other) = cut_off(lab)
    refusals = Standings(machine.node.member, repairs_itself=True)
    for _ in range(int(FOREIGN_AFTER_S) + 2):
        assert refusals.decide(other.id, reason) is None
        assert refusals.decide(stale.id, Refusal.WRONG_CLUSTER) is None
        lab.elapse(1.0)


def test_a_node_left_from_an_earlier_restore_of_the_same_file_stops_no_lone_member() -> None:
    lab = running(1)
    standings = Standings(lab.machines[0].node.member, repairs_itself=True)
    assert insisted(lab, standings, [9], Refusal.ALREADY_BOOTSTRAPPED, None) is None


def test_a_stranger_at_the_url_of_a_connected_peer_does_not_count() -> None:
    lab = running()
    machine, *peers = lab.machines
    assert refused(lab, machine, peers, Refusal.WRONG_CLUSTER) is None


def test_a_member_without_data_stops_at_the_first_refusal() -> None:
    lab = MemberLab(3)
    machine, peers = cut_off(lab)
    failure = refused(lab, machine, peers[:1], Refusal.ALREADY_BOOTSTRAPPED, for_s=1)
    assert isinstance(failure, DiskEmptied)


@pytest.mark.parametrize("reason", FOREIGN)
def test_one_refusal_does_not_stop_a_member_that_has_fetched_a_keyspace(reason: Refusal) -> None:
    lab = RepairLab()
    leader, (stale, host) = lab.leader(), lab.followers()
    lab.isolate(stale)
    host.find_damage()
    while not (host.is_alive and host.node.member.is_recovering):
        lab.elapse(0.001)
    lab.isolate(leader)
    assert refused(lab, host, [stale], reason) is None
    assert host.node.member.is_recovering
    assert isinstance(refused(lab, host, [stale, leader], reason), ForeignDataDirectory)


def test_a_starting_member_believes_a_peer_of_its_own_history_that_it_was_removed() -> None:
    lab = running()
    lab.publish()
    machine, peers = restarted(lab)
    assert isinstance(refused(lab, machine, peers[:1], Refusal.REMOVED, for_s=1), MemberRemoved)


def test_a_running_member_believes_a_peer_of_its_own_history_that_it_was_removed() -> None:
    lab = running()
    lab.publish()
    machine, peers = cut_off(lab)
    assert isinstance(refused(lab, machine, peers[:1], Refusal.REMOVED, for_s=1), MemberRemoved)


def test_a_starting_member_does_not_believe_a_peer_that_it_has_never_seen() -> None:
    lab = running()
    machine, peers = restarted(lab)
    assert refused(lab, machine, peers[:1], Refusal.REMOVED) is None


def test_an_empty_member_takes_the_id_of_the_restored_cluster_that_waits_for_it() -> None:
    derived, own = ClusterId(5), MemberId(1)
    first, second = (restored_cluster_id(derived, state) for state in (b"first", b"second"))

    def response(cluster: ClusterId, holder: MemberId = own, *, leads: bool = False) -> Response:
        return Response(
            verdict=Verdict.UNSTARTED,
            is_confirmed=leads,
            cluster_id=cluster,
            membership=Membership(),
            holder=holder,
        )

    assert cluster_to_join(derived, own, [response(first)]) == first
    assert cluster_to_join(derived, own, [response(first), response(second, leads=True)]) == second
    assert cluster_to_join(derived, own, [response(first), response(second)]) == derived
    assert cluster_to_join(derived, own, [response(first, MemberId(2))]) == derived
    assert cluster_to_join(derived, own, [response(ClusterId(6))]) == derived


def test_a_lasting_refusal_is_logged_twice_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    lab = running()
    machine, (peer, _) = cut_off(lab)
    refusals = Standings(machine.node.member, repairs_itself=True)
    for _ in range(40):
        refusals.handle(peer.id, Refusal.WRONG_CLUSTER)
        lab.elapse(1.0)
    refusals.handle(peer.id, Refusal.REMOVED)
    logged = [vars(record)["why"] for record in caplog.records if "a peer refused" in record.msg]
    assert logged == ["WRONG_CLUSTER", "WRONG_CLUSTER", "REMOVED"]


def meeting(**options):
    """Return a lab, the standings of a member that is cut off, and a peer's ID and history."""
    lab = running()
    lab.publish()
    machine, (peer, _) = cut_off(lab)
    standings = Standings(machine.node.member, repairs_itself=True, **options)
    return lab, standings, peer.id, History.of(peer.node.member, peer.birth)


def forked(history: History, voters=(1, 2, 3), *, has_leader=False) -> History:
    marks = tuple(mark._replace(token=b"\xff" * 8) for mark in history.marks.marks)
    return replace(
        history,
        marks=history.marks._replace(marks=marks),
        has_leader=has_leader,
        membership=Membership(voters=frozenset(voters)),
    )


def insisted(lab, standings, peers, refusal, history) -> MemberFailed | None:
    for _ in range(int(FOREIGN_AFTER_S) + 2):
        failures = [standings.decide(peer, refusal, history) for peer in peers]
        lab.elapse(1.0)
    return failures[-1]


def test_a_voter_that_has_forked_from_the_majority_names_both_histories_and_its_choices() -> None:
    lab, standings, _, theirs = meeting(data_dir="/my data")
    failure = insisted(lab, standings, [2, 3], None, forked(theirs))
    assert type(failure) is ForeignDataDirectory
    for part in (forked(theirs), standings.history(), "mv '/my data'", "--force-new-cluster"):
        assert str(part) in str(failure)


def test_a_member_that_is_no_voter_of_the_other_history_is_repaired() -> None:
    lab, standings, _, theirs = meeting()
    failure = insisted(lab, standings, [2, 3], None, forked(theirs, (2, 3, 4)))
    assert isinstance(failure, REPAIRABLE)


@pytest.mark.parametrize("refusal", [None, Refusal.REMOVED])
def test_one_forked_peer_prevails_only_with_a_running_cluster_that_is_no_smaller(refusal) -> None:
    lab, standings, peer, theirs = meeting()
    assert insisted(lab, standings, [peer], refusal, forked(theirs)) is None
    assert insisted(lab, standings, [peer], refusal, forked(theirs, [2], has_leader=True)) is None
    failure = insisted(lab, standings, [peer], refusal, forked(theirs, has_leader=True))
    assert isinstance(failure, HistoryAbandoned)


def test_only_a_forced_peer_with_the_known_birth_id_supersedes_a_member() -> None:
    lab, standings, peer, theirs = meeting()
    alone = Membership(voters=frozenset({2}), removed=frozenset({1, 3}))
    forced = replace(theirs, membership=alone)
    assert insisted(lab, standings, [peer], Refusal.REMOVED, replace(forced, birth=99)) is None
    stale = replace(forked(theirs), membership=alone)  # it has seen both repaired before a revert
    assert insisted(lab, standings, [peer], Refusal.REMOVED, stale) is None
    assert isinstance(standings.decide(peer, Refusal.REMOVED, forced), MemberSuperseded)


def test_a_member_waits_for_a_voter_that_is_ahead_only_while_it_is_there() -> None:
    lab, standings, peer, theirs = meeting()
    raft, own = lab.machines[0].node.member.consensus, standings.history()
    assert standings.handle(peer, None, replace(theirs, committed=99, last_index=99).encode())
    assert not raft.reaches_floor(own.last_term, own.last_index)
    lab.elapse(6.0)
    standings.tick()
    assert raft.reaches_floor(own.last_term, own.last_index)


def test_a_new_leader_drops_a_read_replica_that_was_ahead() -> None:
    lab, dropped = running(), []
    successor = lab.follower()
    standings = Standings(successor.node.member, repairs_itself=True, disconnect=dropped.append)
    assert standings.handle(9, None, replace(standings.history(), committed=99).encode())
    lab.leader().node.member.consensus.transfer_leadership(successor.id)
    lab.elapse(1.0)
    assert (successor.leads, dropped) == (True, [9])


def test_voters_yield_to_another_cluster_on_most_of_their_listed_peers() -> None:
    lab = RepairLab(5)
    machine, (first, second, *_) = cut_off(lab)
    member, listed = machine.node.member, (*first.urls, *second.urls, "http://third:2380")
    for count in (1, 3):
        peers = PeersConfig(url=machine.urls[0], listed=listed[:count])
        member.config = replace(member.config, peers=peers)
        assert refused(lab, machine, [first], Refusal.WRONG_CLUSTER) is None
    failure = refused(lab, machine, [first, second], Refusal.WRONG_CLUSTER)
    assert isinstance(failure, HistoryAbandoned)
    assert not member.consensus.reaches_floor(1000, 1000)
