"""Finds space for the pages of LMDB write transactions, in the freelist or at the file's end.

While the disk has ample space, every page is counted as if it grew the file. The freelist is read
only when that estimate does not fit. A free page counts if the transaction can reuse it, which
means that it was freed before the oldest snapshot that was open when the transaction began. The
last checkpoint is such a snapshot, so on a nearly full disk checkpoints are frequent, and writes
wait for them.
"""

import sys
from typing import Final

import lmdb

from kvstore.backend import footprint
from kvstore.backend.file_space import FileSpace
from kvstore.backend.footprint import Pages, Shape, Tally
from kvstore.backend.lmdb_file import Meta, freed_pages, read_last_meta, reusable_pages
from kvstore.backend.lmdb_txn import Trees
from kvstore.backend.schema import Tree
from kvstore.base.errors import StorageFull
from kvstore.base.limits import MIB

_NO_PAGES: Final = Pages(0, 0)
_WORTH_RELEASING_BYTES: Final = MIB
_REPLACED_BYTES_MIN: Final = 32 * MIB
"""With ample space, fewer replaced pages never trigger a checkpoint, even in a small keyspace."""
_SMALL_CONTIGUOUS_PAGES: Final = 2
_ESTIMATES_MAX: Final = 1024
_AMPLE_MARGIN_BYTES: Final = 256 * MIB


