"""Reassembles, decodes and caches the header blocks of a connection.

A client that repeats a call sends an identical block once its fields are in the dynamic table. Each
decoded head is cached with the table's version, and is valid only at that version. So an insertion
does not need to clear the cache; stale entries are evicted in FIFO order.

grpc-go sends the remaining time of each call in `grpc-timeout`, so blocks with a deadline seldom
repeat. Such calls share the head of their other fields, and only their streams have the timeout.
"""

import re
from collections.abc import Callable
from typing import Final

from kvstore.base import fast_paths
from kvstore.base.limits import Limits
from kvstore.wire.http2.errors import ConnectionFailed, ErrorCode
from kvstore.wire.http2.header_decoder import REGULAR, Field, HeaderDecoder
from kvstore.wire.http2.request_head import RequestHead, request_head

_HEADS_MAX = 256
_HEAD_BLOCK_BYTES_MAX = 1024
_SHARED_HEADS_MAX: Final = 32
_SHARED_HEAD_BYTES_MAX: Final = 4096
_SHARES_HEADS: Final = fast_paths.ARE_ON
_TIMEOUT: Final = "grpc-timeout"
_match_timeout: Final[Callable[[str], object]] = re.compile(r"[0-9]{1,8}[HMSmun]").fullmatch


class HeaderBlocks:
    """The header blocks of one connection. HPACK is stateful, so they must be decoded in order."""

    __slots__ = (
        "_bytes_max",
        "_frames_max",
        "_parts",
        "_shared",
        "_size",
        "decoder",
        "flags",
        "heads",
        "is_unfinished",
        "stream_id",
    )

    def __init__(self, limits: Limits) -> None:
        self.decoder = HeaderDecoder(list_bytes_max=limits.header_list_bytes_max)
        self.heads: dict[bytes, tuple[int, RequestHead, str]] = {}
        """Maps a block to the table version at which it is valid, and the result of `head`."""
        self._shared: dict[tuple[Field, ...], RequestHead] = {}
        """The heads of calls that differ only in their timeouts, by the other fields."""
        self.is_unfinished = False
        """Whether a block is incomplete, so that only CONTINUATION may follow."""
        self.stream_id = 0
        """The stream id of the incomplete block."""
        self.flags = 0
        self._parts: list[bytes] = []
        self._size = 0
        self._frames_max = limits.continuation_frames_max + 1
        # Indexed fields take one byte, so a valid block is rarely larger than its header list. A
        # limit of twice the list size bounds the work of decoding a list that is then rejected.
        self._bytes_max = 2 * limits.header_list_bytes_max

    def begin(self, stream_id: int, flags: int, part: bytes) -> None:
        """Start a block with the fragment of a HEADERS frame that lacks END_HEADERS."""
        self.stream_id = stream_id
        self.flags = flags
        self.is_unfinished = True
        self._parts = [part]
        self._size = len(part)

    def append(self, part: bytes) -> None:
        """Append the fragment of a CONTINUATION frame.

        Raises:
            ConnectionFailed: no CONTINUATION was expected, or the block is too long.
        """
        if not self.is_unfinished:
            raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        self._parts.append(part)
        self._size += len(part)
        if len(self._parts) > self._frames_max or self._size > self._bytes_max:
            raise ConnectionFailed(ErrorCode.ENHANCE_YOUR_CALM, "header block too long")

    def finish(self) -> bytes:
        """Return the reassembled block."""
        block = b"".join(self._parts)
        self._parts.clear()
        self.is_unfinished = False
        return block

    def fields(self, block: bytes) -> list[Field]:
        """Decode a block into fields; raises like `HeaderDecoder.decode`."""
        return self.decoder.decode(block)

    def head(self, block: bytes) -> tuple[RequestHead, str]:
        """Decode `block` into a request head, using the caches if possible.

        Also return the `grpc-timeout` if it is left out of the head, and otherwise "".

        Raises:
            MalformedRequest: see `request_head`. Also raises like `HeaderDecoder.decode`.
        """
        decoder = self.decoder
        version = decoder.version
        known = self.heads.get(block)
        if known is not None and known[0] == version:
            return known[1], known[2]
        fields = decoder.decode(block)
        if _SHARES_HEADS and (position := _position_of_timeout(fields)):
            timeout = fields.pop(position)[2]
            head = self._shared_head(tuple(fields))
        else:
            head, timeout = request_head(fields), ""
        if decoder.version == version and len(block) <= _HEAD_BLOCK_BYTES_MAX:
            self.heads.pop(block, None)  # move a refreshed entry to the back of the queue
            if len(self.heads) >= _HEADS_MAX:
                del self.heads[next(iter(self.heads))]
            self.heads[block] = (version, head, timeout)
        return head, timeout

    def _shared_head(self, fields: tuple[Field, ...]) -> RequestHead:
        head = self._shared.get(fields)
        if head is None:
            head = request_head(fields)
            if sum([field[3] for field in fields]) <= _SHARED_HEAD_BYTES_MAX:
                if len(self._shared) >= _SHARED_HEADS_MAX:
                    del self._shared[next(iter(self._shared))]
                self._shared[fields] = head
        return head


def _position_of_timeout(fields: list[Field]) -> int:
    """Return where the only `grpc-timeout` is, or 0 if its removal could hide an error."""
    position = 0
    for index in range(len(fields)):
        if fields[index][1] == _TIMEOUT:
            if position or not index or fields[index - 1][0] != REGULAR:
                return 0
            position = index
    return position if position and _match_timeout(fields[position][2]) else 0
