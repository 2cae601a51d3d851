"""Online defragmentation, on virtual time."""

import pytest

from kvstore.base.errors import Stopped, StorageFull
from kvstore.member.maintenance.defragmentation import Pursuit, is_fragmented
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.simulated.member_lab import MemberLab

PATH = "Maintenance/Defragment"


def defragment(lab: MemberLab, machine: Machine) -> list[CallResult]:
    results: list[CallResult] = []
    lab.submit(machine, PATH, rpc_pb2.DefragmentRequest(), results)
    return results


def hash_of(lab: MemberLab, machine: Machine) -> tuple[int, int]:
    result = lab.call(
        machine, "Maintenance/HashKV", rpc_pb2.HashKVRequest(), rpc_pb2.HashKVResponse
    )
    assert isinstance(result, rpc_pb2.HashKVResponse), result
    return result.hash, result.hash_revision


def test_concurrent_writes_reach_the_copy() -> None:
    lab = MemberLab(3)
    leader = lab.leader()
    lab.put(leader, b"before", b"1")
    former = leader.node.member.machine.backend
    results = defragment(lab, leader)
    number = 0
    while not results:
        number += 1
        lab.put(leader, b"k%d" % number, b"v")
    assert isinstance(results[0], bytes), results
    assert number > 0
    assert leader.node.member.machine.backend is not former
    assert lab.value(leader, b"before") == b"1"
    assert lab.value(leader, b"k%d" % number) == b"v"
    lab.elapse(1.0)
    assert len({hash_of(lab, machine) for machine in lab.machines}) == 1


def test_a_lease_keeps_its_deadline_through_a_defragmentation_of_the_leader() -> None:
    lab = MemberLab(1)
    leader = lab.leader()
    lab.grant(leader, 7, 10)
    lab.put(leader, b"k", b"v", lease=7)
    lab.elapse(6.0)
    results = defragment(lab, leader)
    lab.elapse(1.0)
    assert isinstance(results[0], bytes)
    lab.elapse(5.0)
    assert lab.value(leader, b"k") is None


def test_a_member_is_defragmented_at_startup_only_if_that_frees_enough() -> None:
    lab = MemberLab(1)
    machine = lab.leader()
    former = machine.node.member.machine.backend
    machine.node.defragmentation.start_if_worthwhile(1)  # an in-memory keyspace has no free pages
    lab.elapse(1.0)
    assert machine.node.member.machine.backend is former
    machine.node.defragmentation.start_if_worthwhile(0)
    lab.elapse(1.0)
    assert machine.node.member.machine.backend is not former


def test_a_second_request_joins_the_first() -> None:
    lab = MemberLab(1)
    leader = lab.leader()
    first, second = defragment(lab, leader), defragment(lab, leader)
    lab.elapse(1.0)
    assert first == second == [b""]


def test_a_member_that_restarts_finds_the_keyspace_that_its_log_names() -> None:
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"1")
    defragment(lab, machine)
    lab.elapse(1.0)
    lab.put(machine, b"k", b"2")
    machine.cut_power()
    machine.start()
    assert lab.value(lab.leader(), b"k") == b"2"


def test_a_full_disk_refuses_and_changes_nothing() -> None:
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"1")
    machine.fill_disk()
    results = defragment(lab, machine)
    lab.elapse(1.0)
    assert isinstance(results[0], Status)
    assert "space exceeded" in results[0].text
    machine.free_disk()
    lab.put(machine, b"k", b"2")


def test_defragmentation_aborts_for_a_transaction_that_needs_its_space(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"1")
    backend, defragmentation = machine.node.member.machine.backend, machine.node.defragmentation

    def reserve_written() -> None:
        if not errors:
            raise StorageFull("the copy has taken the space")

    errors: list[object] = []
    monkeypatch.setattr(backend, "reserve", lambda *_, **__: None)
    monkeypatch.setattr(backend, "reserve_written", reserve_written)
    deleted: list[CallResult] = []
    lab.submit(
        machine, "KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"a", range_end=b"z"), deleted
    )
    lab.elapse(0.5)
    defragmentation.start(errors.append)
    lab.elapse(3.0)
    assert "space" in str(errors)
    assert isinstance(deleted[0], bytes)


