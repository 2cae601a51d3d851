"""Batched requests get the same responses and flow control as individual ones."""

from itertools import cycle

import pytest

from kvstore.wire.http2.connection import CONNECTION_WINDOW
from tests.support.rpc.http2_pair import GRPC_HEADERS, Http2Pair, message


def send_together(pair: Http2Pair, bodies: list[bytes], *, are_headers_first: bool) -> list[int]:
    """Send one request per body in a single write; return their stream ids."""
    streams = []
    for body in bodies:
        streams.append(pair.client.get_next_available_stream_id())
        pair.client.send_headers(streams[-1], GRPC_HEADERS)
        if not are_headers_first:
            pair.client.send_data(streams[-1], body, end_stream=True)
    if are_headers_first:
        for stream, body in zip(streams, bodies, strict=True):
            pair.client.send_data(stream, body, end_stream=True)
    pair.exchange()
    return streams


@pytest.mark.parametrize("are_headers_first", [False, True])
def test_responses_of_many_lengths_are_intact(are_headers_first: bool) -> None:
    pair = Http2Pair()
    pair.unary()
    bodies = [message(b"x" * size) for size in (0, 0, 250, 251, 251, 255, 256, 1, 16_379, 0)]
    streams = send_together(pair, bodies, are_headers_first=are_headers_first)
    responses = [(pair.responses[stream].body, pair.responses[stream].status) for stream in streams]
    assert responses == [(body, (0, "")) for body in bodies]


@pytest.mark.parametrize("are_headers_first", [False, True])
@pytest.mark.parametrize("sizes", [(16_000,), (15_000, 16_000, 16_000)])
def test_the_window_is_replenished_by_exactly_the_body_bytes(
    sizes: tuple[int, ...], are_headers_first: bool
) -> None:
    pair = Http2Pair()
    pair.service.responds_immediately = False
    window, sent, size = pair.client.outbound_flow_control_window, 0, cycle(sizes)
    while sent < CONNECTION_WINDOW // 2 - 100_000:
        bodies = [message(bytes(next(size))) for _ in range(6)]
        send_together(pair, bodies, are_headers_first=are_headers_first)
        sent += sum(map(len, bodies))
    while sent < CONNECTION_WINDOW // 2:  # one at a time, so that none follows the update
        pair.unary(bytes(16_000))
        sent += len(message(bytes(16_000)))
    assert pair.client.outbound_flow_control_window == window


@pytest.mark.parametrize("position", range(5))
def test_every_byte_of_the_message_prefix_is_validated(position: int) -> None:
    pair = Http2Pair()
    pair.unary()
    good = message(b"good")
    bad = bytearray(good)
    bad[position] += 1
    streams = send_together(pair, [good, bytes(bad), good], are_headers_first=False)
    assert [pair.responses[stream].status[0] == 0 for stream in streams] == [True, False, True]
