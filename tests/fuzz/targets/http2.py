"""HTTP/2, HPACK and gRPC framing, against the slow path, hyperframe, hpack and gzip.

A part of a connection is a frame without its length. The type 255 stands for bytes without framing.
"""

import gzip
import zlib
from collections import defaultdict
from functools import partial

import hpack
from hyperframe import frame as hyperframe

from kvstore.base.errors import ProtocolError
from kvstore.base.limits import Limits
from kvstore.client.http2_calls import Http2Calls
from kvstore.wire.grpc.dispatch import Dispatcher
from kvstore.wire.grpc.fast import FastDispatcher
from kvstore.wire.grpc.framing import PREFIX, BadMessage, MessageReader
from kvstore.wire.grpc.replies import FREQUENT
from kvstore.wire.http2 import frames
from kvstore.wire.http2.connection import ServerConnection
from kvstore.wire.http2.errors import ConnectionFailed, MalformedRequest
from kvstore.wire.http2.fast import FastConnection
from kvstore.wire.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, SETTINGS
from kvstore.wire.http2.header_blocks import HeaderBlocks
from kvstore.wire.http2.header_decoder import field_of
from kvstore.wire.http2.request_head import RequestHead, request_head
from tests.fuzz.inputs import padded, segments, unless
from tests.support.rpc.http2_pair import EchoService, grpc_headers, http_headers, message

PARSERS = (
    "wire/http2/*.py",
    *(f"wire/grpc/{name}.py" for name in ("dispatch", "fast", "framing", "metadata", "replies")),
    "client/http2_calls.py",
)
_MESSAGE_BYTES_MAX = 200
_USUAL = Limits(header_list_bytes_max=1000, continuation_frames_max=3)
_TIGHT = Limits(
    concurrent_streams_max=3,
    abandoned_streams_per_s_max=2,
    connection_unsent_bytes_max=40,
    watch_unsent_bytes_max=16,
    stalled_request_timeout_s=2,
)
_UNLIMITED = Limits(header_list_bytes_max=1 << 30)


def _framed(parts: tuple[bytes, ...]) -> bytes:
    return b"".join(
        part[1:] if part[:1] == b"\xff" else len(part[6:]).to_bytes(3) + part.ljust(6, b"\0")
        for part in parts
    )


def _server(service: EchoService, limits: Limits, *, is_fast: bool) -> ServerConnection:
    dispatcher = partial(
        FastDispatcher if is_fast else Dispatcher,
        routes=service.routes(),
        open_http=service.open_http,
        message_bytes_max=_MESSAGE_BYTES_MAX,
    )
    return (FastConnection if is_fast else ServerConnection)(
        dispatcher, limits=limits, frequent=FREQUENT, wake=_ignore, throttle=_ignore, now=0.0
    )


def _ignore() -> None:
    pass


def _by_stream(output: bytes) -> dict[int, list]:
    """Decode the server's output with the libraries. Batching may reorder it among streams."""
    streams, decoder, rest = defaultdict(list), hpack.Decoder(), memoryview(output)
    while rest:
        frame, length = hyperframe.Frame.parse_frame_header(rest[:9])
        content, rest = rest[9 : 9 + length], rest[9 + length :]
        frame.parse_body(content)
        decoded = decoder.decode(frame.data) if frame.type == HEADERS else bytes(content)
        streams[frame.stream_id].append((frame.type, set(frame.flags), decoded))
    return streams


def server(options: bytes, *parts: bytes) -> bool:
    """Both paths make the same calls and responses, however the input is segmented."""
    data, outcomes = frames.PREFACE + _framed(parts), []
    frames.is_only_handshake(data)
    for is_fast, size in zip((True, False), padded(options, 2), strict=True):
        service = EchoService()
        connection = _server(service, _USUAL, is_fast=is_fast)
        for segment in segments(data, size):
            connection.receive(segment, 1.0)
        calls = {
            call._stream.id: (call.meter.path, call.metadata, call.timeout_s, request)
            for call, request in service.calls
        }
        streams = [(stream.messages, stream.received_events) for stream in service.streams]
        output = _by_stream(connection.sender.take())
        outcomes.append((calls, streams, service.http_requests, output))
    assert outcomes[0] == outcomes[1], outcomes
    return not connection.is_closing and 1 in output


