"""Splits the body of a call into messages (gRPC over HTTP/2, "Length-Prefixed-Message")."""

import zlib
from collections.abc import Iterator
from struct import Struct
from typing import Final

from kvstore.base.errors import Code

PREFIX: Final = Struct(">BI")
"""Compressed flag, length."""
PREFIX_BYTES: Final = 5

_GZIP_WINDOW: Final = 16 + zlib.MAX_WBITS
_GZIP_MEMBERS_MAX: Final = 64
"""Each costs a copy of the rest of the message."""


class BadMessage(Exception):
    """An invalid message, which fails its call with grpc-go's `code` and `text`."""

    def __init__(self, code: Code, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


class MessageReader:
    """Splits one call's body into messages, buffering at most one incomplete message."""

    __slots__ = ("_buffer", "_encoding", "_message_bytes_max")

    def __init__(self, *, message_bytes_max: int, encoding: str | None) -> None:
        self._buffer = bytearray()
        self._encoding = encoding
        self._message_bytes_max = message_bytes_max

    @property
    def held_bytes(self) -> int:
        """The number of bytes buffered for an incomplete message."""
        return len(self._buffer)

    def messages(self, data: bytes) -> Iterator[bytes]:
        """Yield the messages that `data` completes.

        Raises:
            BadMessage: a message is too large (detected from its prefix, before it is buffered),
                or uses a compression that was not negotiated.
        """
        buffer = self._buffer
        if not buffer and len(data) >= PREFIX_BYTES:
            flag, length = PREFIX.unpack_from(data)
            if PREFIX_BYTES + length == len(data):  # common case: skip the buffer
                yield self._message(flag, length, data[PREFIX_BYTES:])
                return
        buffer += data
        while len(buffer) >= PREFIX_BYTES:
            flag, length = PREFIX.unpack_from(buffer)
            if length > self._message_bytes_max:
                raise self._too_large(length)
            end = PREFIX_BYTES + length
            if len(buffer) < end:
                return
            body = bytes(memoryview(buffer)[PREFIX_BYTES:end])  # one copy, not two
            del buffer[:end]
            yield self._message(flag, length, body)

    def _message(self, flag: int, length: int, body: bytes) -> bytes:
        if length > self._message_bytes_max:
            raise self._too_large(length)
        if not flag:
            return body
        if flag != 1:
            raise BadMessage(Code.INTERNAL, f"grpc: received unexpected payload format {flag}")
        if self._encoding is None or self._encoding == "identity":
            raise BadMessage(
                Code.INTERNAL, "grpc: compressed flag set with identity or empty encoding"
            )
        return gunzipped(body, self._message_bytes_max)

    def _too_large(self, length: int) -> BadMessage:
        return BadMessage(
            Code.RESOURCE_EXHAUSTED,
            f"grpc: received message larger than max ({length} vs. {self._message_bytes_max})",
        )


def gunzipped(body: bytes, bytes_max: int) -> bytes:
    """Decompress `body`, producing at most `bytes_max + 1` bytes.

    Raises:
        BadMessage: it is not gzip, is truncated, or expands to more than `bytes_max`.
    """
    message = b""
    for _ in range(_GZIP_MEMBERS_MAX):
        inflater = zlib.decompressobj(_GZIP_WINDOW)
        try:
            message += inflater.decompress(body, bytes_max + 1 - len(message))
        except zlib.error as error:
            raise _not_gzip(str(error)) from error
        if len(message) > bytes_max:
            raise BadMessage(
                Code.RESOURCE_EXHAUSTED,
                f"grpc: received message after decompression larger than max {bytes_max}",
            )
        if not inflater.eof:
            raise _not_gzip("unexpected EOF")
        body = inflater.unused_data
        if not body:
            return message
    raise _not_gzip(f"it has more than {_GZIP_MEMBERS_MAX} gzip members")


def _not_gzip(cause: str) -> BadMessage:
    return BadMessage(Code.INTERNAL, f"grpc: failed to decompress the received message: {cause}")
