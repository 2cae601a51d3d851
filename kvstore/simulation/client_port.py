"""What a simulated member serves besides its gRPC methods: the JSON gateway, and its URL."""

from collections.abc import Mapping
from typing import Any

from kvstore.rpc.call import BufferedBody, Method, UnaryCall, UnaryMethod
from kvstore.rpc.gateway.handler import Gateway
from kvstore.rpc.http.endpoints import HttpRoutes
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.simulation.machine import Machine
from kvstore.wire.grpc.tallies import Tallies
from kvstore.wire.http import Body, BodyEvents, HttpHandler
from kvstore.wire.pb import rpc_pb2

PORT = 2379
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
