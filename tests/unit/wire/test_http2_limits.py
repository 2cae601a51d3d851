"""A connection's limits on pings, cancellations and buffers, and its timeouts."""

import pytest
from h2.settings import SettingCodes

from kvstore.base.limits import Limits
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import (
    DATA,
    frame,
    ping_frame,
    rst_stream_frame,
    settings_frame,
)
from tests.support.rpc.http2_pair import (
    Http2Pair,
    goaway_code,
    grpc_headers,
    message,
)


@pytest.fixture
def pair() -> Http2Pair:
    return Http2Pair()


def test_pings_are_acknowledged_with_their_payload(pair: Http2Pair) -> None:
    pair.server.receive(ping_frame(b"abcdefgh", is_ack=False), pair.now)
    assert ping_frame(b"abcdefgh", is_ack=True) in pair.server.sender.take()


def test_an_idle_watch_may_ping_every_10_s(pair: Http2Pair) -> None:
    pair.request(grpc_headers("/test.Echo/Stream"), message(b"a"), is_end=False)
    for _ in range(100):
        pair.now += 10.0
        pair.send(ping_frame(b"12345678", is_ack=False))
        pair.server.tick(pair.now)
    assert pair.goaway is None


def test_pings_closer_than_the_interval_end_the_connection(pair: Http2Pair) -> None:
    pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    for _ in range(4):
        pair.now += 1.0
        pair.server.receive(ping_frame(b"12345678", is_ack=False), pair.now)
    pair.exchange()
    assert goaway_code(pair) is ErrorCode.ENHANCE_YOUR_CALM
    assert pair.goaway is not None
    assert pair.goaway.additional_data == b"too_many_pings"


def test_pings_between_responses_are_not_strikes(pair: Http2Pair) -> None:
    for _ in range(20):
        assert pair.unary().is_ended
        pair.send(ping_frame(b"12345678", is_ack=False))
    assert pair.goaway is None


def give_up(pair: Http2Pair, count: int) -> None:
    """Open `count` streams and reset them all in one write."""
    first = pair.client.get_next_available_stream_id()
    for _ in range(count):
        pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    resets = [rst_stream_frame(first + 2 * number, ErrorCode.CANCEL) for number in range(count)]
    pair.send(b"".join(resets))


@pytest.mark.slow
def test_a_thousand_simultaneous_cancellations_do_not_disturb_a_watch(pair: Http2Pair) -> None:
    pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    watch = pair.service.streams[0]

    give_up(pair, 1000)

    assert pair.goaway is None
    assert not pair.throttles
    assert watch.call.is_open
    assert [stream.received_events for stream in pair.service.streams[1:]] == [["closed"]] * 1000


def test_a_client_that_cancels_too_many_calls_is_throttled() -> None:
    pair = Http2Pair(limits=Limits(abandoned_streams_per_s_max=10))
    give_up(pair, 10)
    assert not pair.throttles
    give_up(pair, 1)
    assert pair.throttles == 1
    assert pair.goaway is None


def test_cancellations_after_the_response_are_not_counted() -> None:
    pair = Http2Pair(limits=Limits(abandoned_streams_per_s_max=10))
    for number in range(50):
        pair.unary()
        pair.server.receive(rst_stream_frame(2 * number + 1, ErrorCode.CANCEL), pair.now)
    assert not pair.throttles


def test_cancellations_spread_over_time_are_not_throttled() -> None:
    pair = Http2Pair(limits=Limits(abandoned_streams_per_s_max=10))
    for _ in range(50):
        pair.now += 0.2
        give_up(pair, 1)
    assert not pair.throttles


@pytest.mark.parametrize("name", ["settings", "empty data"])
def test_a_flood_of_cheap_frames_closes_the_connection(pair: Http2Pair, name: str) -> None:
    pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    flood = settings_frame({}) if name == "settings" else frame(DATA, 0, 1)
    pair.server.receive(flood * 1100, pair.now)
    assert pair.server.is_closing


