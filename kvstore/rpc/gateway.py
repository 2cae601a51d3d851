"""The JSON gateway: every rpc as `POST /v3/...`, with JSON in and out as etcd's gateway writes it.

A request calls the same handlers as gRPC does, and counts in the same metrics. A stream's messages
come as one JSON object a line, `{"result":{...}}`, as they happen; the body of a watch may hold
several requests. Every path can also be opened as a websocket, which carries the same lines.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from itertools import chain, islice

from google.protobuf.message import Message

from kvstore.base.errors import Code, RpcError
from kvstore.member.ports import Scheduler
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import HttpRequest, HttpResponse, Method, Respond, UnaryMethod
from kvstore.rpc.gateway_calls import (
    REQUESTS_PER_STEP,
    CallContext,
    JsonStreamCall,
    JsonUnaryCall,
    error_response,
)
from kvstore.rpc.gateway_json import SPACE, read_message
from kvstore.rpc.gateway_routes import ROUTES, GatewayRoute
from kvstore.rpc.gateway_websocket import WebSocketExchange, with_token
from kvstore.rpc.local_calls import CallFailed
from kvstore.rpc.steps import run_step
from kvstore.wire.grpc.tallies import UNKNOWN, Tallies
from kvstore.wire.plain import Upgrade

_METADATA_PREFIX = "grpc-metadata-"
_FROM_GATEWAY = "grpcgateway-accept"
_NAMED_CLIENT = HttpResponse(
    status=400,
    body=b"CommonName of client sending a request against gateway will be ignored and not used "
    b"as expected\n",
    headers={"x-content-type-options": "nosniff"},
)


class Gateway:
    """Serves requests below `/v3/` by the methods of a member."""

    def __init__(  # noqa: PLR0913 - its collaborators, and two settings
        self,
        methods: Mapping[str, Method],
        access: AccessControl,
        tallies: Tallies,
        scheduler: Scheduler,
        *,
        trusts_certificates: bool,
        message_bytes_max: int = 2**31 - 1,
    ) -> None:
        """`message_bytes_max` limits a request in its protobuf form."""
        self._message_bytes_max = message_bytes_max
        self._methods = methods
        self._access = access
        self._tallies = tallies
        self._scheduler = scheduler
        self._trusts_certificates = trusts_certificates

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Answer one request: whole, or a stream in pieces."""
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
            self._serve(route, request.headers, request.body, respond)
        else:
            self._serve_websocket(route, request.headers, request.upgrade)

    def _serve(
        self, route: GatewayRoute, headers: Mapping[str, str], body: bytes, respond: Respond
    ) -> None:
        """Serve a call whose requests are all in `body`."""
        requests = self._requests(route, body)
        try:
            # Errors among these get an HTTP status; later ones end the stream that has begun.
            first = list(islice(requests, REQUESTS_PER_STEP))
        except RpcError as refusal:
            respond(error_response(refusal.code, refusal.message))
            return
        method, context = self._methods[route.method], self._context(route, headers, respond)
        if isinstance(method, UnaryMethod):
            method.handle(JsonUnaryCall(context), first[0])
        else:
            call = JsonStreamCall(context)
            call.open(method)
            call.receive(chain(first, requests), are_last=True)

    def _serve_websocket(
        self, route: GatewayRoute, headers: Mapping[str, str], upgrade: Upgrade
    ) -> None:
        exchange = WebSocketExchange()
        socket = exchange.accept(upgrade, headers)
        if socket is None:
            return
        headers, method = with_token(headers), self._methods[route.method]
        if isinstance(method, UnaryMethod) or not route.has_request_stream:

            def serve_first(body: bytes) -> None:
                exchange.received = lambda _: None
                run_step(
                    partial(self._serve, route, headers, body, exchange),
                    lambda error: exchange(error_response(error.code, error.message)),
                )

            exchange.received = serve_first
            return
        call = JsonStreamCall(self._context(route, headers, exchange), socket)
        exchange.events = call
        exchange.received = lambda body: call.receive(self._requests(route, body), are_last=False)
        call.open(method)

    def _context(
        self, route: GatewayRoute, headers: Mapping[str, str], respond: Respond
    ) -> CallContext:
        tally = self._tallies.of(route.method, UNKNOWN, is_stream=route.is_stream)
        return CallContext(route, _metadata(headers), respond, tally, self._scheduler)

    def _requests(self, route: GatewayRoute, body: bytes) -> Iterator[bytes]:
        """Yield the requests in a body as protobuf, each parsed when it is asked for.

        Raises:
            CallFailed: one is not the JSON of this rpc's request, or is too large.
        """
        try:
            for message in _messages(route, body):
                raw, most = message.SerializeToString(), self._message_bytes_max
                if len(raw) > most:
                    text = f"grpc: received message larger than max ({len(raw)} vs. {most})"
                    raise CallFailed(Code.RESOURCE_EXHAUSTED, text)
                yield raw
        except ValueError as problem:
            raise CallFailed(Code.INVALID_ARGUMENT, str(problem)) from problem


def _messages(route: GatewayRoute, body: bytes) -> Iterator[Message]:
    """Yield the requests in a body: one, or as many as there are for a stream.

    Raises:
        ValueError: the body is not the JSON of this rpc's requests.
    """
    try:
        text = body.decode().strip(SPACE)
    except UnicodeDecodeError as problem:
        raise ValueError(f"proto: invalid UTF-8: {problem}") from problem
    if not text:
        yield route.request()
        return
    position = 0
    while position < len(text):
        message = route.request()
        try:
            position = read_message(text, position, message)
        except ValueError as problem:
            raise ValueError(f"proto: {problem}") from problem
        yield message
        if not route.is_stream:
            return  # as in etcd, text after the first object is ignored
        while position < len(text) and text[position] in SPACE:
            position += 1


def _metadata(headers: Mapping[str, str]) -> Mapping[str, str]:
    """Return the metadata of a call that comes through the gateway."""
    metadata = {
        name.removeprefix(_METADATA_PREFIX): value
        for name, value in headers.items()
        if name.startswith(_METADATA_PREFIX)
    }
    if "authorization" in headers:
        metadata["authorization"] = headers["authorization"]
    metadata[_FROM_GATEWAY] = headers.get("accept", "")
    return metadata
