"""An in-memory `Backend`, with copy-on-write views and simulated power failures.

A tree is a list of leaves in key order. A transaction copies a leaf before it first changes it, so
every reader keeps the leaves that it started with. `crash` is for simulations: it discards all
commits since the last durable checkpoint.
"""

import sys
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Sequence

from kvstore.backend.backend import KEY_BYTES_MAX, SLICE, WHOLE, Records
from kvstore.backend.kernel_tree import KernelTree
from kvstore.backend.schema import INDEXES, Tree
from kvstore.backend.slices import lookup_slices, record_slices
from kvstore.base.errors import MemberFailed

_LEAF_KEYS_MAX = 64


class _Leaf:
    """Adjacent keys and their values. Only the transaction that owns the leaf may change it."""

    __slots__ = ("keys", "owner", "values")

    def __init__(self, owner: object, keys: list[bytes], values: list[bytes]) -> None:
        self.owner = owner
        self.keys = keys
        self.values = values


class _SortedTree:
    """A two-level tree: `firsts[i]` is at or below every key of `leaves[i]`; `firsts[0]` is b""."""

    __slots__ = ("count", "firsts", "leaves", "owner", "size")

    def __init__(
        self, owner: object, firsts: list[bytes], leaves: list[_Leaf], count: int, size: int
    ) -> None:
        self.owner = owner
        self.firsts = firsts
        self.leaves = leaves
        self.count = count
        self.size = size

    def copy(self, owner: object) -> "_SortedTree":
        return _SortedTree(owner, self.firsts[:], self.leaves[:], self.count, self.size)

    def get(self, key: bytes) -> bytes | None:
        leaf = self.leaves[bisect_right(self.firsts, key) - 1]
        index = bisect_left(leaf.keys, key)
        if index < len(leaf.keys) and leaf.keys[index] == key:
            return leaf.values[index]
        return None

    def put(self, key: bytes, value: bytes) -> None:
        position = bisect_right(self.firsts, key) - 1
        leaf = self._own(position)
        index = bisect_left(leaf.keys, key)
        if index < len(leaf.keys) and leaf.keys[index] == key:
            self.size += len(value) - len(leaf.values[index])
            leaf.values[index] = value
            return
        leaf.keys.insert(index, key)
        leaf.values.insert(index, value)
        self.count += 1
        self.size += len(key) + len(value)
        if len(leaf.keys) > _LEAF_KEYS_MAX:
            self._split(position, leaf)

    def delete(self, key: bytes) -> bool:
        position = bisect_right(self.firsts, key) - 1
        leaf = self.leaves[position]
        index = bisect_left(leaf.keys, key)
        if index == len(leaf.keys) or leaf.keys[index] != key:
            return False
        leaf = self._own(position)
        self.count -= 1
        self.size -= len(key) + len(leaf.values[index])
        del leaf.keys[index], leaf.values[index]
        if not leaf.keys and len(self.leaves) > 1:
            del self.leaves[position], self.firsts[position]
            self.firsts[0] = b""
        return True

    def last_key(self) -> bytes:
        keys = self.leaves[-1].keys
        return keys[-1] if keys else b""

    def _own(self, position: int) -> _Leaf:
        leaf = self.leaves[position]
        if leaf.owner is not self.owner:
            leaf = self.leaves[position] = _Leaf(self.owner, leaf.keys[:], leaf.values[:])
        return leaf

    def _split(self, position: int, leaf: _Leaf) -> None:
        # One tree is append-only, so the last leaf keeps all but its newest key.
        appending = position == len(self.leaves) - 1
        middle = len(leaf.keys) - 1 if appending else len(leaf.keys) // 2
        right = _Leaf(self.owner, leaf.keys[middle:], leaf.values[middle:])
        del leaf.keys[middle:], leaf.values[middle:]
        self.leaves.insert(position + 1, right)
        self.firsts.insert(position + 1, right.keys[0])


_Trees = dict[Tree, _SortedTree]


