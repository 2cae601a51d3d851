"""The pages of an open data file, each verified against a checksum in memory when it is read.

One table serves all snapshots, because LMDB rewrites a page only when no snapshot can see it. Each
commit enters the pages that it wrote, and verifies those that it replaced: LMDB has copied their
content into the new ones, with any damage (docs/internals/integrity.md).
"""

from array import array
from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

import google_crc32c

from kvstore import kernel
from kvstore.backend import lmdb_page
from kvstore.backend.damage import Damage
from kvstore.backend.file_map import Mapped, map_file
from kvstore.backend.freelist import FIRST_PAGE, Freelist
from kvstore.backend.lmdb_file import META_BYTES, Meta, parse_meta
from kvstore.backend.lmdb_page import HEADER_BYTES, NO_PAGE, Root, child_at, key_at, node_count
from kvstore.backend.page_sums import PageSums, load_pages, read_pages, sums_in_use, wrong_checksum
from kvstore.backend.pieces import PIECE_KEY_BYTES, piece_key
from kvstore.backend.replaced_pages import verify_replaced
from kvstore.backend.schema import REVISIONS
from kvstore.base.errors import CorruptKeyspace, KeyspaceDamaged, KeyspaceUnreadable, MemberFailed

_extend: Final[Callable[[int, bytes], int]] = google_crc32c.extend
_BRANCHES_MAX: Final = 2048
"""At most about 40 MiB, and all branches of a few million short keys."""
_SEARCHES_BEFORE_PARSING: Final = 32
"""Parsing a branch costs about as much as it saves in this many searches."""
_RUN_PAGES: Final = 64


class Commit(NamedTuple):
    """What is known about one committed state, without trusting the file."""

    meta: Meta
    roots: dict[bytes, Root]
    freelist: Freelist


class Branch:
    """A verified copy of a branch page."""

    __slots__ = ("_keys", "_searches", "page")

    def __init__(self, page: bytes) -> None:
        self.page = page
        self._keys: list[bytes] = []
        self._searches = 0

    def index_of(self, key: bytes) -> int:
        """Return the index of the child whose subtree would hold `key`."""
        if self._keys:
            return bisect_right(self._keys, key)
        page = self.page
        self._searches += 1
        if self._searches > _SEARCHES_BEFORE_PARSING:
            self._keys = [key_at(page, index) for index in range(1, node_count(page))]
        return lmdb_page.search(page, key + b"\x00", 1) - 1