def strained_server(options: bytes, *parts: bytes) -> bool:
    """Limits hold and all is released, with late responses, timeouts and a shutdown."""
    size, shutdown_at, responds_every = padded(options, 3)
    service, output = EchoService(), b""
    service.responds_immediately = False
    connection = _server(service, _TIGHT, is_fast=True)
    for now, segment in enumerate(segments(frames.PREFACE + _framed(parts), size), 1):
        connection.receive(segment, now)
        assert len(connection.sender.streams) <= _TIGHT.concurrent_streams_max
        if now == shutdown_at:
            connection.begin_shutdown()
        while service.calls and not now % (responds_every + 1):
            call, request = service.calls.pop()
            call.reply(request)
        connection.tick(now)
        output += connection.sender.take()
    _by_stream(output)
    is_accepted = connection._ids.last > 0 and not connection.is_closing
    connection.lost()
    assert connection.sender.queued_bytes == connection._requests.held_bytes == 0
    return is_accepted


def _part(kind: int, flags: int, stream_id: int, payload: bytes = b"") -> bytes:
    return frames.frame(kind, flags, stream_id, payload)[3:]


_METADATA = (("grpc-timeout", "5S"), ("grpc-encoding", "gzip"), ("a-bin", "YQ"), ("cookie", "a"))
_HEADS = (
    grpc_headers("/test.Echo/Unary"),
    grpc_headers("/test.Echo/Read", *_METADATA),
    grpc_headers("/test.Echo/Stream"),
    grpc_headers("/test.Echo/Other", ("content-length", "7")),
    http_headers("/health?a", "POST"),
    [(":method", "CONNECT"), (":authority", "test"), ("content-type", "application/grpc")],
)
_CONTROLS = (
    _part(SETTINGS, 0, 0, bytes.fromhex("0004 00000003 0001 00000040 0005 00004000")),
    _part(frames.WINDOW_UPDATE, 0, 1, (9).to_bytes(4)),
    _part(frames.WINDOW_UPDATE, 0, 0, (9).to_bytes(4)),
    _part(frames.PING, 0, 0, bytes(8)),
    _part(frames.PING, frames.ACK, 0, b"shutdown"),
    _part(frames.PRIORITY, 0, 1, bytes(5)),
    _part(frames.RST_STREAM, 0, 1, bytes(4)),
    _part(frames.GOAWAY, 0, 0, bytes(8)),
)


def _request_seeds():
    for heads in (*([head] * 4 for head in _HEADS), _HEADS[:2] * 3):
        encoder, parts = hpack.Encoder(), [b"\0\x40\0", _part(SETTINGS, 0, 0)]
        for number, head in enumerate(heads):
            parts.append(_part(HEADERS, END_HEADERS, 2 * number + 1, encoder.encode(head, False)))
            parts.append(_part(DATA, END_STREAM, 2 * number + 1, message(b"hi")))
        yield parts
    for head in _HEADS:
        block = hpack.Encoder().encode(head)
        yield [
            b"\x20\0\0",
            _CONTROLS[0],
            _part(HEADERS, frames.PADDED | frames.PRIORITY_FLAG, 1, bytes(6) + block[:5]),
            _part(frames.CONTINUATION, END_HEADERS, 1, block[5:]),
            _part(DATA, frames.PADDED, 1, b"\1" + message(b"hi") + b"\0"),
            _part(HEADERS, END_HEADERS | END_STREAM, 1, b"\0\1a\1b"),
            *_CONTROLS[1:],
        ]


