"""Parses the branch and leaf pages of LMDB 0.9. Source: mdb.c, MDB_page, MDB_node and MDB_db.

    page = number 8 | padding 2 | flags 2 | end of the offsets 2 | start of the nodes 2 | offsets
    node = size of the value 4 | flags 2 | size of the key 2 | key | value

The offsets, of 2 bytes each, list the nodes in key order. In a branch, the first six bytes of a
node are the number of a child, and the first key is unused. A long value is on contiguous overflow
pages, after one header, and its node holds the number of the first.

Numbers are assembled from single bytes, which compiles to much faster code than `struct` does.
"""

from struct import Struct
from typing import Final, NamedTuple

HEADER_BYTES: Final = 16
NO_PAGE: Final = (1 << 64) - 1
_BRANCH: Final = 0x01
_LONG_VALUE: Final = 0x01
_ROOT: Final = Struct("<6xH16xQQQ")


class Root(NamedTuple):
    """What the main database records about one tree."""

    depth: int
    """0 if the tree is empty."""
    overflow_pages: int
    entries: int
    page: int


def parse_roots(page: bytes) -> dict[bytes, Root]:
    """Return the root of each tree, by name, from the only page of the main database."""
    return {
        key_at(page, index): Root(*_ROOT.unpack(value_at(page, index)))
        for index in range(node_count(page))
    }


def encode_root(root: Root) -> bytes:
    """Return the record of the main database from which `parse_roots` reads `root`."""
    return _ROOT.pack(*root)


def is_branch(page: bytes) -> bool:
    """Whether the nodes of `page` refer to other pages."""
    return page[10] & _BRANCH != 0


def node_count(page: bytes) -> int:
    """Return the number of nodes."""
    return (page[12] + page[13] * 256 - HEADER_BYTES) >> 1


def key_at(page: bytes, index: int) -> bytes:
    """Return the key of a node."""
    node = page[16 + 2 * index] + page[17 + 2 * index] * 256
    return page[node + 8 : node + 8 + page[node + 6] + page[node + 7] * 256]


def child_at(page: bytes, index: int) -> int:
    """Return the page that a node of a branch refers to."""
    node = page[16 + 2 * index] + page[17 + 2 * index] * 256
    high = page[node + 3] + (page[node + 4] + page[node + 5] * 256) * 256
    return page[node] + (page[node + 1] + (page[node + 2] + high * 256) * 256) * 256


def is_long(page: bytes, index: int) -> bool:
    """Whether the value of a node of a leaf is on overflow pages."""
    return page[page[16 + 2 * index] + page[17 + 2 * index] * 256 + 4] & _LONG_VALUE != 0


def value_at(page: bytes, index: int) -> bytes:
    """Return the value of a node, which must not be long."""
    node = page[16 + 2 * index] + page[17 + 2 * index] * 256
    start = node + 8 + page[node + 6] + page[node + 7] * 256
    return page[start : start + page[node] + page[node + 1] * 256]


def values_in(page: bytes, first: int, stop: int) -> list[bytes]:
    """Return the values of the nodes in [first, stop), of which none may be long."""
    values = []
    for offset in range(16 + 2 * first, 16 + 2 * stop, 2):
        node = page[offset] + page[offset + 1] * 256
        start = node + 8 + page[node + 6] + page[node + 7] * 256
        values.append(page[start : start + page[node] + page[node + 1] * 256])
    return values


def long_value_at(page: bytes, index: int) -> tuple[int, int]:
    """Return the first overflow page and the size of a long value."""
    node = page[16 + 2 * index] + page[17 + 2 * index] * 256
    start = node + 8 + page[node + 6] + page[node + 7] * 256
    first = int.from_bytes(page[start : start + 8], "little")
    return first, int.from_bytes(page[node : node + 4], "little")


def long_value_pages(leaf: bytes, index: int) -> tuple[int, int]:
    """Return the first overflow page of a long value, and the number of its pages."""
    first, size = long_value_at(leaf, index)
    return first, (HEADER_BYTES + size - 1) // len(leaf) + 1


def node_offset(page: bytes, index: int) -> int:
    """Return where a node begins."""
    return page[16 + 2 * index] + page[17 + 2 * index] * 256


def value_offset(leaf: bytes, index: int) -> int:
    """Return where the value of a node begins, or the number of its first overflow page."""
    node = node_offset(leaf, index)
    return node + 8 + leaf[node + 6] + leaf[node + 7] * 256


def slack_of(leaf: bytes, *, has_long_values: bool) -> int:
    """Return the unused bytes of a leaf, and of the last page of each of its long values."""
    slack = leaf[14] + leaf[15] * 256 - leaf[12] - leaf[13] * 256
    for index in range(node_count(leaf) if has_long_values else 0):
        node = leaf[16 + 2 * index] + leaf[17 + 2 * index] * 256
        if leaf[node + 4] & _LONG_VALUE:  # the page size divides 65,536, so two bytes suffice
            slack += -(HEADER_BYTES + leaf[node] + leaf[node + 1] * 256) % len(leaf)
    return slack


def search(page: bytes, key: bytes, low: int) -> int:
    """Return the first index from `low` on whose key is at least `key`, or the number of nodes."""
    high = node_count(page)
    while low < high:
        middle = (low + high) >> 1
        node = page[16 + 2 * middle] + page[17 + 2 * middle] * 256
        if page[node + 8 : node + 8 + page[node + 6] + page[node + 7] * 256] < key:
            low = middle + 1
        else:
            high = middle
    return low
