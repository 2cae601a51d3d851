"""The storage interface, implemented by `lmdb_backend` and by the fake `memory_backend`."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, Protocol

from kvstore.backend.kernel_tree import KernelTree
from kvstore.backend.schema import Tree

KEY_BYTES_MAX: Final = 511
"""The longest tree key (a limit of LMDB 0.9); the shortest is one byte."""

SLICE: Final = 256
"""The number of records in one slice of work, which takes a fraction of a millisecond."""
FIRST_SLICE: Final = 16
"""A scan begins with a short slice, because many callers want only a few records."""
SLICE_BYTES: Final = 256 << 10
"""A slice of records ends once it has this many bytes."""
WHOLE: Final = 1 << 32
"""As `value_bytes_max`: more than any value has."""

Records = tuple[list[bytes], list[bytes]]
"""Keys, and the value of each."""


class Reader(Protocol):
    """The read operations that read and write transactions share."""

    def get(self, tree: Tree, key: bytes) -> bytes | None:
        """Return the value at `key`, or None."""
        ...

    def get_many(self, tree: Tree, keys: Iterable[bytes]) -> list[bytes | None]:
        """Return the value at each of `keys`, or None; cheaper than calling `get` for each."""
        ...

    def scan(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), ascending; `end` None means no end."""
        ...

    def scan_slices(
        self,
        tree: Tree,
        start: bytes = b"",
        end: bytes | None = None,
        *,
        reverse: bool = False,
        value_bytes_max: int = WHOLE,
    ) -> Iterator[Records]:
        """Yield the records with key in [start, end), ascending unless `reverse`.

        This is the cheapest way to read many. A slice is not empty, and ends at `SLICE` records or
        `SLICE_BYTES`. Values are cut to `value_bytes_max`, which spares reading long ones.
        """
        ...

    def get_slices(
        self, tree: Tree, keys: Sequence[bytes], *, value_bytes_max: int = WHOLE
    ) -> Iterator[list[bytes | None]]:
        """Yield the value at each of `keys`, or None, in slices like those of `scan_slices`.

        Keys that are near each other in the tree share the work of reading their page.
        """
        ...

    def scan_values(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[list[bytes]]:
        """Yield the values whose key is in [start, end), ascending, in lists of up to `SLICE`.

        Much cheaper than `scan` when the keys are not needed.
        """
        ...

    def scan_back(
        self, tree: Tree, end: bytes | None = None, start: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), descending."""
        ...

    def kernel_tree(self, tree: Tree) -> KernelTree | None:
        """Return what the C kernel needs to read `tree`; None if it cannot, for any tree."""
        ...

    def count(self, tree: Tree) -> int:
        """Return the number of keys in `tree`, without a scan."""
        ...


class ReadTxn(Reader, Protocol):
    """A snapshot of all trees. It is cheap to open, but pins old pages, so close it soon."""

    def load_for_delete(self, tree: Tree, keys: Sequence[bytes]) -> list[int]:
        """Bring into memory what deleting the first few of `keys` will read.

        Return a number for each of those: in a bulk view with checksums, its value's own pages.
        """
        ...

    def close(self) -> None:
        """Release the view; idempotent."""
        ...


class WriteTxn(Reader, Protocol):
    """The single write transaction. It sees its own changes; others see them after `commit`.

    A tree must not be changed while a scan of it is in progress.
    """

    def put(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`, replacing its value."""
        ...

    def put_many(self, tree: Tree, items: Collection[tuple[bytes, bytes]]) -> None:
        """Set several keys in one call."""
        ...

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`, which must be greater than every key in `tree`; cheaper than `put`."""
        ...

    def append_many(self, tree: Tree, items: list[tuple[bytes, bytes]]) -> None:
        """Append several keys, in ascending order, in one call."""
        ...

    def delete(self, tree: Tree, key: bytes) -> bool:
        """Remove `key`; return whether it existed."""
        ...

    def delete_many(self, tree: Tree, keys: list[bytes]) -> None:
        """Remove those of `keys` that exist, in one call."""
        ...

    def commit(self) -> None:
        """Make the changes visible to new readers. They are not yet durable: see `Checkpoint`."""
        ...

    def abort(self) -> None:
        """Discard the changes."""
        ...


class Checkpoint(Protocol):
    """A checkpoint in progress, which makes the commits so far survive a power failure."""

    def make_durable(self) -> None:
        """Write and fsync. Blocks on the disk, so run it off the event loop.

        Raises:
            MemberFailed: a write or fsync failed; the member must stop.
            StorageFull: the disk is full; abandon the checkpoint.
        """
        ...

    def finish(self) -> None:
        """Unpin the previous checkpoint. Call it on the event loop, after `make_durable`."""
        ...

    def abandon(self) -> None:
        """Cancel this checkpoint, on the event loop; the previous one remains valid."""
        ...


class Backend(Protocol):
    """A set of ordered trees, with one writer and any number of readers."""

    splits_values: bool
    """Whether later transactions may append long values to REVISIONS in `pieces`.

    Only a keyspace with checksums does. Its keys in that tree must then have 16 bytes.
    """

    def begin_read(self) -> ReadTxn:
        """Return a view of all commits so far, which does not change until it is closed.

        This forces a commit of the shared transaction, if there is one. Use `peek` for brief reads.
        """
        ...

    def begin_bulk_read(self) -> ReadTxn:
        """Return a view for long scans on another thread, whose slices are read ahead.

        It lacks the shared transaction: call `commit_shared` first if that matters.
        """
        ...

    def peek(self) -> ReadTxn:
        """Return a transient view of all commits, valid until the next short write begins."""
        ...

    def begin_write(self, *, is_short: bool = False) -> WriteTxn:
        """Return the write transaction; there is at most one at a time.

        A transaction with `is_short` is never aborted, and nothing reads while it is open. Short
        transactions share one LMDB transaction, so a page that many of them change is copied and
        written once. The shared transaction is committed when it has grown large, before a
        checkpoint, and for `begin_read`. If a short transaction fails halfway, the others in the
        shared transaction are lost too. They are still in the WAL, and the backend refuses all
        further use.
        """
        ...

    def commit_shared(self) -> None:
        """Commit the transaction that short transactions share, if there is one.

        Raises:
            MemberFailed: the disk failed, now or in an earlier commit.
        """
        ...

    def reserve(
        self, upcoming_bytes: int, changes: int, *, removals: int = 0, may_use_reserve: bool = False
    ) -> None:
        """Reserve disk space so that the next transaction cannot run out of it.

        The transaction changes `changes` keys, each in several trees, and writes `upcoming_bytes`;
        appended records count only by their size. It also deletes `removals` history records with
        their keys. `may_use_reserve` is for transactions that apply committed entries or free
        space: they may use the disk reserve, which all others must leave free.

        Raises:
            StorageFull: the filesystem has too little space; nothing was written.
            CheckpointPending: with `may_use_reserve`, wait until a checkpoint has released pages.
        """
        ...

    def reserve_written(self) -> None:
        """Reserve the space needed to commit the open transaction in its current state.

        This is for long transactions, whose size is not known in advance. It can be retried: the
        changes stay in memory until the disk has space for them.

        Raises:
            StorageFull: the filesystem has too little space.
        """
        ...

    def has_space(
        self, upcoming_bytes: int, changes: int, deletes: int, *, frees_space: bool = False
    ) -> bool:
        """Whether a transaction would fit, now or after the next checkpoint.

        The arguments are those of `reserve`, plus the number of deleted keys. With `frees_space`,
        the transaction adds no data and may use half of the disk reserve.
        """
        ...

    @property
    def spare_bytes(self) -> int:
        """How many bytes the trees can grow on disk, not counting free pages."""
        ...

    def release_unused(self) -> None:
        """Release preallocated space that has not been needed since the last call."""
        ...

    @property
    def replaced_bytes(self) -> int:
        """Bytes of pages replaced since the last checkpoint began; that checkpoint pins them."""
        ...

    @property
    def needs_checkpoint(self) -> bool:
        """Whether `replaced_bytes` is large relative to the data or to the free space."""
        ...

    def begin_checkpoint(self) -> Checkpoint:
        """Pin the last commit. Call it between write transactions, one checkpoint at a time."""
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
        """The part of `live_bytes` that the trees KEYS and LONG_KEYS take."""
        ...

    def tree_bytes(self, tree: Tree) -> int:
        """Return the part of `live_bytes` that one tree takes."""
        ...

    @property
    def index_bytes(self) -> int:
        """The part of `live_bytes` that the trees `INDEXES` take."""
        ...

    @property
    def slack_bytes(self) -> int:
        """The part of `live_bytes` that is unused space within the pages of REVISIONS.

        The overhead of `pieces` is included, so that splitting a value costs no quota.
        It is exact after `commit_shared`, and 0 in a keyspace without checksums.
        """
        ...

    @property
    def has_checksums(self) -> bool:
        """Whether reads are verified, and raise `KeyspaceDamaged` rather than return wrong data."""
        ...

    def check_undamaged(self) -> None:
        """Raise `KeyspaceDamaged` if any read, on any thread, has found damage."""
        ...

    def scrub(self) -> Iterator[None]:
        """Verify everything that has a checksum, in steps that block on the disk.

        The steps may run on another thread, and pin nothing in between.

        Raises:
            KeyspaceDamaged: a checksum is wrong.
        """
        ...

    def save(self) -> None:
        """Make the last commit durable before `close`. Blocks on the disk.

        All writes and every `make_durable` must have finished.

        Raises:
            MemberFailed: the disk failed.
            StorageFull: the disk is full. The last checkpoint remains valid.
        """
        ...

    def close(self) -> None:
        """Release all resources. Transactions must be closed first.

        Reopening restores the state of the last checkpoint.
        """
        ...