class _MemoryReader:
    """The read operations that read and write transactions share."""

    __slots__ = ("_trees",)

    def __init__(self, trees: _Trees) -> None:
        self._trees = trees

    def get(self, tree: Tree, key: bytes) -> bytes | None:
        """Return the value at `key`, or None."""
        return self._trees[tree].get(key)

    def get_many(self, tree: Tree, keys: Iterable[bytes]) -> list[bytes | None]:
        """Return the value at each of `keys`, or None."""
        return [self._trees[tree].get(key) for key in keys]

    def scan(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), ascending."""
        sorted_tree = self._trees[tree]
        for leaf in sorted_tree.leaves[bisect_right(sorted_tree.firsts, start) - 1 :]:
            low = bisect_left(leaf.keys, start)
            high = len(leaf.keys) if end is None else bisect_left(leaf.keys, end)
            yield from zip(leaf.keys[low:high], leaf.values[low:high], strict=True)
            if high < len(leaf.keys):
                return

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
        records = self.scan_back(tree, end, start) if reverse else self.scan(tree, start, end)
        return record_slices(records, value_bytes_max)

    def get_slices(
        self, tree: Tree, keys: Sequence[bytes], *, value_bytes_max: int = WHOLE
    ) -> Iterator[list[bytes | None]]:
        """Yield the value at each of `keys`, or None, in slices."""
        return lookup_slices(self._trees[tree].get, keys, value_bytes_max)

    def scan_values(
        self, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[list[bytes]]:
        """Yield the values with key in [start, end), ascending, in lists of up to `SLICE`."""
        batch: list[bytes] = []
        for _key, value in self.scan(tree, start, end):
            batch.append(value)
            if len(batch) == SLICE:
                yield batch
                batch = []
        if batch:
            yield batch

    def scan_back(
        self, tree: Tree, end: bytes | None = None, start: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end), descending."""
        sorted_tree = self._trees[tree]
        last = len(sorted_tree.leaves) if end is None else bisect_left(sorted_tree.firsts, end)
        for leaf in reversed(sorted_tree.leaves[:last]):
            low = bisect_left(leaf.keys, start)
            high = len(leaf.keys) if end is None else bisect_left(leaf.keys, end)
            for index in range(high - 1, low - 1, -1):
                yield leaf.keys[index], leaf.values[index]
            if low > 0:
                return

    def kernel_tree(self, tree: Tree) -> KernelTree | None:
        """Return None: the C kernel reads only pages."""
        return None

    def count(self, tree: Tree) -> int:
        """Return the number of keys in `tree`."""
        return self._trees[tree].count


class MemoryReadTxn(_MemoryReader):
    """A view: committed trees are never changed, only replaced."""

    __slots__ = ()

    def load_for_delete(self, tree: Tree, keys: Sequence[bytes]) -> list[int]:
        """Everything is in memory."""
        del tree
        return [0] * len(keys)

    def close(self) -> None:
        """Drop the trees, so that a read after `close` fails immediately."""
        self._trees = {}


