"""No write is acknowledged or visible before it is durable. Fatal errors stop the member."""

import pytest

from kvstore.apply import StateMachine
from kvstore.apply.state_machine import ApplyTxn
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import KEYS
from kvstore.base.errors import MemberFailed
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.fast_paths import needs_fast_paths
from tests.support.simulated.member_lab import MemberLab

HELD_S = 3.0
PUT = rpc_pb2.PutRequest(key=b"k", value=b"new")


def local_value(lab: MemberLab, machine: Machine) -> bytes | None:
    """Return this member's local value, by a serializable read."""
    request = rpc_pb2.RangeRequest(key=b"k", serializable=True)
    result = lab.call(machine, "KV/Range", request, rpc_pb2.RangeResponse)
    assert isinstance(result, rpc_pb2.RangeResponse)
    return result.kvs[0].value if result.kvs else None


def test_a_single_member_neither_acknowledges_nor_shows_a_write_before_it_is_durable() -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    lab.put(alone, b"k", b"old")
    watched = lab.watch(alone, rpc_pb2.WatchCreateRequest(key=b"k"))
    lab.put(alone, b"other", b"1")
    alone.hold_disk(HELD_S)
    results: list[CallResult] = []
    lab.submit(alone, "KV/Put", PUT, results)
    lab.elapse(HELD_S - 0.5)
    assert (results, watched.values) == ([], [])
    assert local_value(lab, alone) == b"old"
    assert lab.value(alone, b"k") == b"old"
    lab.elapse(1.0)
    assert len(results) == 1
    assert watched.values == [b"new"]


def test_a_follower_shows_no_write_before_it_is_durable_locally() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    lab.put(leader, b"k", b"old")
    lab.elapse(1.0)
    watched = lab.watch(follower, rpc_pb2.WatchCreateRequest(key=b"k"))
    follower.hold_disk(HELD_S)
    lab.put(leader, b"k", b"new")
    lab.elapse(HELD_S - 1.0)
    assert local_value(lab, leader) == b"new", "the others continue"
    assert watched.values == []
    assert local_value(lab, follower) == b"old"
    lab.elapse(2.0)
    assert watched.values == [b"new"]


def test_a_failed_sync_stops_the_member_and_acknowledges_no_write() -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    lab.put(alone, b"k", b"old")
    alone.fail_syncs()
    results: list[CallResult] = []
    lab.submit(alone, "KV/Put", PUT, results)
    lab.elapse(0.1)
    assert alone.node.member.failure is not None
    assert lab.oracle.counts["member stopped by its disk"] == 1
    (result,) = results
    assert isinstance(result, Status)


@needs_fast_paths
def test_an_exception_in_apply_stops_the_member_and_discards_the_entrys_changes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    machine: StateMachine = alone.node.member.machine
    commit = ApplyTxn.commit

    def fail(txn: ApplyTxn) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(ApplyTxn, "commit", fail)
    lab.submit(alone, "KV/Put", PUT, [])
    with pytest.raises(ZeroDivisionError):  # a machine re-raises unexpected errors
        lab.elapse(0.1)
    assert isinstance(alone.node.member.failure, ZeroDivisionError)
    monkeypatch.setattr(ApplyTxn, "commit", commit)
    lab.elapse(1.0)
    assert machine.applied.index < alone.node.member.consensus.commit_index
    with pytest.raises(MemberFailed):
        machine.backend.begin_read()  # a partial transaction is never visible
    assert isinstance(machine.backend, MemoryBackend)
    machine.backend.crash()  # the state after a restart
    assert machine.backend.begin_read().get(KEYS, b"k") is None


def test_requests_that_arrive_during_a_sync_share_one_entry() -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    lab.put(alone, b"k", b"old")
    lab.elapse(1.5)  # until the put's timestamp is recorded
    before = alone.node.member.consensus.last_index
    alone.hold_disk(HELD_S)
    results: list[CallResult] = []
    for _ in range(3):
        lab.submit(alone, "KV/Put", PUT, results)
        lab.elapse(0.1)
    assert alone.node.member.consensus.last_index == before + 1
    while len(results) < 3:
        lab.elapse(0.001)
    assert alone.node.member.consensus.last_index == before + 2


def test_a_follower_with_a_blocked_disk_serves_its_earlier_durable_state() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    lab.put(leader, b"k", b"old")
    follower.hold_disk(HELD_S)
    lab.put(leader, b"k", b"new")
    lab.elapse(0.2)
    assert local_value(lab, follower) == b"old"
