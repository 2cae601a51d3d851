"""The `Backend` port over LMDB 0.9: a memory-mapped copy-on-write B+ tree, one writer.

Commits are not synced: a checkpoint makes them last, and the next opening finds the keyspace as the
last checkpoint left it. The map is opened once, far larger than the quota, and never resized:
resizing drops the page pin of open readers without a word, and the pin is what makes checkpoints
sound. The map is read, never written: a write that finds no block, or a disk that has failed, is an
error there and a signal here.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from queue import SimpleQueue
from threading import Event, Thread
from typing import Final

import lmdb

from kvstore.backend.checkpoint import (
    ENGINE_LOCK_FILE,
    Checkpointer,
    PinnedCheckpoint,
    adopt,
    begin_directory,
    restore,
)
from kvstore.backend.directory_lock import lock_directory
from kvstore.backend.disk_space import (
    allocate,
    can_allocate,
    can_share,
    fetch,
    own_bytes,
    require_free,
    usable_memory_bytes,
    write_in_place,
)
from kvstore.backend.lmdb_file import DATA_FILE, read_last_meta, read_metas
from kvstore.backend.lmdb_txn import LmdbReadTxn, LmdbWriteTxn, Trees
from kvstore.backend.rationing import Rationing
from kvstore.backend.schema import Tree
from kvstore.backend.sharing import freed_pages, is_telling, stretch_after
from kvstore.base.errors import MemberFailed, RoomLost, StorageFull
from kvstore.base.full_disk import FULL, refusing_full
from kvstore.base.limits import GIB, MIB

_ENGINE: Final = 0
"""`lib_version` of LMDB 0.9: the 1.0 engine that py-lmdb also carries writes another format."""

_MAP_BYTES_MIN: Final = 64 * GIB
_QUOTAS_PER_MAP: Final = 4
_READERS_MAX: Final = 4096
_SPARE_TXNS: Final = 64
_ALLOCATION_STRIDE: Final = 64 * MIB
"""Allocated ahead, so that most turns find their blocks already there."""

_AMPLE_MEMORY_BYTES: Final = 16 * GIB
"""With as much, the kernel does not hold up writers for what it counts as changed."""

_PAGES_PER_CHANGE: Final = 8
"""In each of two or three trees a leaf, a branch that no other change shares, and a split."""
_PAGES_PER_TRANSACTION: Final = 16
"""The roots and the lists of freed pages."""
_PAGES_PER_KEY: Final = 3
"""The same for a change in one tree only."""

_SHARED_PAGES_MAX: Final = 32_000
"""The most pages that short transactions can change before they are committed. A third of them, up
to 42 MiB, really do. Where far fewer do, `sharing` stretches this bound."""


class LmdbBackend:
    """A keyspace directory, open for this process alone."""

    def __init__(self, directory: Path, *, quota_bytes: int, reserve_bytes: int = 0) -> None:
        """Open `directory`, made if it is missing, and hold its lock until `close`.

        `reserve_bytes` of the disk are left free: the log must be able to write when we cannot.

        It has the state of the last checkpoint. Waits for the disk.

        Raises:
            KeyspaceInUse: another process has it open.
            CorruptKeyspace: the data file is not of LMDB 0.9, or cannot be restored.
            StorageFull: there is no space for even an empty keyspace.
        """
        self.directory = directory
        self._size_bytes = 0
        """As of the last commit; 0: look it up."""
        self._writing: LmdbWriteTxn | None = None
        self._engine_txn: lmdb.Transaction[bytes] | None = None
        """The engine's transaction in which `_writing` writes."""
        self._is_short = False
        """Whether `_writing` is short."""
        self._shared: lmdb.Transaction[bytes] | None = None
        """The transaction that short ones share, not committed yet. It belongs to the thread that
        writes."""
        self._shared_pages = 0
        """The most pages that `_shared` can have changed."""
        self.shared_pages_max = _SHARED_PAGES_MAX
        """Changed pages are in memory until they are committed; the more there are, the longer the
        commit holds the loop."""
        self._stretch = 1
        """The factor for `shared_pages_max` that the last commit allows."""
        self._shared_bound = 0
        """The bound on `_shared_pages` of the engine's transaction; 0 if it is not shared."""
        self._looks: list[LmdbReadTxn] = []
        """Views into the shared transaction."""
        self._reserved_bytes = self._reserved_pages = 0
        """By the last call of `reserve`, for the next transaction."""
        self._allocated: SimpleQueue[tuple[int, int] | None] = SimpleQueue()
        """Blocks to bring into the page cache: where they begin and end."""
        self._fetches_new_blocks = (
            sys.platform == "linux" and usable_memory_bytes() < _AMPLE_MEMORY_BYTES
        )
        self._failure: MemberFailed | None = None
        """The error of a failed write. Writes that shared its transaction are in the log only."""
        with ExitStack() as opened:
            self._open(quota_bytes, reserve_bytes, opened)
            self._opened = opened.pop_all()

    def _open(self, quota_bytes: int, reserve_bytes: int, opened: ExitStack) -> None:
        directory = self.directory
        directory.mkdir(parents=True, exist_ok=True)
        opened.callback(os.close, lock_directory(directory))
        self.former_failure = restore(directory)
        """The error that failed a sync of the last run, or empty."""
        begin_directory(directory)
        data_file = directory / DATA_FILE
        if data_file.exists() and data_file.stat().st_size:
            read_metas(data_file)
        self._file = os.open(data_file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        opened.callback(os.close, self._file)
        self.can_preallocate = write_in_place(self._file) and can_allocate(self._file)
        """Whether blocks that are allocated ahead serve later writes."""
        self._may_be_shared = can_share(self._file)
        self._map_bytes = max(_MAP_BYTES_MIN, _QUOTAS_PER_MAP * quota_bytes)
        with _readers_in_memory(directory):
            self.env = lmdb.open(
                str(directory),
                map_size=self._map_bytes,
                mode=0o600,
                writemap=False,
                sync=False,
                metasync=False,
                readahead=False,  # a page fault holds the loop: it shall bring one page
                max_readers=_READERS_MAX,
                max_dbs=len(Tree),
                max_spare_txns=_SPARE_TXNS,
                lib_version=_ENGINE,
            )
        opened.callback(self.env.close)
        self._page_bytes = self.env.stat()["psize"]
        self._reserve_bytes = reserve_bytes
        self._allocated_bytes = own_bytes(self._file) if self.can_preallocate else 0
        # Before the trees are made, which writes: the last run's pins ended with it.
        self._checkpointer = Checkpointer(directory, self.env, self._file)
        opened.callback(self._checkpointer.close)
        self._rationing = Rationing(self.env, self._file)
        opened.callback(self._rationing.close)
        if self.env.stat()["entries"] < len(Tree):
            # Nothing is written otherwise, so that a keyspace can be opened on a full disk.
            self.reserve(0, len(Tree))
        self._trees: Trees = {tree: self.env.open_db(tree.value) for tree in Tree}
        self._size_bytes = 0
        self._fetch_beside(opened)

    def begin_read(self) -> LmdbReadTxn:
        """Return a view that does not change; this commits the shared transaction."""
        self.commit_shared()
        return LmdbReadTxn(self.env.begin(), self._trees)

    def look(self) -> LmdbReadTxn:
        """Return a view for a moment, into the shared transaction if there is one."""
        self._check_whole()
        if self._shared is None:
            return LmdbReadTxn(self.env.begin(), self._trees)
        look = LmdbReadTxn(self._shared, self._trees, is_own=False)
        self._looks.append(look)
        return look

    def begin_write(self, *, is_short: bool = False) -> LmdbWriteTxn:
        """Return the write transaction."""
        assert self._writing is None, "one write transaction at a time"
        if not is_short or self._shared_pages + self._reserved_pages > self._shared_bound:
            self.commit_shared()
        self._check_whole()
        txn, self._shared = self._shared, None
        if txn is None:
            self._shared_bound = self._bound_with_room() if is_short else 0
            txn = self.env.begin(write=True)
        for look in self._looks:
            look.close()  # before its data change
        self._looks.clear()
        self._is_short = is_short
        self._engine_txn = txn
        self._writing = LmdbWriteTxn(txn, self._trees, self._end_write)
        return self._writing

    def commit_shared(self) -> None:
        """Commit the transaction that short ones share."""
        self._check_whole()
        txn, self._shared = self._shared, None
        if txn is not None:
            self._commit(txn)

    def begin_checkpoint(self) -> PinnedCheckpoint:
        """Pin the last commit, between two write transactions."""
        self.commit_shared()
        return self._checkpointer.begin()

    def reserve(self, upcoming_bytes: int, changes: int, *, is_promised: bool = False) -> None:
        """Allocate up to the last page in use plus all that the next transaction could add.

        Raises:
            StorageFull: the filesystem refused, or the map would be full.
        """
        self._reserved_bytes = upcoming_bytes
        self._reserved_pages = self._worst_case_pages(upcoming_bytes, changes)
        kept_back = 0 if is_promised else self._reserve_bytes
        try:
            self._require(self._shared_pages + self._reserved_pages, kept_back)
        except StorageFull:
            if self._shared is None:
                raise
            self.commit_shared()  # a commit takes less than the worst case
            self._require(self._reserved_pages, kept_back)

    @property
    def size_bytes(self) -> int:
        """Bytes up to the last page that was ever used."""
        if self._writing is None:
            self.commit_shared()
        return self._committed_bytes()

    @property
    def live_bytes(self) -> int:
        """Bytes of the pages that hold trees, without free ones."""
        if self._shared is not None:
            return self._live_bytes(self._shared)
        with self.env.begin() as txn:
            return self._live_bytes(txn)

    def copy_to(self, directory: Path) -> None:
        """Write the last commit to a directory, durably and without the free pages.

        Waits for the disk, and needs no turn on the event loop: meanwhile the environment is read
        and written as ever. The copied pages are pinned until it is done.

        Raises:
            StorageFull: the disk has no room for it.
        """
        directory.mkdir(parents=True, exist_ok=True)
        with self.env.begin() as txn:  # not the shared one: it belongs to another thread
            live_bytes = self._live_bytes(txn)
        require_free(self._file, live_bytes + self._reserve_bytes)
        try:
            self.env.copy(str(directory), compact=True)
        except lmdb.Error as error:
            raise _refusal(error) from error
        with refusing_full():
            adopt(directory)
        # The engine writes past the page cache: fetch the file, so that opening it is quick.
        with (directory / DATA_FILE).open("rb") as file:
            fetch(file.fileno(), os.fstat(file.fileno()).st_size)

    def save(self) -> None:
        """Make the last commit durable for the next opening; waits for the disk.

        Call it before `close`, after all writes and every `make_durable` have ended.

        Raises:
            MemberFailed: the disk failed.
            StorageFull: there is no room for it. The checkpoint before counts.
        """
        self.commit_shared()
        self._checkpointer.save()

    def close(self) -> None:
        """Close the environment and let others have it."""
        # Changes that are not committed by now are in the log; the next opening applies them again.
        unfinished = self._shared if self._writing is None else self._engine_txn
        if unfinished is not None:
            unfinished.abort()
        self._writing = self._shared = self._engine_txn = None
        self._opened.close()

    def _end_write(self) -> None:
        """Take back the engine's transaction from the one that wrote in it."""
        writing, self._writing = self._writing, None
        assert writing is not None, "the write transaction is over"
        txn, self._engine_txn = self._engine_txn, None
        assert txn is not None
        pages = _PAGES_PER_KEY * writing.changes + 4 * self._reserved_bytes // self._page_bytes + 1
        self._rationing.taken_pages += pages
        if writing.is_aborted:
            txn.abort()
            if self._is_short:
                self._failure = MemberFailed("a short write ended halfway, and others with it")
        elif self._shared_bound:
            self._shared = txn
            self._shared_pages += pages
            if self._shared_pages >= self._shared_bound:
                self.commit_shared()
        else:
            self._commit(txn)

    def _commit(self, txn: "lmdb.Transaction[bytes]") -> None:
        """Commit a transaction of the engine.

        Raises:
            RoomLost: the disk took less than it had promised.
            MemberFailed: it failed.
        """
        counted_pages = self._shared_pages
        self._shared_pages = self._size_bytes = 0
        tells = is_telling(counted_pages, self.shared_pages_max)
        live_bytes_before = self.live_bytes if tells else 0
        looks, self._looks = self._looks, []
        try:
            txn.commit()
        except lmdb.Error as error:
            for look in looks:
                look.close()
            kind = RoomLost if _tells_of_full_disk(error) else MemberFailed
            self._failure = kind(f"the keyspace could not be written: {error}")
            raise self._failure from error
        for look in looks:
            look.go_on_in(self.env.begin())
        self._stretch = 1
        if tells:
            self._stretch = stretch_after(counted_pages, self._written_pages(live_bytes_before))
        if self._rationing.is_due(self.shared_pages_max):
            self._rationing.renew(self.shared_pages_max, self._trees)

    def _check_whole(self) -> None:
        """Refuse to show half of a short transaction, or to go on without one that failed."""
        if self._failure is not None:
            raise self._failure
        if self._writing is not None and self._is_short:
            raise MemberFailed("a short write has ended halfway")

    def _bound_with_room(self) -> int:
        """Return how many pages short transactions may change together, if the disk has the room.

        On a disk that is nearly full each is committed at its end, and needs room for itself only.
        """
        for pages in (self._stretch * self.shared_pages_max, self.shared_pages_max):
            try:
                require_free(self._file, pages * self._page_bytes + self._reserve_bytes)
            except StorageFull:
                continue
            return pages
        return 0

    def _written_pages(self, live_bytes_before: int) -> int:
        """Return how many pages the last commit wrote: those that it replaced, and further ones."""
        _, meta = read_last_meta(self._file, self.env.info()["last_txnid"], self._page_bytes)
        further_pages = (self.live_bytes - live_bytes_before) // self._page_bytes
        return freed_pages(self._file, meta) + further_pages

    def _committed_bytes(self) -> int:
        """Return the file's size as of the last commit: it is asked for at each entry."""
        if not self._size_bytes:
            self._size_bytes = (self.env.info()["last_pgno"] + 1) * self._page_bytes
        return self._size_bytes

    def _live_bytes(self, txn: "lmdb.Transaction[bytes]") -> int:
        pages = 2
        for stat in (self.env.stat(), *map(txn.stat, self._trees.values())):
            pages += stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]
        return pages * self._page_bytes

    def _fetch_beside(self, opened: ExitStack) -> None:
        """Bring the file into the page cache in a thread, and new blocks if memory is short.

        docs/decisions/storage.md has the reasons and figures.
        """
        is_closing = Event()
        file, allocated = self._file, self._allocated
        size = os.fstat(file).st_size

        def work() -> None:
            fetch(file, size, is_closing.is_set)
            while (blocks := allocated.get()) is not None:
                start, end = blocks
                fetch(file, end, is_closing.is_set, start=start)

        thread = Thread(target=work, name="keyspace-fetch", daemon=True)
        thread.start()
        opened.callback(thread.join)
        opened.callback(allocated.put, None)
        opened.callback(is_closing.set)

    def _require(self, pages: int, kept_back: int) -> None:
        """Make sure that the file can grow by `pages`.

        Raises:
            StorageFull: the filesystem refused, or the map would be full.
        """
        size = self._committed_bytes()
        needed = size + self._page_bytes * pages
        if needed > self._map_bytes:
            raise StorageFull(f"{needed} bytes needed, map of {self._map_bytes}")
        if not self.can_preallocate:
            require_free(self._file, needed - size + kept_back)
            return
        if self._may_be_shared:
            try:
                require_free(self._file, needed - size + kept_back)
            except StorageFull:
                # A copy of the file, made at any time, may share the allocated blocks.
                self._allocated_bytes = own_bytes(self._file)
                if needed > self._allocated_bytes:
                    raise
        if needed > self._allocated_bytes:
            self._allocate(size, needed, kept_back)

    def _allocate(self, size: int, needed: int, kept_back: int) -> None:
        """Give the file blocks up to `needed`, and some to spare if the disk has them."""
        # Used pages have blocks, unless the file was copied with holes: allocate from the start.
        start = self._allocated_bytes
        stride = min(needed + _ALLOCATION_STRIDE, self._map_bytes)
        missing = needed - max(start, size)
        try:
            require_free(self._file, missing + stride - needed + kept_back)
        except StorageFull:
            # A failing `fallocate` keeps the blocks that it has got so far, so look for room first.
            require_free(self._file, missing + kept_back)
            stride = needed
        is_large = start >= _ALLOCATION_STRIDE
        allocate(self._file, start, stride - start, is_longer=is_large)
        self._allocated_bytes = stride
        if is_large and self._fetches_new_blocks:  # a smaller file cannot have many changed pages
            self._allocated.put((size, stride))

    def _worst_case_pages(self, upcoming_bytes: int, changes: int) -> int:
        """Return how many pages a transaction could take from the file's end.

        Every page that it touches is copied once, and nothing freed may be in reach: each change
        copies a path in some trees, and its bytes are stored twice, on pages that may be half
        empty.
        """
        copied = _PAGES_PER_TRANSACTION + changes * _PAGES_PER_CHANGE
        return copied + 4 * upcoming_bytes // self._page_bytes


@contextmanager
def _readers_in_memory(directory: Path) -> Iterator[None]:
    """Let the engine that is opened within the block keep its table of readers in memory.

    It writes that file through a map: on a full disk the first reader of a new page was a signal.
    No other process needs it, since a keyspace belongs to one.
    """
    if sys.platform != "linux":
        yield
        return
    table = os.memfd_create("readers")
    try:
        place = directory / ENGINE_LOCK_FILE
        place.symlink_to(f"/proc/self/fd/{table}")
        try:
            yield
        finally:
            place.unlink()
    finally:
        os.close(table)


def _refusal(error: lmdb.Error) -> Exception:
    """Return the exception for an error of the engine in a step that can be repeated."""
    return (StorageFull if _tells_of_full_disk(error) else MemberFailed)(str(error))


def _tells_of_full_disk(error: lmdb.Error) -> bool:
    """Whether the system refused for lack of room, which only the error's text tells."""
    return any(os.strerror(number) in str(error) for number in FULL)
