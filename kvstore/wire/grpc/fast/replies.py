"""OK replies to unary calls whose windows have room: HEADERS, DATA and trailers in one piece.

The two header blocks are three bytes together once the peer's dynamic table has our fields. Every
other reply goes by `kvstore.wire.grpc.replies`, the model.
"""

from struct import Struct
from typing import Final

from kvstore.wire.grpc.framing import PREFIX_BYTES
from kvstore.wire.grpc.replies import FREQUENT, OK_TRAILERS, RESPONSE, send_reply
from kvstore.wire.http2.frames import END_HEADERS, END_STREAM, FRAME_HEAD_BYTES, HEADERS
from kvstore.wire.http2.header_encoder import HeaderEncoder
from kvstore.wire.http2.sender import UNFLUSHED_BYTES_MAX, Sender
from kvstore.wire.http2.stream import Stream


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
_FRAMES_BYTES: Final = 3 * FRAME_HEAD_BYTES + len(_RESPONSE_BLOCK) + len(_TRAILERS_BLOCK)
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
            named = stream_id.to_bytes(4, "big")
            # The zeros are the type and flags of the DATA frame, and the "compressed" flag.
            out.append(
                b"%b%b%b%b\0\0%b\0%b%b%b%b%b"
                % (
                    _HEADERS_START,
                    named,
                    _RESPONSE_BLOCK,
                    size_field,
                    named,
                    length_field,
                    message,
                    _TRAILERS_START,
                    named,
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
        if not sender.is_awake:
            sender.wake()
