"""Encodes gRPC responses as HTTP/2 frames."""

from collections.abc import Sequence
from typing import Final

from kvstore.wire.grpc.framing import PREFIX, PREFIX_BYTES
from kvstore.wire.grpc.metadata import percent_encoded
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.header_encoder import Fields
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Stream

_STATUS_200: Final = (b":status", b"200")
_CONTENT_TYPE: Final = (b"content-type", b"application/grpc")
_OK: Final = (b"grpc-status", b"0")

FREQUENT: Final = (_CONTENT_TYPE, _OK)
"""The header fields that are inserted into the peer's dynamic table."""
RESPONSE: Fields = (_STATUS_200, _CONTENT_TYPE)
OK_TRAILERS: Fields = (_OK,)


def send_reply(sender: Sender, stream: Stream, message: bytes) -> None:
    """Complete a unary call with status OK and `message`."""
    send_messages(sender, stream, (message,))
    sender.end(stream, OK_TRAILERS)


def begin_message(sender: Sender, stream: Stream, message_bytes: int) -> None:
    """Send the response headers and a message's length prefix; the message follows as DATA."""
    sender.headers(stream, RESPONSE)
    sender.data(stream, PREFIX.pack(0, message_bytes))


def send_messages(
    sender: Sender, stream: Stream, heads: Sequence[bytes], body: bytes = b""
) -> None:
    """Send one message per item of `heads`, each followed by `body`.

    Sends the response headers first if necessary. Packs as many messages as fit into each DATA
    frame.
    """
    if not stream.is_open:
        return
    if not stream.has_headers:
        sender.headers(stream, RESPONSE)
    if not body and len(heads) == 1:
        (message,) = heads
        prefix = PREFIX.pack(0, len(message))
        if len(message) > sender.frame_bytes_max:  # avoid copying it just to prepend five bytes
            sender.data(stream, prefix)
            sender.data(stream, message)
        else:
            sender.data(stream, prefix + message)
        return
    prefixes = {size: PREFIX.pack(0, size + len(body)) for size in set(map(len, heads))}
    fitting = max(1, sender.frame_bytes_max // (PREFIX_BYTES + max(prefixes) + len(body)))
    for start in range(0, len(heads), fitting):
        some = heads[start : start + fitting]
        sizes = set(map(len, some))
        if len(sizes) == 1:  # common case: a single join builds the frame
            prefix = prefixes[sizes.pop()]
            sender.data(stream, b"%b%b%b" % (prefix, (body + prefix).join(some), body))
            continue
        parts = [part for head in some for part in (prefixes[len(head)], head, body)]
        sender.data(stream, b"".join(parts))


def send_status(
    sender: Sender, stream: Stream, code: int, text: str, *, http_status: int = 200
) -> None:
    """Send a call's final status as trailers, or as "Trailers-Only" if nothing was sent before."""
    if not stream.is_open:
        return
    if code:
        status: Fields = (
            (b"grpc-status", str(int(code)).encode()),
            (b"grpc-message", percent_encoded(text)),
        )
    else:
        status = OK_TRAILERS
    if stream.has_headers:
        sender.end(stream, status)
    elif code:
        head = (b":status", str(http_status).encode())
        sender.respond(stream, (head, _CONTENT_TYPE, *status))
    else:
        sender.headers(stream, RESPONSE)
        sender.end(stream, status)


def cancel(sender: Sender, stream: Stream) -> None:
    """Reset a call's stream without sending a status."""
    sender.reset(stream, ErrorCode.CANCEL)
