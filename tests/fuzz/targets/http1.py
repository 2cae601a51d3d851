"""HTTP/1.1, WebSocket and the gateway's JSON, against http.client, wsproto and protobuf's JSON."""

import json
from dataclasses import replace
from decimal import Decimal
from http.client import HTTPResponse
from io import BytesIO
from itertools import cycle
from operator import xor
from random import Random
from types import SimpleNamespace

import h11
from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import DecodeError
from wsproto.frame_protocol import FrameProtocol, Opcode

from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.rpc.gateway.handler import Gateway
from kvstore.rpc.gateway.message_text import json_of
from kvstore.rpc.gateway.protojson import dict_of, read_message
from kvstore.rpc.gateway.requests import BodyLimits
from kvstore.rpc.gateway.responses import SLICE_BYTES, JsonWriter
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.transport.http import HttpExchange
from kvstore.wire.grpc.tallies import Tallies
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond
from kvstore.wire.http1 import Http1Connection, starts_http1
from tests.fuzz.inputs import Refused, padded, segments, unless
from tests.fuzz.messages import filled
from tests.support.rpc.http2_pair import EchoStream
from tests.support.storage.slices import finished
from tests.unit.rpc.manual_scheduler import ManualScheduler

PARSERS = (
    "wire/http1.py",
    "wire/websocket.py",
    "transport/http.py",
    *(
        f"rpc/gateway/{name}.py"
        for name in ("handler", "message_text", "protojson", "requests", "responses", "websocket")
    ),
)
_BYTES_MAX = 9000
_HANDSHAKE = (
    b"GET /v3/watch HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
    b"Sec-WebSocket-Protocol: Bearer, t\r\nCookie: token=t\r\n\r\n"
)
_INTERNAL_ERROR = b'{"code":13,'


class _Stream(EchoStream):
    def message_received(self, message: bytes) -> None:
        super().message_received(b"")  # a request is no valid response


_METHODS = {
    route.method: StreamMethod(_Stream)
    if route.is_stream
    else UnaryMethod(lambda call, _: call.reply(b""))
    for route in ROUTES.values()
}


def _served(data: bytes, options: bytes, handle: HttpHandler | None = None) -> tuple[bytes, list]:
    """Drive a connection as the listener does; return its output, and the requests it found."""
    size, shutdown_at = padded(options, 2)
    scheduler, output, found = ManualScheduler(), [], []

    def flush() -> None:
        output.append(connection.take())
        connection.flushed()

    def serve(request: HttpRequest, respond: Respond) -> None:
        found.append(replace(request, upgrade=None))
        (handle or gateway)(request, respond)

    access, limits = SimpleNamespace(is_on=False), BodyLimits(200, 3)
    gateway = Gateway(
        _METHODS, access, Tallies(), scheduler, trusts_certificates=False, limits=limits
    )
    connection = Http1Connection(
        serve,
        body_bytes_max=_BYTES_MAX,
        header_bytes_max=_BYTES_MAX,
        wake=lambda: scheduler.soon(flush),
    )
    for now, segment in enumerate([*segments(data, size), b""], 1):
        connection.receive(segment, now)
        if now == shutdown_at:
            connection.begin_shutdown()
        scheduler.settle()
        connection.tick(now, stalled_timeout_s=2, idle_timeout_s=2)
    assert connection.is_closing
    connection.lost()
    assert _INTERNAL_ERROR not in b"".join(output)
    return b"".join(output), found


def requests(options: bytes, *parts: bytes) -> bool:
    """In each part, `LENGTH` becomes the length of the body."""
    data = b"".join(
        part.replace(b"LENGTH", b"%d" % len(part.partition(b"\r\n\r\n")[2])) for part in parts
    )
    starts_http1(data)
    (served, found), probed = _served(data, options), HttpExchange({"/version": dict}).receive(data)
    size, shutdown_at = padded(options, 2)
    if size and not shutdown_at and len(data) <= _BYTES_MAX:
        assert found == _served(data, b"")[1]
    for output in (served, probed):
        if output.removeprefix(b"HTTP/1.1 100 Continue\r\n\r\n"):
            _check_first_response(output, data.partition(b" ")[0].decode("latin-1"))
    return b"HTTP/1.1 200" in served + probed or b"HTTP/1.1 101" in served


