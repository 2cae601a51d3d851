"""WebSockets on an HTTP/1.1 connection, with `wsproto` as the client."""

import pytest
from wsproto.connection import Connection, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping, Pong, TextMessage

from kvstore.wire.http import HttpRequest, Respond, WebSocket
from kvstore.wire.http1 import Http1Connection

HANDSHAKE = (
    b"GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\n"
    b"Upgrade: WebSocket\r\nSec-WebSocket-Version: 13\r\n"
    b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
)


class Pair:
    """A client, and a server whose handler records its events."""

    socket: WebSocket

    def __init__(self) -> None:
        self.received_events: list[bytes | None] = []
        """Messages; None for `closed`."""
        self.client = Connection(ConnectionType.CLIENT)
        self.server = Http1Connection(
            self.serve, body_bytes_max=1000, header_bytes_max=2000, wake=lambda: None
        )

    def serve(self, request: HttpRequest, respond: Respond) -> None:
        assert request.upgrade is not None
        if (socket := request.upgrade({}, self)) is not None:
            self.socket = socket

    def message_received(self, message: bytes) -> None:
        self.received_events.append(message)

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        self.received_events.append(None)

    def raw(self, data: bytes) -> bytes:
        self.server.receive(data, 0.0)
        return self.server.take()

    def send(self, *events: Event) -> None:
        self.server.receive(b"".join(map(self.client.send, events)), 0.0)

    def flush(self) -> list[Event]:
        self.client.receive_data(self.server.take())
        self.server.flushed()
        return list(self.client.events())

    def close_codes(self) -> list[int]:
        return [event.code for event in self.flush() if isinstance(event, CloseConnection)]

    def tick(self, *times: float) -> None:
        for now in times:
            self.server.tick(now, stalled_timeout_s=30.0, idle_timeout_s=3600.0)


@pytest.fixture
def pair() -> Pair:
    pair = Pair()
    pair.raw(HANDSHAKE)
    return pair


def test_a_handshake_is_accepted_and_frames_that_follow_it_are_processed() -> None:
    pair = Pair()
    response = pair.raw(HANDSHAKE + pair.client.send(TextMessage("early")))
    assert response.startswith(b"HTTP/1.1 101 Switching Protocols\r\n")
    assert b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n" in response  # RFC 6455, 1.3
    pair.flush()
    assert pair.received_events == [b"early"]


@pytest.mark.parametrize(
    ("old", "new", "status"),
    [(b"GET", b"POST", b"405"), (b": 13", b": 8", b"400"), (b"ZQ==", b"", b"400")],
)
def test_a_bad_handshake_is_refused_and_the_connection_stays_usable(
    old: bytes, new: bytes, status: bytes
) -> None:
    pair = Pair()
    assert pair.raw(HANDSHAKE.replace(old, new)).split()[1] == status
    assert pair.raw(HANDSHAKE).split()[1] == b"101"


def test_fragments_are_joined_and_pings_between_them_get_pongs(pair: Pair) -> None:
    pair.send(TextMessage("é", message_finished=False), Ping(b"p"), TextMessage("b"))
    pair.send(BytesMessage(b"\xff"))
    pair.socket.send("ü".encode())
    assert pair.received_events == ["éb".encode(), b"\xff"]
    assert pair.flush() == [Pong(b"p"), TextMessage("ü")]


def test_the_close_of_a_client_is_echoed(pair: Pair) -> None:
    pair.send(CloseConnection(1001))
    assert (pair.close_codes(), pair.received_events, pair.server.is_closing) == (
        [1001],
        [None],
        True,
    )


def test_a_client_that_vanishes_is_reported_once(pair: Pair) -> None:
    pair.raw(b"")
    pair.server.lost()
    assert pair.received_events == [None]


def test_a_malformed_frame_closes(pair: Pair) -> None:
    pair.server.receive(b"\x81\x01a", 0.0)  # not masked
    assert (pair.close_codes(), pair.received_events, pair.server.is_closing) == (
        [1002],
        [None],
        True,
    )


def test_a_message_above_the_limit_closes_before_it_is_whole(pair: Pair) -> None:
    pair.send(TextMessage("x" * 1000), TextMessage("x" * 1001, message_finished=False))
    assert (pair.close_codes(), pair.received_events) == ([1009], [b"x" * 1000, None])


def test_after_our_close_frame_the_socket_waits_briefly_for_the_clients(pair: Pair) -> None:
    pair.socket.close()
    pair.send(TextMessage("late"))
    assert (pair.close_codes(), pair.received_events, pair.server.is_closing) == ([1000], [], False)
    pair.tick(1.0, 3.0)
    assert pair.server.is_closing


def test_a_client_may_be_silent_between_messages_but_not_within_one(pair: Pair) -> None:
    pair.tick(0.0, 10_000.0)
    pair.send(TextMessage("x", message_finished=False))
    assert pair.close_codes() == []
    pair.tick(10_001.0, 10_031.0)
    assert (pair.close_codes(), pair.received_events, pair.server.is_closing) == (
        [1008],
        [None],
        True,
    )


def test_a_shutdown_closes_with_going_away(pair: Pair) -> None:
    pair.server.begin_shutdown()
    assert (pair.close_codes(), pair.received_events) == ([1001], [None])


def test_a_paused_handler_gets_nothing_and_the_socket_is_not_read(pair: Pair) -> None:
    pair.socket.pause_reading()
    pair.send(TextMessage("a"))
    pair.flush()
    assert (pair.received_events, pair.server.wants_input) == ([], False)
    pair.socket.resume_reading()
    pair.flush()
    assert (pair.received_events, pair.server.wants_input) == ([b"a"], True)


def test_a_client_that_does_not_read_is_not_read(pair: Pair) -> None:
    pair.server.set_writable(is_writable=False)
    pair.socket.send(b"x" * (2 << 20))
    pair.send(Ping())
    assert (pair.flush(), pair.server.wants_input) == ([], False)
    pair.server.set_writable(is_writable=True)
    pair.flush()
    assert (pair.flush(), pair.server.wants_input) == ([Pong()], True)


def test_many_frames_in_one_read_are_served_in_slices(pair: Pair) -> None:
    pair.send(*[TextMessage("a")] * 300)
    assert len(pair.received_events) == 256
    pair.flush()
    assert len(pair.received_events) == 300
