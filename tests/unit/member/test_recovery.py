"""A member that starts without data serves nothing until it has caught up, durably."""

import pytest

from kvstore.base.errors import Code, MemberRecovering
from kvstore.base.ids import MemberId
from kvstore.member.recovery import RECOVERING_FILE
from kvstore.raft.journal import FIRST_INDEX
from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.rpc.http.endpoints import HttpRoutes
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.rpc.recovery_gate import peer_port_refusal
from kvstore.server.peer_documents import peer_documents
from kvstore.simulation.machine import _WAL, Machine
from kvstore.wire.http import HttpRequest
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.addresses import address_of
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import MemberLab
from tests.unit.rpc.test_gateway import FakeRespond

REFUSED = (Code.UNAVAILABLE, MemberRecovering.message)
STALE_READ = rpc_pb2.RangeRequest(key=b"k", serializable=True)
PAST_THE_TIMEOUT_S = 8.0


def added_member(*, is_learner: bool = False) -> tuple[MemberLab, Machine]:
    """Return a cluster with the key `k`, and an added member that reaches no peer yet."""
    lab = MemberLab(1)
    lab.publish()
    lab.put(lab.leader(), b"k", b"v")
    request = rpc_pb2.MemberAddRequest(peerURLs=[address_of(MemberId(2))], isLearner=is_learner)
    added = lab.call(lab.leader(), "Cluster/MemberAdd", request, rpc_pb2.MemberAddResponse)
    assert isinstance(added, rpc_pb2.MemberAddResponse), added
    newcomer = lab.join(MemberId(added.member.ID))
    lab.isolate(newcomer)
    return lab, newcomer


def begin_read(machine: Machine, timeout_s: float | None = None) -> FakeUnaryCall:
    call, method = FakeUnaryCall(), machine.methods["/etcdserverpb.KV/Range"]
    assert isinstance(method, UnaryMethod)
    call.timeout_s = timeout_s
    method.handle(call, STALE_READ.SerializeToString())
    return call


def values_of(call: FakeUnaryCall) -> list[bytes]:
    assert call.message is not None, call.status
    return [kv.value for kv in rpc_pb2.RangeResponse.FromString(call.message).kvs]


def http_get(path: str) -> HttpRequest:
    path, _, query = path.partition("?")
    return HttpRequest(method="GET", path=path, query=query, headers={}, body=b"")


@pytest.mark.parametrize("metadata", [{}, {"client-api-version": "3.7.0"}, {"token": "t.1"}])
def test_every_rpc_but_health_and_reflection_is_refused(metadata: dict[str, str]) -> None:
    lab, newcomer = added_member()
    calls: dict[str, FakeUnaryCall | FakeStreamCall] = {}
    for path, method in newcomer.methods.items():
        if isinstance(method, UnaryMethod):
            calls[path] = unary = FakeUnaryCall(metadata)
            method.handle(unary, b"")
        else:
            calls[path] = stream = FakeStreamCall(metadata)
            method.open(stream).message_received(b"")
    lab.elapse(PAST_THE_TIMEOUT_S)

    served = {
        path
        for path, call in calls.items()
        if call.status is None
        or not call.status[1].startswith("there is no connection available")
        or (isinstance(call, FakeStreamCall) and call.messages)
    }
    health = {f"/grpc.health.v1.Health/{name}" for name in ("Check", "List", "Watch")}
    reflection = "/grpc.reflection.{}.ServerReflection/ServerReflectionInfo"
    assert served == health | {reflection.format("v1"), reflection.format("v1alpha")}


def test_every_http_path_but_the_probes_is_refused() -> None:
    lab, newcomer = added_member()
    member = newcomer.node.member
    routes = HttpRoutes(member, HealthChecks(member), bytes, dict, gateway=None)
    handle = newcomer._services.recovery_gate.guarded_http(routes.handle)
    others = ("/ui/", "/a/future/route", "/health/../debug/vars", "/health?serializable=true")
    responses = {path: FakeRespond() for path in (*routes._routes, *ROUTES, *others)}
    for path, respond in responses.items():
        handle(http_get(path), respond)
    lab.elapse(PAST_THE_TIMEOUT_S)

    assert {path for path, respond in responses.items() if respond.status != 503} == {
        "/health?serializable=true",
        "/livez",
        "/livez/serializable_read",
        "/metrics",
        "/readyz/data_corruption",
        "/readyz/non_learner",
        "/readyz/serializable_read",
        "/version",
    }


