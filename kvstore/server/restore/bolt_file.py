"""A read-only parser of etcd's storage files: bbolt format version 2, little-endian.

    page   = id (8) flags (2) count (2) overflow pages (4), then `count` elements
    branch = key offset (4) key size (4) child page (8)
    leaf   = flags (4) key offset (4) key size (4) value size (4); the value follows the key
    bucket = root page (8) sequence (8); the value of a leaf with flag 1; inline if root is 0
    meta   = magic (4) version (4) page size (4) flags (4) root bucket (16) freelist (8)
             pages (8) transaction (8) FNV-1a checksum (8); one each on the first two pages

Offsets are relative to their element. The file is untrusted input: an offset out of bounds or a
cycle of pages is an error. Source: https://github.com/etcd-io/bbolt, `page.go` and `meta.go`.
"""

import mmap
import struct
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import NamedTuple

from kvstore.apply.snapshot import CorruptSnapshot

PAGE = struct.Struct("<QHHI")
BRANCH = struct.Struct("<IIQ")
LEAF = struct.Struct("<IIII")
BUCKET = struct.Struct("<QQ")
META = struct.Struct("<IIII16sQQQQ")
MAGIC, VERSION = 0xED0CDAED, 2
IS_BRANCH, IS_LEAF = 1, 2
_PAGE_BYTES = tuple(1 << power for power in range(10, 17))
"""The possible page sizes; a file has that of the machine that created it."""
_FNV_START, _FNV_PRIME = 0xCBF29CE484222325, 0x100000001B3


class _Meta(NamedTuple):
    page_bytes: int
    root: bytes
    pages: int
    transaction: int


class BoltFile:
    """The buckets of a bbolt file as of its last transaction. Use it as a context manager."""

    def __init__(self, path: Path) -> None:
        """Open a file that is not being written to.

        Raises:
            CorruptSnapshot: it is not a bbolt file.
        """
        self._path = path
        with path.open("rb") as file:
            if not path.stat().st_size:
                raise CorruptSnapshot(f"{path} is empty")
            self._data = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        metas = [meta for size in _PAGE_BYTES for at in (0, size) if (meta := self._meta(at, size))]
        if not metas:
            self._data.close()
            raise CorruptSnapshot(f"{path} is not a bbolt file, or its meta pages are damaged")
        self._page_bytes, root, self._pages, _ = max(metas, key=lambda meta: meta.transaction)
        self._buckets = dict(self._items(root))

    def __enter__(self) -> "BoltFile":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, why: BaseException | None, at: TracebackType | None
    ) -> None:
        self._data.close()

    @property
    def buckets(self) -> list[bytes]:
        """The names of all buckets, in order."""
        return list(self._buckets)

    @property
    def size_bytes(self) -> int:
        """The size of all pages that were ever in use; the file may be longer."""
        return self._pages * self._page_bytes

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values of a bucket, in order; nothing if there is no such bucket.

        Raises:
            CorruptSnapshot: the file is damaged.
        """
        if bucket in self._buckets:
            yield from self._items(self._buckets[bucket])

    def _meta(self, at: int, page_bytes: int) -> _Meta | None:
        """Return the meta page at offset `at`, or None if it is invalid."""
        data = self._data[at + PAGE.size : at + PAGE.size + META.size]
        if len(data) < META.size:
            return None
        magic, version, size, _, root, _, pages, transaction, checksum = META.unpack(data)
        if (magic, version, size) != (MAGIC, VERSION, page_bytes):
            return None
        return _Meta(size, root, pages, transaction) if fnv(data[:-8]) == checksum else None

    def _items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the items of a bucket, given its value in the parent bucket."""
        try:
            root, _ = BUCKET.unpack_from(bucket)
            if not root:
                _, elements = self._elements(bucket[BUCKET.size :])
                yield from elements
                return
            left = min(self._pages, len(self._data) // self._page_bytes)
            waiting = [root]
            while waiting:
                left -= 1
                if left < 0:
                    raise CorruptSnapshot(f"{self._path}: its pages form a cycle")
                children, elements = self._elements(self._page(waiting.pop()))
                waiting += reversed(children)
                yield from elements
        except struct.error as problem:
            raise CorruptSnapshot(f"{self._path}: a page is truncated") from problem

    def _page(self, number: int) -> bytes:
        start = number * self._page_bytes
        *_, overflow = PAGE.unpack_from(self._data[start : start + PAGE.size])
        return self._data[start : start + (1 + overflow) * self._page_bytes]

    def _elements(self, page: bytes) -> tuple[list[int], list[tuple[bytes, bytes]]]:
        """Return the child pages of a branch page, or the items of a leaf page."""
        _, flags, count, _ = PAGE.unpack_from(page)
        if flags == IS_BRANCH:
            offsets = range(PAGE.size, PAGE.size + count * BRANCH.size, BRANCH.size)
            return [BRANCH.unpack_from(page, offset)[2] for offset in offsets], []
        if flags != IS_LEAF:
            raise CorruptSnapshot(f"{self._path}: unexpected page type {flags} in a tree")
        elements = []
        for offset in range(PAGE.size, PAGE.size + count * LEAF.size, LEAF.size):
            _, at, key_bytes, value_bytes = LEAF.unpack_from(page, offset)
            middle = offset + at + key_bytes
            if middle + value_bytes > len(page):
                raise CorruptSnapshot(f"{self._path}: an item extends beyond its page")
            elements.append((page[offset + at : middle], page[middle : middle + value_bytes]))
        return [], elements


def is_bolt_file(path: Path) -> bool:
    """Whether a file starts with bbolt's magic number; it may still be damaged."""
    with path.open("rb") as file:
        start = file.read(PAGE.size + 4)
    return start[PAGE.size :] == MAGIC.to_bytes(4, "little")


def fnv(data: bytes) -> int:
    """Return the 64-bit FNV-1a hash, the checksum of a meta page."""
    digest = _FNV_START
    for byte in data:
        digest = (digest ^ byte) * _FNV_PRIME % (1 << 64)
    return digest
