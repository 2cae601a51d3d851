"""Stores a long value of REVISIONS in pieces of one page, so that it fits any free pages.

LMDB gives a value contiguous pages, and to find them it merges and rewrites its whole freelist.

    key 16            -> the first piece
    key 16 | number 4 -> each further piece, from 1 on, big endian

Every piece but the last fills a page. So only a value of exactly that size may continue, in the
nodes that follow it, and a value that was stored whole is read as ever. Readers see whole records.

The main database counts the further pieces under `NAME`. That record looks like an empty tree with
so many entries, so earlier releases get as far as refusing the cluster version.
"""

from collections.abc import Collection
from typing import Final

from kvstore.backend.lmdb_page import HEADER_BYTES, NO_PAGE, Root, encode_root

NAME: Final = b"pieces"
RECORD_KEY_BYTES: Final = 16
PIECE_KEY_BYTES: Final = 20
OVERHEAD_BYTES: Final = HEADER_BYTES + PIECE_KEY_BYTES + 18
"""What a further piece adds at most: the header of its page, and its node."""
_SECOND: Final = b"\x00\x00\x00\x01"


def piece_key(key: bytes, number: int) -> bytes:
    """Return the key of a further piece."""
    return key + (_SECOND if number == 1 else number.to_bytes(len(_SECOND), "big"))


def split(records: Collection[tuple[bytes, bytes]], page_bytes: int) -> list[tuple[bytes, bytes]]:
    """Return the nodes that store `records`."""
    size = page_bytes - HEADER_BYTES
    nodes = []
    for key, value in records:
        assert len(key) == RECORD_KEY_BYTES, "only its length tells a record's key from a piece's"
        nodes.append((key, value if len(value) <= size else value[:size]))
        start = size
        while start < len(value):
            nodes.append((piece_key(key, start // size), value[start : start + size]))
            start += size
    return nodes


def count_in(roots: dict[bytes, Root]) -> int:
    """Return the number of further pieces in a commit."""
    return roots[NAME].entries if NAME in roots else 0


def encode_count(count: int) -> bytes:
    """Return the record `NAME`."""
    return encode_root(Root(0, 0, count, NO_PAGE))
