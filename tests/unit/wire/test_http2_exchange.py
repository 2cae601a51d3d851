from kvstore.wire.http import HttpResponse
from tests.support.rpc.http2_pair import BODY_BYTES_MAX, Http2Pair, http_headers


def test_a_response_has_a_content_length() -> None:
    response = Http2Pair().request(http_headers("/health"))
    assert response.headers == {
        ":status": "200",
        "content-type": "text/plain",
        "content-length": "5",
    }
    assert response.body == b"http:"
    assert response.is_ended


def test_head_gets_the_length_without_the_body() -> None:
    response = Http2Pair().request(http_headers("/health", "HEAD"))
    assert response.headers["content-length"] == "5"
    assert response.body == b""
    assert response.is_ended


def test_a_body_over_the_limit_is_refused_before_its_end() -> None:
    pair = Http2Pair()
    response = pair.request(http_headers("/up", "POST"), b"x" * (BODY_BYTES_MAX + 1))
    assert response.headers[":status"] == "413"
    assert pair.service.http_requests == []
    assert pair.unary().is_ended


def test_a_response_may_be_deferred_and_is_sent_only_once() -> None:
    pair = Http2Pair()
    pair.service.responds_immediately = False
    response = pair.request(http_headers("/health"))
    for text in (b"one", b"two"):
        pair.service.respond[0](HttpResponse(status=503, headers={"X-Reason": "test"}, body=text))
    pair.exchange()
    assert (response.headers[":status"], response.headers["x-reason"]) == ("503", "test")
    assert response.body == b"one"


def test_a_response_to_a_disconnected_client_is_dropped() -> None:
    pair = Http2Pair()
    pair.service.responds_immediately = False
    pair.request(http_headers("/health"))
    pair.client.reset_stream(1)
    pair.exchange()
    pair.service.respond[0](HttpResponse(status=200, body=b"late"))
    assert pair.server.sender.take() == b""