class Budget:
    """Accounts for the pages of the open transaction, and for those that checkpoints pin."""

    def __init__(
        self,
        env: "lmdb.Environment",
        data_file: int,
        trees: Trees,
        space: FileSpace,
        reserve_bytes: int,
    ) -> None:
        """`reserve_bytes` of the disk stay free, except for writes with `may_use_reserve`."""
        self._env = env
        self._file = data_file
        self._trees = trees
        self._space = space
        self._reserve_bytes = reserve_bytes
        self._page_bytes: int = env.stat()["psize"]
        self.tallies: dict[Tree, Tally] = {}
        """The changes of the open transaction, by tree."""
        self.replaced_bytes = 0
        """Bytes of the pages that commits have freed since the last checkpoint began."""
        self._releasing_bytes = 0
        """The same for the previous checkpoint; released once the latest one is durable."""
        self._last_commit = self._last_freed_bytes = 0
        self._taken = _NO_PAGES
        """An upper bound on the pages of the open transaction."""
        self._reserved = _NO_PAGES
        self._is_open = False
        self._is_tight = True
        """Whether space was scarce when the last transaction began."""
        self._oldest_reader = 0
        """A lower bound on the oldest reader of the open transaction and of all later ones."""
        self._reusable: int | None = None
        # Properties of the last commit, computed on first use.
        self._file_bytes = 0
        self._shapes: dict[Tree, Shape] = {}
        self._paths: dict[tuple[int, int, int], int] = {}

    # --- the LMDB transaction

    def begin(self) -> None:
        """Record that an LMDB transaction is beginning."""
        size = self.file_bytes()
        ample = 2 * size + _AMPLE_MARGIN_BYTES
        self._is_tight = self._space.growth_max(size, self._reserve_bytes) < ample
        if self._is_tight:
            self._find_oldest_reader()
        self._is_open = True

    def estimate(self, size: int, changes: int, *, deletes: int = 0, removals: int = 0) -> Pages:
        """Return an upper bound on the pages of future work; see `Backend.reserve`."""
        work = (changes, deletes, removals)
        if work not in self._paths:
            if len(self._paths) >= _ESTIMATES_MAX:
                self._paths = {}
            self._paths[work] = footprint.estimate_paths(self._committed_shapes(), *work)
        return footprint.estimate(self._paths[work], self._page_bytes, size, changes, deletes)

    def reserve(
        self,
        txn: "lmdb.Transaction[bytes] | None",
        upcoming: Pages,
        *,
        may_use_reserve: bool = False,
    ) -> None:
        """Reserve space for `upcoming` and for the open transaction `txn`.

        Raises:
            StorageFull: there is not enough space.
        """
        self._reserved = upcoming
        if self._space.is_ready(self.file_bytes() + self._growth(_sum(self._taken, upcoming), 0)):
            return
        if txn is not None:
            self._measure(txn)
        self._require(_sum(self._taken, upcoming), 0 if may_use_reserve else self._reserve_bytes)

    def take_reserved(self) -> None:
        """Count the last reservation as used by the open transaction, until it is measured."""
        self._taken = _sum(self._taken, self._reserved)

    def reserve_written(self, txn: "lmdb.Transaction[bytes]") -> None:
        """Reserve space for the changes of `txn`.

        Raises:
            StorageFull: there is not enough space.
        """
        self._measure(txn)
        self._require(self._taken, 0)

    def committed(self) -> None:
        """Record that the transaction was committed."""
        self.ended()
        meta = self._last_meta()
        if meta.txn_id != self._last_commit:  # a transaction without changes gets no ID
            self._last_commit = meta.txn_id
            self._last_freed_bytes = freed_pages(self._file, meta) * self._page_bytes
            self.replaced_bytes += self._last_freed_bytes

    def ended(self) -> None:
        """Record that no transaction is open, and that the trees may have changed."""
        self._is_open = False
        self.tallies = {}
        self._taken = _NO_PAGES
        self._reusable = None
        self._file_bytes = 0
        self._shapes = {}
        self._paths = {}

    # --- the file

    def file_bytes(self) -> int:
        """Return the file size up to the last page of the last commit."""
        if not self._file_bytes:
            self._file_bytes = (self._env.info()["last_pgno"] + 1) * self._page_bytes
        return self._file_bytes

    def spare_bytes(self) -> int:
        """Return how much the file can grow in addition to the open transaction."""
        growth_max = self._space.growth_max(self.file_bytes(), self._reserve_bytes)
        return growth_max - self._growth(self._taken, 0)

    def fits(self, upcoming: Pages, released_bytes: int, *, frees_space: bool) -> bool:
        """Whether `upcoming` and the open transaction fit once `released_bytes` are reusable."""
        self._find_oldest_reader()
        pages = _sum(self._taken, upcoming)
        reusable = self._reusable_pages() + released_bytes // self._page_bytes
        kept_back = self._kept_back(pages, reusable, self._reserve_bytes)
        if frees_space:
            kept_back = min(kept_back, self._reserve_bytes // 2)
        return self._growth(pages, reusable) <= self._space.growth_max(self.file_bytes(), kept_back)

    def release_unused(self) -> None:
        """Release preallocated space that has not been needed since the last call."""
        self._space.release_unused(self.file_bytes() + self._growth(self._taken, 0))

    # --- checkpoints

    def checkpoint_begun(self) -> None:
        """Record that the last commit was pinned for a checkpoint."""
        self._releasing_bytes, self.replaced_bytes = self.replaced_bytes, 0

    def is_worth_a_commit(self) -> bool:
        """Whether the last commit freed enough pages that a checkpoint should release them too."""
        return self._last_freed_bytes >= _WORTH_RELEASING_BYTES

    def pinned_bytes(self, *, is_under_way: bool) -> int:
        """Return the bytes of free pages pinned by checkpoints, including one in progress."""
        if not self._space.can_preallocate:
            return 0  # overwriting a free page takes new blocks
        return self.replaced_bytes + (self._releasing_bytes if is_under_way else 0)

    def needs_checkpoint(self) -> bool:
        """Whether the replaced pages are many relative to the data or to the free space."""
        # Checkpoints cost writes, but when space is scarce it pays to make twice as many.
        replaced = 2 * self.replaced_bytes if self._is_tight else self.replaced_bytes
        if replaced >= _REPLACED_BYTES_MIN:
            with self._env.begin() as txn:
                if 2 * replaced >= live_bytes(self._env, txn, self._trees):
                    return True
        return self.awaits_checkpoint(is_under_way=False)

    def awaits_checkpoint(self, *, is_under_way: bool) -> bool:
        """Whether checkpoints pin more space than remains available.

        A transaction cannot use pages whose pins are released after it has begun.
        """
        if not self._is_tight:
            return False
        pinned = self.pinned_bytes(is_under_way=is_under_way)
        if pinned < _WORTH_RELEASING_BYTES or pinned <= (spare := self.spare_bytes()):
            return False
        self._find_oldest_reader()
        return pinned > spare + self._reusable_pages() * self._page_bytes

    # --- internals

    def _require(self, pages: Pages, kept_back: int) -> None:
        size = self.file_bytes()
        growth = self._growth(pages, 0)
        if self._space.is_ready(size + growth):
            return
        if not self._is_tight:
            try:
                self._space.require(size, growth, kept_back, self._reserve_bytes)
            except StorageFull:
                self._is_tight = True
            else:
                return
        self._find_oldest_reader()
        reusable = self._reusable_pages()
        kept_back = self._kept_back(pages, reusable, kept_back)
        self._space.require(size, self._growth(pages, reusable), kept_back, self._reserve_bytes)

    def _kept_back(self, pages: Pages, reusable: int, usual: int) -> int:
        """Return how much of the disk must stay free: less if the file is unlikely to grow.

        Otherwise a file that once filled the disk would accept no writes, however many of its pages
        are free, because deletes and the WAL have used part of the reserve by then.
        """
        if reusable * self._page_bytes < 2 * self._growth(pages, 0):
            return usual
        return usual // 4 if pages.contiguous > _SMALL_CONTIGUOUS_PAGES else 0

    def _growth(self, pages: Pages, reusable: int) -> int:
        """Return the most bytes by which a commit of `pages` extends the file."""
        contiguous = pages.contiguous + footprint.commit_pages(self.file_bytes(), self._page_bytes)
        # Contiguous pages may come from the freelist, which leaves fewer for the others.
        single = max(pages.single - max(reusable - contiguous, 0), 0)
        return (single + contiguous) * self._page_bytes

    def _measure(self, txn: "lmdb.Transaction[bytes]") -> None:
        now = {tree: self._shape(txn, tree) for tree in self.tallies}
        self._taken = footprint.measure(
            self._committed_shapes(), now, self.tallies, self._page_bytes
        )

    def _find_oldest_reader(self) -> None:
        """Find the oldest reader. This takes milliseconds if there are thousands of readers."""
        if self._is_open:
            return
        # A heading, then one line for each reader: process, thread, transaction ID or "-".
        ids = [line.split()[-1] for line in self._env.readers().splitlines()[1:]]
        oldest = min([int(txn_id) for txn_id in ids if txn_id != "-"], default=sys.maxsize)
        oldest = min(oldest, self._env.info()["last_txnid"])
        if oldest != self._oldest_reader:
            self._oldest_reader, self._reusable = oldest, None

    def _reusable_pages(self) -> int:
        if not self._space.can_preallocate:
            return 0  # overwriting a free page takes new blocks
        if self._reusable is None:
            self._reusable = reusable_pages(self._file, self._last_meta(), self._oldest_reader)
        return self._reusable

    def _last_meta(self) -> Meta:
        return read_last_meta(self._file, self._env.info()["last_txnid"], self._page_bytes)[1]

    def _committed_shapes(self) -> dict[Tree, Shape]:
        if not self._shapes:
            with self._env.begin() as txn:
                self._shapes = {tree: self._shape(txn, tree) for tree in self._trees}
        return self._shapes

    def _shape(self, txn: "lmdb.Transaction[bytes]", tree: Tree) -> Shape:
        stat = txn.stat(self._trees[tree])
        return Shape(stat["depth"], stat["branch_pages"], stat["leaf_pages"])


def live_bytes(env: "lmdb.Environment", txn: "lmdb.Transaction[bytes]", trees: Trees) -> int:
    """Return the bytes of the pages that hold the trees of `txn`, excluding free pages."""
    own = env.stat()
    pages = 2
    for stat in (own, *map(txn.stat, trees.values())):
        pages += stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]
    return pages * own["psize"]


def _sum(first: Pages, second: Pages) -> Pages:
    return Pages(first.single + second.single, first.contiguous + second.contiguous)
