"""A priority queue of lease deadlines, in which a renewal is one dictionary update."""

from collections.abc import Mapping
from heapq import heapify, heappop, heappush

from kvstore.base.ids import LeaseId

_STALE_MIN = 64


class ExpiryQueue:
    """The deadline of each lease, and a heap of the times at which to check it next.

    Invariant: every lease has a heap entry at or before the time it is next due. A renewal only
    moves the deadline; the entry is corrected when it reaches the top. Entries of removed leases
    are dropped when they reach the top, or all together when they outnumber the live ones.
    """

    def __init__(self, deadlines: Mapping[LeaseId, float] | None = None) -> None:
        self._deadlines: dict[LeaseId, float] = dict(deadlines or {})
        self._heap: list[tuple[float, LeaseId]] = []
        self._retries: dict[LeaseId, float] = {}
        self._rebuild()

    def __contains__(self, lease_id: LeaseId) -> bool:
        """Whether the lease has a deadline."""
        return lease_id in self._deadlines

    def __len__(self) -> int:
        """Return the number of leases."""
        return len(self._deadlines)

    def deadline(self, lease_id: LeaseId) -> float:
        """Return the lease's deadline; raise KeyError if the lease is unknown."""
        return self._deadlines[lease_id]

    def by_deadline(self) -> list[LeaseId]:
        """Return the leases, earliest deadline first."""
        return sorted(self._deadlines, key=self._deadlines.__getitem__)

    def add(self, lease_id: LeaseId, deadline: float) -> None:
        """Add a lease that is not in the queue."""
        assert lease_id not in self._deadlines
        self._deadlines[lease_id] = deadline
        heappush(self._heap, (deadline, lease_id))
        if len(self._heap) > 2 * len(self._deadlines) + _STALE_MIN:
            self._rebuild()

    def set(self, lease_id: LeaseId, deadline: float) -> None:
        """Add a lease, or move its deadline."""
        current = self._deadlines.get(lease_id)
        if current is not None and current <= deadline:
            self._deadlines[lease_id] = deadline
        else:
            self.discard(lease_id)
            self.add(lease_id, deadline)

    def discard(self, lease_id: LeaseId) -> None:
        """Remove a lease if it is present."""
        self._deadlines.pop(lease_id, None)
        self._retries.pop(lease_id, None)

    def has_due(self, now: float) -> bool:
        """Whether `due` would return anything."""
        self._surface(now)
        return bool(self._heap) and self._heap[0][0] <= now

    def due(self, now: float, count_max: int, *, retry_after_s: float) -> list[LeaseId]:
        """Return up to `count_max` leases past their deadlines, the most overdue first.

        A lease is returned again every `retry_after_s` until it is discarded.
        """
        lease_ids: list[LeaseId] = []
        while len(lease_ids) < count_max and self.has_due(now):
            lease_id = self._heap[0][1]
            lease_ids.append(lease_id)
            self._retries[lease_id] = now + retry_after_s
            self._surface(now)
        return lease_ids

    def _surface(self, now: float) -> None:
        """Drop or correct stale entries until the top of the heap is valid or not yet due."""
        heap = self._heap
        while heap and heap[0][0] <= now:
            entry, lease_id = heap[0]
            deadline = self._deadlines.get(lease_id)
            if deadline is None:
                heappop(heap)
                continue
            due = max(deadline, self._retries.get(lease_id, deadline))
            if due == entry:
                return
            heappop(heap)
            # An entry later than `due` is left over from an earlier lease with the same ID.
            if due > entry:
                heappush(heap, (due, lease_id))

    def _rebuild(self) -> None:
        retries = self._retries
        self._heap = [
            (max(deadline, retries.get(lease_id, deadline)), lease_id)
            for lease_id, deadline in self._deadlines.items()
        ]
        heapify(self._heap)
