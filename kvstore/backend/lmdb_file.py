"""Parses the meta pages and the freelist of an LMDB 0.9 data file.

A file starts with two meta pages. A commit writes the one that matches the parity of its
transaction ID, and the page with the higher ID is current. The layout depends on the machine that
created the file; only 64-bit little-endian files are supported. Source: mdb.c, MDB_page, MDB_node,
MDB_meta and MDB_db.
"""

import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from kvstore.base.errors import CorruptKeyspace

DATA_FILE = "data.mdb"

MAGIC = 0xBEEFC0DE
FORMAT = 1
"""MDB_DATA_VERSION of LMDB 0.9; LMDB 1.0 has another one."""

_META_FLAG = 0x08

# MDB_page: page number, padding, flags, free space; MDB_meta: magic, format, address, map size,
# two MDB_db (the free list's starts with the page size; each ends with its root), last page number,
# transaction id.
_META = struct.Struct("<QHHI II QQ I36xQ 40xQ QQ")
META_BYTES = _META.size
PAGE_BYTES_MIN = 512
PAGE_BYTES_MAX = 65536

_META_START: Final = struct.Struct("<Q2xH4x II 8xQ")
_DATABASE: Final = struct.Struct("<IHH QQQ QQ")
"""MDB_db: padding, flags, depth; its branch, leaf and overflow pages; entries, root."""
_INTEGER_KEYS_FLAG: Final = 0x08
_PAGE_HEADER: Final = struct.Struct("<QHHHH")
"""MDB_page: page number, padding, flags, the ends of the lists of nodes and of free space."""
_NODE: Final = struct.Struct("<HHHH")
"""MDB_node: the low and the high half of the data's size, flags, the key's size."""
_NUMBER: Final = struct.Struct("<Q")
_BRANCH_FLAG: Final = 0x01
_BIG_DATA_FLAG: Final = 0x01
"""Node flag F_BIGDATA: the data is on overflow pages."""
_OFFSET_MAX: Final = 1 << 62
_NO_PAGE: Final = (1 << 64) - 1


class Meta(NamedTuple):
    """The parts of a meta page that we need."""

    page_bytes: int
    map_bytes: int
    last_page: int
    txn_id: int
    free_root: int
    """The root page of the freelist tree."""
    main_root: int
    """The root page of the main database, which lists the trees."""


class FreeList(NamedTuple):
    """Pages freed by one transaction, reusable once all readers have begun after it."""

    txn_id: int
    pages: int
    offset: int
    """The file offset of their page numbers."""


def parse_meta(page: bytes, *, number: int) -> Meta:
    """Parse the meta page in slot `number` (0 or 1).

    Raises:
        CorruptKeyspace: it is not an LMDB 0.9 meta page.
    """
    if len(page) < META_BYTES:
        raise CorruptKeyspace(f"meta page {number} is truncated")
    meta = _META.unpack_from(page)
    page_number, _pad, flags, _space, magic, version, _address, map_bytes, page_bytes = meta[:9]
    free_root, main_root, last, txn = meta[9:]
    if magic != MAGIC or version != FORMAT:
        raise CorruptKeyspace(
            f"meta page {number}: magic {magic:#x} format {version}, expected {MAGIC:#x} {FORMAT}"
        )
    power_of_two = page_bytes & (page_bytes - 1) == 0
    if not power_of_two or not PAGE_BYTES_MIN <= page_bytes <= PAGE_BYTES_MAX:
        raise CorruptKeyspace(f"meta page {number}: page size {page_bytes}")
    if page_number != number or not flags & _META_FLAG:
        raise CorruptKeyspace(f"meta page {number}: found page {page_number}, {flags=:#x}")
    return Meta(page_bytes, map_bytes, last, txn, free_root, main_root)


def compacted_metas(source: Meta, trees: int, *, last_page: int) -> bytes:
    """Return both meta pages of a file without free pages, whose last page lists the `trees`."""
    size = source.page_bytes
    freelist = _DATABASE.pack(size, _INTEGER_KEYS_FLAG, 0, 0, 0, 0, 0, _NO_PAGE)
    main = _DATABASE.pack(0, 0, 1, 0, 1, 0, trees, last_page)
    pages = []
    for number in (0, 1):
        start = _META_START.pack(number, _META_FLAG, MAGIC, FORMAT, source.map_bytes)
        page = start + freelist + main + _NUMBER.pack(last_page) + _NUMBER.pack(number)
        pages.append(page.ljust(size, b"\0"))
    return b"".join(pages)


