import pytest

from kvstore.wire.http import HttpRequest, HttpResponse, Respond
from kvstore.wire.http1 import Http1Connection, starts_http1


class Server:
    def __init__(self, *, responds_immediately: bool = True) -> None:
        self.requests: list[HttpRequest] = []
        self.responds: list[Respond] = []
        self.responds_immediately = responds_immediately
        self.connection = Http1Connection(
            self.serve, body_bytes_max=1000, header_bytes_max=2000, wake=lambda: None
        )

    def serve(self, request: HttpRequest, respond: Respond) -> None:
        self.requests.append(request)
        self.responds.append(respond)
        if self.responds_immediately:
            respond(HttpResponse(status=200, content_type="text/plain", body=request.path.encode()))

    def send(self, data: bytes) -> bytes:
        self.connection.receive(data, 0.0)
        return self.connection.take()

    def tick(self, now: float) -> None:
        self.connection.tick(now, stalled_timeout_s=30.0, idle_timeout_s=3600.0)


GET = b"GET /health?x=1 HTTP/1.1\r\nHost: a\r\nX: 1\r\nx: 2\r\n\r\n"


def test_a_request_gets_a_response() -> None:
    server = Server()
    response = server.send(GET)
    assert response.startswith(b"HTTP/1.1 200 ")
    assert response.endswith(b"\r\n\r\n/health")
    assert b"content-length: 7\r\n" in response.lower()
    assert server.requests == [
        HttpRequest(
            method="GET", path="/health", query="x=1", headers={"host": "a", "x": "1,2"}, body=b""
        )
    ]
    assert not server.connection.is_closing


def test_bodies_are_reassembled_with_content_length_or_chunked_encoding() -> None:
    for data in (
        b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 6\r\n\r\nabcdef",
        b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
        b"3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n",
    ):
        server = Server()
        for byte in data:
            server.send(bytes([byte]))
        assert [request.body for request in server.requests] == [b"abcdef"]


def test_pipelined_requests_are_served_one_after_the_other() -> None:
    server = Server(responds_immediately=False)
    server.send(GET + GET.replace(b"health", b"second"))
    assert len(server.requests) == 1
    server.responds[0](HttpResponse(status=200, body=b"1"))
    assert len(server.requests) == 2
    server.responds[1](HttpResponse(status=204, body=b""))
    response = server.connection.take()
    assert response.index(b" 200 ") < response.index(b" 204 ")
    assert server.connection.is_idle


@pytest.mark.slow
def test_many_pipelined_requests_with_synchronous_responses_do_not_recurse() -> None:
    server = Server()
    assert server.send(GET * 2000).count(b"HTTP/1.1 200") == 2000


def test_head_has_no_body() -> None:
    response = Server().send(GET.replace(b"GET", b"HEAD"))
    assert response.endswith(b"\r\n\r\n")
    assert b"content-length: 7" in response.lower()


def test_a_second_response_is_dropped() -> None:
    server = Server(responds_immediately=False)
    server.send(GET)
    for text in (b"one", b"two"):
        server.responds[0](HttpResponse(status=200, body=text))
    assert server.connection.take().endswith(b"one")


def test_100_continue_is_sent_before_the_body() -> None:
    server = Server()
    head = b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n"
    assert server.send(head).startswith(b"HTTP/1.1 100 ")
    assert b" 200 " in server.send(b"x")


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", b"400"),  # no Host
        (b"GET / HTTP/1.1\r\nbad header\r\n\r\n", b"400"),
        (b"GET /" + b"x" * 3000, b"431"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2000\r\n\r\n" + b"x" * 2000, b"413"),
    ],
)
def test_an_invalid_request_is_rejected_and_the_connection_closed(
    data: bytes, status: bytes
) -> None:
    server = Server()
    assert server.send(data).startswith(b"HTTP/1.1 " + status)
    assert server.connection.is_closing
    assert server.requests == []


def test_connection_close_takes_effect_after_the_response() -> None:
    server = Server(responds_immediately=False)
    server.send(b"GET / HTTP/1.0\r\n\r\n")
    assert not server.connection.is_closing
    server.responds[0](HttpResponse(status=200, body=b"x"))
    assert server.connection.is_closing


def test_an_unfinished_request_is_closed_after_the_timeout() -> None:
    server = Server()
    server.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nabc")
    for now, is_closing in ((10.0, False), (29.0, False), (40.0, True)):
        server.tick(now)
        assert server.connection.is_closing is is_closing


def test_a_slow_handler_does_not_trigger_the_stall_timeout() -> None:
    server = Server(responds_immediately=False)
    server.send(GET)
    for now in (10.0, 100.0, 1000.0, 10_000.0):
        server.tick(now)
    assert not server.connection.is_closing


def test_an_idle_connection_is_closed_after_an_hour() -> None:
    server = Server(responds_immediately=False)
    server.send(GET)
    server.tick(5000.0)
    server.responds[0](HttpResponse(status=200, body=b"x"))
    for now, is_closing in ((5001.0, False), (8600.0, False), (8601.0, True)):
        server.tick(now)
        assert server.connection.is_closing is is_closing


