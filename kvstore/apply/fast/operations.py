"""Applies runs of simple puts and plans in a `WriteBatch`.

This path never reports a permission error or an alarm. It takes a request only if the slow path
would certainly permit it, and if it writes under no cap. It leaves all others to the slow path.
"""

from collections.abc import Callable, Generator, Sequence
from typing import Final

from kvstore.apply.alarms import Alarms
from kvstore.apply.command import OperationKind
from kvstore.apply.fast.replies import PlanReplies
from kvstore.apply.fast.runs import Run
from kvstore.apply.operations import Operations
from kvstore.apply.prefix_caps import PrefixCaps
from kvstore.apply.receipts import CHANGED, UNCHANGED, Receipts
from kvstore.apply.reply import Outcome, PutReplies
from kvstore.apply.requests import split_simple_puts
from kvstore.apply.stopwatch import Stopwatch
from kvstore.auth import AuthStore, Identity
from kvstore.auth.permissions import UserPermissions
from kvstore.backend.backend import SLICE, Reader
from kvstore.base.errors import LeaseNotFound, RequestRefused
from kvstore.base.ids import LeaseId
from kvstore.lease.lease_keys import sampled_keys
from kvstore.mvcc.fast.batch import WriteBatch
from kvstore.mvcc.fast.plan import DELETE, READ, Plan, PlanResult, execute
from kvstore.mvcc.layout import SLICE_BYTES
from kvstore.wire.request_id import id_of

_LEASE_SAMPLES_MAX: Final = 8
"""A lease whose check takes more lookups is left to the slow path, which can yield."""

SlowPath = Callable[[Identity, int, bytes], Generator[None, None, Outcome]]
"""Applies one request, given its user, kind and payload."""


class FastOperations:
    """The batch write path of one apply transaction."""

    __slots__ = ("_alarms", "_auth", "_on", "_receipts")

    def __init__(self, on: Operations, alarms: Alarms, auth: AuthStore, receipts: Receipts) -> None:
        self._receipts = receipts
        self._on = on
        self._alarms = alarms
        self._auth = auth

    def apply(
        self, run: Run, slow_path: SlowPath, stopwatch: Stopwatch
    ) -> Generator[None, None, Sequence[Outcome]]:
        """Apply a run: in batches where possible, otherwise through `slow_path`."""
        # Puts and transactions change neither alarms nor roles, so one check holds for the run.
        try:
            granted = self._auth.restrictions(run.user)
            can_batch = not self._alarms.any_raised
        except RequestRefused:
            granted, can_batch = None, False
        if run.has_ids and not self._receipts.are_new(run.user.name, run.payloads):
            can_batch = False
        if can_batch and run.are_simple_puts:
            puts = split_simple_puts(run.requests)
            caps = self._on.caps
            can_batch = not (caps.by_prefix and any(caps.over(key) for key, _ in puts))
            if can_batch and (
                granted is None or all(granted.writable.holds(key) for key, _ in puts)
            ):
                put_replies = self._put_each(run, puts)
                stopwatch.finished(run.requests)
                return put_replies
        outcomes: list[Outcome] = []
        while len(outcomes) < len(run.requests):
            start = len(outcomes)
            results = self._execute(run.plans[start:], granted) if can_batch else []
            if not results:
                outcome = yield from slow_path(run.user, run.kind, run.payloads[start])
                outcomes.append(outcome)
                stopwatch.finished([run.requests[start]])
                continue
            if run.has_ids:
                self._add_receipts(run, start, results)
            stopwatch.finished(run.requests[start : start + len(results)])
            replies = PlanReplies(results, are_txns=run.kind == OperationKind.TXN)
            if len(results) == len(run.requests):
                return replies
            outcomes += replies if self._on.is_awaited else replies.without_bodies()
            if self._on.meter.is_full():
                yield
        return outcomes

    def _put_each(self, run: Run, puts: list[tuple[bytes, bytes]]) -> PutReplies:
        batch = self._on.writer.begin_batch()
        first = batch.revision + 1
        for key, value in puts:
            batch.put(key, value, 0)
            batch.end_request()
        self._store(batch)
        if run.has_ids:
            for index, payload in enumerate(run.payloads):
                if id_of(payload):
                    self._receipts.add(self._on.txn, payload, CHANGED, first + index, ())
        return PutReplies(range(first, batch.revision + 1))

    def _add_receipts(self, run: Run, start: int, results: list[PlanResult]) -> None:
        for index, result in enumerate(results):
            payload = run.payloads[start + index]
            if not id_of(payload):
                continue
            if result.is_refused:
                self._receipts.add_refusal(self._on.txn, payload, LeaseNotFound())
                continue
            trace = [int(result.succeeded)] if run.kind == OperationKind.TXN else []
            for number, step in enumerate(result.steps):
                if step.action == DELETE:
                    trace.append(int(result.found[number] is not None))
            status = CHANGED if result.writes else UNCHANGED
            self._receipts.add(self._on.txn, payload, status, result.revision, trace)

    def _execute(
        self, plans: list[Plan | None], granted: UserPermissions | None
    ) -> list[PlanResult]:
        """Execute the leading plans in one batch.

        Stop at a request for the slow path, after a slice of work, or when the read budget for
        responses is used up.
        """
        on = self._on
        batch = on.writer.begin_batch()
        has_lease = on.lessor.exists
        results = []
        leases: set[LeaseId] = set()
        steps = read_bytes = 0
        for plan in plans:
            work = steps + _LEASE_SAMPLES_MAX * len(leases)
            is_slice_full = work >= SLICE or batch.loaded_bytes >= SLICE_BYTES
            if plan is None or is_slice_full or read_bytes >= on.spare_read_bytes:
                break
            if granted is not None and not _is_permitted(plan, granted, on.txn, leases):
                break
            if on.caps.by_prefix and _is_capped(plan, on.caps):
                break
            result = execute(plan, batch, has_lease)
            results.append(result)
            steps += plan.longest
            read_bytes += result.read_bytes
        on.spare_read_bytes -= read_bytes
        on.meter.add(len(batch.log.records), batch.loaded_bytes)
        self._store(batch)
        return results

    def _store(self, batch: WriteBatch) -> None:
        on = self._on
        on.writer.store_batch(batch)
        for key, old_lease, lease in batch.lease_changes:
            on.move_lease(key, old_lease, lease)


def _is_capped(plan: Plan, caps: PrefixCaps) -> bool:
    return any(caps.over(step.key) for step in plan.steps + plan.otherwise if step.action != READ)


def _is_permitted(
    plan: Plan, granted: UserPermissions, stored: Reader, leases: set[LeaseId]
) -> bool:
    """Whether `Permits` would pass the plan for a user who is not root.

    A put with a lease needs permission on all keys of that lease. The batch attaches only keys
    that the user may write, so the `stored` ones decide. `leases` collects those that have passed.
    """
    for condition in plan.conditions:  # this also covers `reads_compared`
        if not granted.readable.holds(condition.key):
            return False
    for step in plan.steps + plan.otherwise:
        is_read = step.action == READ
        if not (is_read or granted.writable.holds(step.key)):
            return False
        if (is_read or step.wants_previous) and not granted.readable.holds(step.key):
            return False
        if step.lease and step.lease not in leases:
            if not _may_write_lease(step.lease, granted, stored):
                return False
            leases.add(step.lease)
    return True


def _may_write_lease(lease: LeaseId, granted: UserPermissions, stored: Reader) -> bool:
    for count, key in enumerate(sampled_keys(stored, lease, granted.writable.gap_from)):
        if count == _LEASE_SAMPLES_MAX or not granted.writable.holds(key):
            return False
    return True