class MemoryWriteTxn(_MemoryReader):
    """The write transaction, which copies a tree when it first changes it."""

    __slots__ = ("_backend",)

    def __init__(self, backend: "MemoryBackend", trees: _Trees) -> None:
        super().__init__(trees)
        self._backend = backend

    def put(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`."""
        assert 0 < len(key) <= KEY_BYTES_MAX
        self._changed(tree).put(key, value)

    def put_many(self, tree: Tree, items: Collection[tuple[bytes, bytes]]) -> None:
        """Set each key."""
        for key, value in items:
            self.put(tree, key, value)

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        """Set `key`, which must be greater than every key in `tree`."""
        assert key > self._trees[tree].last_key(), f"append below the last key of {tree.name}"
        self.put(tree, key, value)

    def append_many(self, tree: Tree, items: list[tuple[bytes, bytes]]) -> None:
        """Append several keys in ascending order."""
        for key, value in items:
            self.append(tree, key, value)

    def delete(self, tree: Tree, key: bytes) -> bool:
        """Remove `key`."""
        return self._changed(tree).delete(key)

    def delete_many(self, tree: Tree, keys: list[bytes]) -> None:
        """Remove each key."""
        for key in keys:
            self.delete(tree, key)

    def commit(self) -> None:
        """Publish the changes."""
        self._backend.end_write(self._trees)
        self._trees = {}

    def abort(self) -> None:
        """Discard the changes; do nothing if the transaction has already ended."""
        if self._trees:
            self._backend.end_write(None)
            self._trees = {}

    def _changed(self, tree: Tree) -> _SortedTree:
        sorted_tree = self._trees[tree]
        if sorted_tree.owner is not self:
            sorted_tree = self._trees[tree] = sorted_tree.copy(self)
        return sorted_tree


class MemoryCheckpoint:
    """A checkpoint of one commit, which survives `crash` once it is durable."""

    def __init__(self, backend: "MemoryBackend", trees: _Trees) -> None:
        self._backend = backend
        self._trees = trees

    def make_durable(self) -> None:
        """Make `crash` roll back to this commit."""
        self._backend.set_durable(self._trees)

    def finish(self) -> None:
        """Nothing is pinned in memory."""

    def abandon(self) -> None:
        """Nothing is pinned in memory."""


class MemoryBackend:
    """All trees of a member, in this process's memory."""

    def __init__(self) -> None:
        self._trees: _Trees = {tree: _empty_tree() for tree in Tree}
        self.committed = self._trees
        """The trees that other threads see; they lack short writes until `commit_shared`."""
        self._durable = self._trees
        self._is_writing = self._is_short = self._has_failed = False
        self._peeks: list[MemoryReadTxn] = []
        self.splits_values = False
        self.has_checksums = False
        """Only a label, so that simulations can follow the conversion."""

    def begin_read(self) -> MemoryReadTxn:
        """Return a view of all commits."""
        self.commit_shared()
        return MemoryReadTxn(self._trees)

    def begin_bulk_read(self) -> MemoryReadTxn:
        """Return a view without the latest short writes."""
        self._check_usable()
        return MemoryReadTxn(self.committed)

    def peek(self) -> MemoryReadTxn:
        """Return a transient view, valid until the next short write."""
        self._check_usable()
        view = MemoryReadTxn(self._trees)
        self._peeks.append(view)
        return view

    def begin_write(self, *, is_short: bool = False) -> MemoryWriteTxn:
        """Return the write transaction."""
        assert not self._is_writing, "one write transaction at a time"
        if is_short:
            self._check_usable()
            for view in self._peeks:
                view.close()
            self._peeks.clear()
        else:
            self.commit_shared()
        self._is_writing = True
        self._is_short = is_short
        return MemoryWriteTxn(self, dict(self._trees))

    def commit_shared(self) -> None:
        """Make the changes of short transactions visible to other threads."""
        self._check_usable()
        self.committed = self._trees

    def reserve(
        self, upcoming_bytes: int, changes: int, *, removals: int = 0, may_use_reserve: bool = False
    ) -> None:
        """Do nothing: there is no disk."""

    def reserve_written(self) -> None:
        """Do nothing: there is no disk."""

    def has_space(
        self, upcoming_bytes: int, changes: int, deletes: int, *, frees_space: bool = False
    ) -> bool:
        """Whether `spare_bytes` is positive."""
        return self.spare_bytes > 0

    @property
    def spare_bytes(self) -> int:
        """Unlimited."""
        return sys.maxsize

    def release_unused(self) -> None:
        """Do nothing: no space is reserved."""

    @property
    def replaced_bytes(self) -> int:
        """Always 0: a checkpoint pins nothing."""
        return 0

    @property
    def needs_checkpoint(self) -> bool:
        """Always False."""
        return False

    def begin_checkpoint(self) -> MemoryCheckpoint:
        """Pin the last commit."""
        self.commit_shared()
        return MemoryCheckpoint(self, self._trees)

    @property
    def size_bytes(self) -> int:
        """Bytes of all keys and values; like the size of a real file, never 0."""
        return 1 + sum(tree.size for tree in self._trees.values())

    @property
    def live_bytes(self) -> int:
        """Bytes of all keys and values: there are no free pages."""
        return self.size_bytes

    @property
    def head_bytes(self) -> int:
        """An upper bound: the size of all trees."""
        return self.size_bytes

    def tree_bytes(self, tree: Tree) -> int:
        """Return the part of `live_bytes` that one tree takes."""
        return self._trees[tree].size

    @property
    def index_bytes(self) -> int:
        """Bytes of the keys and values in the trees `INDEXES`."""
        return sum(self._trees[tree].size for tree in INDEXES)

    @property
    def slack_bytes(self) -> int:
        """Always 0: there are no pages."""
        return 0

    def take_from(self, other: "MemoryBackend") -> None:
        """Durably copy the commits of `other`, which another thread may be using."""
        txn = MemoryReadTxn(other.committed)
        copy = self.begin_write()
        for tree in Tree:
            for key, value in txn.scan(tree):
                copy.append(tree, key, value)
        copy.commit()
        txn.close()
        self.set_durable(self._trees)

    def check_undamaged(self) -> None:
        """Do nothing: there is no disk."""

    def scrub(self) -> Iterator[None]:
        """Return no steps: there is no disk."""
        return iter(())

    def save(self) -> None:
        """Make `crash` roll back to the last commit."""
        self.set_durable(self._trees)

    def close(self) -> None:
        """Check that no transaction was left open."""
        assert not self._is_writing, "the write transaction is still open"

    def crash(self) -> None:
        """Simulate a power failure: roll back to the last durable checkpoint, if any."""
        self._trees = self.committed = self._durable
        self._is_writing = self._has_failed = False
        self._peeks.clear()

    def end_write(self, trees: _Trees | None) -> None:
        """End the write transaction; `trees` is its result, or None if it was aborted."""
        assert self._is_writing, "the write transaction is over"
        self._is_writing = False
        if trees is None:
            self._has_failed |= self._is_short
            return
        self._trees = trees
        if not self._is_short:
            self.committed = trees

    def _check_usable(self) -> None:
        """Raise if a short transaction is incomplete or has failed."""
        if self._has_failed or (self._is_writing and self._is_short):
            raise MemberFailed("a short write was left incomplete")

    def set_durable(self, trees: _Trees) -> None:
        """Make `trees` the state that survives a crash."""
        self._durable = trees


def _empty_tree() -> _SortedTree:
    return _SortedTree(None, [b""], [_Leaf(None, [], [])], 0, 0)
