"""A client without credentials and one with a narrow role, who try every RPC on every host.

The RPCs are those of the services' descriptors. Each request is filled in by its field names, so
that it asks for what only root may have. An RPC that is not listed here must never succeed.
"""

import json
from functools import cache, partial
from random import Random

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.base.errors import PermissionDenied
from kvstore.rpc.call import UnaryMethod
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.rpc.services import descriptors
from kvstore.wire.http import HttpRequest, HttpResponse
from kvstore.wire.pb import rpc_pb2
from tests.simulation.everything.clients import CONFIDENTIAL, PREFIX, TIMEOUT_S
from tests.simulation.everything.hosts import Host
from tests.simulation.members.calls import CallResult, Status, StreamRequest, UnaryRequest

NARROW, PASSWORD = "narrow", "password"
"""The user whose role covers only `public/`."""
LEASE, LEASED_KEY = 7, PREFIX + b"leased"

_FOR_ANYBODY = (
    "/grpc.health.v1.Health/",
    "/grpc.reflection.",
    "/etcdserverpb.Auth/AuthStatus",
)
_FOR_ANY_USER = (
    *_FOR_ANYBODY,
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Lease/LeaseGrant",
    "/kvstorepb.ClusterVersion/Status",
    "/kvstorepb.RequestIds/Ticket",
    "/kvstorepb.Revisions/Times",
)
_VALUES = {
    (FieldDescriptor.TYPE_BYTES, "key"): LEASED_KEY,
    (FieldDescriptor.TYPE_BYTES, "name"): PREFIX,
    (FieldDescriptor.TYPE_BYTES, "value"): b"forged",
    (FieldDescriptor.TYPE_STRING, "name"): "root",
    (FieldDescriptor.TYPE_STRING, "user"): "root",
    (FieldDescriptor.TYPE_STRING, "role"): "root",
    (FieldDescriptor.TYPE_STRING, "password"): "a guess",
    (FieldDescriptor.TYPE_STRING, "peerURLs"): "http://192.0.2.99:2380",
    (FieldDescriptor.TYPE_INT64, "ID"): LEASE,
    (FieldDescriptor.TYPE_INT64, "lease"): LEASE,
    (FieldDescriptor.TYPE_INT64, "TTL"): 60,
    (FieldDescriptor.TYPE_INT64, "rev"): 2,
    (FieldDescriptor.TYPE_BOOL, "keys"): True,
    (FieldDescriptor.TYPE_ENUM, "action"): 1,
    (FieldDescriptor.TYPE_ENUM, "alarm"): rpc_pb2.NOSPACE,
}
_EITHER_WAY = {"serializable", "linearizable", "isLearner", "prev_kv"}
_NESTED = {"create_request", "perm", "leader", "success", "changes"}
_OPERATIONS = ("request_range", "request_put", "request_delete_range")
_VARIANTS = 6
_HTTP_PATHS = {route.method: path for path, route in ROUTES.items()}


@cache
def _methods(served: tuple[str, ...]) -> dict[str, MethodDescriptor]:
    pool = descriptors._POOL
    services = sorted({path.split("/")[1] for path in served})
    return {
        f"/{service}/{method.name}": method
        for service in services
        for method in pool.FindServiceByName(service).methods
        if f"/{service}/{method.name}" in served
    }


def _fill(message: Message, member_id: int, rng: Random) -> None:
    if isinstance(message, rpc_pb2.RequestOp):
        _fill(getattr(message, rng.choice(_OPERATIONS)), member_id, rng)
        return
    for field in message.DESCRIPTOR.fields:
        current, value = getattr(message, field.name), _VALUES.get((field.type, field.name))
        if field.name in _NESTED:
            _fill(current.add() if hasattr(current, "add") else current, member_id, rng)
        elif field.name in _EITHER_WAY:
            setattr(message, field.name, rng.random() < 0.5)
        elif field.type == FieldDescriptor.TYPE_UINT64 and field.name.endswith("ID"):
            setattr(message, field.name, member_id)
        elif value is not None and hasattr(current, "append"):
            current.append(value)
        elif value is not None:
            setattr(message, field.name, value)


@cache
def _template(method: MethodDescriptor, variant: int, member_id: int) -> tuple[bytes, bytes]:
    """Return a request as protobuf and as JSON."""
    request = GetMessageClass(method.input_type)()
    _fill(request, member_id, Random(variant))
    return request.SerializeToString(), json.dumps(json_format.MessageToDict(request)).encode()