def _check_first_response(output: bytes, method: str) -> None:
    socket = SimpleNamespace(makefile=lambda _: BytesIO(output))
    with HTTPResponse(socket, method=method) as response:
        response.begin()
        if response.getheader("content-type") == "application/json":
            for line in response.read().splitlines():
                json.loads(line)


def _request_seeds():
    def post(path: bytes, body: bytes, header: bytes = b"Content-Length: LENGTH") -> bytes:
        return b"POST /v3/%b HTTP/1.1\r\nHost: a\r\n%b\r\n\r\n%b" % (path, header, body)

    chunked = b"Transfer-Encoding: chunked\r\nExpect: 100-continue"
    yield [b"\0\0", post(b"kv/put", b'{"key":"YQ=="}'), post(b"watch", b"{} {}")]
    yield [b"\x20\0", post(b"kv/range", b"2\r\n{}\r\n0\r\n\r\n", chunked)]
    yield [b"\0\0", post(b"kv/txn", b'{"success":[{},{}]}'.ljust(_BYTES_MAX))]
    yield Refused([b"\0\0", post(b"kv/txn", b'{"success":[{},{},{},{}]}')])
    yield Refused([b"\0\0", post(b"kv/put", b'{"key":"%b"}' % (b"A" * 300))])
    yield [b"\0\0", b"GET /version?a HTTP/1.0\r\n\r\n"]
    yield Refused(
        [b"\0\0", b"HEAD /v3beta/watch HTTP/1.1\r\nHost: a\r\n%b\r\n\r\n0\r\n\r\n" % chunked]
    )
    yield [b"\0\0", _HANDSHAKE.replace(b"watch", b"kv/put"), _frame(b"\x81{}")]


def websocket(options: bytes, *parts: bytes) -> bool:
    """A part is a frame without its length and mask."""
    output, _ = _served(_HANDSHAKE + b"".join(map(_frame, parts)), options)
    client = FrameProtocol(client=True, extensions=[])
    client.receive_bytes(output.partition(b"\r\n\r\n")[2])
    for frame in client.received_frames():
        if frame.opcode is Opcode.TEXT:
            json.loads(frame.payload)
    return b'{"result":{}}' in output


def _frame(part: bytes) -> bytes:
    size = len(part[1:])
    length = bytes([0x80 | size]) if size < 126 else b"\xfe" + size.to_bytes(2)
    return part[:1] + length + b"mask" + bytes(map(xor, part[1:], cycle(b"mask")))


def _frame_seeds():
    message = (b'\x01{"create_request":', b"\x89ping", b'\x80{"key":"YQ=="}}')
    yield [b"\4\0", *message, b"\x82{}", b"\x88\x03\xe8bye"]
    yield [b"\x70\x09", *message, b"\x81{}".ljust(_BYTES_MAX)]


def payloads(options: bytes, *parts: bytes) -> bool:
    """The handler gets each payload that h11 or wsproto has sent, as a body and as a message.

    A part is the size of the chunks and fragments, or 0, and a payload.
    """
    expected = [part[1:][:_BYTES_MAX] for part in parts]
    bodies, frames, messages = b"", b"", []
    for part, payload in zip(parts, expected, strict=True):
        http, framer = h11.Connection(h11.CLIENT), FrameProtocol(client=True, extensions=[])
        pieces = segments(payload, *padded(part, 1))
        length = ("content-length", str(len(payload)))
        headers = [("host", "a"), ("transfer-encoding", "chunked") if len(pieces) > 1 else length]
        head = h11.Request(method="POST", target="/", headers=headers)
        bodies += b"".join(map(http.send, (head, *map(h11.Data, pieces), h11.EndOfMessage())))
        frames += b"".join(framer.send_data(piece, False) for piece in pieces[:-1])
        frames += framer.send_data(b"".join(pieces[-1:]))

    def handle(request: HttpRequest, respond: Respond) -> None:
        if request.upgrade is None:
            respond(HttpResponse(status=200))
        else:
            ignored = dict.fromkeys(("drained", "closed"), lambda: None)
            request.upgrade({}, SimpleNamespace(message_received=messages.append, **ignored))

    _, found = _served(bodies + _HANDSHAKE + frames, options[:1], handle)
    assert [request.body for request in found[:-1]] == messages == expected
    return True


def _payload_seeds():
    yield [b"\x21", b"\0whole", b"\0", b"\4" + b"0\r\n\r\nGET"]


