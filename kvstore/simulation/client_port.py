"""What a simulated member serves besides its gRPC methods: the JSON gateway, and its URL."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from kvstore.rpc.call import BufferedBody, Method, UnaryCall, UnaryMethod
from kvstore.rpc.gateway.handler import Gateway
from kvstore.rpc.http.endpoints import HttpRoutes
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.rpc.readiness import needs_quorum
from kvstore.simulation.machine import Machine
from kvstore.wire.grpc.tallies import Tallies
from kvstore.wire.http import Body, BodyEvents, HttpHandler
from kvstore.wire.pb import rpc_pb2

PORT = 2379
_READS = ("/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn")
_REPLAY_POLL_S = 0.1
_MEMBER_LIST = "/etcdserverpb.Cluster/MemberList"


def http_handler(machine: Machine, methods: Mapping[str, Method]) -> HttpHandler:
    """Return the routes of the client port, with a gateway to `methods` and without metrics."""
    member = machine.node.member
    gateway = Gateway(
        methods, machine.access, Tallies(), member.scheduler, trusts_certificates=False
    )
    return HttpRoutes(member, HealthChecks(member), bytes, dict, gateway).handle


def with_client_urls(methods: Mapping[str, Method]) -> Mapping[str, Method]:
    """Add each member's name and client URL to the member list.

    A member publishes its attributes up to a second after the first election, when the test has
    already begun. To wait for that, or to log other bytes, would change what recorded plans do.
    """
    member_list = methods[_MEMBER_LIST]
    assert isinstance(member_list, UnaryMethod)

    def handle(call: UnaryCall, request: bytes) -> None:
        member_list.handle(_Advertising(call), request)

    return {**methods, _MEMBER_LIST: UnaryMethod(handle)}


def after_replay(
    machine: Machine, index: int, methods: Mapping[str, Method]
) -> Mapping[str, Method]:
    """Hold serializable reads until a restarted member has applied `index` again.

    A server opens its client port only then. Here all other requests come in at once, since to wait
    would change what recorded plans do.
    """
    member = machine.node.member
    if member.machine.applied.index >= index:
        return methods

    def handle(path: str, method: UnaryMethod, call: UnaryCall, request: bytes) -> None:
        if member.machine.applied.index >= index or needs_quorum(path, request):
            method.handle(call, request)
        elif call.is_open:
            machine.post(_REPLAY_POLL_S, handle, path, method, call, request)

    held = {
        path: method._replace(handle=partial(handle, path, method), handle_each=None)
        for path in _READS
        if isinstance(method := methods[path], UnaryMethod)
    }
    return {**methods, **held}


class _Advertising:
    def __init__(self, call: UnaryCall) -> None:
        self._call = call

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    def reply(self, message: bytes) -> None:
        response = rpc_pb2.MemberListResponse.FromString(message)
        for member in response.members:
            member.name = member.name or f"m{member.ID}"
            member.clientURLs[:] = [f"http://{member.name}:{PORT}"]
        self._call.reply(response.SerializeToString())

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        return BufferedBody(self.reply)