def client(options: bytes, *parts: bytes) -> bool:
    """The client's calls end in the same way, however the responses are segmented."""
    outcomes = []
    for size in (0, *padded(options, 1)):
        connection = Http2Calls()
        calls = [connection.call(((b":method", b"POST"),), _ignore) for _ in range(2)]
        calls[0].send(b"request", is_last=True)
        connection.receive_data(frames.settings_frame({}))
        connection.data_to_send()
        try:
            for segment in segments(_framed(parts), size):
                connection.receive_data(segment)
        except ProtocolError as error:
            end = str(error)
        else:
            connection.call(((b":method", b"POST"),), _ignore).send(b"next", is_last=True)
            end = _by_stream(connection.data_to_send())
        outcomes.append((end, [(call.messages, call.end) for call in calls]))
    assert outcomes[0] == outcomes[1], outcomes
    return calls[1].end is not None and len(calls[1].messages) > 0


def _response_seeds():
    encode = partial(hpack.Encoder().encode, huffman=False)
    status = {"grpc-status": "5", "grpc-message": "%C3%A9"}
    yield [
        b"\x07",
        _part(HEADERS, END_HEADERS, 3, encode({":status": "200"})),
        _part(DATA, 0, 3, message(b"hi") * 2),
        _part(HEADERS, END_HEADERS | END_STREAM, 3, encode(status)),
        *_CONTROLS,
    ]


def header_blocks(*blocks: bytes) -> bool:
    """The fields are those that hpack finds, and the caches do not change a request's head."""
    plain, cached = HeaderBlocks(_UNLIMITED), HeaderBlocks(_UNLIMITED)
    library = hpack.Decoder(_UNLIMITED.header_list_bytes_max)
    for block in blocks:
        expected = unless(hpack.HPACKError, library.decode, block, True)
        try:
            fields = plain.fields(block)
        except ConnectionFailed as failure:
            # RFC 7541 §5.1 lets each decoder limit the length of integers.
            fields, is_limited = None, str(failure.__cause__) == "integer too long"
        if fields is None:
            assert expected is None or is_limited
            return False
        assert fields == [field_of(bytes(name), bytes(value)) for name, value in expected]
        head = unless(MalformedRequest, request_head, fields)
        found = unless(MalformedRequest, cached.head, block)
        assert (found and _described(*found)) == (head and _described(head, ""))
    return head is not None


def _described(head: RequestHead, timeout: str) -> tuple:
    headers = head.headers | ({"grpc-timeout": timeout} if timeout else {})
    return head.method, head.scheme, head.authority, head.path, head.content_length, headers


def _block_seeds():
    for uses_huffman, table_bytes in ((True, 4096), (False, 4096), (False, 100)):
        encoder = hpack.Encoder()
        encoder.header_table_size = table_bytes
        yield [encoder.encode(_HEADS[number], uses_huffman) for number in (1, 1, 3, 1)]


def grpc_messages(options: bytes, *parts: bytes) -> bool:
    """A part is a flag and a message. With the flag 2, it is compressed here, as two members."""
    body, expected = b"", []
    for part in parts:
        (flag,), content = padded(part, 1), part[1:]
        if flag == 2:
            flag, content = 1, gzip.compress(content, mtime=0) * 2
        body += PREFIX.pack(flag, len(content)) + content
        if flag == 1:
            content = unless((OSError, EOFError, zlib.error), gzip.decompress, content)
        expected.append(content)
    reader, found = MessageReader(message_bytes_max=_MESSAGE_BYTES_MAX, encoding="gzip"), []
    try:
        for segment in segments(body, *padded(options, 1)):
            found += reader.messages(segment)
    except BadMessage:
        refused, expected = parts[len(found)], expected[: len(found)]
        assert refused[0] not in {0, 2} or len(refused) > _MESSAGE_BYTES_MAX // 4
    assert found == expected
    assert all(len(content) <= _MESSAGE_BYTES_MAX for content in found)
    return len(found) == len(parts)


def _message_seeds():
    yield [b"\3", b"\0plain", b"\1" + gzip.compress(b"a" * 99, mtime=0), b"\2twice"]


CHECKS = {
    server: _request_seeds,
    strained_server: _request_seeds,
    client: _response_seeds,
    header_blocks: _block_seeds,
    grpc_messages: _message_seeds,
}