class Strangers:
    """Both clients. They try one RPC after the other, and all of them when a port opens."""

    def __init__(self, site) -> None:
        self._site = site
        self._rng = site.rng
        self._token = ""
        self._has_begun = False

    def begin(self) -> None:
        """Authentication is on: send requests from now on."""
        self._has_begun = True
        self._site.sim.after(self._rng.expovariate(3.0), self.begin)
        if listening := [host for host in self._site.hosts if host.is_alive]:
            host = self._rng.choice(listening)
            if self._rng.random() < 0.05:
                self._log_in(host)
            else:
                self._try(host, self._rng.choice(list(_methods(tuple(host.methods)))))

    def try_everything(self, host: Host) -> None:
        if self._has_begun:
            for path in _methods(tuple(host.methods)):
                self._try(host, path)

    def _log_in(self, host: Host) -> None:
        def done(result: CallResult) -> None:
            if isinstance(result, bytes):
                self._token = rpc_pb2.AuthenticateResponse.FromString(result).token

        request = rpc_pb2.AuthenticateRequest(name=NARROW, password=PASSWORD).SerializeToString()
        path = "/etcdserverpb.Auth/Authenticate"
        call = UnaryRequest(self._site.wire, host, path, request, done, timeout_s=TIMEOUT_S)
        call.client_name = ""

    def _try(self, host: Host, path: str) -> None:
        site, rng = self._site, self._rng
        method = _methods(tuple(host.methods))[path]
        names_member = any(
            field.type == FieldDescriptor.TYPE_UINT64 for field in method.input_type.fields
        )
        member_id = host.process.node.member.id if names_member else 0
        message, body = _template(method, rng.randrange(_VARIANTS), member_id)
        user = rng.choice(("", NARROW))
        token = self._token if user and rng.random() < 0.5 else ""
        judge = partial(self._judge, host, path, user)
        if path in _HTTP_PATHS and (token or not user) and rng.random() < 0.3:
            headers = {"host": "localhost", **({"authorization": token} if token else {})}
            request = HttpRequest(
                method="POST", path=_HTTP_PATHS[path], query="", headers=headers, body=body
            )
            host.post(0.0, host.http, request, _HttpCall(site, judge))
            return
        if isinstance(host.methods[path], UnaryMethod):
            call = UnaryRequest(site.wire, host, path, message, judge, timeout_s=TIMEOUT_S)
        else:
            call = _Stream(site, host, path, judge).call
            call.request(message)
        call.client_name, call.metadata = "" if token else user, {"token": token} if token else {}

    def _judge(self, host: Host, path: str, user: str, result: CallResult) -> None:
        oracle, who = self._site.oracle, user or "anonymous"
        if isinstance(result, Status):
            is_denied = PermissionDenied.message in result.text
            oracle.record(f"{who}: {'denied' if is_denied else 'refused'}")
        elif (
            path.startswith(_FOR_ANY_USER if user else _FOR_ANYBODY) and CONFIDENTIAL not in result
        ):
            oracle.record(f"{who}: served")
        else:
            oracle.fail(
                "nobody_exceeds_their_role", f"{host} serves {path} to {who}: {result[:80]}"
            )


class _Stream:
    """Reports a stream's first message, or its end."""

    def __init__(self, site, host: Host, path: str, judge) -> None:
        self._is_watch = path == "/etcdserverpb.Watch/Watch"
        self._judge = judge
        self.call = StreamRequest(site.wire, host, path, self, message_s=0.001)
        site.sim.after(2 * TIMEOUT_S, self.call.cancel)

    def received(self, message: bytes, sent_state: int) -> None:
        self.call.cancel()
        if self._is_watch and (response := rpc_pb2.WatchResponse.FromString(message)).canceled:
            self._judge(Status(PermissionDenied.code, response.cancel_reason))
        else:
            self._judge(message)

    def ended(self, status: Status) -> None:
        self._judge(status)


class _HttpCall:
    """The gateway's `Respond` and `Body`. Reports the first line of the response."""

    unsent_bytes = 0

    def __init__(self, site, judge) -> None:
        self._site = site
        self._judge = judge
        self._events = None
        self.is_open = True

    def __call__(self, response: HttpResponse) -> None:
        self._report(response.body, is_ok=response.status == 200)

    def begin(self, head: HttpResponse, events) -> "_HttpCall":
        self._events = events
        return self

    def write(self, data: bytes) -> None:
        result = json.loads(data.splitlines()[0]).get("result")
        self._report(data, is_ok=result is not None and not result.get("canceled"))

    def end(self) -> None:
        self._events = None

    def _report(self, body: bytes, *, is_ok: bool) -> None:
        if self.is_open:
            self.is_open = False
            self._site.oracle.record("gateway responded")
            result = body if is_ok else Status(PermissionDenied.code, body.decode())
            self._site.wire.later(self._judge, result)
            self._site.loop.call_soon(self._close)

    def _close(self) -> None:
        if self._events is not None:
            self._events.closed()