def test_a_shutdown_finishes_the_request_in_progress() -> None:
    server = Server(responds_immediately=False)
    server.send(GET)
    server.connection.begin_shutdown()
    assert not server.connection.is_closing
    server.responds[0](HttpResponse(status=200, body=b"x"))
    assert b"connection: close" in server.connection.take().lower()
    assert server.connection.is_closing


@pytest.mark.parametrize(
    ("data", "verdict"),
    [
        (b"G", None),
        (b"POS", None),
        (b"GET ", True),
        (b"POST /x", True),
        (b"PRI * HTTP/2.0", False),
        (b"\x16\x03\x01", False),
        (b"INVALID", False),
    ],
)
def test_http1_is_detected_from_the_first_bytes(data: bytes, verdict: bool | None) -> None:
    assert starts_http1(data) is verdict


class Producer:
    """The producer of a streamed body; records the events that it receives."""

    def __init__(self) -> None:
        self.events: list[str] = []

    def drained(self) -> None:
        self.events.append("drained")

    def closed(self) -> None:
        self.events.append("closed")


def streaming() -> tuple[Server, Producer]:
    server, producer = Server(responds_immediately=False), Producer()
    server.send(GET)
    return server, producer


def test_a_streamed_body_is_chunked_and_the_connection_is_kept_alive() -> None:
    server, producer = streaming()
    body = server.responds[0].begin(HttpResponse(status=200, content_type="text/plain"), producer)
    head = server.connection.take()
    body.write(b"one\n")
    first = server.connection.take()
    body.end()
    last = server.connection.take()

    assert b"transfer-encoding: chunked" in head.lower()
    assert first == b"4\r\none\n\r\n"
    assert last == b"0\r\n\r\n"
    assert server.send(GET) == b""  # the next request is being handled, with no response yet
    assert len(server.requests) == 2


def test_output_is_buffered_behind_a_full_socket_and_the_producer_resumes_on_drain() -> None:
    server, producer = streaming()
    body = server.responds[0].begin(HttpResponse(status=200), producer)
    server.connection.take()
    server.connection.set_writable(is_writable=False)
    body.write(b"x" * 100)

    assert server.connection.take() == b""
    assert body.unsent_bytes >= 100

    server.connection.set_writable(is_writable=True)

    assert b"x" * 100 in server.connection.take()
    server.connection.flushed()
    assert producer.events == ["drained"]
    assert body.unsent_bytes == 0


def test_a_disconnect_notifies_the_producer_and_stops_the_output() -> None:
    server, producer = streaming()
    body = server.responds[0].begin(HttpResponse(status=200), producer)
    server.connection.take()

    server.connection.lost()
    body.write(b"too late")
    body.end()

    assert producer.events == ["closed"]
    assert server.connection.take() == b""


def test_eof_aborts_a_streamed_response() -> None:
    server, producer = streaming()
    server.responds[0].begin(HttpResponse(status=200), producer)

    server.send(b"")

    assert producer.events == ["closed"]
    assert server.connection.is_closing
    assert server.connection.is_idle


def test_a_client_that_half_closes_still_gets_a_complete_response() -> None:
    server, _ = streaming()

    server.send(b"")
    server.responds[0](HttpResponse(status=200, body=b"whole"))

    assert server.connection.take().endswith(b"whole")


def test_a_disconnect_before_the_response_is_visible_to_the_handler() -> None:
    server, _ = streaming()
    assert server.responds[0].is_open

    server.connection.lost()

    assert not server.responds[0].is_open


def test_the_status_line_has_its_reason_phrase() -> None:
    assert Server().send(GET).startswith(b"HTTP/1.1 200 OK\r\n")
    assert Server().send(b"GET / HTTP/1.1\r\n\r\n").startswith(b"HTTP/1.1 400 Bad Request\r\n")


def test_a_connection_that_closes_behind_a_full_socket_loses_no_bytes() -> None:
    server = Server(responds_immediately=False)
    server.send(GET.replace(b"X: 1", b"Connection: close"))
    body = server.responds[0].begin(HttpResponse(status=200), Producer())
    server.connection.set_writable(is_writable=False)
    body.write(b"last")
    body.end()

    assert server.connection.is_closing
    assert server.connection.take().endswith(b"last\r\n0\r\n\r\n")


def test_pipelined_requests_get_back_pressure_from_a_client_that_does_not_read() -> None:
    server = Server(responds_immediately=False)
    server.connection.set_writable(is_writable=False)
    server.send(GET)
    server.send(GET * 100)
    server.responds[0](HttpResponse(status=200, body=bytes(2 << 20)))
    assert (len(server.requests), server.connection.wants_input) == (1, False)

    server.responds_immediately = True
    server.connection.set_writable(is_writable=True)
    server.connection.take()
    server.connection.flushed()
    assert (len(server.requests), server.connection.wants_input) == (101, True)
