"""Read and write transactions on LMDB 0.9.

In a keyspace with checksums, reads bypass LMDB (see `checked_tree`).
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice

import lmdb

from kvstore.backend import pieces
from kvstore.backend.backend import FIRST_SLICE, KEY_BYTES_MAX, SLICE, SLICE_BYTES, WHOLE, Records
from kvstore.backend.bulk_tree import BulkTree
from kvstore.backend.checks import Checked
from kvstore.backend.footprint import Tally
from kvstore.backend.kernel_tree import KernelTree
from kvstore.backend.lmdb_page import HEADER_BYTES
from kvstore.backend.schema import REVISIONS, Tree
from kvstore.backend.slices import lookup_slices, record_slices

Trees = dict[Tree, lmdb._Database]  # noqa: SLF001 - the binding has no public name for it


class _LmdbReader:
    """The read operations that read and write transactions share."""

    __deletable__ = ("_get", "_txn")  # required by mypyc
    __slots__ = ("_checked", "_get", "_trees", "_txn")

    def __init__(
        self, txn: "lmdb.Transaction[bytes]", trees: Trees, checked: Checked | None
    ) -> None:
        self._checked = checked
        self._txn = txn
        self._trees = trees
        self._get = txn.get

    def get(self, tree: Tree, key: bytes) -> bytes | None:
        """Return the value at `key`, or None."""
        if self._checked is not None:
            self._txn.id()  # raises once the pages are no longer pinned
            return self._checked.trees[tree].get(key)
        return self._get(key, None, self._trees[tree])

    def get_many(self, tree: Tree, keys: Iterable[bytes]) -> list[bytes | None]:
        """Return the value at each of `keys`, or None."""
        if self._checked is not None:
            self._txn.id()
            checked = self._checked.trees[tree]
            return [checked.get(key) for key in keys]
        get, database = self._get, self._trees[tree]
        return [get(key, None, database) for key in keys]

    def scan(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), ascending."""
        if self._checked is not None:
            return self._checked.trees[tree].scan(self._txn, start, end, step=1)
        return self._scan(tree, start, end)

    def scan_slices(
        self,
        tree: Tree,
        start: bytes = b"",
        end: bytes | None = None,
        *,
        reverse: bool = False,
        value_bytes_max: int = WHOLE,
    ) -> Iterator[Records]:
        """Yield the records with key in [start, end), in slices."""
        if self._checked is not None:
            checked = self._checked.trees[tree]
            return checked.scan_slices(self._txn, start, end, -1 if reverse else 1, value_bytes_max)
        records = self._scan_back(tree, end, start) if reverse else self._scan(tree, start, end)
        return record_slices(records, value_bytes_max)

    def get_slices(
        self, tree: Tree, keys: Sequence[bytes], *, value_bytes_max: int = WHOLE
    ) -> Iterator[list[bytes | None]]:
        """Yield the value at each of `keys`, or None, in slices."""
        if self._checked is not None:
            return self._checked.trees[tree].get_slices(self._txn, keys, value_bytes_max)
        return lookup_slices(partial(self.get, tree), keys, value_bytes_max)

    def scan_values(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[list[bytes]]:
        """Yield the values with key in [start, end), ascending, in lists of up to `SLICE`."""
        if self._checked is not None:
            return self._checked.trees[tree].scan_values(self._txn, start, end)
        return self._scan_values(tree, start, end)

    def scan_back(
        self, tree: Tree, end: bytes | None = None, start: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), descending."""
        if self._checked is not None:
            return self._checked.trees[tree].scan(self._txn, start, end, step=-1)
        return self._scan_back(tree, end, start)

    def _scan(self, tree: Tree, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        cursor = self._txn.cursor(self._trees[tree])
        if not (cursor.set_range(start) if start else cursor.first()):
            return
        if end is None:
            yield from cursor
            return
        for item in cursor:
            if item[0] >= end:
                return
            yield item

    def _scan_values(self, tree: Tree, start: bytes, end: bytes | None) -> Iterator[list[bytes]]:
        """Fetch values in bulk, and compare only the last key of each list with `end`."""
        database = self._trees[tree]
        cursor = self._txn.cursor(database)
        if not (cursor.set_range(start) if start else cursor.first()):
            return
        values = cursor.iternext(keys=False, values=True)
        size = FIRST_SLICE
        first_key = cursor.key()
        while batch := list(islice(values, size)):
            if end is not None:
                last_key = cursor.key() or self._last_key(database)
                if last_key >= end:
                    if inside := self._count_below(database, first_key, end, len(batch)):
                        yield batch[:inside]
                    return
                first_key = last_key + b"\x00"  # the smallest key after it
            yield batch
            # 256 values of 64 KiB would take 16 MiB, for each of many concurrent readers.
            is_large = sum(len(value) for value in batch) > SLICE_BYTES
            size = max(size // 4, FIRST_SLICE) if is_large else min(size * 4, SLICE)

    def _scan_back(
        self, tree: Tree, end: bytes | None, start: bytes
    ) -> Iterator[tuple[bytes, bytes]]:
        if end == b"":
            return
        cursor = self._txn.cursor(self._trees[tree])
        if end is None or not cursor.set_range(end[:KEY_BYTES_MAX]):
            if not cursor.last():
                return
        elif cursor.key() >= end and not cursor.prev():
            return
        for item in cursor.iterprev():
            if item[0] < start:
                return
            yield item

    def kernel_tree(self, tree: Tree) -> KernelTree | None:
        """Return what the C kernel needs to read `tree`, if the keyspace has checksums."""
        pin = self._txn  # raises once the view is closed
        return None if self._checked is None else self._checked.trees[tree].for_kernel(pin)

    def count(self, tree: Tree) -> int:
        """Return the number of keys in `tree`."""
        if self._checked is not None:
            self._txn.id()
            return self._checked.trees[tree].count()
        return self._txn.stat(self._trees[tree])["entries"]

    def _last_key(self, database: lmdb._Database) -> bytes:
        cursor = self._txn.cursor(database)
        cursor.last()
        return cursor.key()

    def _count_below(
        self, database: lmdb._Database, first_key: bytes, end: bytes, most: int
    ) -> int:
        """Return how many of the `most` keys starting at `first_key` are less than `end`."""
        cursor = self._txn.cursor(database)
        cursor.set_range(first_key)
        return bisect_left(list(islice(cursor.iternext(keys=True, values=False), most)), end)


class LmdbReadTxn(_LmdbReader):
    """A snapshot view, or a transient view into an uncommitted transaction."""

    __slots__ = ("_is_own",)

    def __init__(
        self,
        txn: "lmdb.Transaction[bytes]",
        trees: Trees,
        checked: Checked | None,
        *,
        is_own: bool = True,
    ) -> None:
        """With `is_own`, closing the view ends the LMDB transaction; otherwise its writer does."""
        super().__init__(txn, trees, checked)
        self._is_own = is_own

    def load_for_delete(self, tree: Tree, keys: Sequence[bytes]) -> list[int]:
        """Bring into memory what deleting the first few of `keys` will read."""
        checked = None if self._checked is None else self._checked.trees[tree]
        if isinstance(checked, BulkTree):
            return checked.load_for_delete(keys)
        return [0] * len(next(self.get_slices(tree, keys, value_bytes_max=1)))

    def switch_to(self, snapshot: "lmdb.Transaction[bytes]", checked: Checked | None) -> None:
        """Switch to a snapshot with the same data, after the viewed transaction has committed."""
        if hasattr(self, "_txn"):
            self._txn = snapshot
            self._checked = checked
            self._get = snapshot.get
            self._is_own = True
        else:
            snapshot.abort()

    def close(self) -> None:
        """Release the view's pages and its reader slot.

        LMDB frees the slot only when the transaction object is destroyed, and there are only
        `_READERS_MAX` slots, so iterators over the view must not outlive it for long.
        """
        if hasattr(self, "_txn"):
            if self._is_own:
                self._txn.abort()
            del self._txn
            del self._get
            self._checked = None


class LmdbWriteTxn(_LmdbReader):
    """The write transaction; `LmdbBackend` decides when the LMDB transaction behind it ends."""

    __slots__ = (
        "_ended",
        "_page_bytes",
        "_pieces_before",
        "_put",
        "_splits",
        "_tallies",
        "changes",
        "is_aborted",
    )

    def __init__(  # noqa: PLR0913
        self,
        txn: "lmdb.Transaction[bytes]",
        trees: Trees,
        checked: Checked | None,
        *,
        tallies: dict[Tree, Tally],
        page_bytes: int,
        splits: bool,
        ended: Callable[[], None],
    ) -> None:
        """Changes are counted in `tallies`. `ended` is called on commit and on abort.

        With `splits`, long values of REVISIONS are appended in `pieces`.
        """
        super().__init__(txn, trees, checked)
        self._put = txn.put
        self._tallies = tallies
        self._page_bytes = page_bytes
        self._splits = splits
        self._pieces_before = 0 if checked is None else checked.pieces
        self._ended = ended
        self.is_aborted = False
        self.changes = 0
        """The number of changes so far, each to one key in one tree."""

    def put(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`."""
        self.changes += 1
        tally = self._tally(tree)
        tally.puts += 1
        tally.add(key, value)
        try:
            self._delete_pieces(tree, key)
            self._put(key, value, db=self._trees[tree])
        except lmdb.Error as error:
            self._blame(error)
            raise
        if self._checked is not None:
            self._checked.trees[tree].changes[key] = value

    def put_many(self, tree: Tree, items: Collection[tuple[bytes, bytes]]) -> None:
        """Set each key."""
        self.changes += len(items)
        tally = self._tally(tree)
        tally.puts += len(items)
        tally.add_all(items)
        try:
            if tree is REVISIONS:
                for key, _ in items:
                    self._delete_pieces(tree, key)
            self._txn.cursor(self._trees[tree]).putmulti(items, dupdata=False)
        except lmdb.Error as error:
            self._blame(error)
            raise
        if self._checked is not None:
            self._checked.trees[tree].changes.update(items)

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`, which must be greater than every key in `tree`."""
        if self._splits and len(value) > self._page_bytes - HEADER_BYTES:
            self.append_many(tree, [(key, value)])
            return
        self._tally(tree).add(key, value)
        try:
            appended = self._put(key, value, append=True, db=self._trees[tree])
        except lmdb.Error as error:
            self._blame(error)
            raise
        if self._checked is not None:
            if appended:
                self._checked.trees[tree].changes[key] = value
            else:
                self._blame_append(self._checked, tree, [key])
        assert appended, f"append below the last key of {tree.name}"

    def append_many(self, tree: Tree, items: list[tuple[bytes, bytes]]) -> None:
        """Append several keys in ascending order."""
        splits = self._splits and tree is REVISIONS
        nodes = pieces.split(items, self._page_bytes) if splits else items
        self._tally(tree).add_all(nodes)
        try:
            _, appended = self._txn.cursor(self._trees[tree]).putmulti(nodes, append=True)
        except lmdb.Error as error:
            self._blame(error)
            raise
        if self._checked is not None:
            if appended == len(nodes):
                self._checked.pieces += len(nodes) - len(items)
                self._checked.trees[tree].changes.update(items)
            else:
                self._blame_append(self._checked, tree, [key for key, _ in items])
        assert appended == len(nodes), f"append below the last key of {tree.name}"

    def delete(self, tree: Tree, key: bytes) -> bool:
        """Remove `key`."""
        return self._delete(tree, [key]) > 0

    def delete_many(self, tree: Tree, keys: list[bytes]) -> None:
        """Remove each key."""
        if keys:
            self._delete(tree, keys)

    def commit(self) -> None:
        """Make the changes visible to readers, without syncing them.

        Raises:
            RoomLost: the disk was full despite the reservation. Nothing was changed.
            MemberFailed: the disk failed. Nothing was changed.
        """
        if self._checked is not None and self._checked.pieces != self._pieces_before:
            try:
                self._put(pieces.NAME, pieces.encode_count(self._checked.pieces))
            except lmdb.Error as error:
                self._blame(error)
                raise
        self._ended()

    def abort(self) -> None:
        """Discard the changes."""
        self.is_aborted = True
        self._ended()

    def _delete(self, tree: Tree, keys: list[bytes]) -> int:
        """Return how many of `keys` existed."""
        self.changes += len(keys)
        self._tally(tree).deletes += len(keys)
        delete, database = self._txn.delete, self._trees[tree]
        checked = None if self._checked is None else self._checked.trees[tree]
        deleted = 0
        try:
            for key in keys:
                if delete(key, b"", database):
                    deleted += 1
                    self._delete_pieces(tree, key)
                    if checked is not None:
                        checked.changes[key] = None
                elif checked is not None and checked.get(key) is not None:
                    # LMDB has copied no page that a commit would verify.
                    assert self._checked is not None
                    raise self._checked.damage.found(f"LMDB misses a key of the tree {tree.name}")
        except lmdb.Error as error:
            self._blame(error)
            raise
        return deleted

    def _delete_pieces(self, tree: Tree, key: bytes) -> None:
        """Delete the further pieces of a record.

        A damaged page can hide one. It then stays, counted but never read, and so does the damage.
        """
        checked = self._checked
        if checked is None or not checked.pieces or tree is not REVISIONS:
            return
        deleted = 0
        while self._txn.delete(pieces.piece_key(key, deleted + 1), b"", self._trees[tree]):
            deleted += 1
        if deleted:
            checked.pieces -= deleted
            self.changes += deleted
            self._tally(tree).deletes += deleted

    def _blame(self, error: lmdb.Error) -> None:
        if self._checked is not None:
            self._checked.blame(error)

    def _blame_append(self, checked: Checked, tree: Tree, keys: list[bytes]) -> None:
        """Raise `KeyspaceDamaged` if LMDB has refused to append keys that were in order."""
        keys = [key for key, _ in islice(self.scan_back(tree), 1)] + keys
        if keys == sorted(set(keys)):
            raise checked.damage.found(f"LMDB misplaces the end of the tree {tree.name}")

    def _tally(self, tree: Tree) -> Tally:
        tallies = self._tallies
        if tree not in tallies:
            tallies[tree] = Tally(self._page_bytes)
        return tallies[tree]
