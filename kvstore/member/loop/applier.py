"""Applies committed entries in one write transaction, in time slices if that takes long."""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from kvstore.apply import ApplyResult, ApplyTxn, StateMachine
from kvstore.apply.command import BatchId, count_operations
from kvstore.apply.fast.short import ShortEntry, read_short, short_demand
from kvstore.apply.stopwatch import Charge, Stopwatch
from kvstore.backend.backend import Backend
from kvstore.base import fast_paths
from kvstore.base.clock import Clock
from kvstore.base.errors import CheckpointPending, StorageFull
from kvstore.base.ids import LogIndex
from kvstore.base.limits import MIB, Limits
from kvstore.member.interfaces import Scheduler
from kvstore.member.metrics import MemberMetrics
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.membership import decode_membership

logger = logging.getLogger(__name__)

_SHORT_OPERATIONS_MAX: Final = 1024
_SHORT_CHANGES_MAX: Final = 4096
_SHORT_BYTES_MAX: Final = 1 * MIB
"""Limits for applying entries without yielding to the event loop: a few milliseconds of work."""

_FULL_DISK_RETRY_S: Final = 1.0


class Applier:
    """Applies a member's committed entries.

    Invariant: at most one write transaction is open at a time.
    """

    def __init__(  # noqa: PLR0913
        self,
        limits: Limits,
        *,
        clock: Clock,
        scheduler: Scheduler,
        metrics: MemberMetrics,
        is_awaited: Callable[[BatchId], bool],
        charge: Charge,
        applied: Callable[[ApplyResult, Membership | None], None],
        ended: Callable[[], None],
    ) -> None:
        """Set the time limits and the callbacks.

        `applied` gets the result of every transaction. `ended` is also called if the transaction
        took more than one slice.
        """
        self.is_under_way = False
        """Whether a write transaction is open across loop iterations."""
        self.is_disk_full = False
        """Whether the last attempt to apply failed for lack of disk space."""
        self._slice_s = limits.slice_s
        self._slow_s = limits.slow_apply_s
        self._has_fast_paths = fast_paths.ARE_ON
        self._clock = clock
        self._scheduler = scheduler
        self._metrics = metrics
        self._is_awaited = is_awaited
        self._stopwatch = Stopwatch(clock.monotonic, charge)
        self._resumed_at = 0.0
        self._is_logged = False
        self._applied = applied
        self._ended = ended

    def begin(self, machine: StateMachine, entries: Sequence[Entry]) -> bool:
        """Start applying `entries`, which usually finishes before this returns.

        Returns False if a transaction is still open or the disk is full.
        """
        if self.is_under_way:
            return False
        size, operations = _measure(entries)
        is_small = operations <= _SHORT_OPERATIONS_MAX and size <= _SHORT_BYTES_MAX
        is_fast = is_small and self._has_fast_paths
        read = _read_short(entries) if is_fast else None
        try:
            # No reader runs during a single step, so it can share an LMDB transaction.
            txn = None if read is None else self._begin_short(machine, size, read)
            is_one_step = txn is not None
            if txn is None:
                txn = machine.begin_apply(size, operations, is_awaited=self._is_awaited)
        except StorageFull as problem:
            self._report_full_disk(problem)
            return False
        self.is_disk_full = self._is_logged = False
        self.is_under_way = True
        txn.stopwatch = self._stopwatch
        steps = self._steps(txn, entries, read or {})
        if is_one_step:
            for _ in steps:
                pass
            self.is_under_way = False
        else:
            self._run_slice(steps, machine.backend)
        return True

    def _begin_short(
        self, machine: StateMachine, size: int, read: Mapping[LogIndex, ShortEntry]
    ) -> ApplyTxn | None:
        """Begin a single-step transaction; None if it could take too much time or space."""
        demand = short_demand(machine.backend, list(read.values()), size)
        if demand is None:
            return None
        size, changes = demand
        if changes > _SHORT_CHANGES_MAX:
            return None
        try:
            return machine.begin_apply(size, changes, is_short=True, is_awaited=self._is_awaited)
        except StorageFull:
            return None

    def _run_slice(self, steps: Iterator[bool], backend: Backend) -> None:
        """Apply for one time slice, and schedule the rest for the next loop iteration."""
        self._resumed_at = self._clock.monotonic()
        self._stopwatch.resume(self._resumed_at)
        for is_last in steps:
            now = self._clock.monotonic()
            if not is_last and now < self._resumed_at + self._slice_s:
                continue
            self._stopwatch.pause(now)
            self._metrics.apply_s += now - self._resumed_at
            self._resumed_at = now
            # Reserve between slices too: LMDB spills dirty pages of a large transaction early.
            if not self._reserve_written(steps, backend):
                return
            if not is_last:
                self._scheduler.soon(lambda: self._next_slice(steps, backend))
                return
        self.is_under_way = False

    def _next_slice(self, steps: Iterator[bool], backend: Backend) -> None:
        self._run_slice(steps, backend)
        if not self.is_under_way:
            self._ended()

    def _reserve_written(self, steps: Iterator[bool], backend: Backend) -> bool:
        """Reserve space for the changes so far; on a full disk, schedule a retry."""
        try:
            backend.reserve_written()
        except StorageFull as problem:
            self._report_full_disk(problem)
            self._scheduler.later(_FULL_DISK_RETRY_S, lambda: self._retry(steps, backend))
            return False
        self.is_disk_full = self._is_logged = False
        return True

    def _retry(self, steps: Iterator[bool], backend: Backend) -> None:
        if self._reserve_written(steps, backend):
            self._next_slice(steps, backend)

    def _report_full_disk(self, problem: StorageFull) -> None:
        self.is_disk_full = True
        if not self._is_logged and not isinstance(problem, CheckpointPending):
            self._is_logged = True
            logger.error(
                "disk full: nothing is applied until space is free", extra={"why": str(problem)}
            )

    def _report_slow(self, entries: Sequence[Entry], seconds: float) -> None:
        """Log etcd's message. It is about a whole transaction."""
        self._metrics.slow_applies += 1
        size, operations = _measure(entries)
        logger.warning(
            "apply request took too long",
            extra={
                "took": f"{seconds * 1000:.3f}ms",
                "expected-duration": f"{self._slow_s * 1000:g}ms",
                "requests": operations,
                "request bytes": size,
                "index": entries[-1].index,
            },
        )

    def _steps(
        self, txn: ApplyTxn, entries: Sequence[Entry], read: Mapping[LogIndex, ShortEntry]
    ) -> Iterator[bool]:
        """Yield False between steps, and True once just before the commit."""
        membership = None
        clock, metrics = self._clock.monotonic, self._metrics
        metrics.apply_started_at = self._resumed_at = started = clock()
        earlier_s = metrics.apply_s
        for entry in entries:
            if entry.kind is EntryKind.COMMAND:
                for _ in txn.apply(entry.index, entry.term, entry.data, read.get(entry.index)):
                    yield False
            elif entry.kind is EntryKind.MEMBERSHIP:
                membership = decode_membership(entry.data)
                txn.set_membership(entry.data, membership.removed, len(membership.members))
                txn.skip(entry.index, entry.term)
            else:
                txn.apply_noop(entry.index, entry.term, entry.data)
        yield True
        committing = clock()
        applied = txn.commit()
        now = clock()
        requests_s = metrics.apply_s - earlier_s + committing - self._resumed_at
        metrics.apply_s += now - self._resumed_at
        self._stopwatch.settle((now - committing) / requests_s if requests_s > 0 else 0.0)
        metrics.backend_commit.observe(now - committing)
        metrics.apply.observe(now - started)
        if now - started > self._slow_s:
            self._report_slow(entries, now - started)
        metrics.counts.add(applied.counts)
        for ttl_s in applied.granted_ttls_s:
            metrics.lease_ttl.observe(ttl_s)
        self._applied(applied, membership)


def _read_short(entries: Sequence[Entry]) -> dict[LogIndex, ShortEntry] | None:
    """Decode the entries, keyed by index; None if any of them may take long to apply."""
    by_index = {}
    for entry in entries:
        if entry.kind is EntryKind.COMMAND:
            read = read_short(entry.data)
            if read is None:
                return None
            by_index[entry.index] = read
    return by_index


def _measure(entries: Sequence[Entry]) -> tuple[int, int]:
    """Return the total size and the number of operations of `entries`."""
    size = operations = 0
    for entry in entries:
        size += len(entry.data)
        if entry.kind is EntryKind.COMMAND:
            operations += count_operations(entry.data)
    return size, operations