def json_request(path: bytes, *parts: bytes) -> bool:
    """Both parsers find the same message, and ours accepts what the library writes."""
    route = ROUTES.get(path.decode("latin-1"), ROUTES["/v3/kv/txn"])
    text = b"".join(parts).decode(errors="ignore")
    ours, expected, again = route.request(), route.request(), route.request()
    if (end := unless(ValueError, finished, read_message(text, 0, ours))) is None:
        return False
    finished(read_message(json.dumps(dict_of(ours)), 0, again))
    assert again == ours
    content = _as_in_go(json.loads(text[:end], parse_float=_Number), expected.DESCRIPTOR)
    if unless(json_format.ParseError, json_format.ParseDict, content, expected, True) is not None:
        assert ours == expected
    return True


class _Number(str):
    __slots__ = ()


def _as_in_go(content: dict, message: Descriptor) -> dict:
    """Unlike Go, the library takes `1e18` through a float, and an enum's `"1"` for a number."""

    def converted(value, field: FieldDescriptor):
        if isinstance(value, list):
            return [converted(item, field) for item in value]
        if isinstance(value, dict):
            return _as_in_go(value, field.message_type)
        if not isinstance(value, str) or field.cpp_type == field.CPPTYPE_STRING:
            return value
        if field.enum_type and type(value) is str:
            return value if value.isidentifier() else "UNKNOWN_NAME"
        assert Decimal(value) % 1 == 0
        return int(Decimal(value))

    fields = {name: field for field in message.fields for name in (field.name, field.json_name)}
    return {name: converted(content[name], fields[name]) for name in content if name in fields}


def _json_seeds():
    for path, route in ROUTES.items():
        if len(route.request.DESCRIPTOR.fields) > 1:
            yield [path.encode(), json_of(filled(route.request(), Random(path), 2)).encode()]
    yield [
        b"/v3/kv/range",
        b"{",
        b'"key":"-_8A\\n",',
        b'"limit":1.5e3,',
        b'"sortOrder":1,"a":null}',
    ]
    for member in (b'"version":"1",', b'"value":null,', b'"a":NaN,'):
        yield Refused([b"/v3/kv/txn", b'{"compare":[{', member, b'"value":"YQ"', b"}]}"])
    yield Refused([b"/v3/kv/txn", b'{"success":[{"requestTxn":' * 45, b"{}", b"}]}" * 45])


def json_response(path: bytes, *parts: bytes) -> bool:
    """The parts are a message in protobuf, which is converted whole and in slices."""
    route = ROUTES.get(path.decode("latin-1"), ROUTES["/v3/kv/range"])
    if (message := unless(DecodeError, route.reply.FromString, b"".join(parts))) is None:
        return False
    message.DiscardUnknownFields()
    expected, raw = dict_of(message), message.SerializeToString()
    assert json.loads(json_of(message)) == expected
    scheduler, written, errors = ManualScheduler(), [], []
    body = SimpleNamespace(unsent_bytes=0, write=written.append, end=lambda: None)
    writer = JsonWriter(body, scheduler, lambda: None, errors.append)
    writer.message(route.reply, len(raw))
    for segment in segments(raw, SLICE_BYTES // 3):
        writer.write(segment)
        scheduler.settle()
    writer.end()
    scheduler.settle()
    assert not errors
    assert json.loads(b"".join(written)) == expected
    return True


def _response_seeds():
    for path, route in ROUTES.items():
        if len(route.reply.DESCRIPTOR.fields) > 1:
            yield [path.encode(), filled(route.reply(), Random(path)).SerializeToString()]
    for size in (SLICE_BYTES - 20, SLICE_BYTES + 20):
        for path, fields in (
            ("/v3/kv/range", {"kvs": [{"key": b"k", "value": bytes(size)}]}),
            ("/v3/kvstore/clients", {"others": {"loop_share": 0.1, "prefix": bytes(size)}}),
            ("/v3/auth/user/list", {"users": ["u" * size]}),
        ):
            yield [path.encode(), ROUTES[path].reply(**fields).SerializeToString(), b"\x12\0"]


CHECKS = {
    requests: _request_seeds,
    websocket: _frame_seeds,
    payloads: _payload_seeds,
    json_request: _json_seeds,
    json_response: _response_seeds,
}
