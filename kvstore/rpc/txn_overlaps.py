"""Detects keys that one transaction would write twice, in O(n log n).

etcd's rule: within a branch, deletes are considered first, then nested transactions, then puts. A
put conflicts with every earlier put or delete of its key, unless the two are in opposite branches
of one transaction. So, as in etcd, a put in a nested transaction does not conflict with a delete in
a later one.
"""

from sortedcontainers import SortedList

from kvstore.apply.slicing import Sliced, SliceMeter
from kvstore.base.errors import DuplicateKey

Write = tuple[bytes, bytes]
"""A key and a range end, which is empty for a single key."""


class BranchWrites:
    """The writes of one branch of a transaction."""

    __slots__ = ("count", "deletes", "nested", "puts")

    def __init__(self) -> None:
        self.deletes: list[Write] = []
        self.nested: list[tuple[BranchWrites, BranchWrites]] = []
        self.puts: list[bytes] = []
        self.count = 0
        """The number of all writes, nested ones included."""


class Overlaps:
    """Checks the writes of one transaction for conflicts, in etcd's order."""

    def __init__(self, meter: SliceMeter) -> None:
        self._meter = meter
        self._visible: list[Write] = []
        """The writes that the next put may conflict with; the next three attributes index them."""
        self._keys: dict[bytes, int] = {}
        self._starts: SortedList[bytes] = SortedList()
        self._ends: SortedList[bytes] = SortedList()

    def check(self, success: BranchWrites, failure: BranchWrites) -> Sliced[None]:
        """Raise DuplicateKey if either branch has a conflict."""
        # The first branch's writes are hidden while the second is checked. Checking the smaller
        # branch first hides each write at most log n times.
        first, second = (success, failure) if success.count < failure.count else (failure, success)
        mark = len(self._visible)
        yield from self._check_branch(first)
        hidden = self._visible[mark:]
        del self._visible[mark:]
        for write in hidden:
            self._hide(write)
            if self._meter.is_full():
                yield
        yield from self._check_branch(second)
        yield from self._show_all(hidden)

    def _check_branch(self, branch: BranchWrites) -> Sliced[None]:
        yield from self._show_all(branch.deletes)
        for success, failure in branch.nested:
            yield from self.check(success, failure)
        for key in branch.puts:
            if self._keys.get(key) or self._starts.bisect_right(key) > self._ends.bisect_right(key):
                raise DuplicateKey
            self._show((key, b""))
            if self._meter.is_full():
                yield

    def _show_all(self, writes: list[Write]) -> Sliced[None]:
        for write in writes:
            self._show(write)
            if self._meter.is_full():
                yield

    def _show(self, write: Write) -> None:
        self._visible.append(write)
        key, end = write
        if not end:
            self._keys[key] = self._keys.get(key, 0) + 1
        elif (
            key < end
        ):  # as in etcd, a range end of one zero byte is literal here, so the range is empty
            self._starts.add(key)
            self._ends.add(end)

    def _hide(self, write: Write) -> None:
        key, end = write
        if not end:
            self._keys[key] -= 1
        elif key < end:
            self._starts.remove(key)
            self._ends.remove(end)
