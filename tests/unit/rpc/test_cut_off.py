"""A member that loses its leader holds requests through an election, or sends its clients on."""

import pytest

from kvstore.base.errors import Code, MemberNotReady, NoLeader
from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2, v3lock_pb2
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import ELECTION_S, MemberLab
from tests.unit.rpc.test_readiness import GO_CLIENT, OK, PUT, RETRY_ELSEWHERE, STALE_READ, begin

REQUIRES_LEADER = {"hasleader": "true"}
CUT_OFF_S = 1.5 * ELECTION_S + 0.1


def serving() -> MemberLab:
    lab = MemberLab()
    lab.put(lab.leader(), b"k", b"old")
    lab.elapse(0.2)
    return lab


def silence(lab: MemberLab, machine: Machine, seconds: float = 60.0) -> None:
    for other in lab.machines:
        lab.network.stall(other.id, machine.id, lab.sim.now + seconds)


def opened(machine: Machine, path: str, metadata: dict[str, str]) -> FakeStreamCall:
    call, method = FakeStreamCall(metadata), machine.methods[f"/etcdserverpb.{path}"]
    assert isinstance(method, StreamMethod)
    method.open(call)
    return call


@pytest.mark.parametrize("is_leader", [False, True])
def test_a_write_that_arrives_in_doubt_is_refused_as_never_sent(*, is_leader: bool) -> None:
    lab = serving()
    deaf = lab.leader() if is_leader else lab.follower()
    silence(lab, deaf, 2.0)
    lab.elapse(0.36)

    call = begin(deaf, "KV/Put", PUT)
    lab.elapse(CUT_OFF_S - 0.36)

    assert call.status == RETRY_ELSEWHERE
    lab.elapse(2.0)
    assert lab.value(deaf, b"k") == b"old"


@pytest.mark.parametrize("path", ["Watch/Watch", "Lease/LeaseKeepAlive"])
def test_only_the_streams_that_clients_resume_are_ended(path: str) -> None:
    lab = serving()
    deaf = lab.follower()
    resumed, plain = opened(deaf, path, GO_CLIENT), opened(deaf, path, {})
    silence(lab, deaf)
    lab.elapse(CUT_OFF_S)
    assert (resumed.status, plain.status) == ((Code.UNAVAILABLE, MemberNotReady.message), None)


def test_serializable_reads_are_served_throughout() -> None:
    lab = serving()
    deaf = lab.follower()
    silence(lab, deaf)
    for _ in range(40):
        call = begin(deaf, "KV/Range", STALE_READ)
        lab.elapse(0.05)
        assert call.status == OK


def test_a_client_that_might_not_retry_outlasts_the_outage() -> None:
    lab = serving()
    deaf = lab.follower()
    silence(lab, deaf, 5 * ELECTION_S)
    lab.elapse(2.2 * ELECTION_S)
    call = begin(deaf, "KV/Put", PUT, {})
    lab.elapse(4 * ELECTION_S)
    assert call.status == OK


@pytest.mark.parametrize("client", [{}, GO_CLIENT])
def test_calls_that_require_a_leader_outlast_a_quick_election(client: dict[str, str]) -> None:
    lab = serving()
    survivor, calls = lab.follower(), []
    lab.leader().kill()
    for _ in range(20):
        lab.elapse(0.001)
        calls.append(begin(survivor, "KV/Put", PUT, client | REQUIRES_LEADER))
    lab.elapse(0.02)
    assert {call.status for call in calls} == {OK}


def test_calls_that_require_a_leader_learn_that_there_is_none() -> None:
    lab = serving()
    alone, metadata = lab.follower(), GO_CLIENT | REQUIRES_LEADER
    lab.isolate(alone)
    lab.elapse(3 * ELECTION_S + 0.1)
    put, watch = begin(alone, "KV/Put", PUT, metadata), opened(alone, "Watch/Watch", metadata)
    assert put.status == watch.status == (Code.UNAVAILABLE, NoLeader.message)


def test_a_waiter_for_a_lock_keeps_its_place() -> None:
    """The Go client would not retry this call, although it waits in a watch."""
    lab = serving()
    deaf, calls = lab.follower(), [FakeUnaryCall(GO_CLIENT), FakeUnaryCall(GO_CLIENT)]
    lock = deaf.methods["/v3lockpb.Lock/Lock"]
    assert isinstance(lock, UnaryMethod)
    for lease, call in enumerate(calls, 1):
        lab.grant(deaf, lease, 60)
        lock.handle(call, v3lock_pb2.LockRequest(name=b"l", lease=lease).SerializeToString())
        lab.elapse(0.1)
    silence(lab, deaf, 2 * ELECTION_S)
    lab.elapse(3 * ELECTION_S)

    lab.submit(deaf, "Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=1), [])
    lab.elapse(0.2)

    assert [call.status for call in calls] == [OK, OK]
