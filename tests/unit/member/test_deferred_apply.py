"""A follower defers and batches applies, which no client can observe."""

from kvstore.apply.command import OperationKind
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult
from tests.support.fast_paths import needs_fast_paths
from tests.support.simulated.member_lab import MemberLab

BETWEEN_TICKS_S = 0.004
"""Long enough for a follower to learn the commit index, and much shorter than a tick."""


def unapplied(follower: Machine) -> int:
    consensus = follower.node.member.consensus
    return consensus.commit_index - consensus.applied_index


def commits(follower: Machine) -> int:
    return sum(follower.node.member.metrics.backend_commit.counts)


def put_until_unapplied(lab: MemberLab, follower: Machine) -> bytes:
    """Put until the follower has deferred an entry; return the last value."""
    for number in range(100):
        value = b"%d" % number
        lab.put(lab.leader(), b"k", value)
        lab.elapse(BETWEEN_TICKS_S)
        if unapplied(follower):
            return value
    raise AssertionError("every entry was applied immediately")


@needs_fast_paths
def test_deferred_entries_share_a_transaction() -> None:
    lab = MemberLab()
    follower = lab.follower()
    lab.put(lab.leader(), b"k", b"first")
    before, applied = commits(follower), follower.node.member.consensus.applied_index

    for number in range(40):
        lab.put(lab.leader(), b"k", b"%d" % number)
    lab.elapse(1.0)

    entries = follower.node.member.consensus.applied_index - applied
    assert entries >= 40
    assert commits(follower) - before <= entries / 2
    assert unapplied(follower) == 0


def test_a_leader_has_applied_a_put_when_it_responds() -> None:
    lab = MemberLab()
    leader = lab.leader()
    member = leader.node.member
    before = member.machine.store.revision
    revisions: list[int] = []
    for number in range(20):
        put = rpc_pb2.PutRequest(key=b"k", value=b"%d" % number).SerializeToString()
        member.propose(
            OperationKind.SIMPLE_PUT, put, lambda _: revisions.append(member.machine.store.revision)
        )
        lab.elapse(0.01)

    assert revisions == list(range(before + 1, before + 21))


@needs_fast_paths
def test_a_serializable_read_sees_deferred_entries() -> None:
    lab = MemberLab()
    follower = lab.follower()
    last = put_until_unapplied(lab, follower)

    request = rpc_pb2.RangeRequest(key=b"k", serializable=True)
    result = lab.call(follower, "KV/Range", request, rpc_pb2.RangeResponse)

    assert isinstance(result, rpc_pb2.RangeResponse)
    assert result.kvs[0].value == last


@needs_fast_paths
def test_deferred_entries_are_applied_while_a_read_waits_for_its_round() -> None:
    lab = MemberLab()
    follower = lab.follower()
    put_until_unapplied(lab, follower)
    member = follower.node.member
    member.iterate()
    assert unapplied(follower)

    results: list[object] = []
    member.read(results.append)
    member.iterate()

    assert (unapplied(follower), results) == (0, [])


@needs_fast_paths
def test_a_watch_starts_after_deferred_entries() -> None:
    lab = MemberLab()
    follower = lab.follower()
    put_until_unapplied(lab, follower)

    watched = lab.watch(follower, rpc_pb2.WatchCreateRequest(key=b"k"))
    lab.elapse(1.0)

    assert watched.values == []


def test_events_do_not_wait_for_a_tick() -> None:
    lab = MemberLab()
    follower = lab.follower()
    watched = lab.watch(follower, rpc_pb2.WatchCreateRequest(key=b"k"))

    for number in range(30):
        lab.put(lab.leader(), b"k", b"%d" % number)
        lab.elapse(BETWEEN_TICKS_S)
        assert watched.values[-1] == b"%d" % number


@needs_fast_paths
def test_a_slow_fan_out_publishes_several_entries_together_without_much_delay() -> None:
    lab = MemberLab()
    leader = lab.leader()
    watched = lab.watch(leader, rpc_pb2.WatchCreateRequest(key=b"k"))
    leader.fan_out_s = 0.002
    results: list[object] = []
    for number in range(40):
        request = rpc_pb2.PutRequest(key=b"k", value=b"%d" % number)
        lab.submit(leader, "KV/Put", request, results)  # type: ignore[arg-type]
        lab.elapse(0.001)
    lab.elapse(0.02)

    assert len(results) == 40
    assert watched.values == [b"%d" % number for number in range(40)]
    assert len(watched.responses) < 25


@needs_fast_paths
def test_the_pause_after_a_slow_fan_out_ends_by_itself() -> None:
    lab = MemberLab()
    leader = lab.leader()
    watched = lab.watch(leader, rpc_pb2.WatchCreateRequest(key=b"k"))
    leader.fan_out_s = 0.004
    results: list[object] = []
    for number in range(12):
        lab.elapse(0.1 + number * 0.0037)  # a different offset from the tick each time
        for value in (b"a%d" % number, b"b%d" % number):
            lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=value), results)  # type: ignore[arg-type]
            lab.elapse(0.03)
            assert watched.values[-1] == value


def test_a_watch_created_during_a_pause_gets_no_earlier_event() -> None:
    lab = MemberLab()
    leader = lab.leader()
    first = lab.watch(leader, rpc_pb2.WatchCreateRequest(key=b"k"))
    leader.fan_out_s = 0.004
    for value in (b"starts the pause", b"buffered"):
        results: list[CallResult] = []
        lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=value), results)
        while not results:
            lab.elapse(0.0001)
    assert b"buffered" not in first.values

    second = lab.watch(leader, rpc_pb2.WatchCreateRequest(key=b"k"))
    lab.put(leader, b"k", b"last")
    lab.elapse(0.1)

    assert first.values == [b"starts the pause", b"buffered", b"last"]
    assert second.values == [b"last"]
