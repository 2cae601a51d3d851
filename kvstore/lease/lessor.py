"""One member's view of the cluster's leases."""

from collections.abc import Iterator
from math import ceil
from typing import NamedTuple

from kvstore.backend.backend import Reader, WriteTxn
from kvstore.base.errors import LeaseExists, LeaseNotFound, LeaseTtlTooLarge, NotPrimaryLessor
from kvstore.base.ids import LeaseId
from kvstore.lease import checkpoints, lease_keys
from kvstore.lease.checkpointer import Checkpointer, Renewed
from kvstore.lease.checkpoints import NO_MARK, Checkpoint, LeaseClock
from kvstore.lease.expiry_queue import ExpiryQueue
from kvstore.lease.standby import MARKER, MARKER_TTL_S

TTL_MAX_S = 9_000_000_000
EXPIRIES_PER_S_MAX = 1000
EXPIRY_RETRY_S = 3.0
_ON_TIME_S_MAX = 5.0
"""A new leader restarts a lease that was idle for at most this long, and half of its TTL."""


class TimeToLive(NamedTuple):
    """The remaining and the granted TTL of a lease."""

    remaining_s: int
    """Whole seconds, rounded down."""
    granted_s: int


def minimum_ttl_s(election_timeout_s: float) -> int:
    """Return the shortest allowed TTL: a lease must outlast a leader election."""
    return ceil(1.5 * election_timeout_s)


