"""Admission control: refuses writes that the disk could not hold.

A committed entry must be applied, so a write can only be refused before it is proposed. `Admission`
checks each request on the member that receives it, so that an oversized request does not fail
others in the same entry. With ample space the check is one subtraction. When space is scarce the
leader also checks forwarded batches, because only it sees what all members have admitted, and it
refuses data that no quorum has space for (`quorum_space`). Finally `EntryReservations` reserves the
space for each entry that the leader appends.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from kvstore.apply import Outcome, StateMachine
from kvstore.apply.command import (
    BatchId,
    OperationKind,
    count_operations,
    decode_entry,
    encode_entry,
)
from kvstore.apply.demand import SMALL_REQUEST_BYTES, Demand
from kvstore.backend.backend import Backend
from kvstore.base.clock import Clock
from kvstore.base.errors import SpaceExceeded, StorageFull
from kvstore.base.ids import LogIndex
from kvstore.base.limits import GIB, KIB, MIB
from kvstore.member.loop.proposals import DoneEach
from kvstore.wal import WriteAheadLog

logger = logging.getLogger(__name__)

_SIMPLE_PUT: Final = int(OperationKind.SIMPLE_PUT)
_BYTES_PER_BYTE: Final = 6
_BYTES_PER_CHANGE: Final = 64 * KIB
"""A generous upper bound on the disk usage of a write, which is cheap to compute."""
_DELETE_OF_ALL_FACTOR: Final = 3
"""Deleting all keys copies each page at most once, and adds one tombstone per key."""
_LOOKUP_BYTES_MAX: Final = 16 * MIB
"""The budget for reading the keyspace to size requests: about 100,000 keys."""
_LOOKUP_BYTES_PER_TICK: Final = MIB
"""The refill rate of that budget, so that retries of a refused delete cannot occupy the loop."""
AMPLE_BYTES: Final = GIB
"""With this much free space the detailed checks are skipped: it cannot run out within a tick."""
_TRANSFER_INTERVAL_S: Final = 30.0
"""Without this delay, leadership would move on every refused request when all disks are full."""
_LOG_INTERVAL_S: Final = 10.0
_SPARE_CHANGES: Final = 128
"""A margin per entry: deletes and transactions can change more keys than they have operations."""
_LAST_RESORT_BYTES: Final = 1024
"""Entries up to this size, such as a compaction, may use the whole disk reserve."""


class Admission:
    """Admits requests, and tracks the disk space of those that are not yet applied."""

    def __init__(
        self, clock: Clock, request_bytes_max: int, *, transfer_leadership: Callable[[], None]
    ) -> None:
        """`transfer_leadership` is called if the disk has no space even for a small write."""
        self._clock = clock
        self._request_bytes_max = request_bytes_max
        self._transfer_leadership = transfer_leadership
        self._spare_bytes = 0
        """The free space at the last check, minus everything admitted since."""
        self.quorum_bytes: int | None = None
        """How much more data a quorum can store, or None for no limit. Updated every tick."""
        self._is_ample: bool | None = None
        self._lookup_bytes = _LOOKUP_BYTES_MAX
        self._held_size = self._held_changes = self._held_deletes = self._held_adding = 0
        """Totals of the requests that were sized individually and are not yet applied."""
        self._held_longest: dict[int, int] = {}
        """Counts those requests by `Demand.longest`, unless that is small."""
        self._forwarded: dict[BatchId, list[Demand]] = {}
        self._transfer_not_before = self._log_not_before = 0.0

    def tick(self) -> None:
        """Drop the cached free space, since other processes also write to the disk."""
        self._spare_bytes = 0
        self._is_ample = None
        self._lookup_bytes = min(self._lookup_bytes + _LOOKUP_BYTES_PER_TICK, _LOOKUP_BYTES_MAX)

    def admit(
        self,
        backend: Backend,
        kind: int,
        payloads: list[bytes],
        changes: int | None,
        done: DoneEach,
    ) -> DoneEach:
        """Admit requests, and return the callback to use in place of `done`.

        Raises:
            SpaceExceeded: this member, or a quorum, has no disk space for them.
        """
        if self.quorum_bytes is not None and not self._quorum_admits([(kind, payloads)]):
            raise SpaceExceeded
        if kind == _SIMPLE_PUT:
            changes = len(payloads)
        if changes is not None:
            size = sum(map(len, payloads))
            if self._take_spare(backend, size, changes):
                if size <= SMALL_REQUEST_BYTES or max(map(len, payloads)) <= SMALL_REQUEST_BYTES:
                    return done
                return self._holding(
                    Demand(_SIMPLE_PUT, payloads), done
                )  # tracks the value's length
        demand = Demand(kind, payloads)
        if not self._is_admitted(backend, demand):
            if kind == OperationKind.LEASE_CHECKPOINT:  # periodic, so leadership would circle
                raise SpaceExceeded
            raise self._refusal(backend)
        return self._holding(demand, done)

    def quorum_admits_forwarded(self, batch: bytes) -> bool:
        """Whether a quorum has space for a forwarded batch."""
        if self.quorum_bytes is None:
            return True
        [(_, operations, _)] = decode_entry(encode_entry([batch]))
        return self._quorum_admits(operations)

    def admit_forwarded(self, backend: Backend, batch: bytes) -> bool:
        """Whether this leader has space for a forwarded batch; it counts until `release`."""
        if self._is_ample is None:
            needed = _DELETE_OF_ALL_FACTOR * backend.live_bytes + AMPLE_BYTES
            self._is_ample = backend.spare_bytes >= needed
        if self._is_ample:
            return True
        [(batch_id, operations, _)] = decode_entry(encode_entry([batch]))
        held = self._forwarded.setdefault(batch_id, [])
        for kind, payloads in operations:
            demand = Demand(kind, payloads)
            if not self._is_admitted(backend, demand):
                self.release(batch_id)
                if not backend.has_space(0, 1, 0):
                    self._transfer_leadership()  # the sender admitted it, so has more space
                return False
            self._hold(demand, 1)
            held.append(demand)
        return True

    def release(self, batch_id: BatchId) -> None:
        """Stop counting a forwarded batch, which has been applied or refused."""
        if batch_id in self._forwarded:
            for demand in self._forwarded.pop(batch_id):
                self._hold(demand, -1)

    def release_forwarded(self) -> None:
        """Stop counting all forwarded batches, which may be lost after a leader change."""
        for batch_id in list(self._forwarded):
            self.release(batch_id)

    def is_overcommitted(self, backend: Backend) -> bool:
        """Whether the admitted requests no longer fit, because other writes took their space."""
        return self._held_size > 0 and not backend.has_space(
            self._held_size,
            self._held_changes,
            self._held_deletes,
            frees_space=not self._held_adding,
        )

    def _quorum_admits(self, operations: Sequence[tuple[int, list[bytes]]]) -> bool:
        left = self.quorum_bytes
        assert left is not None
        for kind, payloads in operations:
            left -= sum(map(len, payloads))
            if left < 0 and adds_data(kind, payloads):
                if self._is_log_due():
                    logger.warning(
                        "a request was refused: too few members have disk space for it."
                        " Free space on the followers, or delete keys and compact"
                    )
                return False
        self.quorum_bytes = left
        return True

    def _is_admitted(self, backend: Backend, demand: Demand) -> bool:
        if demand.compacts and demand.changes == 1:
            return True  # the only remedy once tombstones have used up the reserve for deletes
        counts_deletes = demand.deletes_many and (
            _DELETE_OF_ALL_FACTOR * backend.live_bytes > backend.spare_bytes
        )
        if counts_deletes or demand.kept_values:
            self._look_up(backend, demand, counts_deletes=counts_deletes)
        elif self._take_spare(backend, demand.size, demand.changes):
            return True
        return backend.has_space(
            self._held_size + demand.size,
            self._held_changes + demand.changes,
            self._held_deletes + demand.deletes,
            frees_space=not demand.adds_data,
        )

    def _take_spare(self, backend: Backend, size: int, changes: int) -> bool:
        cost = _BYTES_PER_BYTE * size + _BYTES_PER_CHANGE * changes
        if cost >= self._spare_bytes:
            # Small requests that are admitted but not applied are not tracked. However many there
            # are, a transaction copies each page at most once.
            taken = backend.live_bytes + _BYTES_PER_BYTE * self._held_size
            self._spare_bytes = backend.spare_bytes - taken
            if cost >= self._spare_bytes:
                return False
        self._spare_bytes -= cost
        return True

    def _look_up(self, backend: Backend, demand: Demand, *, counts_deletes: bool) -> None:
        """Size `demand` by reading the keyspace, or assume the worst case if over budget."""
        txn = backend.peek()
        try:
            pending_bytes = max(self._held_longest, default=0)
            if not self._reads_all(demand.look_up_kept_values(txn, pending_bytes)):
                demand.assume_longest_values(self._request_bytes_max)
            if counts_deletes and not self._reads_all(demand.look_up_deletes(txn)):
                demand.assume_all_deleted(txn, backend.head_bytes)
        finally:
            txn.close()

    def _reads_all(self, steps: Iterator[int]) -> bool:
        for size in steps:
            if self._lookup_bytes <= 0:
                return False
            self._lookup_bytes -= size
        return True

    def _holding(self, demand: Demand, done: DoneEach) -> DoneEach:
        """Count `demand` as pending until the first of its outcomes is known."""
        is_held = True
        self._hold(demand, 1)

        def released(first: int, outcomes: Sequence[Outcome]) -> None:
            nonlocal is_held
            if is_held:
                is_held = False
                self._hold(demand, -1)
            done(first, outcomes)

        return released

    def _hold(self, demand: Demand, sign: int) -> None:
        self._held_size += sign * demand.size
        self._held_changes += sign * demand.changes
        self._held_deletes += sign * demand.deletes
        self._held_adding += sign * demand.adds_data
        if demand.longest > SMALL_REQUEST_BYTES:
            count = self._held_longest.pop(demand.longest, 0) + sign
            if count:
                self._held_longest[demand.longest] = count

    def _is_log_due(self) -> bool:
        now = self._clock.monotonic()
        if now < self._log_not_before:
            return False
        self._log_not_before = now + _LOG_INTERVAL_S
        return True

    def _refusal(self, backend: Backend) -> SpaceExceeded:
        now = self._clock.monotonic()
        if self._is_log_due():
            logger.warning(
                "a request was refused for lack of disk space: free some,"
                " or delete keys in smaller ranges and compact",
                extra={"spare_bytes": backend.spare_bytes},
            )
        if now >= self._transfer_not_before and not backend.has_space(0, 1, 0):
            self._transfer_not_before = now + _TRANSFER_INTERVAL_S
            self._transfer_leadership()
        return SpaceExceeded()


class EntryReservations:
    """Reserves disk space for the entries that a leader has appended but not yet applied."""

    def __init__(self, wal: WriteAheadLog) -> None:
        self._wal = wal
        self._proposed: deque[tuple[LogIndex, int, int]] = deque()
        """The index, size and operation count of each entry. `reserve` drops the applied ones."""
        self._bytes = self._operations = 0
        """The totals of `_proposed`."""

    def reserve(self, machine: StateMachine, entry: bytes) -> int:
        """Reserve space to log `entry` and to apply it after the entries before it.

        Returns the number of operations in `entry`.

        Raises:
            StorageFull: the disk has no space for it.
        """
        proposed, applied = self._proposed, machine.applied.index
        while proposed and proposed[0][0] <= applied:
            _, size, operations = proposed.popleft()
            self._bytes -= size
            self._operations -= operations
        operations = count_operations(entry)
        changes = self._operations + operations
        if self._wal.is_full:
            self._wal.require_space(len(entry))
        size, backend = self._bytes + len(entry), machine.backend
        try:
            backend.reserve(size, changes + _SPARE_CHANGES)
        except StorageFull:
            # Admission refuses puts first. Deletes and compactions must still get through, and a
            # checkpoint may be about to release space.
            if not backend.has_space(size, changes, 0, frees_space=True):
                if size > _LAST_RESORT_BYTES:
                    raise
                backend.reserve(size, changes, may_use_reserve=True)
        return operations

    def add(self, index: LogIndex, size: int, operations: int) -> None:
        """Record an entry that was appended after `reserve`."""
        self._proposed.append((index, size, operations))
        self._bytes += size
        self._operations += operations

    def clear(self) -> None:
        """Forget all entries, after a leader change."""
        self._proposed.clear()
        self._bytes = self._operations = 0


def adds_data(kind: int, payloads: list[bytes]) -> bool:
    """Whether any of these requests may put a key or grant a lease."""
    return Demand(kind, payloads).adds_data
