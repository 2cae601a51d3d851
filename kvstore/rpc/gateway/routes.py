"""Maps the JSON gateway's HTTP paths to gRPC methods, as etcd does."""

from typing import NamedTuple

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.rpc.table import RPCS, descriptor_of

_OLD_PATHS = {
    f"/v3/kv/lease/{name}": f"/v3/lease/{name}" for name in ("revoke", "timetolive", "leases")
}
"""Deprecated aliases that old clients still use."""


class GatewayRoute(NamedTuple):
    """The RPC that an HTTP path maps to."""

    method: str
    """The gRPC path."""
    request: type[Message]
    reply: type[Message]
    is_stream: bool
    has_request_stream: bool
    """Whether the client may send more than one request."""


def _route(path: str) -> GatewayRoute:
    method = descriptor_of(path)
    request, reply = GetMessageClass(method.input_type), GetMessageClass(method.output_type)
    return GatewayRoute(path, request, reply, method.server_streaming, method.client_streaming)


ROUTES = {f"/v3/{row.route}": _route(path) for path, row in RPCS.items() if row.route}
ROUTES |= {old: ROUTES[new] for old, new in _OLD_PATHS.items()}
