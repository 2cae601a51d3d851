"""HTTP requests to the peer port."""

import pytest

from kvstore.transport.http import HttpExchange


def exchange() -> HttpExchange:
    return HttpExchange({"/version": lambda: {"name": "\N{SNOWMAN}"}})


def test_a_document_is_served_once_the_request_is_complete() -> None:
    http = exchange()
    assert http.receive(b"GET /version?x HTTP/1.1\r\nHo") == b""
    header, body = http.receive(b"st: x\r\n\r\n").split(b"\r\n\r\n")
    assert header.startswith(b"HTTP/1.1 200 OK\r\n")
    assert header.endswith(b"Content-Length: %d" % len(body))
    assert body == b'{"name":"\\u2603"}'


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"GET /raft HTTP/1.0\r\n\r\n", 404),
        (b"POST /version HTTP/1.0\r\n\r\n", 405),
        (b"GET\r\n\r\n", 400),
        (b"GET /version HTTP/1.1\r\nX: " + b"x" * 20_000, 431),
    ],
    ids=["path", "method", "malformed", "endless"],
)
def test_anything_else_is_refused(sent: bytes, status: int) -> None:
    assert exchange().receive(sent).startswith(b"HTTP/1.1 %d " % status)
