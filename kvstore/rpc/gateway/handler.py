"""Serves every RPC as `POST /v3/...`, with the same JSON as etcd's gateway.

Requests use the same handlers and metrics as gRPC. A stream sends each message as one line,
`{"result":{...}}`, and the body of a watch may contain several requests. Every path can also be
opened as a WebSocket, which carries the same lines.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from kvstore.base.errors import Code, RpcError
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import Method, UnaryMethod
from kvstore.rpc.gateway.calls import (
    CallContext,
    JsonStreamCall,
    JsonUnaryCall,
    MeteredScheduler,
    error_response,
)
from kvstore.rpc.gateway.requests import BodyLimits, RequestParser
from kvstore.rpc.gateway.routes import ROUTES, GatewayRoute
from kvstore.rpc.gateway.websocket import WebSocketExchange, with_token
from kvstore.wire.grpc.tallies import UNKNOWN, Tallies
from kvstore.wire.http import HttpRequest, HttpResponse, Respond, Upgrade
from kvstore.wire.meters import Meter, Meters

_METADATA_PREFIX = "grpc-metadata-"
_FROM_GATEWAY = "grpcgateway-accept"
_NAMED_CLIENT = HttpResponse(
    status=400,
    body=b"CommonName of client sending a request against gateway will be ignored and not used "
    b"as expected\n",
    headers={"x-content-type-options": "nosniff"},
)


class Gateway:
    """Serves HTTP requests under `/v3/` by calling the member's gRPC methods."""

    def __init__(  # noqa: PLR0913  # dependencies and two settings
        self,
        methods: Mapping[str, Method],
        access: AccessControl,
        tallies: Tallies,
        scheduler: Scheduler,
        *,
        trusts_certificates: bool,
        limits: BodyLimits | None = None,
        meters: Meters | None = None,
    ) -> None:
        self._parser = RequestParser(scheduler, limits or BodyLimits())
        self._methods = methods
        self._access = access
        self._tallies = tallies
        self._meters = meters or Meters()
        self._scheduler = scheduler
        self._trusts_certificates = trusts_certificates

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Route one HTTP request or WebSocket handshake to its RPC."""
        path = request.path
        if path.startswith("/v3beta/"):
            path = "/v3/" + path.removeprefix("/v3beta/")
        route = ROUTES.get(path)
        if route is None:
            respond(error_response(Code.NOT_FOUND, "Not Found"))
        elif request.method != "POST" and request.upgrade is None:
            respond(error_response(Code.UNIMPLEMENTED, "Method Not Allowed"))
        elif self._trusts_certificates and request.client_name and self._access.is_on:
            respond(_NAMED_CLIENT)
        elif route.method not in self._methods:
            service, _, name = route.method.removeprefix("/").partition("/")
            text = f"unknown method {name} for service {service}"
            respond(error_response(Code.UNIMPLEMENTED, text))
        elif request.upgrade is None:
            self._serve(route, request, respond)
        else:
            self._serve_websocket(route, request, request.upgrade)

    def _serve(self, route: GatewayRoute, request: HttpRequest, respond: Respond) -> None:
        """Serve a call whose requests are all in the body."""
        meter = self._meter(route, request)

        def parsed(requests: list[bytes] | RpcError) -> None:
            if isinstance(requests, RpcError):
                respond(error_response(requests.code, requests.message))
                meter.handled(1, len(request.body), b"")
                return
            method, context = self._methods[route.method], self._context(route, meter, respond)
            if isinstance(method, UnaryMethod):
                method.handle(JsonUnaryCall(context, requests[0]), requests[0])
                meter.handled(1, len(requests[0]), requests[0])
            else:
                call = JsonStreamCall(context)
                call.open(method)
                call.receive(requests, then=call.half_close)

        self._parser.parse(route, request.body, parsed, lambda: respond.is_open, meter)

    def _serve_websocket(self, route: GatewayRoute, request: HttpRequest, upgrade: Upgrade) -> None:
        exchange = WebSocketExchange()
        socket = exchange.accept(upgrade, request.headers)
        if socket is None:
            return
        request = replace(request, headers=with_token(request.headers))
        method = self._methods[route.method]
        if isinstance(method, UnaryMethod) or not route.has_request_stream:

            def serve_first(body: bytes) -> None:
                exchange.received = lambda _: None
                self._serve(route, replace(request, body=body), exchange)

            exchange.received = serve_first
            return
        meter = self._meter(route, request)
        call = JsonStreamCall(self._context(route, meter, exchange))

        def receive(body: bytes) -> None:
            socket.pause_reading()  # until the handler has consumed this message's requests
            parsed = partial(call.receive, then=socket.resume_reading)
            self._parser.parse(route, body, parsed, lambda: call.is_open, meter)

        exchange.events, exchange.received = call, receive
        call.open(method)

    def _meter(self, route: GatewayRoute, request: HttpRequest) -> Meter:
        """The certificate never authorizes a gateway call, but it names the client."""
        metadata = _metadata(request.headers)
        return Meter(self._meters, route.method, request.origin, metadata, request.client_name)

    def _context(self, route: GatewayRoute, meter: Meter, respond: Respond) -> CallContext:
        tally = self._tallies.of(route.method, UNKNOWN, is_stream=route.is_stream)
        return CallContext(route, meter, respond, tally, MeteredScheduler(self._scheduler, meter))


def _metadata(headers: Mapping[str, str]) -> Mapping[str, str]:
    """Convert HTTP headers to gRPC metadata."""
    metadata = {
        name.removeprefix(_METADATA_PREFIX): value
        for name, value in headers.items()
        if name.startswith(_METADATA_PREFIX)
    }
    for name in ("authorization", "traceparent", "tracestate"):
        if name in headers:
            metadata[name] = headers[name]
    metadata[_FROM_GATEWAY] = headers.get("accept", "")
    return metadata