def test_move_leader_accepts_a_member_and_refuses_an_unknown_id() -> None:
    lab = MemberLab(3)
    leader, target = lab.leader(), lab.follower()

    def move(at: Machine, to: int) -> rpc_pb2.MoveLeaderResponse | Status:
        request = rpc_pb2.MoveLeaderRequest(targetID=to)
        return lab.call(at, "Maintenance/MoveLeader", request, rpc_pb2.MoveLeaderResponse)

    refused = move(leader, 99)
    assert isinstance(refused, Status)
    assert refused.text == "etcdserver: bad leader transferee"
    refused = move(target, target.id)
    assert isinstance(refused, Status)
    assert refused.text == "etcdserver: not leader"
    assert isinstance(move(leader, leader.id), rpc_pb2.MoveLeaderResponse)
    assert isinstance(move(leader, target.id), rpc_pb2.MoveLeaderResponse)
    assert lab.leader() is target


def test_downgrades_are_validated_with_etcds_errors() -> None:
    lab = MemberLab(1)
    actions = rpc_pb2.DowngradeRequest

    def downgrade(version: str, action: int = actions.VALIDATE) -> str:
        request = rpc_pb2.DowngradeRequest(action=action, version=version)  # type: ignore[arg-type]
        result = lab.call(lab.leader(), "Maintenance/Downgrade", request, rpc_pb2.DowngradeResponse)
        return result.text if isinstance(result, Status) else result.version

    assert downgrade("3.6") == downgrade("3.6.0") == "3.7"
    assert downgrade("x") == "etcdserver: wrong downgrade target version format"
    assert downgrade("3.5") == "etcdserver: invalid downgrade target version"
    assert downgrade("", actions.CANCEL) == "3.7"


@pytest.mark.parametrize(
    ("size", "live", "is_due"), [(300, 100, True), (299, 100, False), (64, 1, False), (65, 1, True)]
)
def test_only_a_mostly_unused_file_is_defragmented_automatically(size, live, is_due) -> None:
    assert is_fragmented(size, live, free_bytes_min=64) == is_due


@pytest.mark.parametrize("method", ["reserve", "reserve_written"])
def test_a_copy_without_space_for_concurrent_writes_is_removed(method, monkeypatch) -> None:
    lab = MemberLab(1)
    machine = lab.leader()
    former, make_copy = machine.node.member.machine.backend, machine.keyspaces.copy

    def refuse(*_, **__):
        raise StorageFull("no space for the copy")

    def copy_without_space(*arguments):
        copy = make_copy(*arguments)
        monkeypatch.setattr(copy, "reserve", lambda *_, **__: None)
        monkeypatch.setattr(copy, method, refuse)
        return copy

    monkeypatch.setattr(machine.keyspaces, "copy", copy_without_space)
    results = defragment(lab, machine)
    while not results:
        lab.put(machine, b"k", b"v")
    lab.elapse(1.0)
    assert "space exceeded" in results[0].text
    assert machine.node.member.machine.backend is former
    assert len(machine.keyspaces.generations()) == 1
    assert lab.value(machine, b"k") == b"v"


@pytest.mark.parametrize(("cost", "share_max"), [(0.5, 1), (1, 2), (5, 11)])
def test_a_copy_takes_as_much_of_the_loop_as_it_needs_to_catch_up(cost, share_max) -> None:
    """While the copy applies 100 entries, the member applies `cost` times as many per share."""
    pursuit, lag = Pursuit(), 2000
    for _ in range(200):
        lag = max(lag + round(100 * cost / pursuit.share) - 100, 0)
        pursuit.note(lag)
        assert pursuit.share <= share_max
        if not lag:
            break
    assert not lag


def test_the_source_has_a_reader_while_it_is_copied() -> None:
    lab = MemberLab(1)
    node = lab.leader().node
    node.defragmentation.start(lambda _: None)
    assert node.member.keyspace.readers == 1
    lab.elapse(1.0)
    assert node.member.keyspace.readers == 0


def test_a_stop_ends_a_running_copy(monkeypatch):
    lab = MemberLab(1)
    machine = lab.leader()
    steps = []

    def copy(_source, _generation, proceed):
        for step in range(3):
            proceed()
            steps.append(step)
            machine.node.stop()

    monkeypatch.setattr(machine.keyspaces, "copy", copy)
    defragment(lab, machine)
    with pytest.raises(Stopped):
        lab.elapse(0.5)
    assert steps == [0]
