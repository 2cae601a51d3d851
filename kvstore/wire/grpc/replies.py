"""Encodes gRPC responses as HTTP/2 frames."""

from collections.abc import Sequence
from struct import Struct
from typing import Final

from kvstore.wire.grpc.framing import PREFIX, PREFIX_BYTES
from kvstore.wire.grpc.metadata import percent_encoded
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import END_HEADERS, END_STREAM, FRAME_HEADER_BYTES, HEADERS
from kvstore.wire.http2.header_encoder import Fields, HeaderEncoder
from kvstore.wire.http2.sender import UNFLUSHED_BYTES_MAX, Sender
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
    if len(heads) == 1:
        head, rest = (heads[0], body) if body else (b"", heads[0])
        prefix = PREFIX.pack(0, len(head) + len(rest)) + head
        if len(rest) > sender.frame_bytes_max:  # avoid copying it just to prepend a few bytes
            sender.data(stream, prefix)
            sender.data(stream, rest)
        else:
            sender.data(stream, prefix + rest)
        return
    prefixes = {size: PREFIX.pack(0, size + len(body)) for size in set(map(len, heads))}
    fitting = max(1, sender.frame_bytes_max // (PREFIX_BYTES + max(prefixes) + len(body)))
    for start in range(0, len(heads), fitting):
        chunk = heads[start : start + fitting]
        sizes = set(map(len, chunk))
        if len(sizes) == 1:  # common case: a single join builds the frame
            prefix = prefixes[sizes.pop()]
            sender.data(stream, b"%b%b%b" % (prefix, (body + prefix).join(chunk), body))
            continue
        parts = [part for head in chunk for part in (prefixes[len(head)], head, body)]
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


# --- fast path


def _primed_blocks() -> tuple[bytes, bytes]:
    encoder = HeaderEncoder(FREQUENT)
    encoder.encode(RESPONSE)
    encoder.encode(OK_TRAILERS)
    assert encoder.is_primed
    return encoder.encode(RESPONSE), encoder.encode(OK_TRAILERS)


_RESPONSE_BLOCK: Final = _primed_blocks()[0]
_TRAILERS_BLOCK: Final = _primed_blocks()[1]

_FRAME_START: Final = Struct(">IB")
"""A frame header without the stream id: `length << 8 | type`, flags."""
_HEADERS_START: Final = _FRAME_START.pack(len(_RESPONSE_BLOCK) << 8 | HEADERS, END_HEADERS)
_TRAILERS_START: Final = _FRAME_START.pack(
    len(_TRAILERS_BLOCK) << 8 | HEADERS, END_HEADERS | END_STREAM
)
_FRAMES_BYTES: Final = 3 * FRAME_HEADER_BYTES + len(_RESPONSE_BLOCK) + len(_TRAILERS_BLOCK)
"""The size of a response, excluding the payload of its DATA frame."""


def send_replies(sender: Sender, streams: list[Stream], messages: list[bytes]) -> None:
    """Fast path for `send_reply`: complete one or more unary calls with status OK.

    HEADERS, DATA and trailers are formatted in one step; the two header blocks total three bytes
    once our fields are in the peer's dynamic table. Falls back to `send_reply` for a response that
    does not fit one frame or the send windows.
    """
    out, open_streams = sender.out, sender.streams
    size_max = sender.frame_bytes_max if sender.encoder.is_primed and sender.is_writable else -1
    window, unflushed_bytes = sender.window, sender.unflushed_bytes  # written back below
    length_before, size_field, length_field = -1, b"", b""
    for index, stream in enumerate(streams):
        message = messages[index]
        length = len(message)
        size = length + PREFIX_BYTES
        if (
            size <= size_max
            and size <= window
            and size <= stream.window
            and stream.is_open
            and stream.is_remote_closed
            and unflushed_bytes < UNFLUSHED_BYTES_MAX
        ):
            if length != length_before:
                length_before = length
                size_field, length_field = size.to_bytes(3, "big"), length.to_bytes(4, "big")
            stream_id = stream.id
            id_bytes = stream_id.to_bytes(4, "big")
            # The zeros are the type and flags of the DATA frame, and the "compressed" flag.
            out.append(
                b"%b%b%b%b\0\0%b\0%b%b%b%b%b"
                % (
                    _HEADERS_START,
                    id_bytes,
                    _RESPONSE_BLOCK,
                    size_field,
                    id_bytes,
                    length_field,
                    message,
                    _TRAILERS_START,
                    id_bytes,
                    _TRAILERS_BLOCK,
                )
            )
            window -= size
            unflushed_bytes += _FRAMES_BYTES + size
            stream.is_open = False
            if stream.consumer is not None:
                stream.consumer = None  # as in `Sender.forget`
            del open_streams[stream_id]
        elif stream.is_open:
            sender.window, sender.unflushed_bytes = window, unflushed_bytes
            send_reply(sender, stream, message)
            window, unflushed_bytes = sender.window, sender.unflushed_bytes
    sender.window, sender.unflushed_bytes = window, unflushed_bytes
    if out:
        sender.has_responded = True
        if not sender.is_flush_scheduled:
            sender.wake()