def test_the_peer_port_serves_only_its_version() -> None:
    member = added_member()[1].node.member
    paths = peer_documents(member)

    assert [path for path in paths if not peer_port_refusal(member, http_get(path))] == ["/version"]


@pytest.mark.parametrize("is_learner", [False, True])
def test_a_held_read_is_served_with_the_data(*, is_learner: bool) -> None:
    lab, newcomer = added_member(is_learner=is_learner)
    call = begin_read(newcomer)
    lab.elapse(1.0)
    lab.heal()
    lab.elapse(2.0)

    assert values_of(call) == [b"v"]


def test_a_held_watch_gets_no_old_events() -> None:
    lab, newcomer = added_member()
    call, method = FakeStreamCall(), newcomer.methods["/etcdserverpb.Watch/Watch"]
    assert isinstance(method, StreamMethod)
    create = rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"k"))
    method.open(call).message_received(create.SerializeToString())
    lab.heal()
    lab.elapse(2.0)
    lab.put(newcomer, b"k", b"new")
    lab.elapse(0.1)

    responses = map(rpc_pb2.WatchResponse.FromString, call.messages)
    assert [event.kv.value for response in responses for event in response.events] == [b"new"]


def test_a_request_is_refused_before_its_deadline() -> None:
    lab, newcomer = added_member()
    call = begin_read(newcomer, timeout_s=5.0)
    lab.elapse(4.1)

    assert call.status == REFUSED


def test_the_held_requests_are_bounded() -> None:
    lab, newcomer = added_member()
    calls = [begin_read(newcomer) for _ in range(4096)]
    lab.elapse(0.01)

    assert (calls[0].status, calls[-1].status) == (None, REFUSED)


def test_a_shutdown_fails_the_held_requests() -> None:
    _, newcomer = added_member()
    call = begin_read(newcomer)
    newcomer._services.stop()

    assert call.status == (Code.UNAVAILABLE, "etcdserver: server stopped")


@pytest.mark.slow
def test_the_state_has_no_timeout() -> None:
    lab, newcomer = added_member()
    lab.elapse(65.0)

    assert newcomer.node.member.is_recovering


def test_the_state_survives_a_restart_with_data_in_the_keyspace() -> None:
    lab, newcomer = added_member()
    lab.heal()
    while newcomer.node.housekeeping._checkpointed_index == FIRST_INDEX:
        lab.elapse(0.0002)
    newcomer.kill()
    lab.isolate(newcomer)
    newcomer.restart()

    assert newcomer.node.member.keyspace.revision > 1
    assert newcomer.node.member.is_recovering


def test_what_a_member_served_first_survives_a_power_cut() -> None:
    lab = MemberLab(3)
    newcomer = lab.machines[0]  # a late founder gets the log, where a snapshot would be durable
    lab.isolate(newcomer)
    lab.put(lab.leader(), b"k", b"v")
    lab.heal()
    while newcomer.node.member.is_recovering:
        lab.elapse(0.0002)
    newcomer.cut_power()
    lab.isolate(newcomer)
    newcomer.restart()

    assert values_of(begin_read(newcomer)) == [b"v"]
    assert RECOVERING_FILE not in newcomer._disk.names(_WAL)


def test_a_full_disk_delays_the_recovery() -> None:
    lab, newcomer = added_member()
    newcomer.keyspaces.fill(is_full=True)
    lab.heal()
    lab.elapse(3.0)
    assert newcomer.node.member.is_recovering

    newcomer.free_disk()
    lab.elapse(3.0)
    assert values_of(begin_read(newcomer)) == [b"v"]


def test_a_founder_recovers_too_unless_it_is_alone() -> None:
    assert MemberLab(3).machines[0].node.member.is_recovering
    assert not MemberLab(1).machines[0].node.member.is_recovering
