"""The responses that an exchange refuses."""

import asyncio

import h11
import pytest

from kvstore.console.exchange import Exchange

HEAD = b"HTTP/1.1 200 OK\r\ncontent-length: 11\r\n\r\n"


@pytest.mark.parametrize(
    ("received", "text"),
    [
        (b"", "ConnectionClosed"),
        (b"HTTP/1.1 100 Continue\r\n\r\n", "ConnectionClosed"),
        (HEAD + b"short", "without sending complete message body"),
        (HEAD + b"x" * 11, "exceeds 10 bytes"),
    ],
)
async def test_an_incomplete_or_long_response_is_a_protocol_error(received, text):
    reader = asyncio.StreamReader()
    reader.feed_data(received)
    reader.feed_eof()
    exchange = Exchange(reader)
    exchange.request("GET", "/", {"host": "localhost"})
    with pytest.raises(h11.RemoteProtocolError, match=text):
        await exchange.response(10)
