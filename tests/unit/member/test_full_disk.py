import pytest

from kvstore.apply.command import OperationKind
from kvstore.base.errors import SpaceExceeded
from kvstore.base.limits import Limits
from kvstore.simulation.fakes.host import SimBackend
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.simulated.member_lab import MemberLab


def test_a_member_without_space_to_apply_waits_without_spinning() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    follower.fill_disk()
    lab.put(leader, b"k", b"v")
    before = lab.sim.events_run
    lab.elapse(1.0)
    assert lab.sim.events_run - before < 1000
    assert follower.node.member.machine.store.revision == 1


def test_a_member_resumes_applying_once_there_is_space() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    follower.fill_disk()
    lab.put(leader, b"k", b"v")
    lab.elapse(1.0)
    follower.free_disk()
    assert lab.value(follower, b"k") == b"v"


def test_a_full_leader_refuses_writes_and_transfers_leadership() -> None:
    lab = MemberLab(3)
    leader = lab.leader()
    leader.fill_disk()
    request = rpc_pb2.PutRequest(key=b"k", value=b"v")
    result = lab.call(leader, "KV/Put", request, rpc_pb2.PutResponse)
    assert isinstance(result, Status)
    assert result.text == SpaceExceeded.message
    lab.elapse(1.0)
    successor = lab.leader()
    assert successor is not leader
    lab.put(successor, b"k", b"v")


def test_a_full_leader_keeps_serving_reads() -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    lab.put(alone, b"k", b"v")
    lab.elapse(0.1)  # until applied: the simulated disk does not honor reservations
    alone.fill_disk()
    request = rpc_pb2.PutRequest(key=b"k", value=b"w")
    assert isinstance(lab.call(alone, "KV/Put", request, rpc_pb2.PutResponse), Status)
    assert lab.value(alone, b"k") == b"v"


def put_until_refused(lab: MemberLab, machine: Machine) -> Status:
    """Fill the WAL, and return the first refusal."""
    request = rpc_pb2.PutRequest(key=b"k", value=b"v" * 1000)
    for _ in range(200):
        result = lab.call(machine, "KV/Put", request, rpc_pb2.PutResponse)
        if isinstance(result, Status):
            return result
    raise AssertionError("the WAL is full, yet puts still succeed")


def test_a_member_with_a_full_wal_refuses_writes_until_there_is_space() -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    alone.fill_log_disk()
    assert put_until_refused(lab, alone).text == SpaceExceeded.message
    lab.elapse(5.0)
    assert lab.value(alone, b"k") == b"v" * 1000
    alone.free_disk()
    lab.elapse(2.0)
    lab.put(alone, b"k", b"w")
    assert lab.value(alone, b"k") == b"w"


def test_a_follower_with_a_full_wal_resumes_once_there_is_space() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    follower.fill_log_disk()
    for _ in range(60):
        lab.put(leader, b"k", b"v" * 1000)
    lab.elapse(3.0)
    assert follower.is_alive
    request = rpc_pb2.PutRequest(key=b"k", value=b"w")
    result = lab.call(follower, "KV/Put", request, rpc_pb2.PutResponse)
    assert isinstance(result, Status)
    assert result.text == SpaceExceeded.message
    follower.free_disk()
    lab.put(leader, b"k", b"last")
    lab.elapse(3.0)
    assert lab.value(follower, b"k") == b"last"


def test_a_member_with_a_full_wal_does_not_block_an_election_and_follows_later() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    follower.fill_log_disk()
    for _ in range(60):
        lab.put(leader, b"k", b"v" * 1000)
    lab.elapse(3.0)
    term = follower.journal.term
    leader.kill()
    leader.restart()
    lab.elapse(10.0)
    successor = lab.leader()
    assert successor is not follower
    lab.put(successor, b"k", b"w")
    assert follower.is_alive
    assert follower.journal.term == term, "a term that is not durable counts for nothing"
    follower.free_disk()
    lab.elapse(5.0)
    assert follower.journal.term > term
    assert lab.value(follower, b"k") == b"w"


