"""Reserves room on the disk for proposals, since a committed entry must be applied."""

from collections import deque
from typing import Final

from kvstore.apply import StateMachine
from kvstore.apply.command import count_operations
from kvstore.base.errors import StorageFull
from kvstore.base.ids import LogIndex
from kvstore.wal import WriteAheadLog

_SPARE_CHANGES: Final = 128
"""Room beyond what an entry seems to need: deletes and transactions can make more changes."""
_LAST_RESORT_BYTES: Final = 1024
"""Entries of this size, such as a compaction, may use all of the space that is kept back."""


class ProposedRoom:
    """The room that this leader's unapplied entries need."""

    def __init__(self, wal: WriteAheadLog) -> None:
        self._wal = wal
        self._proposed: deque[tuple[LogIndex, int, int]] = deque()
        """Index, bytes and operations of each entry; `reserve` drops the applied ones."""
        self._bytes = self._operations = 0
        """The sums of both."""

    def reserve(self, machine: StateMachine, entry: bytes) -> int:
        """Make sure that `entry` can be logged, and applied after those already proposed.

        Returns how many operations it holds.

        Raises:
            StorageFull: the disk has no room for it.
        """
        proposed, applied = self._proposed, machine.applied.index
        while proposed and proposed[0][0] <= applied:
            _, size, operations = proposed.popleft()
            self._bytes -= size
            self._operations -= operations
        operations = count_operations(entry)
        changes = self._operations + operations
        if self._wal.is_full:
            self._wal.require_room(len(entry))
        size, backend = self._bytes + len(entry), machine.backend
        try:
            backend.reserve(size, changes + _SPARE_CHANGES)
        except StorageFull:
            # The members that took these requests have refused puts first: deletes and
            # compactions must get through, and a checkpoint may be about to release space.
            if not backend.has_space(size, changes, 0, frees_space=True):
                if size > _LAST_RESORT_BYTES:
                    raise
                backend.reserve(size, changes, is_promised=True)
        return operations

    def add(self, index: LogIndex, size: int, operations: int) -> None:
        """Note that an entry, for which there is room, was proposed."""
        self._proposed.append((index, size, operations))
        self._bytes += size
        self._operations += operations

    def clear(self) -> None:
        """Forget the entries: the leader has changed."""
        self._proposed.clear()
        self._bytes = self._operations = 0
