"""Responses and permission checks use one consistent state of keys, alarms and users."""

from collections.abc import Callable

import pytest
from google.protobuf.message import Message

from kvstore.base.errors import SpaceExceeded, UserNameEmpty
from kvstore.base.limits import Limits
from kvstore.rpc.call import UnaryMethod
from kvstore.simulation.machine import Machine
from kvstore.wire.origin import NO_CONNECTION
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.fast_paths import needs_fast_paths
from tests.support.simulated.member_lab import MemberLab

SLICED = Limits(wal_segment_bytes=64 * 1024, slice_s=0.0)
"""Steps take no virtual time, so only a zero-length slice makes a long delete yield."""
LONG_DELETE = rpc_pb2.DeleteRangeRequest(key=b"many/", range_end=b"many0")
READ = rpc_pb2.RangeRequest(key=b"secret", serializable=True)
READS: dict[str, Message] = {
    "KV/Range": READ,
    "KV/Txn": rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_range=READ)]),
}


class Call:
    """A call without a certificate or network delay. It also serves as a batch of one call."""

    client_name = ""
    origin = NO_CONNECTION
    is_open = True

    def __init__(self, token: str = "") -> None:
        self.metadata = {"token": token} if token else {}
        self.response: bytes | None = None
        self.error = ""

    def charge(self, seconds: float) -> None:
        pass

    def reply(self, message: bytes) -> None:
        self.response = message

    def fail(self, code: int, text: str) -> None:
        self.error = text

    def one(self, index: int) -> "Call":
        return self

    def charge_each(self, first: int, seconds: list[float]) -> None:
        pass

    def reply_each(self, first: int, messages: list[bytes]) -> None:
        (self.response,) = messages


def method(machine: Machine, path: str) -> UnaryMethod:
    found = machine.methods[f"/etcdserverpb.{path}"]
    assert isinstance(found, UnaryMethod)
    return found


def anonymous_read(machine: Machine, path: str) -> Call:
    call = Call()
    method(machine, path).handle(call, READS[path].SerializeToString())  # type: ignore[arg-type]
    return call


def run_until(lab: MemberLab, is_done: Callable[[], object]) -> None:
    deadline = lab.sim.now + 1.0
    while not is_done():
        assert lab.sim.now < deadline
        lab.elapse(0.00002)


def succeed(lab: MemberLab, path: str, request: Message) -> bytes:
    """Call the leader, and return as soon as the response arrives."""
    results: list[CallResult] = []
    lab.submit(lab.leader(), path, request, results)
    run_until(lab, lambda: results)
    assert isinstance(results[0], bytes), results
    return results[0]


def add_root(lab: MemberLab) -> None:
    succeed(lab, "Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password="p"))
    succeed(lab, "Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root"))
    succeed(lab, "Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"))


def put_many(lab: MemberLab) -> None:
    for start in range(0, 2000, 100):
        request = rpc_pb2.TxnRequest()
        for number in range(start, start + 100):
            request.success.add().request_put.key = b"many/%05d" % number
        lab.call(lab.leader(), "KV/Txn", request, rpc_pb2.TxnResponse)


def commit_together(lab: MemberLab, *requests: tuple[str, Message]) -> list[list[CallResult]]:
    """Give each request its own entry, and commit them all with one acknowledgment."""
    leader = lab.leader()
    for machine in lab.machines:
        if machine is not leader:
            machine.pause(0.1)
    results: list[list[CallResult]] = [[] for _ in requests]
    for (path, request), result in zip(requests, results, strict=True):
        lab.submit(leader, path, request, result)
        lab.elapse(0.01)
    return results


def alarm(action: "rpc_pb2.AlarmRequest.AlarmAction") -> rpc_pb2.AlarmRequest:
    return rpc_pb2.AlarmRequest(action=action, memberID=1, alarm=rpc_pb2.NOSPACE)


def test_a_put_under_an_alarm_is_refused_though_a_disarm_and_a_long_delete_follow() -> None:
    lab = MemberLab(3, SLICED)
    put_many(lab)
    succeed(lab, "Maintenance/Alarm", alarm(rpc_pb2.AlarmRequest.ACTIVATE))

    put, _, _ = commit_together(
        lab,
        ("KV/Put", rpc_pb2.PutRequest(key=b"k", value=b"v")),
        ("Maintenance/Alarm", alarm(rpc_pb2.AlarmRequest.DEACTIVATE)),
        ("KV/DeleteRange", LONG_DELETE),
    )
    run_until(lab, lambda: lab.leader().node.member.is_applying)
    lab.leader().node.member.schedule_iteration()  # as any other request would
    lab.elapse(1.0)

    assert put == [Status(SpaceExceeded.code, SpaceExceeded.message)]
    assert lab.value(lab.leader(), b"k") is None


@needs_fast_paths
@pytest.mark.parametrize("path", READS)
def test_a_follower_that_has_deferred_auth_enable_refuses_an_anonymous_read(path: str) -> None:
    lab = MemberLab()
    follower = lab.follower()
    consensus = follower.node.member.consensus
    add_root(lab)
    assert anonymous_read(follower, path).response is not None
    lab.value(follower, b"secret")
    succeed(lab, "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())
    succeed(lab, "KV/Put", rpc_pb2.PutRequest(key=b"secret", value=b"v"))
    last = lab.leader().node.member.consensus.commit_index
    run_until(lab, lambda: consensus.commit_index == last)
    lab.elapse(0.0002)
    assert consensus.applied_index == last - 2, "nothing was deferred"

    assert anonymous_read(follower, path).error == UserNameEmpty.message


@pytest.mark.slow
@pytest.mark.parametrize("path", READS)
def test_a_key_deleted_before_auth_disable_stays_protected_during_a_long_delete(path: str) -> None:
    lab = MemberLab(3, SLICED)
    leader = lab.leader()
    put_many(lab)
    add_root(lab)
    succeed(lab, "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())
    lab.put(leader, b"secret", b"top secret")

    commit_together(
        lab,
        ("KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"secret")),
        ("Auth/AuthDisable", rpc_pb2.AuthDisableRequest()),
        ("KV/DeleteRange", LONG_DELETE),
    )
    member = leader.node.member
    run_until(lab, lambda: member.is_applying and not member.machine.auth.is_enabled)

    assert anonymous_read(leader, path).error == UserNameEmpty.message
    lab.elapse(1.0)
    response = anonymous_read(leader, path).response
    assert response is not None
    assert b"top secret" not in response


@needs_fast_paths
def test_puts_that_arrive_together_wait_for_a_token_that_the_follower_does_not_know() -> None:
    lab = MemberLab()
    follower = lab.follower()
    add_root(lab)
    lab.network.stall(lab.leader().id, follower.id, lab.sim.now + 0.1)
    succeed(lab, "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())
    login = rpc_pb2.AuthenticateRequest(name="root", password="p")
    calls = Call(
        rpc_pb2.AuthenticateResponse.FromString(succeed(lab, "Auth/Authenticate", login)).token
    )
    handle_each = method(follower, "KV/Put").handle_each
    assert handle_each is not None

    handle_each(calls, [rpc_pb2.PutRequest(key=b"k").SerializeToString()])  # type: ignore[arg-type]
    lab.elapse(1.0)

    assert calls.error == ""
    assert calls.response is not None
