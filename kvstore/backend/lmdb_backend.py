"""The `Backend` on LMDB 0.9, a memory-mapped copy-on-write B+ tree with one writer.

Commits are not synced. A checkpoint makes them durable, and opening restores the last checkpoint.
The map is created much larger than the quota and never resized, because resizing silently drops the
page pins of open readers, on which checkpoints depend. The map is read-only: a full or failed disk
is an error for `write`, but would be a SIGBUS for a write through the map.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import lmdb

from kvstore.backend import pieces
from kvstore.backend.address_space import largest_map_bytes, mapping
from kvstore.backend.budget import Budget, live_bytes
from kvstore.backend.checked_file import CheckedFile
from kvstore.backend.checkpoint import (
    ENGINE_LOCK_FILE,
    Checkpointer,
    PinnedCheckpoint,
    adopt,
    begin_directory,
    restore,
    verify_pages,
)
from kvstore.backend.checks import Checked, Checks
from kvstore.backend.copy_file import write_copy
from kvstore.backend.damage import Damage
from kvstore.backend.directory_lock import lock_directory
from kvstore.backend.disk_space import free_bytes
from kvstore.backend.file_space import FileSpace
from kvstore.backend.freelist_throttle import FreelistThrottle
from kvstore.backend.lmdb_file import DATA_FILE, read_metas
from kvstore.backend.lmdb_txn import LmdbReadTxn, LmdbWriteTxn, Trees
from kvstore.backend.prefetch import prefetch
from kvstore.backend.schema import INDEXES, Tree
from kvstore.base.errors import CheckpointPending, DiskSpaceLost, MemberFailed, StorageFull
from kvstore.base.full_disk import FULL, translate_disk_full
from kvstore.base.limits import MIB
from kvstore.base.system_calls import memory_file, try_symlink

_ENGINE: Final = 0
"""`lib_version` of LMDB 0.9. py-lmdb also ships LMDB 1.0, which writes another format."""

_READERS_MAX: Final = 4096
_SPARE_TXNS: Final = 64

_PAGES_PER_KEY: Final = 3
"""Dirty pages for one change in one tree: a leaf, an unshared branch, and a split."""
_SHARED_PAGES_MAX: Final = 32_000
"""The shared transaction is committed when its estimate of dirty pages reaches this.

