"""The connection state machine, driven by an `h2` client and by raw frames."""

import pytest

from kvstore.base.limits import Limits
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PADDED,
    PING,
    PREFACE,
    PRIORITY,
    PRIORITY_FLAG,
    PUSH_PROMISE,
    RST_STREAM,
    SETTINGS,
    WINDOW_UPDATE,
    Setting,
    frame,
    goaway_frame,
    ping_frame,
    rst_stream_frame,
    settings_frame,
    window_update_frame,
)
from tests.support.fast_paths import needs_fast_paths
from tests.support.rpc.http2_pair import (
    EchoService,
    Http2Pair,
    goaway_code,
    grpc_headers,
    http_headers,
    message,
    server_connection,
)


@pytest.fixture
def pair() -> Http2Pair:
    return Http2Pair()


def block(pair: Http2Pair, headers: list[tuple[str, str]]) -> bytes:
    return pair.client.encoder.encode(headers)


def test_a_unary_response_has_headers_message_and_trailers(pair: Http2Pair) -> None:
    response = pair.unary(b"hello")
    assert response.headers[":status"] == "200"
    assert response.headers["content-type"] == "application/grpc"
    assert response.body == message(b"hello")
    assert response.trailers == {"grpc-status": "0"}
    assert response.is_ended
    assert response.reset_code is None


def test_a_repeated_call_gets_the_same_response_from_the_cached_block(pair: Http2Pair) -> None:
    first = pair.unary(b"a")
    later = [pair.unary(b"a") for _ in range(5)]
    assert {r.body for r in later} == {first.body}
    assert {tuple(r.headers.items()) for r in later} == {tuple(first.headers.items())}
    assert all(r.trailers == {"grpc-status": "0"} and r.is_ended for r in later)


def test_calls_whose_blocks_change_the_table_each_time_keep_their_own_metadata(
    pair: Http2Pair,
) -> None:
    for number in range(300):
        pair.unary(b"x", ("grpc-timeout", f"{number}m"), ("number", str(number)))
    seen = [(call.timeout_s, call.metadata["number"]) for call, _ in pair.service.calls]
    assert seen == [(number * 1e-3, str(number)) for number in range(300)]