def read_metas(data_file: Path) -> tuple[Meta, Meta]:
    """Read both meta pages.

    Raises:
        CorruptKeyspace: one of them is not a meta page of LMDB 0.9.
        FileNotFoundError: there is no such file.
    """
    with data_file.open("rb") as file:
        first = parse_meta(file.read(META_BYTES), number=0)
        file.seek(first.page_bytes)
        return first, parse_meta(file.read(META_BYTES), number=1)


def read_last_meta(descriptor: int, txn_id: int, page_bytes: int) -> tuple[bytes, Meta]:
    """Return the raw and the parsed meta page of the last commit, whose ID is `txn_id`."""
    number = txn_id & 1
    page = os.pread(descriptor, page_bytes, number * page_bytes)
    meta = parse_meta(page, number=number)
    assert meta.txn_id == txn_id
    return page, meta


def free_pages(descriptor: int, meta: Meta) -> set[int]:
    """Return the pages that the state of `meta` does not use.

    Raises:
        CorruptKeyspace: the freelist is malformed, or extends beyond the end of the file.
    """
    free: set[int] = set()
    try:
        for freed in free_lists(descriptor, meta):
            # LMDB may reserve a list and leave it partly unused, so its own count decides.
            (count,) = _NUMBER.unpack(_read(descriptor, freed.offset - _NUMBER.size, _NUMBER.size))
            if count > min(freed.pages, meta.last_page):
                raise CorruptKeyspace(f"the freelist has an entry of {count} pages")
            numbers = _read(descriptor, freed.offset, count * _NUMBER.size)
            free.update(struct.unpack(f"<{count}Q", numbers))
    except struct.error as error:
        raise CorruptKeyspace(f"the freelist is malformed: {error}") from error
    return free


def free_lists(descriptor: int, meta: Meta, *, newest_first: bool = False) -> Iterator[FreeList]:
    """Yield the freelist's entries, in the order in which LMDB uses them or in reverse.

    The freelist is a tree that maps a transaction ID to a count and page numbers.

    Raises:
        CorruptKeyspace: the freelist extends beyond the end of the file.
    """
    waiting = [] if meta.free_root == _NO_PAGE else [meta.free_root]
    seen = set()
    while waiting:
        if waiting[-1] in seen:
            raise CorruptKeyspace(f"the freelist reaches page {waiting[-1]} twice")
        seen.add(waiting[-1])
        page_offset = waiting.pop() * meta.page_bytes
        page = _read(descriptor, page_offset, meta.page_bytes)
        _, _, flags, end, _ = _PAGE_HEADER.unpack_from(page)
        count = (end - _PAGE_HEADER.size) // 2
        places = struct.unpack_from(f"<{count}H", page, _PAGE_HEADER.size)
        if newest_first:
            places = places[::-1]
        if flags & _BRANCH_FLAG:
            for place in reversed(places):
                low, middle, high, _ = _NODE.unpack_from(page, place)
                waiting.append(low | middle << 16 | high << 32)
            continue
        for place in places:
            low, high, node_flags, key_bytes = _NODE.unpack_from(page, place)
            (txn_id,) = _NUMBER.unpack_from(page, place + _NODE.size)
            start = place + _NODE.size + key_bytes
            offset = page_offset + start
            if node_flags & _BIG_DATA_FLAG:
                (number,) = _NUMBER.unpack_from(page, start)
                offset = number * meta.page_bytes + _PAGE_HEADER.size
            yield FreeList(txn_id, (low | high << 16) // _NUMBER.size - 1, offset + _NUMBER.size)


def freed_pages(descriptor: int, meta: Meta) -> int:
    """Return how many pages the commit of `meta` has replaced or removed."""
    newest = next(free_lists(descriptor, meta, newest_first=True), None)
    return newest.pages if newest is not None and newest.txn_id == meta.txn_id else 0


def reusable_pages(descriptor: int, meta: Meta, oldest_reader: int) -> int:
    """Return how many free pages the transaction after `meta` can reuse.

    `oldest_reader` is the ID of the oldest snapshot that is open when that transaction begins.
    """
    pages = 0
    for freed in free_lists(descriptor, meta):
        if freed.txn_id >= min(oldest_reader, meta.txn_id):
            break
        pages += freed.pages
    return pages


def _read(descriptor: int, offset: int, size: int) -> bytes:
    data = os.pread(descriptor, size, offset) if offset < _OFFSET_MAX else b""
    if len(data) < size:
        raise CorruptKeyspace(f"{size} bytes wanted at {offset}, {len(data)} found")
    return data
