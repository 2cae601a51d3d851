r"""etcd's storage files, read only: the B+ trees of bbolt, format version 2. All little endian.

    page   = id (8) flags (2) count (2) further pages (4), then `count` elements
    branch = where its key is (4) key bytes (4) page of the subtree (8)
    leaf   = flags (4) where its key is (4) key bytes (4) value bytes (4); the value follows the key
    bucket = root page (8) sequence (8): the value of a leaf with flag 1; root 0: its page follows
    meta   = magic (4) version (4) page bytes (4) flags (4) root bucket (16) free list (8)
             pages (8) transaction (8) FNV-1a of all that (8); one each on the first two pages

Positions count from the element that names them. Nothing in a file is trusted: a position outside
it, or a circle of pages, is an error. Source: https://github.com/etcd-io/bbolt, `page.go` and
`meta.go`.
"""

import mmap
import struct
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import NamedTuple

from kvstore.apply.snapshot import CorruptSnapshot

_PAGE = struct.Struct("<QHHI")
_BRANCH = struct.Struct("<IIQ")
_LEAF = struct.Struct("<IIII")
_BUCKET = struct.Struct("<QQ")
_META = struct.Struct("<IIII16sQQQQ")
_MAGIC, _VERSION = 0xED0CDAED, 2
_IS_BRANCH, _IS_LEAF = 1, 2
_PAGE_BYTES = tuple(1 << power for power in range(10, 17))
"""The sizes that a page may have: that of the machine that made the file."""
_FNV_START, _FNV_PRIME = 0xCBF29CE484222325, 0x100000001B3


class _Meta(NamedTuple):
    page_bytes: int
    root: bytes
    pages: int
    transaction: int


class BoltFile:
    """The buckets of a file, as they were at its last transaction. Close it, or use `with`."""

    def __init__(self, path: Path) -> None:
        """Open a file that nobody writes to.

        Raises:
            CorruptSnapshot: it is no file of bbolt's.
        """
        self._path = path
        with path.open("rb") as file:
            if not path.stat().st_size:
                raise CorruptSnapshot(f"{path} is empty")
            self._data = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        found = [meta for size in _PAGE_BYTES for at in (0, size) if (meta := self._meta(at, size))]
        if not found:
            self._data.close()
            raise CorruptSnapshot(f"{path} is no file of bbolt's, or its first pages are damaged")
        self._page_bytes, root, self._pages, _ = max(found, key=lambda meta: meta.transaction)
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
        """Return the meta page at `at`; None if there is no sound one."""
        data = self._data[at + _PAGE.size : at + _PAGE.size + _META.size]
        if len(data) < _META.size:
            return None
        magic, version, size, _, root, _, pages, transaction, checksum = _META.unpack(data)
        if (magic, version, size) != (_MAGIC, _VERSION, page_bytes):
            return None
        return _Meta(size, root, pages, transaction) if _fnv(data[:-8]) == checksum else None

    def _items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the items of a bucket, given the value that stands for it."""
        try:
            root, _ = _BUCKET.unpack_from(bucket)
            if not root:
                _, elements = self._elements(bucket[_BUCKET.size :])
                yield from elements
                return
            left = self._pages
            waiting = [root]
            while waiting:
                left -= 1
                if left < 0:
                    raise CorruptSnapshot(f"{self._path}: its pages form a circle")
                children, elements = self._elements(self._page(waiting.pop()))
                waiting += reversed(children)
                yield from elements
        except struct.error as problem:
            raise CorruptSnapshot(f"{self._path}: a page is cut short") from problem

    def _page(self, number: int) -> bytes:
        start = number * self._page_bytes
        *_, further = _PAGE.unpack_from(self._data[start : start + _PAGE.size])
        return self._data[start : start + (1 + further) * self._page_bytes]

    def _elements(self, page: bytes) -> tuple[list[int], list[tuple[bytes, bytes]]]:
        """Return the subtrees that a page names, or the items that it holds."""
        _, flags, count, _ = _PAGE.unpack_from(page)
        if flags == _IS_BRANCH:
            places = range(_PAGE.size, _PAGE.size + count * _BRANCH.size, _BRANCH.size)
            return [_BRANCH.unpack_from(page, place)[2] for place in places], []
        if flags != _IS_LEAF:
            raise CorruptSnapshot(f"{self._path}: a page of kind {flags} in a tree")
        found = []
        for place in range(_PAGE.size, _PAGE.size + count * _LEAF.size, _LEAF.size):
            _, at, key_bytes, value_bytes = _LEAF.unpack_from(page, place)
            middle = place + at + key_bytes
            if middle + value_bytes > len(page):
                raise CorruptSnapshot(f"{self._path}: an item beyond its page")
            found.append((page[place + at : middle], page[middle : middle + value_bytes]))
        return [], found


def is_bolt_file(path: Path) -> bool:
    """Whether a file begins as bbolt's do; it may be damaged all the same."""
    with path.open("rb") as file:
        head = file.read(_PAGE.size + 4)
    return head[_PAGE.size :] == _MAGIC.to_bytes(4, "little")


def _fnv(data: bytes) -> int:
    found = _FNV_START
    for byte in data:
        found = (found ^ byte) * _FNV_PRIME % (1 << 64)
    return found