class Lessor:
    """The replicated set of leases and, while this member is the leader, their deadlines.

    Invariants: the leases in memory equal the tree `LEASES` as the apply transaction sees it.
    Deadlines exist only between `promote` and `demote`, one for each lease that is not in `_fresh`.
    A lease is never renewed once its deadline has passed or `expired` has returned it.
    """

    def __init__(self) -> None:
        self._granted: dict[LeaseId, int] = {}
        self._marks: dict[LeaseId, int] = {}
        self.clock = LeaseClock(0, 0, 0)
        self._deadlines: ExpiryQueue | None = None
        self.checkpointer: Checkpointer | None = None
        """Exists while the deadlines do."""
        self._fresh: list[LeaseId] = []
        self._expiring: set[LeaseId] = set()
        self._waiting: dict[LeaseId, list[Renewed]] = {}
        self._revoked_waiters: list[Renewed] = []
        self._allowance = 0.0
        self._allowance_at = 0.0
        self.is_standby = False
        """Whether this cluster follows another one, so that no lease expires."""
        self._needs_restart = False

    @classmethod
    def load(cls, txn: Reader) -> "Lessor":
        """Return the leases stored in the backend, without deadlines."""
        lessor = cls()
        lessor._granted = dict(lease_keys.stored_leases(txn))
        lessor.clock = checkpoints.load_clock(txn)
        lessor._marks = dict(lease_keys.stored_marks(txn, lessor.clock.first_valid_index))
        lessor.is_standby = lessor._granted.get(MARKER) == MARKER_TTL_S
        return lessor

    # --- replicated state: changed by apply, identically on every member

    def exists(self, lease_id: LeaseId) -> bool:
        """Whether the lease was granted and is not revoked yet."""
        return lease_id in self._granted

    def granted_ttl_s(self, lease_id: LeaseId) -> int:
        """Return the lease's granted TTL; raise KeyError if the lease is unknown."""
        return self._granted[lease_id]

    def grant(self, txn: WriteTxn, lease_id: LeaseId, ttl_s: int, index: int = 0) -> None:
        """Add a lease. The proposer has chosen the ID and raised the TTL to the minimum.

        `index` is that of the entry, or 0 if the cluster version allows no checkpoints.

        Raises:
            LeaseExists: the ID is in use.
            LeaseNotFound: the ID is 0, which means "no lease".
            LeaseTtlTooLarge: the TTL is above 9,000,000,000 s.
        """
        if lease_id == 0:
            raise LeaseNotFound
        if ttl_s > TTL_MAX_S:
            raise LeaseTtlTooLarge
        if lease_id in self._granted:
            raise LeaseExists
        if index:
            lease_keys.store_with_mark(txn, lease_id, ttl_s, index, NO_MARK)
        else:
            lease_keys.store_lease(txn, lease_id, ttl_s)
        self._granted[lease_id] = ttl_s
        if self._deadlines is not None:
            self._fresh.append(lease_id)

    def keys(self, txn: Reader, lease_id: LeaseId) -> list[bytes]:
        """Return the keys attached to the lease in `txn`, sorted."""
        return lease_keys.held_keys(txn, lease_id)

    def key_slices(self, txn: Reader, lease_id: LeaseId) -> Iterator[list[bytes]]:
        """Yield the attached keys in slices; the caller may detach them in between."""
        return lease_keys.held_key_slices(txn, lease_id)

    def attach(self, txn: WriteTxn, lease_id: LeaseId, key: bytes) -> None:
        """Attach `key`, which must not have a lease, to the lease."""
        assert lease_id in self._granted
        lease_keys.attach(txn, lease_id, key)

    def detach(self, txn: WriteTxn, lease_id: LeaseId, key: bytes) -> None:
        """Detach `key` from the lease."""
        lease_keys.detach(txn, lease_id, key)

    def detach_all(self, txn: WriteTxn, keys: list[tuple[bytes, int]]) -> None:
        """Detach each key from the lease that it is paired with, unless that is 0."""
        lease_keys.detach_all(txn, keys)

    def revoke(self, txn: WriteTxn, lease_id: LeaseId) -> None:
        """Remove a lease whose keys have been deleted; `settle` completes pending renewals.

        Raises:
            LeaseNotFound: the lease does not exist.
        """
        if lease_id not in self._granted:
            raise LeaseNotFound
        assert not lease_keys.held_keys(txn, lease_id), "keys are deleted, and so detached, first"
        lease_keys.remove_lease(txn, lease_id)
        del self._granted[lease_id]
        self._marks.pop(lease_id, None)
        if self.is_standby and lease_id == MARKER:
            self.is_standby, self._needs_restart = False, True
        if self._deadlines is not None:
            self._deadlines.discard(lease_id)
        self._expiring.discard(lease_id)
        self._revoked_waiters.extend(self._waiting.pop(lease_id, ()))
        if self.checkpointer is not None:
            self._revoked_waiters.extend(self.checkpointer.discard(lease_id))

    def apply_checkpoint(self, txn: WriteTxn, checkpoint: Checkpoint, index: int) -> None:
        """Apply the checkpoint in the entry at `index`."""
        if checkpoint.time_ms >= self.clock.time_ms:
            first_valid_index = self.clock.first_valid_index
            self.clock = LeaseClock(checkpoint.time_ms, checkpoint.unix_ms, first_valid_index)
            checkpoints.store_clock(txn, self.clock)
        for lease_id, mark in checkpoint.marks:
            if lease_id not in self._granted:
                continue
            if mark == NO_MARK:
                self._marks.pop(lease_id, None)
            elif lease_keys.written_at(txn, lease_id) > checkpoint.applied_index:
                continue  # the ID may have been revoked and granted again
            else:
                self._marks[lease_id] = mark
                if self.checkpointer is not None:
                    self.checkpointer.marked(lease_id)
            lease_keys.store_with_mark(txn, lease_id, self._granted[lease_id], index, mark)

    def void_marks(self, txn: WriteTxn, index: int) -> None:
        """Give all leases their full TTL under the next leader; see `checkpoints.void_marks`."""
        checkpoints.void_marks(txn, index)
        self.clock = checkpoints.load_clock(txn)
        self._marks = {}

    # --- deadlines: on the leader only

    @property
    def is_primary(self) -> bool:
        """Whether this lessor tracks deadlines."""
        return self._deadlines is not None

    def promote(
        self, now: float, extension_s: float, *, is_lone: bool = False, closed_ms: int = 0
    ) -> None:
        """Become primary, after all entries of earlier terms have been applied.

        Each lease gets the time that it has left, plus `extension_s`: an election timeout, which
        gives clients time to find the new leader. A lone embedded node marks every lease at once,
        so that it can count the time for which it was closed.
        """
        self._forget_deadlines()
        self._needs_restart = False
        time_ms = self.clock.time_ms + closed_ms
        checkpointer = Checkpointer(now, time_ms, self._marks, is_lone=is_lone)
        deadlines: dict[LeaseId, float] = {}
        for lease_id, ttl_s in self._granted.items():
            if lease_id not in self._marks:
                checkpointer.add(lease_id, now)
            idle_s = max(time_ms - self._marks.get(lease_id, time_ms), 0) / 1000
            if closed_ms:
                deadlines[lease_id] = now + ttl_s - idle_s
            elif idle_s <= min(ttl_s / 2, _ON_TIME_S_MAX):
                deadlines[lease_id] = now + ttl_s + extension_s
            else:
                deadlines[lease_id] = now + max(ttl_s - idle_s, 0.0) + extension_s
        self._deadlines, self.checkpointer = ExpiryQueue(deadlines), checkpointer
        self._allowance = float(EXPIRIES_PER_S_MAX)
        self._allowance_at = now

    def demote(self) -> None:
        """Stop being primary: drop all deadlines, and fail renewals that wait for a revoke."""
        self._forget_deadlines()

    def settle(self, now: float) -> None:
        """Catch up after an apply transaction that may have granted or revoked leases.

        Starts the deadlines of new leases, and notifies pending renewals of revoked ones.
        """
        if self._deadlines is None or self.checkpointer is None:
            return
        if self._needs_restart:  # the holders have been renewing their leases at the other cluster
            self._needs_restart = False
            for lease_id in self._deadlines.by_deadline():
                self._deadlines.set(lease_id, now + self._granted[lease_id])
                self.checkpointer.add(lease_id, now)
        if self._revoked_waiters:
            self._notify_revoked()
        for lease_id in self._fresh:
            ttl_s = self._granted.get(lease_id)
            if ttl_s is not None and lease_id not in self._deadlines:
                self._deadlines.add(lease_id, now + ttl_s)
                self.checkpointer.add(lease_id, now)
        self._fresh.clear()

    def renew(self, lease_id: LeaseId, now: float, done: Renewed) -> None:
        """Restart the lease's TTL, and report the result to `done`.

        An expired lease is not revived: `done` is called once its revoke is applied. The caller
        must have confirmed its leadership after the request arrived.
        """
        deadlines, checkpointer = self._deadlines, self.checkpointer
        if deadlines is None or checkpointer is None:
            done(NotPrimaryLessor())
            return
        self.settle(now)
        ttl_s = self._granted.get(lease_id)
        if ttl_s is None:
            done(0)
        elif self._is_over(deadlines, lease_id, now):
            self._waiting.setdefault(lease_id, []).append(done)
        else:
            deadlines.set(lease_id, now + ttl_s)
            checkpointer.renew(lease_id, ttl_s, now, done)

    def time_to_live(self, lease_id: LeaseId, now: float) -> TimeToLive | None:
        """Return the lease's remaining time, or None if it does not exist.

        An expired lease has no time left, but exists until it is revoked: a new leader extends it.

        Raises:
            NotPrimaryLessor: this lessor does not track deadlines.
        """
        deadlines = self._deadlines
        if deadlines is None:
            raise NotPrimaryLessor
        self.settle(now)
        if lease_id not in self._granted:
            return None
        if self.is_standby:
            return TimeToLive(self._granted[lease_id], self._granted[lease_id])
        is_over = self._is_over(deadlines, lease_id, now)
        remaining_s = 0 if is_over else int(deadlines.deadline(lease_id) - now)
        return TimeToLive(remaining_s, self._granted[lease_id])

    def leases(self) -> list[LeaseId]:
        """Return every lease, ordered by deadline on the leader and by ID elsewhere."""
        if self._deadlines is None:
            return sorted(self._granted)
        fresh = [lease for lease in self._fresh if lease in self._granted]
        return list(dict.fromkeys(self._deadlines.by_deadline() + fresh))

    def has_expired(self, now: float) -> bool:
        """Whether any lease has expired. If so, confirm leadership and then call `expired`."""
        if self._deadlines is None or self.is_standby:
            return False
        self.settle(now)
        return self._deadlines.has_due(now)

    def expired(self, now: float, count_max: int) -> list[LeaseId]:
        """Return the leases to revoke now: at most `count_max`, and at most 1,000 per second.

        Call it only after confirming leadership following `has_expired` (etcd #15247): a deposed
        leader must not revoke leases that its successor has renewed. Each lease is returned again
        every 3 s until its revoke is applied.
        """
        if self._deadlines is None or self.is_standby:
            return []
        self.settle(now)
        refill = max(0.0, now - self._allowance_at) * EXPIRIES_PER_S_MAX
        self._allowance = min(float(EXPIRIES_PER_S_MAX), self._allowance + refill)
        self._allowance_at = now
        lease_ids = self._deadlines.due(
            now, min(count_max, int(self._allowance)), retry_after_s=EXPIRY_RETRY_S
        )
        self._allowance -= len(lease_ids)
        self._expiring.update(lease_ids)
        return lease_ids

    def _is_over(self, deadlines: ExpiryQueue, lease_id: LeaseId, now: float) -> bool:
        if self.is_standby:
            return False
        return lease_id in self._expiring or deadlines.deadline(lease_id) <= now

    def _notify_revoked(self) -> None:
        gone, self._revoked_waiters = self._revoked_waiters, []
        for done in gone:
            done(0)

    def _forget_deadlines(self) -> None:
        self._notify_revoked()
        self._deadlines = None
        self._fresh.clear()
        self._expiring.clear()
        waiting, self._waiting = self._waiting, {}
        renewals = [] if self.checkpointer is None else self.checkpointer.close()
        self.checkpointer = None
        for callbacks in [renewals, *waiting.values()]:
            for done in callbacks:
                done(NotPrimaryLessor())