The real number is about a third of the estimate, up to 42 MiB.
"""
_SHARED_BYTES_MAX: Final = 4 * MIB
"""Or when it holds this much data. Long values get pages of their own, which a later commit does
not copy again, so holding more of them would only cost memory."""
_SCRUBBED_PAGES: Final = 256
_SCRATCH_KEY: Final = b"\xff"
"""A temporary key in META that is never committed."""


class LmdbBackend:
    """A keyspace directory, opened exclusively by this process."""

    def __init__(
        self,
        directory: Path,
        *,
        quota_bytes: int,
        reserve_bytes: int = 0,
        has_checksums: bool = False,
        map_bytes: int = 0,
    ) -> None:
        """Open or create `directory` at its last checkpoint, and hold its lock until `close`.

        Blocks on the disk. `reserve_bytes` of the disk are left free, so that the WAL can still
        write when the keyspace cannot. `has_checksums` applies only to a new keyspace.
        `map_bytes` is that of an earlier generation, which has left room for this one.

        Raises:
            KeyspaceDamaged: its pages do not match their checksums, or it is marked as damaged.
            KeyspaceInUse: another process has the directory open.
            CorruptKeyspace: the data file is not in LMDB 0.9 format, or cannot be restored.
            StorageFull: there is no space even for an empty keyspace.
            OSError: the address space is too small for the quota.
        """
        self.directory = directory
        self.map_bytes = map_bytes
        self.has_checksums = has_checksums
        self.splits_values = False
        self._damage = Damage(directory)
        self._checks: Checks | None = None
        self._changed: Checked | None = None
        """The checked trees of the open LMDB write transaction."""
        self._writing: LmdbWriteTxn | None = None
        self._engine_txn: lmdb.Transaction[bytes] | None = None
        """The LMDB transaction that `_writing` uses."""
        self._is_short = False
        """Whether `_writing` is short."""
        self._shared: lmdb.Transaction[bytes] | None = None
        """The uncommitted LMDB transaction that short writes share.

        Only the writing thread may use it.
        """
        self._shared_pages = 0
        """An upper bound on the dirty pages of `_shared`."""
        self._shared_bytes = 0
        """The sizes that were reserved for the writes in `_shared`."""
        self.shared_pages_max = _SHARED_PAGES_MAX
        """Bounds the memory of dirty pages, and how long their commit blocks the event loop."""
        self._peeks: list[LmdbReadTxn] = []
        """The open views into the shared transaction."""
        self._reserved_bytes = self._reserved_changes = 0
        """The arguments of the last `reserve`, which describe the next transaction."""
        self._failure: MemberFailed | None = None
        """The error of a failed write. Writes that shared its transaction are only in the WAL."""
        with ExitStack() as opened:
            self._open(quota_bytes, reserve_bytes, opened)
            self._opened = opened.pop_all()

    def _open(self, quota_bytes: int, reserve_bytes: int, opened: ExitStack) -> None:
        directory = self.directory
        directory.mkdir(parents=True, exist_ok=True)
        opened.callback(os.close, lock_directory(directory))
        self.former_failure = restore(directory)
        """The fsync error that stopped the previous run, or an empty string."""
        self._damage.refuse_if_marked()
        sums = verify_pages(directory, self._damage)
        begin_directory(directory)
        data_file = directory / DATA_FILE
        if data_file.exists() and data_file.stat().st_size:
            self.has_checksums = sums is not None
            read_metas(data_file)
        self._file = os.open(data_file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        opened.callback(os.close, self._file)
        if self.map_bytes <= os.fstat(self._file).st_size:
            self.map_bytes = largest_map_bytes(data_file, self._file, quota_bytes)
        map_bytes = self.map_bytes
        space = FileSpace(self._file, map_bytes)
        self.can_preallocate = space.can_preallocate
        """Whether preallocated blocks are actually used by later writes."""
        with _readers_in_memory(directory), mapping(data_file, map_bytes):
            self.env = lmdb.open(
                str(directory),
                map_size=map_bytes,
                mode=0o600,
                writemap=False,
                sync=False,
                metasync=False,
                readahead=False,  # a page fault blocks the event loop: see `prefetch`
                max_readers=_READERS_MAX,
                max_dbs=len(Tree),
                max_spare_txns=_SPARE_TXNS,
                lib_version=_ENGINE,
            )
        opened.callback(self.env.close)
        self._page_bytes = self.env.stat()["psize"]
        self._reserve_bytes = reserve_bytes
        checked = None
        if self.has_checksums:
            with mapping(data_file, map_bytes):
                checked = CheckedFile(self._file, map_bytes, self._page_bytes, sums, self._damage)
            opened.callback(checked.close)
            self._checks = Checks(self.env, checked, self._damage)
        # Pin the checkpoint before the first write, which creates the trees.
        self._checkpointer = Checkpointer(
            directory, self.env, self._file, self._damage, checked=checked, sums=sums
        )
        opened.callback(self._checkpointer.close)
        self._throttle = FreelistThrottle(self.env, self._file)
        opened.callback(self._throttle.close)
        self._trees: Trees = {}
        self._budget = Budget(self.env, self._file, self._trees, space, reserve_bytes)
        if self.env.stat()["entries"] < len(Tree):
            # An existing keyspace needs no write here, so it can be opened on a full disk.
            self.reserve(0, len(Tree))
        for tree in Tree:
            self._trees[tree] = self.env.open_db(tree.value)
            if self._checks is not None:
                self._checks.follow_commit()
        self._budget.ended()
        space.prefetcher.start(opened)

    def begin_read(self) -> LmdbReadTxn:
        """Return a snapshot view; this commits the shared transaction."""
        self.commit_shared()
        return self._committed()

    def begin_bulk_read(self) -> LmdbReadTxn:
        """Return a view of the last LMDB commit, which reads ahead if it has checksums."""
        self._check_usable()
        pin, checked = self._pin()
        return LmdbReadTxn(pin, self._trees, None if checked is None else checked.for_bulk_reads())

    def peek(self) -> LmdbReadTxn:
        """Return a transient view, into the shared transaction if there is one."""
        self._check_usable()
        if self._shared is None:
            return self._committed()
        view = LmdbReadTxn(self._shared, self._trees, self._changed, is_own=False)
        self._peeks.append(view)
        return view

    def begin_write(self, *, is_short: bool = False) -> LmdbWriteTxn:
        """Return the write transaction."""
        assert self._writing is None, "one write transaction at a time"
        if not is_short or not self._can_share():
            self.commit_shared()
        self._check_usable()
        txn, self._shared = self._shared, None
        if txn is None:
            self._budget.begin()
            if self._checks is None:
                txn = self.env.begin(write=True)
            else:
                txn, self._changed = self._checks.begin_write()
        for view in self._peeks:
            view.close()  # its data is about to change
        self._peeks.clear()
        self._is_short = is_short
        self._engine_txn = txn
        self._writing = LmdbWriteTxn(
            txn,
            self._trees,
            self._changed,
            tallies=self._budget.tallies,
            page_bytes=self._page_bytes,
            splits=self._splits(),
            ended=self._end_write,
        )
        return self._writing

    def commit_shared(self) -> None:
        """Commit the transaction that short writes share."""
        self._check_usable()
        txn, self._shared = self._shared, None
        if txn is not None:
            self._commit(txn)

    def begin_checkpoint(self) -> PinnedCheckpoint:
        """Pin the last commit, between two write transactions."""
        self.commit_shared()
        if self._writing is None and self._budget.is_worth_a_commit():
            self._commit_nothing()
        checkpoint = self._checkpointer.begin()
        self._budget.checkpoint_begun()
        return checkpoint

    def reserve(
        self, upcoming_bytes: int, changes: int, *, removals: int = 0, may_use_reserve: bool = False
    ) -> None:
        """Reserve space for the next transaction, in addition to the open one.

        Raises:
            StorageFull: the filesystem has too little space, or the map would be full.
            CheckpointPending: the last checkpoint pins most of the remaining space.
        """
        budget = self._budget
        self._reserved_bytes, self._reserved_changes = upcoming_bytes, changes + removals
        if may_use_reserve and budget.awaits_checkpoint(
            is_under_way=self._checkpointer.is_under_way
        ):
            raise CheckpointPending("the disk is nearly full")
        if may_use_reserve and self._writing is None and not self._can_share():
            self.commit_shared()  # first: the estimate is capped by the size of the committed trees
        txn = self._shared if self._writing is None else self._engine_txn
        try:
            budget.reserve(txn, budget.estimate(upcoming_bytes, changes, removals=removals))
        except StorageFull:
            self.check_undamaged()  # a damaged meta page can make the file seem huge
            # A commit uses less than its bound, and the next transaction can reuse pages that this
            # one cannot.
            if self._writing is None:
                self.commit_shared()
                self._throttle.close()
                txn = None
            upcoming = budget.estimate(upcoming_bytes, changes, removals=removals)
            budget.reserve(txn, upcoming, may_use_reserve=may_use_reserve)

    def reserve_written(self) -> None:
        """Reserve space for the changes of the open transaction.

        Raises:
            StorageFull: the filesystem has too little space, or the map would be full.
        """
        assert self._engine_txn is not None, "no write transaction is open"
        self._budget.reserve_written(self._engine_txn)

    def has_space(
        self, upcoming_bytes: int, changes: int, deletes: int, *, frees_space: bool = False
    ) -> bool:
        """Whether such a transaction fits, once a checkpoint has released its pages."""
        if self._fits(upcoming_bytes, changes, deletes, frees_space=frees_space):
            return True
        if self._writing is None:
            # As in `reserve`: the shared transaction counts at its upper bound, and cannot reuse
            # pages that were released after it began.
            self.commit_shared()
            self._throttle.close()
            return self._fits(upcoming_bytes, changes, deletes, frees_space=frees_space)
        return False

    @property
    def spare_bytes(self) -> int:
        """How many bytes the file can grow."""
        return self._budget.spare_bytes()

    def release_unused(self) -> None:
        """Release preallocated space that has not been needed since the last call."""
        self._budget.release_unused()

    @property
    def replaced_bytes(self) -> int:
        """Bytes of pages that were replaced since the last checkpoint began."""
        return self._budget.replaced_bytes

    @property
    def needs_checkpoint(self) -> bool:
        """Whether `replaced_bytes` is large relative to the data or to the free space."""
        return self._budget.needs_checkpoint()

    @property
    def size_bytes(self) -> int:
        """Bytes up to the last page that was ever used."""
        if self._writing is None:
            self.commit_shared()
        size = self._budget.file_bytes()
        self._verify_roots()
        return size

    @property
    def live_bytes(self) -> int:
        """Bytes of the pages that hold trees, excluding free pages."""
        return self._live_bytes(self._shared, self._trees)

    @property
    def head_bytes(self) -> int:
        """The part of `live_bytes` that the trees KEYS and LONG_KEYS take."""
        heads = {tree: self._trees[tree] for tree in (Tree.KEYS, Tree.LONG_KEYS)}
        return self._live_bytes(self._shared, heads)

    def tree_bytes(self, tree: Tree) -> int:
        """Return the part of `live_bytes` that one tree takes."""
        with_tree = self._live_bytes(self._shared, {tree: self._trees[tree]})
        return with_tree - self._live_bytes(self._shared, {})

    @property
    def index_bytes(self) -> int:
        """The part of `live_bytes` that the trees `INDEXES` take."""
        indexes = {tree: self._trees[tree] for tree in INDEXES}
        # Both calls count the meta pages and the list of trees.
        return self._live_bytes(self._shared, indexes) - self._live_bytes(self._shared, {})

    @property
    def slack_bytes(self) -> int:
        """The part of `live_bytes` that is unused space within the pages of REVISIONS."""
        if self._checks is None:
            return 0
        history = {Tree.REVISIONS: self._trees[Tree.REVISIONS]}
        committed = self._live_bytes(None, history)
        # The slack is that of the last commit, and the shared transaction may have freed pages.
        kept = min(self._live_bytes(self._shared, history), committed)
        file = self._checks.file
        slack = file.slack_bytes + pieces.OVERHEAD_BYTES * pieces.count_in(file.last.roots)
        return slack * kept // committed

    def copy_to(
        self,
        directory: Path,
        *,
        adds_checksums: bool = False,
        proceed: Callable[[], None] = lambda: None,
    ) -> None:
        """Durably write a compacted copy of the last commit to a directory.

        Blocks on the disk, and may run in another thread while the event loop keeps reading and
        writing. The copied pages stay pinned until it finishes, or `proceed` raises.

        Raises:
            StorageFull: there is no disk space for the copy.
            KeyspaceDamaged: the source is damaged.
            MemberFailed: the disk failed, or has changed the copy.
        """
        directory.mkdir(parents=True, exist_ok=True)
        live = self._live_bytes(None, self._trees)  # the shared one belongs to another thread
        # A small copy needs less margin: it is quick, and lets an emptied store return its space.
        wanted = live + min(self._reserve_bytes, live)
        free = free_bytes(self._file)
        if free < wanted:
            raise StorageFull(f"{wanted} bytes wanted, {free} free")
        pin, checked = self._pin()
        try:
            with translate_disk_full():
                if checked is not None:
                    write_copy(checked, directory, (wanted - live) // 2, proceed)
                else:
                    self.env.copy(str(directory), compact=True, txn=pin)
                    adopt(directory, has_checksums=adds_checksums)
        except lmdb.Error as error:
            raise _refusal(error) from error
        finally:
            pin.abort()
        # LMDB bypasses the page cache for its copy; prefetch it so that it opens quickly.
        with (directory / DATA_FILE).open("rb") as file:
            prefetch(file.fileno(), os.fstat(file.fileno()).st_size)

    def check_undamaged(self) -> None:
        """Raise if any read, on any thread, has found damage."""
        if self._damage.error is not None:
            raise self._damage.error
        self._verify_roots()

    def scrub(self) -> Iterator[None]:
        """Verify the pages of the last checkpoint, in steps on any thread."""
        start = 0
        while self._checkpointer.verify(start, start + _SCRUBBED_PAGES):
            start += _SCRUBBED_PAGES
            yield

    def save(self) -> None:
        """Make the last commit durable for the next open. Blocks on the disk.

        Call it before `close`, after all writes and every `make_durable` have finished.

        Raises:
            MemberFailed: the disk failed.
            StorageFull: the disk is full. The previous checkpoint remains valid.
        """
        self.commit_shared()
        self._checkpointer.save()
        self._budget.checkpoint_begun()

    def close(self) -> None:
        """Close the environment, and release the directory lock."""
        # Uncommitted changes are in the WAL, and are replayed on the next open.
        unfinished = self._shared if self._writing is None else self._engine_txn
        if unfinished is not None:
            unfinished.abort()
        self._writing = self._shared = self._engine_txn = self._changed = None
        self._opened.close()

    def _committed(self) -> LmdbReadTxn:
        """Return a view of the last LMDB commit, which any thread may open."""
        pin, checked = self._pin()
        return LmdbReadTxn(pin, self._trees, checked)

    def _pin(self) -> tuple["lmdb.Transaction[bytes]", Checked | None]:
        return (self.env.begin(), None) if self._checks is None else self._checks.begin_read()

    def _live_bytes(self, txn: "lmdb.Transaction[bytes] | None", trees: Trees) -> int:
        """Return the size of `trees` in `txn`, or at the last commit."""
        try:
            if txn is not None:
                return live_bytes(self.env, txn, trees)
            with self.env.begin() as committed:
                return live_bytes(self.env, committed, trees)
        except lmdb.BadTxnError as error:  # LMDB has looked at the root of each tree
            if self._checks is None:
                raise
            raise self._damage.found(f"LMDB reports {error}") from error
        finally:
            self._verify_roots()  # a wrong size would raise the NOSPACE alarm of the whole cluster

    def _verify_roots(self) -> None:
        if self._checks is not None:
            self._checks.verify_roots()

    def _fits(self, upcoming_bytes: int, changes: int, deletes: int, *, frees_space: bool) -> bool:
        budget = self._budget
        released = budget.pinned_bytes(is_under_way=self._checkpointer.is_under_way)
        if deletes:
            # A long transaction may begin before the checkpoint, and then cannot reuse the pages
            # that the checkpoint releases. It takes them from the disk reserve instead.
            released = min(released, self._reserve_bytes // 4)
        upcoming = budget.estimate(upcoming_bytes, changes, deletes=deletes)
        return budget.fits(upcoming, released, frees_space=frees_space)

    def _end_write(self) -> None:
        """Commit, abort or keep sharing the LMDB transaction once `_writing` has ended."""
        writing, self._writing = self._writing, None
        assert writing is not None, "the write transaction is over"
        txn, self._engine_txn = self._engine_txn, None
        assert txn is not None
        pages = self._pages_in_memory(writing.changes)
        self._throttle.taken_pages += pages
        if writing.is_aborted:
            txn.abort()
            self._changed = None
            self._budget.ended()
            if self._is_short:
                self._failure = MemberFailed(
                    "a short write was aborted, which discarded the shared transaction"
                )
        elif self._is_short:
            self._shared = txn
            self._shared_pages += pages
            self._shared_bytes += self._reserved_bytes
            self._budget.take_reserved()
            if (
                self._shared_pages >= self.shared_pages_max
                or self._shared_bytes >= _SHARED_BYTES_MAX
            ):
                self.commit_shared()
        else:
            self._commit(txn)

    def _splits(self) -> bool:
        return self.splits_values and self.has_checksums

    def _can_share(self) -> bool:
        """Whether the shared transaction can hold the changes of the last reservation."""
        pages = self._shared_pages + self._pages_in_memory(self._reserved_changes)
        return pages <= self.shared_pages_max

    def _pages_in_memory(self, changes: int) -> int:
        """Estimate the pages that `changes` changes and the reserved bytes make dirty."""
        return _PAGES_PER_KEY * changes + 4 * self._reserved_bytes // self._page_bytes + 1

    def _commit_nothing(self) -> None:
        """Make an empty commit, so that a checkpoint releases the pages freed by the last one.

        LMDB reuses those pages only when every reader has begun after a later commit.
        """
        self._reserved_bytes = 0
        txn = self.begin_write()
        txn.put(Tree.META, _SCRATCH_KEY, b"")
        txn.delete(Tree.META, _SCRATCH_KEY)
        try:
            self.reserve_written()
        except StorageFull:  # the checkpoint is sound without it
            txn.abort()
        else:
            txn.commit()

    def _commit(self, txn: "lmdb.Transaction[bytes]") -> None:
        """Commit an LMDB transaction.

        Raises:
            RoomLost: the disk was full despite the reservation.
            MemberFailed: the disk failed.
        """
        self._shared_pages = self._shared_bytes = 0
        views, self._peeks = self._peeks, []
        self._changed = None
        try:
            if self._checks is None:
                txn.commit()
            else:
                self._checks.commit(txn)
        except lmdb.Error as error:
            for view in views:
                view.close()
            kind = DiskSpaceLost if _is_disk_full_error(error) else MemberFailed
            self._failure = kind(f"the keyspace could not be written: {error}")
            raise self._failure from error
        for view in views:
            pin, checked = self._pin()
            view.switch_to(pin, checked)
        self._budget.committed()
        if self._throttle.is_due(self.shared_pages_max):
            self._throttle.renew(self.shared_pages_max, self._trees, splits=self._splits())

    def _check_usable(self) -> None:
        """Raise if a short transaction is incomplete or has failed."""
        if self._failure is not None:
            raise self._failure
        if self._damage.error is not None:
            raise self._damage.error
        if self._writing is not None and self._is_short:
            raise MemberFailed("a short write was left incomplete")


@contextmanager
def _readers_in_memory(directory: Path) -> Iterator[None]:
    """Make an environment opened inside the block keep its reader table in memory.

    LMDB writes its lock file through a memory map, so on a full disk a new reader could cause a
    SIGBUS. No other process needs the file, because the keyspace is locked.
    """
    place = directory / ENGINE_LOCK_FILE
    with memory_file("readers") as table, ExitStack() as linked:
        if table is not None and try_symlink(table, place):
            linked.callback(place.unlink)
        yield


def _refusal(error: lmdb.Error) -> Exception:
    """Convert an LMDB error from an operation that can be retried."""
    return (StorageFull if _is_disk_full_error(error) else MemberFailed)(str(error))


def _is_disk_full_error(error: lmdb.Error) -> bool:
    """Whether the error means that the disk is full; only its message shows that."""
    return any(os.strerror(number) in str(error) for number in FULL)
