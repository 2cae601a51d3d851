"""Writes a bbolt file from sorted items. `bolt_file` describes the format.

Each tree is built from its leaves upward, so memory holds one unfinished node per level.
"""

from collections.abc import Iterable, Mapping
from typing import BinaryIO

from kvstore.base.errors import KvstoreError
from kvstore.server.restore.bolt_file import (
    BRANCH,
    BUCKET,
    IS_BRANCH,
    IS_LEAF,
    LEAF,
    MAGIC,
    META,
    PAGE,
    VERSION,
    fnv,
)

PAGE_BYTES = 4096
KEY_BYTES_MAX = 32_768
_IS_META, _IS_FREELIST = 0x04, 0x10
_HOLDS_BUCKET = 1
_META_PAGES = 2
_CHILDREN_MIN = 2
"""bbolt panics when it rebalances an only child."""

Item = tuple[bytes, bytes]


class KeyTooLong(KvstoreError):
    """bbolt cannot store a key."""


def write_bolt_file(file: BinaryIO, buckets: Mapping[bytes, Iterable[Item]]) -> None:
    """Write buckets, whose items are in ascending order, to an empty and seekable file.

    Raises:
        KeyTooLong: a key is longer than `KEY_BYTES_MAX`.
    """
    pages = _Pages(file)
    for _ in range(_META_PAGES):
        pages.add(_IS_META, 0, b"")
    freelist = pages.add(_IS_FREELIST, 0, b"")
    roots = [(name, _Tree(pages).write(buckets[name])) for name in sorted(buckets)]
    root = _Tree(pages, leaf_flags=_HOLDS_BUCKET).write(roots)
    for number in range(_META_PAGES):  # a meta page's number is that of its transaction, modulo 2
        meta = META.pack(MAGIC, VERSION, PAGE_BYTES, 0, root, freelist, pages.count, number, 0)[:-8]
        file.seek(number * PAGE_BYTES + PAGE.size)
        file.write(meta + fnv(meta).to_bytes(8, "little"))


class _Pages:
    """Appends pages to a file."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.count = 0

    def add(self, flags: int, elements: int, body: bytes) -> int:
        """Write a page, with as many overflow pages as it needs; return its number."""
        number, size = self.count, PAGE.size + len(body)
        spanned = _pages_for(size)
        self._file.write(PAGE.pack(number, flags, elements, spanned - 1))
        self._file.write(body)
        self._file.write(bytes(spanned * PAGE_BYTES - size))
        self.count += spanned
        return number


class _Tree:
    """Builds one B+ tree."""

    def __init__(self, pages: _Pages, *, leaf_flags: int = 0) -> None:
        self._pages = pages
        self._leaf_flags = leaf_flags
        self._branches: list[list[tuple[bytes, int]]] = []
        """For each level above the leaves, the first key and page of its open node's children."""
        self._branch_bytes: list[int] = []

    def write(self, items: Iterable[Item]) -> bytes:
        """Write the tree; return the value that refers to it in the parent bucket."""
        leaf: list[Item] = []
        size = PAGE.size
        for key, value in items:
            if len(key) > KEY_BYTES_MAX:
                raise KeyTooLong(f"etcd cannot store a name of {len(key)} bytes: {key[:40]!r}...")
            assert not leaf or leaf[-1][0] < key, "the items are not sorted"
            added = LEAF.size + len(key) + len(value)
            # Two items share a leaf even if it overflows, as in bbolt. That wastes less space.
            if len(leaf) > 1 and _pages_for(size + added) > _pages_for(size):
                self._link(0, leaf[0][0], self._write_leaf(leaf))
                leaf, size = [], PAGE.size
            leaf.append((key, value))
            size += added
        page = self._write_leaf(leaf)
        first_key = leaf[0][0] if leaf else b""
        level = 0
        while level < len(self._branches):  # linking may add a level
            self._link(level, first_key, page)
            children = self._branches[level]
            first_key, page = children[0][0], self._write_branch(children)
            level += 1
        return BUCKET.pack(page, 0)

    def _link(self, level: int, key: bytes, page: int) -> None:
        """Add a child to the open branch of `level`, and write that branch first if it is full."""
        if level == len(self._branches):
            self._branches.append([])
            self._branch_bytes.append(PAGE.size)
        children, added = self._branches[level], BRANCH.size + len(key)
        if len(children) > _CHILDREN_MIN and self._branch_bytes[level] + added > PAGE_BYTES:
            kept = children.pop()  # so that the last branch of this level has two children, too
            self._link(level + 1, children[0][0], self._write_branch(children))
            children[:] = [kept]
            self._branch_bytes[level] = PAGE.size + BRANCH.size + len(kept[0])
        children.append((key, page))
        self._branch_bytes[level] += added

    def _write_leaf(self, items: list[Item]) -> int:
        elements: list[bytes] = []
        data: list[bytes] = []
        offset = len(items) * LEAF.size
        for key, value in items:
            elements.append(LEAF.pack(self._leaf_flags, offset, len(key), len(value)))
            data += (key, value)
            offset += len(key) + len(value) - LEAF.size
        return self._pages.add(IS_LEAF, len(items), b"".join(elements + data))

    def _write_branch(self, children: list[tuple[bytes, int]]) -> int:
        assert len(children) >= _CHILDREN_MIN
        elements: list[bytes] = []
        offset = len(children) * BRANCH.size
        for key, page in children:
            elements.append(BRANCH.pack(offset, len(key), page))
            offset += len(key) - BRANCH.size
        keys = [key for key, _ in children]
        return self._pages.add(IS_BRANCH, len(children), b"".join(elements + keys))


def _pages_for(size: int) -> int:
    return -(-size // PAGE_BYTES)
