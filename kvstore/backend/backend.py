"""The port to ordered storage: `lmdb_backend` is the adapter, `memory_backend` its twin."""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, Protocol

from kvstore.backend.schema import Tree

KEY_BYTES_MAX: Final = 511
"""Longest key of a tree (LMDB 0.9); the shortest is one byte."""

SLICE: Final = 256
"""Longest list that one step of `scan_values` yields: a fraction of a millisecond's work."""


class Reader(Protocol):
    """The reading half of both kinds of transaction."""

    def get(self, tree: Tree, key: bytes) -> bytes | None:
        """Return the value at `key`, or None."""
        ...

    def get_many(self, tree: Tree, keys: Iterable[bytes]) -> list[bytes | None]:
        """Return the value at each of `keys`, or None; a key costs half as much as with `get`."""
        ...

    def scan(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), ascending; `end` None means no end."""
        ...

    def scan_values(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[list[bytes]]:
        """Yield the values whose key is in [start, end), ascending, in lists of up to `SLICE`.

        A fraction of the cost of `scan` where the keys are not needed.
        """
        ...

    def scan_back(
        self, tree: Tree, end: bytes | None = None, start: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), descending."""
        ...

    def count(self, tree: Tree) -> int:
        """Return the number of keys in `tree`, without a scan."""
        ...


class ReadTxn(Reader, Protocol):
    """A frozen view of every tree; cheap to open, and to be closed soon: it pins old pages."""

    def close(self) -> None:
        """Let go of the view. Closing twice is harmless."""
        ...


class WriteTxn(Reader, Protocol):
    """The one writer: sees its own changes; nothing is visible to others before `commit`.

    A tree must not be changed while one of its scans is under way.
    """

    def put(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`, replacing its value."""
        ...

    def put_many(self, tree: Tree, items: Collection[tuple[bytes, bytes]]) -> None:
        """Set each key, as `put` does, in one step."""
        ...

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`, which must be above every key of `tree`: cheaper than `put`."""
        ...

    def append_many(self, tree: Tree, items: list[tuple[bytes, bytes]]) -> None:
        """Set each key, as `append` does, in one step; they must ascend."""
        ...

    def delete(self, tree: Tree, key: bytes) -> bool:
        """Remove `key`; return whether it was there."""
        ...

    def commit(self) -> None:
        """Make the changes visible to new read transactions. Not yet durable: see `Checkpoint`."""
        ...

    def abort(self) -> None:
        """Forget the changes."""
        ...


class Checkpoint(Protocol):
    """One step towards making the commits so far survive a power cut."""

    def make_durable(self) -> None:
        """Write and sync. Waits for the disk: run it off the event loop.

        Raises:
            MemberFailed: the first failed write or sync; the member must stop.
            StorageFull: there is no room for it now; abandon it.
        """
        ...

    def finish(self) -> None:
        """Unpin the previous checkpoint. Call it on the loop, after `make_durable`."""
        ...

    def abandon(self) -> None:
        """Give this checkpoint up, on the loop: the previous one stays in force."""
        ...


class Backend(Protocol):
    """A set of ordered trees in one place, with one writer and any number of readers."""

    def begin_read(self) -> ReadTxn:
        """Return a view of all commits so far, which does not change until it is closed.

        This costs a commit of the engine if short transactions share one. For a read in this
        moment, use `look`.
        """
        ...

    def look(self) -> ReadTxn:
        """Return the same view for a moment: it ends when the next short write begins."""
        ...

    def begin_write(self, *, is_short: bool = False) -> WriteTxn:
        """Return the write transaction; there is at most one at a time.

        `is_short`: nobody reads before its end, and it is never aborted. Such transactions share
        one of the engine, so a page that many of them change is copied and written once. That one
        is committed when it has grown, for a checkpoint, and for views that last. If a short
        transaction ends halfway, the others that share its transaction are lost, too: they are in
        the log, and this backend refuses all further use.
        """
        ...

    def commit_shared(self) -> None:
        """Commit the transaction that short ones share, if there is one.

        Raises:
            MemberFailed: the disk failed, now or at an earlier commit.
        """
        ...

    def reserve(
        self, upcoming_bytes: int, changes: int, *, removals: int = 0, is_promised: bool = False
    ) -> None:
        """Make sure that the next transaction cannot run out of disk.

        The transaction makes `changes` of single keys, each in several trees, and writes
        `upcoming_bytes`; appended records count by their bytes alone. It also deletes `removals`
        records of the history, with their keys. `is_promised`: it applies committed entries or
        frees space, and may take the space that is kept back from all others.

        Raises:
            StorageFull: the filesystem refused; nothing was written.
            CheckpointPending: it is promised, and should wait for the pages of a checkpoint.
        """
        ...

    def reserve_written(self) -> None:
        """Make sure that the open transaction, as it is now, can be committed.

        For transactions that are not short, and whose size was not known before. It may be
        repeated: the changes stay in memory until the disk has space for them.

        Raises:
            StorageFull: the filesystem refused.
        """
        ...

    def has_space(
        self, upcoming_bytes: int, changes: int, deletes: int, *, frees_space: bool = False
    ) -> bool:
        """Whether what `reserve` describes and `deletes` of keys fit, after a checkpoint at most.

        `frees_space`: it adds no data, and may take half of the space that is kept back.
        """
        ...

    @property
    def spare_bytes(self) -> int:
        """By how much the trees can grow on the disk; free pages do not count."""
        ...

    def release_unused(self) -> None:
        """Return to the filesystem what was reserved and, since the last call, not needed."""
        ...

    @property
    def replaced_bytes(self) -> int:
        """Bytes of pages that were replaced since the last checkpoint began, which pins them."""
        ...

    @property
    def needs_checkpoint(self) -> bool:
        """Whether `replaced_bytes` is large beside the data, or beside the space that is left."""
        ...

    def begin_checkpoint(self) -> Checkpoint:
        """Pin the last commit, between two write transactions; at most one is under way."""
        ...

    @property
    def size_bytes(self) -> int:
        """Bytes that the trees occupy on disk, free pages included."""
        ...

    @property
    def live_bytes(self) -> int:
        """Bytes of pages in use."""
        ...

    @property
    def head_bytes(self) -> int:
        """The part of `live_bytes` that the trees of heads take."""
        ...

    def save(self) -> None:
        """Make the last commit durable, before `close`; waits for the disk.

        Before this call all writes must have ended, and every `make_durable`.

        Raises:
            MemberFailed: the disk failed.
            StorageFull: there is no room for it. The last checkpoint stays in force.
        """
        ...

    def close(self) -> None:
        """Release everything. Transactions must be closed before.

        The next opening finds the state of the last checkpoint.
        """
        ...
