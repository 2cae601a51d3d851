"""A connection's flow control, in both directions."""

import pytest

from kvstore.base.limits import Limits
from kvstore.wire.http2.connection import STREAM_WINDOW
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import (
    DATA,
    END_HEADERS,
    HEADERS,
    PREFACE,
    frame,
    rst_stream_frame,
    settings_frame,
    window_update_frame,
)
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


def test_a_reply_waits_for_the_windows_and_then_arrives_whole(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    pair.acknowledges_data = False
    response = pair.unary()
    body = bytes(range(256)) * 1000
    pair.service.calls[0][0].reply(body)
    pair.exchange()
    assert len(response.body) == 65_535
    assert not response.is_ended
    pair.acknowledges_data = True
    pair.client.increment_flow_control_window(1 << 20)
    pair.client.increment_flow_control_window(1 << 20, stream_id=1)
    pair.exchange()
    assert response.body == message(body)
    assert response.is_ended


def test_a_short_reply_overtakes_one_that_waits_for_its_stream_window(pair: Http2Pair) -> None:
    pair.client.update_settings({4: 10})
    pair.client.increment_flow_control_window(1 << 20)
    pair.exchange()
    pair.acknowledges_data = False
    long, short = pair.unary(b"x" * 1000), pair.unary(b"y")
    assert len(long.body) == 10
    assert short.is_ended


def test_waiting_streams_are_served_round_robin(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    pair.acknowledges_data = False
    first, second = pair.unary(), pair.unary()
    for call, _ in pair.service.calls:
        call.reply(b"z" * 60_000)
    pair.exchange()
    assert abs(len(first.body) - len(second.body)) <= 16_384


def test_a_window_that_shrank_below_zero_holds_data_back(pair: Http2Pair) -> None:
    pair.service.responds_immediately = False
    pair.acknowledges_data = False
    response = pair.unary()
    pair.service.calls[0][0].reply(b"z" * 70_000)
    pair.exchange()
    pair.client.increment_flow_control_window(1 << 20)
    pair.client.update_settings({4: 100})
    pair.client.increment_flow_control_window(65_435, stream_id=1)
    pair.exchange()
    assert len(response.body) == 65_535  # 0 left - 65435 + 65435
    pair.client.increment_flow_control_window(100_000, stream_id=1)
    pair.exchange()
    assert response.is_ended


def test_large_bodies_are_acknowledged_so_that_they_keep_flowing(pair: Http2Pair) -> None:
    response = pair.request(http_headers("/up", "POST"), b"b" * 150_000)
    assert response.body == b"http:" + b"b" * 150_000
    stream = pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    for _ in range(40):
        pair.client.send_data(3, message(b"m" * 16_000))
        pair.exchange()
    assert len(stream.body) == 40 * 16_005


def test_more_than_the_stream_window_unacknowledged_is_a_flow_control_error() -> None:
    service = EchoService()
    server = server_connection(service)
    server.receive(PREFACE + settings_frame({}), 0.0)
    encoder = Http2Pair().client.encoder
    server.receive(
        frame(HEADERS, END_HEADERS, 1, encoder.encode(grpc_headers("/test.Echo/Stream"))), 0.0
    )
    stream = server.sender.streams[1]
    stream.unacknowledged_bytes = STREAM_WINDOW - 10
    server.receive(frame(DATA, 0, 1, b"\0" * 11), 0.0)
    assert rst_stream_frame(1, ErrorCode.FLOW_CONTROL_ERROR) in server.sender.take()


@pytest.mark.parametrize("stream_id", [0, 1])
def test_a_window_beyond_its_maximum_is_an_error(pair: Http2Pair, stream_id: int) -> None:
    pair.service.responds_immediately = False
    response = pair.unary()
    pair.send(window_update_frame(stream_id, 2**31 - 1))
    if stream_id:
        assert response.reset_code == ErrorCode.FLOW_CONTROL_ERROR
    else:
        assert goaway_code(pair) is ErrorCode.FLOW_CONTROL_ERROR


def test_a_stream_is_notified_once_when_it_drains() -> None:
    pair = Http2Pair(limits=Limits(watch_unsent_bytes_max=400_000))
    pair.acknowledges_data = False
    pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    stream = pair.service.streams[0]
    for _ in range(20):
        stream.call.send(b"e" * 10_000)
    pair.exchange()
    assert stream.call.unsent_bytes == 20 * 10_005 - 65_535
    assert stream.received_events == []
    for _ in range(8):
        pair.client.increment_flow_control_window(20_000)
        pair.client.increment_flow_control_window(20_000, stream_id=1)
        pair.exchange()
    assert stream.call.unsent_bytes == 0
    assert stream.received_events == ["drained"]