class CheckedFile:
    """Reads the pages of pinned commits, on any thread. All methods may raise `KeyspaceDamaged`."""

    def __init__(
        self,
        descriptor: int,
        map_bytes: int,
        page_bytes: int,
        sums: PageSums | None,
        damage: Damage,
    ) -> None:
        """`sums` are those of the file's current state; None if LMDB has just created it."""
        self._descriptor = descriptor
        self._map: Mapped = map_file(descriptor, map_bytes)
        self._size = page_bytes
        self._damage = damage
        self._sums = array("I", [0] * FIRST_PAGE if sums is None else sums.table)
        self.native = kernel.native
        self.for_kernel: kernel.File = (self._map, self._sums, page_bytes)
        self._branches: dict[int, Branch] = {}
        self._branch_pages: dict[int, bytes] = {}
        """The same cache for the kernel, which needs no parsed keys."""
        self._metas = [self._meta_in(0), self._meta_in(1)]
        meta = parse_meta(self._metas[0], number=0)  # both slots describe the same state
        self.last = Commit(meta, self._roots(meta), Freelist(meta, self._verified_pages))
        """The last commit."""
        self.slack_bytes = self._slack_of_history(self.last.roots)
        """The unused bytes within the pages of REVISIONS, at the last commit."""

    def page(self, number: int) -> bytes:
        """Return a verified copy of a page."""
        if (native := self.native) is not None:
            try:
                return native.page(self.for_kernel, number)
            except native.PageError as error:
                raise self.blame(error) from error
        start = number * self._size
        page = self._map[start : start + self._size]
        if _extend(0, page) != self._sums[number]:
            raise self._damage.found(wrong_checksum(number, self._size))
        return page

    def pages(self, numbers: list[int]) -> bytes:
        """Return verified copies of pages, which are read together and without the GIL."""
        if (native := self.native) is None:
            self.read_ahead(numbers)
            return b"".join([self.page(number) for number in numbers])
        try:
            return native.pages(self.for_kernel, array("Q", numbers).tobytes())
        except native.PageError as error:
            raise self.blame(error) from error

    def each_page(self, numbers: list[int]) -> list[bytes]:
        """Like `pages`, as a list."""
        pages, size = self.pages(numbers), self._size
        return [pages[index * size : (index + 1) * size] for index in range(len(numbers))]

    def read_ahead(self, numbers: list[int]) -> None:
        """Have pages loaded into the page cache. This may block on the disk."""
        if (native := self.native) is None:
            try:  # waits for them, because Python keeps the GIL during a page fault
                load_pages(self._descriptor, self._size, numbers)
            except CorruptKeyspace as problem:
                raise self._damage.failed(problem) from problem
        elif numbers:
            try:
                native.read_ahead(self.for_kernel, array("Q", numbers).tobytes())
            except native.PageError as error:
                raise self.blame(error) from error

    def blame(self, error: Exception) -> MemberFailed:
        """Record the damage that a `PageError` of the kernel reports; return the error to raise."""
        cause, number = error.args
        if cause == kernel.Cause.WRONG_CHECKSUM:
            return self._damage.found(wrong_checksum(number, self._size))
        if cause == kernel.Cause.MISSING_VERSION:
            return CorruptKeyspace("a version is missing, though a key refers to it")
        if cause == kernel.Cause.MALFORMED:
            return self._damage.found(f"page {number} is malformed")
        try:  # SIGBUS does not tell a cut file from a failing disk
            read_pages(self._descriptor, self._size, number, 1)
        except CorruptKeyspace as problem:
            return self._damage.failed(problem)
        return self._damage.failed(KeyspaceUnreadable(f"page {number} could not be mapped"))

    def branch(self, number: int) -> Branch:
        """Return a branch page, from a cache."""
        branch = self._branches.get(number)
        if branch is None:
            if len(self._branches) >= _BRANCHES_MAX:
                self._branches.clear()
            branch = self._branches[number] = Branch(self.page(number))
        return branch

    def get(self, root: Root, key: bytes, *, has_pieces: bool) -> bytes | None:
        """Return the value at `key` in a tree that is not empty, or None."""
        if (native := self.native) is not None:
            if len(self._branch_pages) >= _BRANCHES_MAX:
                self._branch_pages.clear()
            try:
                return native.get(
                    self.for_kernel, self._branch_pages, root.page, root.depth, key, has_pieces
                )
            except native.PageError as error:
                raise self.blame(error) from error
        leaf = self.leaf_of(root, key)
        index = lmdb_page.search(leaf, key, 0)
        if index == node_count(leaf) or key_at(leaf, index) != key:
            return None
        if not has_pieces:
            return self.value(leaf, index)
        return None if len(key) == PIECE_KEY_BYTES else self.whole_value(root, leaf, index)

    def leaf_of(self, root: Root, key: bytes) -> bytes:
        """Return the leaf that would hold `key`, in a tree that is not empty."""
        number = root.page
        for _ in range(root.depth - 1):
            branch = self.branch(number)
            number = child_at(branch.page, branch.index_of(key))
        return self.page(number)

    def value(self, leaf: bytes, index: int) -> bytes:
        """Return the value of a node of a verified leaf."""
        if not lmdb_page.is_long(leaf, index):
            return lmdb_page.value_at(leaf, index)
        first, size = lmdb_page.long_value_at(leaf, index)
        last = HEADER_BYTES + size - 1
        parts = [self.page(first + page) for page in range(last // self._size + 1)]
        parts[-1] = parts[-1][: last % self._size + 1]
        parts[0] = parts[0][HEADER_BYTES:]
        return b"".join(parts)

    def whole_value(self, root: Root, leaf: bytes, index: int) -> bytes:
        """Return the value of a node and of the pieces that follow it."""
        key, parts = key_at(leaf, index), [self.value(leaf, index)]
        while len(parts[-1]) == self._size - HEADER_BYTES:
            wanted = piece_key(key, len(parts))
            index += 1
            if index == node_count(leaf):
                leaf = self.leaf_of(root, wanted)
                index = lmdb_page.search(leaf, wanted, 0)
            if index == node_count(leaf) or key_at(leaf, index) != wanted:
                break
            parts.append(self.value(leaf, index))
        return b"".join(parts)

    def verify_metas(self) -> None:
        """Verify the meta pages, from which LMDB begins a transaction. No commit may be running."""
        for slot in range(FIRST_PAGE):
            if self._meta_in(slot) != self._metas[slot]:
                raise self._damage.found(f"meta page {slot} has changed")

    def meta_page(self) -> bytes:
        """Return the meta page of the last commit."""
        return self._metas[self.last.meta.txn_id & 1].ljust(self._size, b"\x00")

    def follow_commit(self) -> None:
        """Account for the LMDB commit that has just ended, before anything reads its state."""
        txn_id = self.last.meta.txn_id + 1
        slot = txn_id & 1
        stored = self._meta_in(slot)
        if stored == self._metas[slot]:
            return  # a transaction without changes writes nothing
        try:
            meta = parse_meta(stored, number=slot)
            if meta.txn_id != txn_id or meta.page_bytes != self._size:
                raise self._damage.found(f"meta page {slot} has changed")
            self._advance(meta)
        except KeyspaceDamaged:
            raise
        except CorruptKeyspace as problem:
            raise self._damage.failed(problem) from problem
        self._metas[slot] = stored

    def sums_of(self, commit: Commit) -> PageSums:
        """Return the checksums of a pinned commit."""
        return sums_in_use(self._size, self._sums, commit.freelist)

    def verify_main(self) -> None:
        """Verify the page from which LMDB takes the roots and sizes of the trees."""
        if self.last.meta.main_root != NO_PAGE:
            self.page(self.last.meta.main_root)

    def close(self) -> None:
        """Unmap the file, so that removing it frees its blocks."""
        self._map = b""
        self.for_kernel = (b"", self._sums, self._size)
        self._branches.clear()
        self._branch_pages.clear()

    def _advance(self, meta: Meta) -> None:
        earlier = self.last
        read = partial(read_pages, self._descriptor, self._size)
        freelist = Freelist(meta, read, earlier.freelist)
        written, replaced_parts = freelist.since(earlier.freelist)
        self.verify_main()
        for number in replaced_parts:
            self.page(number)
        self._enter(written, freelist.pages)
        roots = self._roots(meta)
        changed = [
            (old, roots[name], name == REVISIONS.value)
            for name, old in earlier.roots.items()
            if old.depth and old != roots[name]
        ]
        slack = self.slack_bytes + self._verify_replaced(written, changed)
        history = earlier.roots.get(REVISIONS.value)
        if history is not None and not history.depth:
            slack = self._slack_of_history(roots)
        self.last, self.slack_bytes = Commit(meta, roots, freelist), slack

    def _verify_replaced(self, written: list[int], trees: list[tuple[Root, Root, bool]]) -> int:
        if (native := self.native) is None:
            return verify_replaced(self.page, written, trees)
        try:
            return native.verify_replaced(self.for_kernel, written, trees)
        except native.PageError as error:
            raise self.blame(error) from error

    def _slack_of_history(self, roots: dict[bytes, Root]) -> int:
        root = roots.get(REVISIONS.value)
        if root is None or not root.depth:
            return 0
        return self._slack_below([root.page], root.depth, root)

    def _slack_below(self, numbers: list[int], height: int, root: Root) -> int:
        slack = 0
        for page in self.each_page(numbers):
            if height == 1:
                slack += lmdb_page.slack_of(page, has_long_values=root.overflow_pages > 0)
            else:
                children = [child_at(page, index) for index in range(node_count(page))]
                slack += self._slack_below(children, height - 1, root)
        return slack

    def _enter(self, written: list[int], pages: int) -> None:
        """Take the checksums of the ascending pages `written`, in a file of `pages`."""
        sums, size = self._sums, self._size
        if pages > len(sums):
            # A new table, because the kernel may be reading the old one on another thread.
            sums = self._sums = sums + array("I", [0]) * (pages + pages // 8 - len(sums))
            self.for_kernel = (self._map, sums, size)
        for number in written:
            if number in self._branches:
                self._branches.pop(number, None)
            if number in self._branch_pages:
                self._branch_pages.pop(number, None)
        if (native := self.native) is not None:
            try:
                native.enter(self.for_kernel, self._descriptor, written)
            except native.PageError as error:
                raise self.blame(error) from error
            return
        index = 0
        while index < len(written):
            first, count = written[index], 1
            stop = index + _RUN_PAGES
            if stop <= len(written) and written[stop - 1] - first < _RUN_PAGES:
                # Cheaper than page faults, and a bulk load does not grow the resident set.
                count = _RUN_PAGES
                data = read_pages(self._descriptor, size, first, count)
            else:
                data = self._map[first * size : (first + 1) * size]
            for page in range(count):
                sums[first + page] = _extend(0, data[page * size : (page + 1) * size])
            index += count

    def _roots(self, meta: Meta) -> dict[bytes, Root]:
        return {} if meta.main_root == NO_PAGE else lmdb_page.parse_roots(self.page(meta.main_root))

    def _verified_pages(self, first: int, count: int) -> bytes:
        return b"".join([self.page(first + page) for page in range(count)])

    def _meta_in(self, slot: int) -> bytes:
        return self._map[slot * self._size : slot * self._size + META_BYTES]
