"""The client's HTTP/2 state machine, fed with server frames."""

from collections.abc import Iterator
from random import Random

import hpack
import pytest

from kvstore.base.errors import Code, ProtocolError
from kvstore.client.errors import AttemptFailed
from kvstore.client.http2_calls import COMMON_HEADERS, Http2Call, Http2Calls
from kvstore.wire.http2 import frames
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import Setting
from kvstore.wire.http2.header_encoder import HeaderEncoder

HEADERS = ((b":method", b"POST"), (b":path", b"/a.B/C"))
SETTINGS = frames.settings_frame({Setting.MAX_CONCURRENT_STREAMS: 100})
REPLY = b"\0\0\0\0\5reply"


def headers(*fields: tuple[bytes, bytes], is_end: bool = False, number: int = 1) -> bytes:
    block = HeaderEncoder(()).encode(fields)
    return frames.header_frames(number, block, end_stream=is_end, frame_bytes_max=30)


BEGIN = headers((b":status", b"200"), (b"content-type", b"application/grpc"))
GOOD = headers((b"grpc-status", b"0"), is_end=True)


def sent(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield kind, flags and payload of each frame."""
    while data:
        size_and_kind, flags, _ = frames.FRAME_HEADER.unpack_from(data)
        end = frames.FRAME_HEADER_BYTES + (size_and_kind >> 8)
        yield size_and_kind & 0xFF, flags, data[frames.FRAME_HEADER_BYTES : end]
        data = data[end:]


def bodies(data: bytes) -> list[bytes]:
    return [payload for kind, _, payload in sent(data) if kind == frames.DATA]


def ended_by(response: bytes) -> Http2Call:
    connection = opened()
    call = begun(connection)
    connection.receive_data(response)
    return call


def opened(settings: bytes = SETTINGS) -> Http2Calls:
    connection = Http2Calls()
    assert connection.data_to_send().startswith(frames.PREFACE)
    connection.receive_data(settings)
    assert list(sent(connection.data_to_send())) == [(frames.SETTINGS, frames.ACK, b"")]
    return connection


def begun(connection: Http2Calls, message: bytes = b"req", *, is_last: bool = True) -> Http2Call:
    call = connection.call(HEADERS, lambda: None)
    call.send(message, is_last=is_last)
    connection.data_to_send()
    return call


def test_no_call_is_sent_before_the_servers_settings() -> None:
    connection = Http2Calls()
    call = connection.call(HEADERS, lambda: None)
    call.send(b"req", is_last=True)
    assert [kind for kind, _, _ in sent(connection.data_to_send()[len(frames.PREFACE) :])] == [
        frames.SETTINGS,
        frames.WINDOW_UPDATE,
    ]
    assert not call.number
    connection.receive_data(SETTINGS)
    kinds = [kind for kind, _, _ in sent(connection.data_to_send())]
    assert kinds == [frames.SETTINGS, frames.HEADERS, frames.DATA]
    assert call.number == 1


def test_a_response_may_be_split_at_any_byte() -> None:
    connection = opened()
    call = begun(connection)
    response = BEGIN + frames.frame(frames.DATA, 0, 1, REPLY[:6]) + frames.frame(0, 0, 1, REPLY[6:])
    for byte in response + GOOD:
        assert call.end is None
        connection.receive_data(bytes((byte,)))
    assert call.reply() == b"reply"


def test_responses_arrive_in_any_order_and_wake_only_their_own_reader() -> None:
    connection = opened()
    woken: list[int] = []
    calls = []
    for number in (1, 3, 5):
        calls.append(connection.call(HEADERS, lambda number=number: woken.append(number)))
        calls[-1].send(b"req", is_last=True)
    connection.data_to_send()
    for number in (5, 1):
        reply = frames.frame(frames.DATA, 0, number, b"\0\0\0\0\1%d" % number)
        connection.receive_data(reply + headers((b"grpc-status", b"0"), is_end=True, number=number))
    assert [calls[0].reply(), calls[2].reply(), calls[1].end] == [b"1", b"5", None]
    assert set(woken) == {5, 1}


def test_a_stream_yields_its_first_response_while_the_request_stays_open() -> None:
    connection = opened()
    call = connection.call(HEADERS, lambda: None)
    call.send(b"req", is_last=False)
    assert all(not flags for kind, flags, _ in sent(connection.data_to_send()) if kind == 0)
    connection.receive_data(BEGIN + frames.frame(frames.DATA, 0, 1, REPLY))
    assert call.reply() == b"reply"
    call.send(b"more", is_last=True)
    assert list(sent(connection.data_to_send())) == [
        (frames.DATA, frames.END_STREAM, b"\0\0\0\0\4more")
    ]


def test_a_long_request_waits_for_both_windows() -> None:
    message = bytes(range(256)) * 600
    connection = opened(frames.settings_frame({Setting.INITIAL_WINDOW_SIZE: 100_000}))
    call = connection.call(HEADERS, lambda: None)
    call.send(message, is_last=True)
    parts = bodies(connection.data_to_send())
    assert sum(map(len, parts)) == 65_535, "the connection's window"
    assert max(map(len, parts)) == frames.FRAME_BYTES_MAX
    connection.receive_data(frames.window_update_frame(0, 1_000_000))
    parts += bodies(connection.data_to_send())
    assert sum(map(len, parts)) == 100_000, "the stream's"
    connection.receive_data(frames.window_update_frame(1, 1_000_000))
    parts += bodies(connection.data_to_send())
    assert b"".join(parts) == b"\0" + len(message).to_bytes(4, "big") + message


def test_the_window_is_replenished_only_as_messages_are_consumed() -> None:
    """A slow reader applies back-pressure instead of exhausting this process's memory."""
    connection = opened()
    call = begun(connection, is_last=False)
    message = frames.frame(frames.DATA, 0, 1, b"\0\0\0\x27\x10" + bytes(10_000))
    for _ in range(8 * 1024 * 1024 // 10_005):
        connection.receive_data(message)
    assert connection.data_to_send() == b""
    while call.messages:
        call.take()
    ((kind, _, payload),) = sent(connection.data_to_send())
    assert kind == frames.WINDOW_UPDATE
    assert int.from_bytes(payload, "big") == 8 * 1024 * 1024 // 10_005 * 10_005


def test_calls_over_the_limit_of_the_server_wait_for_others_to_end() -> None:
    connection = opened(frames.settings_frame({Setting.MAX_CONCURRENT_STREAMS: 1}))
    first, second = begun(connection), begun(connection)
    assert [first.number, second.number] == [1, 0]
    connection.receive_data(BEGIN + frames.frame(frames.DATA, 0, 1, REPLY) + GOOD)
    connection.data_to_send()
    assert second.number == 3


def test_goaway_fails_unprocessed_calls_and_lets_the_others_finish() -> None:
    connection = opened()
    first, second = begun(connection), begun(connection)
    connection.receive_data(frames.goaway_frame(1, ErrorCode.NO_ERROR))
    with pytest.raises(AttemptFailed, match="there is no connection available"):
        second.reply()
    assert connection.is_closing
    connection.receive_data(BEGIN + frames.frame(frames.DATA, 0, 1, REPLY) + GOOD)
    assert first.reply() == b"reply"
    assert connection.is_idle


def test_frames_for_a_canceled_call_are_dropped() -> None:
    connection = opened()
    call = begun(connection)
    call.cancel(Code.DEADLINE_EXCEEDED, "too late")
    assert list(sent(connection.data_to_send())) == [(frames.RST_STREAM, 0, b"\0\0\0\x08")]
    connection.receive_data(BEGIN + frames.frame(frames.DATA, 0, 1, REPLY) + GOOD)
    with pytest.raises(AttemptFailed, match="too late"):
        call.reply()


@pytest.mark.parametrize(
    ("response", "code", "text"),
    [
        (
            headers(
                (b":status", b"200"),
                (b"grpc-status", b"5"),
                (b"grpc-message", b"a%20b"),
                is_end=True,
            ),
            Code.NOT_FOUND,
            "a b",
        ),
        (headers((b":status", b"404"), is_end=True), Code.UNIMPLEMENTED, "unexpected HTTP status"),
        (BEGIN + GOOD, Code.INTERNAL, "without a reply"),
        (BEGIN + headers((b"x", b"y"), is_end=True), Code.UNKNOWN, "without a status"),
        (BEGIN + frames.frame(0, 1, 1, REPLY), Code.INTERNAL, "without a status"),
        (frames.rst_stream_frame(1, ErrorCode.REFUSED_STREAM), Code.UNAVAILABLE, "RST_STREAM"),
        (frames.rst_stream_frame(1, ErrorCode.INTERNAL_ERROR), Code.INTERNAL, "RST_STREAM"),
        (frames.goaway_frame(0, ErrorCode.NO_ERROR), Code.UNAVAILABLE, "there is no connection"),
    ],
)
def test_each_kind_of_failure_maps_to_a_status(response: bytes, code: Code, text: str) -> None:
    with pytest.raises(AttemptFailed, match=text) as found:
        ended_by(response).reply()
    assert found.value.code is code


@pytest.mark.parametrize(
    "response", [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\x15\3\1\0\2\2\x16\0\0\0\0"]
)
def test_other_protocols_are_a_protocol_error(response: bytes) -> None:
    with pytest.raises(ProtocolError):
        Http2Calls().receive_data(response)


def test_pings_are_acknowledged() -> None:
    connection = opened()
    connection.receive_data(frames.ping_frame(b"12345678", is_ack=False))
    assert connection.data_to_send() == frames.ping_frame(b"12345678", is_ack=True)


@pytest.mark.parametrize(
    ("response", "message"),
    [
        (BEGIN + frames.frame(frames.DATA, 0, 1, b"\1" + REPLY[1:]), "compressed message"),
        (
            frames.header_frames(1, bytes(70_000), end_stream=False, frame_bytes_max=16_384),
            "too many headers",
        ),
    ],
    ids=["compressed", "long headers"],
)
def test_a_response_that_the_client_did_not_allow_is_a_protocol_error(
    response: bytes, message: str
) -> None:
    with pytest.raises(ProtocolError, match=message):
        ended_by(response)


def test_cached_header_blocks_follow_both_hpack_tables() -> None:
    rng, decoder, encoder = Random(0), hpack.Decoder(), hpack.Encoder()
    connection = Http2Calls(COMMON_HEADERS)
    connection.receive_data(SETTINGS)
    connection.data_to_send()
    for _ in range(300):
        if rng.random() < 0.05:
            size = encoder.header_table_size = rng.choice((0, 100, 2000, 4096))
            connection.receive_data(frames.settings_frame({Setting.HEADER_TABLE_SIZE: size}))
        fields, code = (rng.choice(COMMON_HEADERS + HEADERS),), rng.randrange(4)
        call = connection.call(fields, lambda: None)
        (block,) = (
            data for kind, _, data in sent(connection.data_to_send()) if kind == frames.HEADERS
        )
        assert tuple(decoder.decode(block, raw=True)) == fields
        block = encoder.encode([("grpc-status", str(code))])
        connection.receive_data(
            frames.header_frames(call.number, block, end_stream=True, frame_bytes_max=100)
        )
        assert call.end == (Code(code), "")