def test_calls_that_arrive_together_keep_their_own_timeouts_and_tokens(pair: Http2Pair) -> None:
    sent = [(number // 4, f"token {number // 7 % 40}") for number in range(1, 300)]
    for number, token in sent:
        stream = pair.client.get_next_available_stream_id()
        more = (("grpc-timeout", f"{number}S"), ("token", token))
        pair.client.send_headers(stream, grpc_headers("/test.Echo/Unary", *more))
        pair.client.send_data(stream, message(b"x"), end_stream=True)
        if number % 50 == 0:
            pair.exchange()
    pair.exchange()

    assert [(call.timeout_s, call.metadata["token"]) for call, _ in pair.service.calls] == sent


@needs_fast_paths
def test_calls_that_differ_only_in_their_timeouts_share_a_head(pair: Http2Pair) -> None:
    for number in (1, 2, 1, 1, 3, 2):
        pair.unary(b"x", ("grpc-timeout", f"{number}S"), ("token", "t"))

    assert len({id(call.metadata) for call, _ in pair.service.calls}) == 1


@pytest.mark.parametrize("timeouts", [["5"], ["123456789S"], ["1S", "2S"]])
def test_a_bad_timeout_is_refused_after_good_ones(pair: Http2Pair, timeouts: list[str]) -> None:
    for number in range(3):
        pair.unary(b"x", ("grpc-timeout", f"{number}m"))

    response = pair.unary(b"x", *[("grpc-timeout", timeout) for timeout in timeouts])

    assert response.status[1] == f'malformed grpc-timeout: "{",".join(timeouts)}"'
    assert pair.unary(b"x", ("grpc-timeout", "7m")).status[0] == 0


def test_reads_are_batched_separately_and_other_calls_keep_their_order(pair: Http2Pair) -> None:
    names = ["Unary", "Read", "Other", "Read", "Unary", "Unary", "Read"]
    for name in set(names):  # caches their header blocks
        pair.request(grpc_headers(f"/test.Echo/{name}"), message(b""))
    pair.service.calls.clear()
    sent = [b"%s %d" % (name.encode(), number) for number, name in enumerate(names)]
    streams = []
    for name, body in zip(names, sent, strict=True):
        streams.append(pair.client.get_next_available_stream_id())
        pair.client.send_headers(streams[-1], grpc_headers(f"/test.Echo/{name}"))
        pair.client.send_data(streams[-1], message(body), end_stream=True)

    pair.exchange()

    served = [request for _, request in pair.service.calls]
    assert sorted(served, key=lambda body: b"Read" in body) == sorted(
        sent, key=lambda body: b"Read" in body
    )
    assert [pair.responses[stream].body for stream in streams] == list(map(message, sent))


def test_a_call_may_outlive_its_loop_iteration(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    responses = [pair.unary(body) for body in (b"a", b"b", b"c")]
    for call, request in reversed(pair.service.calls):
        assert call.is_open
        call.reply(request.upper())
        assert not call.is_open
    pair.exchange()
    assert [r.body for r in responses] == [message(b"A"), message(b"B"), message(b"C")]


def test_the_responses_of_one_iteration_request_one_flush(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    for _ in range(10):
        pair.unary()
    wakes = pair.wakes
    for call, request in pair.service.calls:
        call.reply(request)
    assert pair.wakes == wakes + 1


def test_a_response_after_cancellation_is_dropped(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    response = pair.unary()
    pair.client.reset_stream(1)
    pair.exchange()
    call, request = pair.service.calls[0]
    assert not call.is_open
    call.reply(request)
    call.fail(13, "late")
    pair.exchange()
    assert response.body == b""
    assert pair.unary().is_ended is False  # the connection stays open


def test_a_second_response_is_dropped(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    response = pair.unary()
    call, _ = pair.service.calls[0]
    call.reply(b"first")
    call.reply(b"second")
    call.fail(13, "third")
    pair.exchange()
    assert response.body == message(b"first")
    assert response.status == (0, "")


def test_a_lost_connection_aborts_every_stream(pair: Http2Pair) -> None:
    pair.request(grpc_headers("/test.Echo/Stream"), message(b"a"), is_end=False)
    pair.service.responds_immediately = False
    pair.unary()
    pair.server.lost()
    assert pair.service.streams[0].received_events == ["closed"]
    assert not pair.service.streams[0].call.is_open
    assert not pair.service.calls[0][0].is_open


# --- the order of frames


def test_headers_may_be_split_into_continuations_and_padded(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    data = block(pair, grpc_headers("/test.Echo/Unary"))
    first = bytes([3]) + bytes([0, 0, 0, 0, 7]) + data[:5] + b"\0\0\0"
    pair.send(
        frame(HEADERS, PADDED | PRIORITY_FLAG, 1, first)
        + frame(CONTINUATION, 0, 1, data[5:9])
        + frame(CONTINUATION, END_HEADERS, 1, data[9:])
        + frame(DATA, PADDED | END_STREAM, 1, bytes([2]) + message(b"hi") + b"\0\0")
    )
    assert [request for _, request in pair.service.calls] == [b"hi"]


def test_any_other_frame_between_headers_and_continuation_ends_the_connection(
    pair: Http2Pair,
) -> None:
    data = block(pair, grpc_headers("/test.Echo/Unary"))
    pair.send(frame(HEADERS, 0, 1, data[:5]) + ping_frame(b"12345678", is_ack=False))
    assert goaway_code(pair) is ErrorCode.PROTOCOL_ERROR


def test_a_known_block_between_headers_and_continuation_ends_the_connection(
    pair: Http2Pair,
) -> None:
    pair.unary()
    pair.unary()
    known = block(pair, grpc_headers("/test.Echo/Unary"))
    pair.send(frame(HEADERS, 0, 5, known[:3]) + frame(HEADERS, END_HEADERS, 7, known))
    assert goaway_code(pair) is ErrorCode.PROTOCOL_ERROR


def test_too_many_continuations_end_the_connection() -> None:
    pair = Http2Pair(limits=Limits(continuation_frames_max=4))
    pair.send(frame(HEADERS, 0, 1) + frame(CONTINUATION, 0, 1) * 5)
    assert goaway_code(pair) is ErrorCode.ENHANCE_YOUR_CALM


def test_a_header_list_over_the_limit_resets_its_stream_only() -> None:
    pair = Http2Pair(limits=Limits(header_list_bytes_max=1000))
    data = block(pair, grpc_headers("/test.Echo/Unary", ("big", "x" * 1200)))
    output = pair.raw(frame(HEADERS, END_HEADERS, 1, data))
    assert output == rst_stream_frame(1, ErrorCode.FRAME_SIZE_ERROR)
    # The oversized field was still inserted, or this block would mean something else.
    again = block(pair, grpc_headers("/test.Echo/Unary"))
    pair.raw(frame(HEADERS, END_HEADERS, 3, again) + frame(DATA, END_STREAM, 3, message(b"x")))
    assert [request for _, request in pair.service.calls] == [b"x"]


BAD_FRAMES = {
    "DATA on stream 0": (frame(DATA, 0, 0, b"x"), ErrorCode.PROTOCOL_ERROR),
    "DATA on an idle stream": (frame(DATA, 0, 9, b"x"), ErrorCode.PROTOCOL_ERROR),
    "HEADERS on stream 0": (frame(HEADERS, END_HEADERS, 0), ErrorCode.PROTOCOL_ERROR),
    "HEADERS on an even stream": (frame(HEADERS, END_HEADERS, 2), ErrorCode.PROTOCOL_ERROR),
    "HEADERS all padding": (frame(HEADERS, PADDED, 1, b"\x01"), ErrorCode.PROTOCOL_ERROR),
    "HEADERS that depend on themselves": (
        frame(HEADERS, PRIORITY_FLAG, 1, b"\0\0\0\x01\0"),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "HEADERS too short for a priority": (
        frame(HEADERS, PRIORITY_FLAG, 1, b"\0"),
        ErrorCode.FRAME_SIZE_ERROR,
    ),
    "HEADERS that are no HPACK": (
        frame(HEADERS, END_HEADERS, 1, b"\xff\xff\xff\xff\xff\xff"),
        ErrorCode.COMPRESSION_ERROR,
    ),
    "PRIORITY on stream 0": (frame(PRIORITY, 0, 0, b"\0" * 5), ErrorCode.PROTOCOL_ERROR),
    "PRIORITY of 4 bytes": (frame(PRIORITY, 0, 1, b"\0" * 4), ErrorCode.FRAME_SIZE_ERROR),
    "RST_STREAM on stream 0": (frame(RST_STREAM, 0, 0, b"\0" * 4), ErrorCode.PROTOCOL_ERROR),
    "RST_STREAM on an idle stream": (
        frame(RST_STREAM, 0, 1, b"\0" * 4),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "RST_STREAM of 3 bytes": (frame(RST_STREAM, 0, 1, b"\0" * 3), ErrorCode.FRAME_SIZE_ERROR),
    "SETTINGS on a stream": (frame(SETTINGS, 0, 1), ErrorCode.PROTOCOL_ERROR),
    "SETTINGS of 5 bytes": (frame(SETTINGS, 0, 0, b"\0" * 5), ErrorCode.FRAME_SIZE_ERROR),
    "SETTINGS ACK with values": (frame(SETTINGS, 1, 0, b"\0" * 6), ErrorCode.FRAME_SIZE_ERROR),
    "SETTINGS of ENABLE_PUSH 2": (
        settings_frame({Setting.ENABLE_PUSH: 2}),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "SETTINGS of too large a window": (
        settings_frame({Setting.INITIAL_WINDOW_SIZE: 2**31}),
        ErrorCode.FLOW_CONTROL_ERROR,
    ),
    "SETTINGS of too small a frame": (
        settings_frame({Setting.MAX_FRAME_SIZE: 16_383}),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "PUSH_PROMISE": (frame(PUSH_PROMISE, 0, 1, b"\0" * 4), ErrorCode.PROTOCOL_ERROR),
    "PING on a stream": (frame(PING, 0, 1, b"\0" * 8), ErrorCode.PROTOCOL_ERROR),
    "PING of 7 bytes": (frame(PING, 0, 0, b"\0" * 7), ErrorCode.FRAME_SIZE_ERROR),
    "GOAWAY on a stream": (frame(GOAWAY, 0, 1, b"\0" * 8), ErrorCode.PROTOCOL_ERROR),
    "GOAWAY of 7 bytes": (frame(GOAWAY, 0, 0, b"\0" * 7), ErrorCode.FRAME_SIZE_ERROR),
    "WINDOW_UPDATE of 0": (window_update_frame(0, 0), ErrorCode.PROTOCOL_ERROR),
    "WINDOW_UPDATE of 3 bytes": (
        frame(WINDOW_UPDATE, 0, 0, b"\0" * 3),
        ErrorCode.FRAME_SIZE_ERROR,
    ),
    "WINDOW_UPDATE on an idle stream": (window_update_frame(7, 1), ErrorCode.PROTOCOL_ERROR),
    "CONTINUATION without HEADERS": (frame(CONTINUATION, 4, 1), ErrorCode.PROTOCOL_ERROR),
    "a frame over 16 KiB": (frame(DATA, 0, 1, b"x" * 16_385), ErrorCode.FRAME_SIZE_ERROR),
}


@pytest.mark.parametrize("name", BAD_FRAMES)
def test_a_bad_frame_ends_the_connection_with_its_code(pair: Http2Pair, name: str) -> None:
    data, code = BAD_FRAMES[name]
    pair.send(data)
    assert goaway_code(pair) is code
    assert pair.server.is_closing


def test_unknown_frames_and_settings_are_ignored(pair: Http2Pair) -> None:
    pair.send(frame(0x20, 0xFF, 1, b"whatever") + frame(SETTINGS, 0, 0, b"\0\x77\0\0\0\1"))
    assert pair.unary().is_ended


def test_the_first_frame_must_be_settings() -> None:
    server = server_connection(EchoService())
    server.receive(PREFACE + ping_frame(b"12345678", is_ack=False), 0.0)
    assert server.is_closing


def test_a_wrong_preface_ends_the_connection() -> None:
    server = server_connection(EchoService())
    server.receive(PREFACE[:10] + b"nonsense", 0.0)
    assert server.is_closing


# --- streams


def test_data_after_the_end_of_a_request_resets_the_stream(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    response = pair.unary()
    pair.send(frame(DATA, 0, 1, b"x"))
    assert response.reset_code == ErrorCode.STREAM_CLOSED
    assert not pair.service.calls[0][0].is_open


@pytest.mark.parametrize("field", [("content-length", "5"), ("Upper-Case", "v")])
def test_a_malformed_request_resets_only_its_stream(pair, field):
    head = block(pair, grpc_headers("/test.Echo/Unary", field))
    output = pair.raw(frame(HEADERS, END_HEADERS | END_STREAM, 1, head))
    assert output == rst_stream_frame(1, ErrorCode.PROTOCOL_ERROR)
    assert not pair.server.is_closing
    assert not pair.service.calls


def test_settings_that_overflow_the_window_of_a_stream_end_the_connection(pair):
    pair.raw(frame(HEADERS, END_HEADERS, 1, block(pair, grpc_headers("/test.Echo/Stream"))))
    pair.raw(window_update_frame(1, 1))
    pair.send(settings_frame({Setting.INITIAL_WINDOW_SIZE: 2**31 - 1}))
    assert goaway_code(pair) is ErrorCode.FLOW_CONTROL_ERROR


def test_headers_on_a_closed_stream_end_the_connection(pair: Http2Pair) -> None:
    pair.unary()
    pair.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, block(pair, [("a", "b")])))
    assert goaway_code(pair) is ErrorCode.STREAM_CLOSED


def test_a_stream_id_that_was_skipped_cannot_be_used_later(pair: Http2Pair) -> None:
    data = block(pair, grpc_headers("/test.Echo/Unary"))
    pair.raw(frame(HEADERS, END_HEADERS, 5, data))
    again = block(pair, grpc_headers("/test.Echo/Unary"))
    pair.send(frame(HEADERS, END_HEADERS, 3, again))
    assert goaway_code(pair) is ErrorCode.PROTOCOL_ERROR


def test_frames_in_flight_at_our_reset_are_not_errors(pair: Http2Pair) -> None:
    refused = pair.request(grpc_headers("/no.Such/Method"), is_end=False)
    assert refused.status == (12, "unknown service no.Such")
    pair.server.receive(
        frame(DATA, 0, 1, message(b"late"))
        + frame(HEADERS, END_HEADERS | END_STREAM, 1, block(pair, [("trailer", "x")])),
        pair.now,
    )
    assert not pair.server.is_closing
    assert pair.unary().is_ended


@pytest.mark.parametrize("body", [b"12345", b"123"])
def test_a_body_that_contradicts_content_length_resets_the_stream(
    pair: Http2Pair, body: bytes
) -> None:
    headers = [*http_headers("/", "POST"), ("content-length", "4")]
    data = block(pair, headers)
    output = pair.raw(frame(HEADERS, END_HEADERS, 1, data) + frame(DATA, END_STREAM, 1, body))
    assert output == rst_stream_frame(1, ErrorCode.PROTOCOL_ERROR)
    assert pair.service.http_requests == []


def test_a_known_call_with_a_wrong_content_length_resets_the_stream(pair: Http2Pair) -> None:
    headers = grpc_headers("/test.Echo/Unary", ("content-length", "7"))
    for _ in range(2):
        pair.request(headers, message(b"ok"))
    data = block(pair, headers)
    body = message(b"no!")
    output = pair.raw(frame(HEADERS, END_HEADERS, 5, data) + frame(DATA, END_STREAM, 5, body))
    assert output == rst_stream_frame(5, ErrorCode.PROTOCOL_ERROR)
    assert len(pair.service.calls) == 2


def test_trailers_end_a_request(pair: Http2Pair) -> None:
    response = pair.request(grpc_headers("/test.Echo/Unary"), message(b"t"), is_end=False)
    pair.client.send_headers(1, [("x-checksum", "1")], end_stream=True)
    pair.exchange()
    assert response.body == message(b"t")


def test_trailers_without_a_body_end_a_request_without_a_message(pair: Http2Pair) -> None:
    response = pair.request(grpc_headers("/test.Echo/Unary"), is_end=False)
    pair.client.send_headers(1, [("x-checksum", "1")], end_stream=True)
    pair.exchange()
    assert response.status[0] == 13


def test_streams_over_the_limit_are_refused_and_the_others_continue() -> None:
    pair = Http2Pair(limits=Limits(concurrent_streams_max=2))
    pair.service.responds_immediately = False
    pair.unary()
    pair.unary()
    data = block(pair, grpc_headers("/test.Echo/Unary"))
    pair.server.receive(frame(HEADERS, END_HEADERS, 5, data), pair.now)
    assert rst_stream_frame(5, ErrorCode.REFUSED_STREAM) in pair.server.sender.take()
    assert all(call.is_open for call, _ in pair.service.calls)


def test_with_too_much_unsent_new_streams_are_refused_until_it_is_read() -> None:
    pair = Http2Pair(limits=Limits(connection_unsent_bytes_max=50_000))
    pair.service.responds_immediately = False
    pair.acknowledges_data = False
    response = pair.unary()
    pair.service.calls[0][0].reply(b"x" * 200_000)
    pair.exchange()
    assert pair.unary().reset_code == ErrorCode.REFUSED_STREAM
    pair.client.increment_flow_control_window(1 << 20)
    pair.client.increment_flow_control_window(1 << 20, stream_id=1)
    pair.exchange()
    assert response.is_ended
    pair.unary()
    assert len(pair.service.calls) == 2


# --- shutdown


def test_a_shutdown_serves_open_streams_and_refuses_no_request_already_sent() -> None:
    pair = Http2Pair()
    pair.service.responds_immediately = False
    response = pair.unary()
    in_flight = frame(
        HEADERS, END_HEADERS, 3, block(pair, grpc_headers("/test.Echo/Unary"))
    ) + frame(DATA, END_STREAM, 3, message(b"late"))
    pair.server.begin_shutdown()
    farewell = pair.server.sender.take()
    assert farewell.startswith(goaway_frame(2**31 - 1, ErrorCode.NO_ERROR))
    ping = farewell[-8:]
    pair.raw(in_flight)  # sent before the client saw GOAWAY
    assert [request for _, request in pair.service.calls] == [b"hello", b"late"]
    output = pair.raw(ping_frame(ping, is_ack=True))
    assert output == goaway_frame(3, ErrorCode.NO_ERROR)
    assert not pair.server.accepts_streams
    assert not pair.server.is_finished
    for call, request in pair.service.calls:
        call.reply(request)
    assert pair.server.is_finished
    assert response.reset_code is None


# --- the fast path: cached header blocks


def call_frames(
    stream_id: int, headers_block: bytes, body: bytes = b"x", *, is_padded: bool = False
) -> bytes:
    flags = END_HEADERS | (PADDED if is_padded else 0)
    head = frame(HEADERS, flags, stream_id, (b"\0" if is_padded else b"") + headers_block)
    return head + frame(DATA, END_STREAM, stream_id, message(body))


@pytest.mark.parametrize("is_padded", [False, True], ids=["hot path", "general path"])
def test_a_cached_block_is_invalid_after_the_table_changes(
    pair: Http2Pair, is_padded: bool
) -> None:
    """After an insertion, the same bytes refer to a different field."""
    unary = b"\x83\x86\x04\x10/test.Echo/Unary\x0f\x10\x10application/grpc"
    newest_field = unary + b"\xbe"
    pair.raw(call_frames(1, unary + b"\x40\x01n\x011"))
    for stream_id in (3, 5):
        pair.raw(call_frames(stream_id, newest_field, is_padded=is_padded))
    pair.raw(call_frames(7, unary + b"\x40\x01n\x012"))
    for stream_id in (9, 11):
        pair.raw(call_frames(stream_id, newest_field, is_padded=is_padded))
    assert [call.metadata["n"] for call, _ in pair.service.calls] == list("111222")


def test_a_known_block_on_an_even_stream_ends_the_connection(pair: Http2Pair) -> None:
    known = block(pair, [(":method", "POST")])  # nothing that changes the table
    known += b"\x86\x04\x10/test.Echo/Unary\x0f\x10\x10application/grpc"
    for stream_id in (1, 3):
        pair.raw(call_frames(stream_id, known))
    pair.raw(call_frames(6, known))
    assert pair.server.is_closing
    assert len(pair.service.calls) == 2


def test_the_reserved_bit_of_a_stream_id_is_ignored(pair: Http2Pair) -> None:
    known = b"\x83\x86\x04\x10/test.Echo/Unary\x0f\x10\x10application/grpc"
    for stream_id in (1, 3, 5 | 1 << 31):
        output = pair.raw(call_frames(stream_id, known))
    assert len(pair.service.calls) == 3
    assert b"\0\0\0\x05" in output


def test_a_known_block_on_a_closed_stream_ends_the_connection(pair: Http2Pair) -> None:
    known = b"\x83\x86\x04\x10/test.Echo/Unary\x0f\x10\x10application/grpc"
    for stream_id in (1, 3):
        pair.raw(call_frames(stream_id, known))
    pair.raw(call_frames(3, known))
    assert pair.server.is_closing
    assert len(pair.service.calls) == 2


def test_a_short_message_never_overtakes_a_long_one_of_its_stream(pair: Http2Pair) -> None:
    response = pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    call = pair.service.streams[0].call
    call.send(b"l" * 20_000)
    call.send(b"short")
    pair.exchange()
    assert response.body == message(b"l" * 20_000) + message(b"short")
