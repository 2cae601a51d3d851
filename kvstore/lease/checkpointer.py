"""Decides what one leader logs about the passing of time; see docs/internals/leases.md."""

from collections.abc import Callable, Mapping
from itertools import islice
from math import ceil
from typing import Final

from kvstore.base.errors import NotPrimaryLessor
from kvstore.base.ids import LeaseId
from kvstore.lease.checkpoints import NO_MARK, Checkpoint
from kvstore.lease.expiry_queue import ExpiryQueue

MARKS_MAX: Final = 256
"""Per checkpoint, so that it is applied in one step."""
_UNRENEWED_S: Final = 1.0
"""A lease that this leader has never renewed is marked after this long."""
_LATE_SHARE: Final = 0.6
"""Any other is marked after this share of its TTL. Clients renew after a third or a half."""
_PAUSE_S: Final = 0.25
_INTERVAL_S_MIN: Final = 1.0
_INTERVAL_S_MAX: Final = 60.0
_INTERVAL_SHARE: Final = 0.05
"""The time is logged at this share of the newest mark's age, so an idle cluster writes little."""

Renewed = Callable[[int | NotPrimaryLessor], None]
"""Called once, with the renewed TTL in seconds, 0 if the lease is gone, or an error."""


class _Removal:
    """The renewals that wait until a lease's mark is removed."""

    __slots__ = ("left_s", "ttl_s", "waiting")

    def __init__(self, ttl_s: int, left_s: int) -> None:
        self.ttl_s = ttl_s
        self.left_s = left_s
        """What every later leader grants, even if the mark stays."""
        self.waiting: list[Renewed] = []


class Checkpointer:
    """Builds the checkpoints of one term, one at a time.

    Invariants: `_marks` has every mark that is stored or may yet be. No checkpoint advances the
    time without removing the marks of all leases that have been renewed.
    """

    def __init__(
        self, now: float, time_ms: int, marks: Mapping[LeaseId, int], *, is_lone: bool
    ) -> None:
        """`time_ms` is the lease time at `now`, and `marks` are the stored ones."""
        self._began = self._marked_at = self._time_due = self._not_before = now
        self._began_ms = self._proposed_ms = time_ms
        self._is_lone = is_lone
        self._marks = dict(marks)
        self._renewed_at: dict[LeaseId, float] = {}
        self._unmarked = ExpiryQueue()
        self._removals: dict[LeaseId, _Removal] = {}
        self._is_failing = False
        self._former_ms = time_ms
        self._new_marks: list[LeaseId] = []
        """With `_former_ms`, what undoes the last checkpoint."""

    def add(self, lease_id: LeaseId, now: float) -> None:
        """Track a lease without a stored mark, whose TTL began at `now` at the latest."""
        self._renewed_at[lease_id] = now
        self._mark_after(lease_id, _UNRENEWED_S)

    def discard(self, lease_id: LeaseId) -> list[Renewed]:
        """Forget a revoked lease, and return the renewals that wait for it."""
        self._marks.pop(lease_id, None)
        self._renewed_at.pop(lease_id, None)
        self._unmarked.discard(lease_id)
        removal = self._removals.pop(lease_id, None)
        return [] if removal is None else removal.waiting

    def close(self) -> list[Renewed]:
        """Return all renewals that wait, at the end of the term."""
        removals, self._removals = self._removals, {}
        return [done for removal in removals.values() for done in removal.waiting]

    def renew(self, lease_id: LeaseId, ttl_s: int, now: float, done: Renewed) -> None:
        """Record a renewal, and call `done` once no later leader can cut it short."""
        self._renewed_at[lease_id] = now
        mark = self._marks.get(lease_id)
        if mark is None:
            self._mark_after(lease_id, _LATE_SHARE * ttl_s)
            done(ttl_s)
            return
        self._unmarked.discard(lease_id)
        if lease_id not in self._removals:
            left_s = ttl_s + min(mark - self._proposed_ms, 0) // 1000
            self._removals[lease_id] = _Removal(ttl_s, left_s)
        if self._is_lone:  # once it is closed, all time since the last checkpoint counts
            idle_s = (self._began_ms - mark) / 1000 + now - self._began
            self._removals[lease_id].left_s = ttl_s - ceil(idle_s)
        self._removals[lease_id].waiting.append(done)

    def is_due(self, now: float) -> bool:
        """Whether there is something to log. If so, confirm leadership and then call `take`."""
        if now < self._not_before:
            return bool(self._removals) and not self._is_failing
        is_time_due = bool(self._marks) and now >= self._time_due
        return is_time_due or bool(self._removals) or self._unmarked.has_due(now)

    def take(self, now: float, applied_index: int, unix_ms: int) -> Checkpoint:
        """Return the next checkpoint. `now` is from before leadership was confirmed."""
        self._former_ms, self._new_marks = self._proposed_ms, []
        marks = [(lease_id, NO_MARK) for lease_id in islice(self._removals, MARKS_MAX)]
        if len(marks) < len(self._removals):
            return Checkpoint(applied_index, 0, 0, marks)
        for lease_id in self._unmarked.due(now, MARKS_MAX - len(marks), retry_after_s=_PAUSE_S):
            mark = self._began_ms + ceil(1000 * (self._renewed_at[lease_id] - self._began))
            if lease_id not in self._marks:
                self._new_marks.append(lease_id)
            self._marks[lease_id] = mark
            marks.append((lease_id, mark))
            self._marked_at = now
        if len(marks) < MARKS_MAX and not self._is_lone:
            self._not_before = now + _PAUSE_S
        interval_s = _INTERVAL_SHARE * (now - self._marked_at)
        self._time_due = now + min(max(interval_s, _INTERVAL_S_MIN), _INTERVAL_S_MAX)
        self._proposed_ms = self._began_ms + int(1000 * (now - self._began))
        return Checkpoint(applied_index, self._proposed_ms, unix_ms, marks)

    def marked(self, lease_id: LeaseId) -> None:
        """Stop proposing a mark, which is stored now."""
        self._unmarked.discard(lease_id)

    def applied(self, checkpoint: Checkpoint) -> None:
        """Acknowledge the renewals that have waited for the last checkpoint."""
        self._is_failing = False
        for lease_id, mark in checkpoint.marks:
            if mark == NO_MARK and lease_id in self._removals:
                removal = self._removals.pop(lease_id)
                del self._marks[lease_id]
                self._mark_after(lease_id, _LATE_SHARE * removal.ttl_s)
                for done in removal.waiting:
                    done(removal.ttl_s)

    def refused(self) -> None:
        """Undo the last checkpoint, which is in no log. Call `failed` next."""
        self._proposed_ms = self._former_ms
        for lease_id in self._new_marks:
            if lease_id not in self._removals:
                self._marks.pop(lease_id, None)

    def failed(self, now: float) -> None:
        """Handle a checkpoint that was refused, or may still be applied.

        Renewals must work on a full disk, so they get the shorter TTL that needs no entry.
        """
        self._is_failing = True
        self._not_before = now + _PAUSE_S
        for removal in list(self._removals.values()):
            waiting, removal.waiting = removal.waiting, []
            for done in waiting:
                done(removal.left_s if removal.left_s > 0 else NotPrimaryLessor())

    def _mark_after(self, lease_id: LeaseId, idle_s: float) -> None:
        idle_s = 0.0 if self._is_lone else min(idle_s, _INTERVAL_S_MAX)
        self._unmarked.set(lease_id, self._renewed_at[lease_id] + idle_s)