def test_a_leader_with_a_full_wal_steps_down_for_a_higher_term() -> None:
    lab = MemberLab(3)
    leader = lab.leader()
    leader.fill_log_disk()
    request = rpc_pb2.PutRequest(key=b"k", value=b"v" * 1000)
    for _ in range(60):
        lab.submit(leader, "KV/Put", request, [])
    lab.elapse(10.0)
    assert leader.is_alive
    successor = lab.leader()
    assert successor is not leader
    lab.put(successor, b"k", b"w")
    leader.free_disk()
    lab.elapse(5.0)
    assert lab.value(leader, b"k") == b"w"


@pytest.mark.slow
def test_a_member_survives_a_checkpoint_that_fails_for_lack_of_space() -> None:
    lab = MemberLab(1, Limits(checkpoint_interval_s=1.0))
    alone = lab.leader()
    lab.put(alone, b"k", b"v")
    lab.elapse(0.1)  # until applied: the simulated disk does not honor reservations
    alone.fill_disk()
    lab.elapse(5.0)
    assert lab.value(alone, b"k") == b"v"
    alone.free_disk()
    lab.put(alone, b"k", b"w")
    lab.elapse(2.0)
    alone.cut_power()
    alone.restart()
    lab.leader()
    assert lab.value(alone, b"k") == b"w"


def test_a_leader_accepts_only_entries_that_fit_with_all_unapplied_ones(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = MemberLab(3)
    leader = lab.leader()
    lab.elapse(1.0)
    requested: list[tuple[int, int]] = []

    def reserve(
        backend: SimBackend, upcoming_bytes: int, changes: int, *, may_use_reserve: bool = False
    ) -> None:
        if not may_use_reserve:
            requested.append((upcoming_bytes, changes))

    monkeypatch.setattr(SimBackend, "reserve", reserve)
    for machine in lab.machines:
        if machine is not leader:
            machine.hold_disk(1.0)
    value = b"v" * 1000
    for _ in range(3):
        lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=value), [])
        lab.elapse(0.1)
    first, second, third = requested
    assert second[0] - first[0] > len(value)
    assert third[0] - second[0] > len(value)
    assert third[1] - first[1] == 2
    lab.elapse(2.0)
    requested.clear()
    lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=value), [])
    lab.elapse(0.1)
    assert requested[0] == first, "applied entries need no reservation"


def test_a_lease_that_cannot_expire_for_lack_of_space_is_logged_and_expires_later(
    caplog: pytest.LogCaptureFixture,
) -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    lab.grant(alone, 0xABC, 2)
    lab.put(alone, b"k", b"v", lease=0xABC)
    lab.elapse(0.1)
    alone.fill_disk()
    lab.elapse(9.0)
    assert lab.value(alone, b"k") == b"v"
    logged = [
        vars(record)["lease"] for record in caplog.records if "expired lease" in record.getMessage()
    ]
    assert logged == ["0000000000000abc"]
    alone.free_disk()
    lab.elapse(4.0)
    assert lab.value(alone, b"k") is None


def test_requests_that_fit_only_by_themselves_are_still_charged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = MemberLab(1)
    member = lab.leader().node.member
    monkeypatch.setattr(SimBackend, "spare_bytes", 1)
    monkeypatch.setattr(SimBackend, "has_space", lambda _, size, *_args, **_options: size < 5000)
    lab.elapse(1.0)
    puts = [rpc_pb2.PutRequest(key=b"k", value=bytes(size)) for size in (1, 9000, 1)]
    charged: set[int] = set()

    member.propose_each(
        OperationKind.PUT,
        [put.SerializeToString() for put in puts],
        lambda *_: None,
        payer=lambda position, _: charged.add(position),
    )
    lab.elapse(1.0)

    assert charged == {0, 2}