def test_an_unfinished_request_is_reset_after_the_timeout(pair: Http2Pair) -> None:
    pair.unary()
    response = pair.request(grpc_headers("/test.Echo/Unary"), message(b"abc")[:4], is_end=False)
    waiting = pair.request(grpc_headers("/test.Echo/Unary"), is_end=False)
    for now in (100.0, 131.0):
        pair.server.tick(now)
    pair.exchange()
    assert response.reset_code == ErrorCode.INTERNAL_ERROR
    assert waiting.reset_code == ErrorCode.INTERNAL_ERROR


def test_a_watch_waits_for_its_reader_indefinitely(pair: Http2Pair) -> None:
    pair.acknowledges_data = False
    response = pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    stream = pair.service.streams[0]
    stream.call.send(b"x" * 100_000)
    pair.exchange()
    for now in range(0, 100_000, 50):
        pair.server.tick(float(now))
    pair.exchange()
    assert response.reset_code is None
    pair.client.increment_flow_control_window(200_000)
    pair.client.increment_flow_control_window(200_000, 1)
    pair.exchange()
    assert response.body == message(b"x" * 100_000)


def test_a_blocked_stream_leaves_the_round_robin(pair: Http2Pair) -> None:
    pair.acknowledges_data = False
    pair.client.increment_flow_control_window(2**30)
    slow, fast = (pair.request(grpc_headers("/test.Echo/Stream"), is_end=False) for _ in "ab")
    for stream in pair.service.streams:
        stream.call.send(b"x" * 100_000)
    pair.exchange()
    assert len(slow.body) == len(fast.body) == 65_535
    assert not pair.server.sender.waiting

    pair.client.increment_flow_control_window(100_000, 3)
    pair.exchange()
    assert (len(slow.body), len(fast.body)) == (65_535, 100_005)
    pair.client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 200_000})
    pair.exchange()
    assert len(slow.body) == 100_005


def test_unread_streams_share_the_connection_buffer_limit() -> None:
    pair = Http2Pair(limits=Limits(connection_unsent_bytes_max=1_000_000))
    for _ in range(3):
        pair.request(grpc_headers("/test.Echo/Stream"), is_end=False)
    slow, other, fast = (stream.call for stream in pair.service.streams)
    pair.acknowledges_data = False
    pair.client.increment_flow_control_window(2**30)
    pair.client.increment_flow_control_window(2**30, 5)
    pair.exchange()
    slow.send(b"x" * 400_000)
    other.send(b"x" * 100_000)
    assert (slow.unsent_bytes, other.unsent_bytes) == (400_000, 100_000)
    other.send(b"x" * 100_000)
    assert slow.unsent_bytes == other.unsent_bytes == 600_005
    fast.send(b"x" * 100_000)
    pair.exchange()
    assert fast.unsent_bytes == 0, "it continues"

    pair.client.increment_flow_control_window(2**30, 3)
    pair.exchange()
    assert pair.service.streams[1].received_events == ["drained"]
    assert other.unsent_bytes == 0
    assert slow.unsent_bytes == 400_005 - 65_535


def test_an_idle_stream_never_stalls(pair: Http2Pair) -> None:
    pair.request(grpc_headers("/test.Echo/Stream"), message(b"a"), is_end=False)
    for now in range(0, 100_000, 50):
        pair.server.tick(float(now))
    assert pair.service.streams[0].call.is_open


def test_a_silent_client_is_pinged_and_times_out(pair: Http2Pair) -> None:
    assert pair.server.keep_alive(7000.0, interval_s=7200.0, timeout_s=20.0)
    assert pair.server.sender.take() == b""
    assert pair.server.keep_alive(7202.0, interval_s=7200.0, timeout_s=20.0)
    assert pair.server.sender.take() != b""
    assert pair.server.keep_alive(7221.0, interval_s=7200.0, timeout_s=20.0)
    assert not pair.server.keep_alive(7222.0, interval_s=7200.0, timeout_s=20.0)
