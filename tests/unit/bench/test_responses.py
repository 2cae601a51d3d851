"""The load generator finds every response of a real HTTP/2 peer, and every failed status."""

from itertools import pairwise
from random import Random

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection

from kvstore_bench.drivers import LoadFailed
from kvstore_bench.drivers.responses import ResponseReader

CALLS = 400
REQUEST = [(":method", "POST"), (":scheme", "http"), (":path", "/"), (":authority", "a")]


def message(stream: int, lengths: int) -> bytes:
    """Return the response message for a stream, with one of `lengths` distinct lengths."""
    return stream.to_bytes(4, "big") + b"\1\5" * (stream % lengths)


def server_output(order: str, *, lengths: int = 3, failed: int | None = None) -> bytes:
    """Return an h2 server's output for `CALLS` calls; the stream `failed` gets an error."""
    client = H2Connection(H2Configuration(client_side=True))
    server = H2Connection(H2Configuration(client_side=False))
    client.initiate_connection()
    server.initiate_connection()
    streams = range(1, 2 * CALLS, 2)
    sent = b""

    def begin(stream: int) -> None:
        server.send_headers(stream, [(":status", "200"), ("content-type", "application/grpc")])

    def send_body(stream: int) -> None:
        text = message(stream, lengths)
        server.send_data(stream, b"\0" + len(text).to_bytes(4, "big") + text)

    def end(stream: int) -> None:
        status = "14" if stream == failed else "0"
        server.send_headers(stream, [("grpc-status", status)], end_stream=True)

    for first in range(0, CALLS, 20):
        some = streams[first : first + 20]
        for stream in some:
            client.send_headers(stream, REQUEST, end_stream=True)
        client.increment_flow_control_window(100_000)
        server.receive_data(client.data_to_send())
        if order == "one by one":
            parts = [(stream, step) for stream in some for step in (begin, send_body, end)]
        elif order == "headers first":
            parts = [(stream, begin) for stream in some]
            parts += [(stream, step) for stream in some for step in (send_body, end)]
        else:
            # Each response completes after the data of the next one.
            parts = [(some[0], begin), (some[0], send_body)]
            for before, after in pairwise(some):
                parts += [(after, begin), (after, send_body), (before, end)]
            parts.append((some[-1], end))
        for stream, step in parts:
            step(stream)
        server.ping(b"12345678")
        sent += server.data_to_send()
    return sent


def in_pieces(data: bytes, bytes_max: int) -> list[bytes]:
    rng, pieces = Random(bytes_max), []
    while data:
        size = rng.randint(1, bytes_max)
        pieces.append(data[:size])
        data = data[size:]
    return pieces


@pytest.mark.slow
@pytest.mark.parametrize("order", ["one by one", "headers first", "mixed"])
@pytest.mark.parametrize("bytes_max", [7, 200, 5_000, 1_000_000])
@pytest.mark.parametrize("lengths", [3, 300])
@pytest.mark.parametrize("keeps_responses", [False, True])
def test_every_response_is_found_once_however_the_bytes_are_split(
    order: str, bytes_max: int, lengths: int, *, keeps_responses: bool
) -> None:
    controls: list[int] = []
    reader = ResponseReader(lambda kind, *_: controls.append(kind), keeps_responses=keeps_responses)
    found, responses = [], []
    for piece in in_pieces(server_output(order, lengths=lengths), bytes_max):
        found += [int.from_bytes(stream, "big") for stream in reader.feed(piece)]
        responses += reader.responses
    assert found == list(range(1, 2 * CALLS, 2))
    if keeps_responses:
        assert responses == [message(stream, lengths) for stream in found]
    assert controls.count(6) == CALLS // 20, "pings between the responses are seen, too"


@pytest.mark.parametrize("order", ["one by one", "headers first", "mixed"])
def test_one_failure_among_many_responses_is_detected(order: str) -> None:
    reader = ResponseReader(lambda *_: None)
    with pytest.raises(LoadFailed, match="grpc-status 14"):
        reader.feed(server_output(order, failed=601))
