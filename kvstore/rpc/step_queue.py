"""Shares the event loop among the clients of multi-step requests (docs/internals/fairness.md).

A loop iteration runs about one turn of steps for each connection that has some, up to a bound for
all. So a client's large ranges slow each other down, but delay other clients' ranges, heartbeats,
writes and single-key reads no more than one range would.
"""

from functools import partial
from typing import Final

from kvstore.base.errors import TooManyRequests
from kvstore.base.fair_queue import FairQueue, Requester
from kvstore.base.limits import MIB
from kvstore.member import Member
from kvstore.rpc.call import StreamCall, UnaryCall
from kvstore.rpc.reader_slots import ReaderSlots
from kvstore.rpc.steps import Failed, Step, run_step

SLICES_PER_ITERATION: Final = 64
QUEUED_MAX: Final = 100_000
"""While this many steps are queued, a connection that has one of them gets no more."""
_READER_RETRY_S: Final = 0.05
_TURN_S: Final = 0.001
_SLICES_PER_TURN: Final = 16
"""A step costs its time, but at least this much for each slice: virtual time stands still."""
_BYTES_PER_TURN: Final = MIB
"""Responses cost extra, because they are framed and written after their step."""


class StepQueue:
    """Queues the steps that are ready to run, and those waiting for an LMDB reader slot."""

    def __init__(self, member: Member) -> None:
        self.iteration = 0
        """Incremented after each loop iteration in which a step ran or was queued."""
        self.readers = ReaderSlots(member.keyspace)
        self._scheduler = member.scheduler
        self._metrics = member.metrics
        self._monotonic = member.clock.monotonic
        self._slice_s = member.config.limits.slice_s
        self._ready: FairQueue[tuple[Step, Failed]] = FairQueue()
        self._without_reader: FairQueue[tuple[Step, Failed]] = FairQueue()
        self._slices = 0
        self._deadline = 0.0
        self._spent: dict[Requester, float] = {}
        """The turns that each connection has used in this iteration."""
        self._spent_by_all = 0.0
        self._allowance = 1.0
        """The turns that each may use in this iteration."""
        self._waiting_since: float | None = None
        """When the last iteration left steps in the queue, if it did."""
        self._is_scheduled = False
        self._is_retry_scheduled = False

    @property
    def has_time(self) -> bool:
        """Whether this loop iteration has budget left for another step."""
        return self._slices == 0 or (
            self._slices < SLICES_PER_ITERATION and self._monotonic() < self._deadline
        )

    def has_time_for(self, requester: Requester) -> bool:
        """Whether this loop iteration has budget left, and `requester` has not used its part."""
        return self._spent.get(requester, 0.0) < self._allowance and self.has_time

    def spend(self, requester: Requester) -> None:
        """Charge a slice of work to this iteration's budget, and to `requester`."""
        if self._slices == 0:
            self._deadline = self._monotonic() + self._slice_s
        self._slices += 1
        self._charge(requester, 1 / _SLICES_PER_TURN)

    def sent(self, requester: Requester, size_bytes: int) -> None:
        """Charge a part of a response to `requester`."""
        self._charge(requester, size_bytes / _BYTES_PER_TURN)

    def paid_by(self, call: UnaryCall | StreamCall, step: Step) -> Step:
        """Return a step whose time counts as the load of the call's client."""
        return partial(self._run_paid, call, step)

    def start(self, requester: Requester, step: Step, failed: Failed) -> None:
        """Run the first step of a request: immediately if there is budget, otherwise later.

        Raises:
            TooManyRequests: the queue is full.
        """
        ready, without_reader = self._ready, self._without_reader
        if self.has_time_for(requester):
            self._run_charged(requester, step, failed)
        elif len(ready) + len(without_reader) >= QUEUED_MAX and (
            ready.has(requester) or without_reader.has(requester)
        ):
            raise TooManyRequests
        else:
            self.soon(requester, step, failed)

    def soon(self, requester: Requester, step: Step, failed: Failed) -> None:
        """Queue a step behind the others of `requester`."""
        self._ready.add(requester, (step, failed))
        self._schedule()

    def when_reader_is_free(self, requester: Requester, step: Step, failed: Failed) -> None:
        """Queue a step for a retry because it got no reader slot."""
        self._without_reader.add(requester, (step, failed))
        self._schedule_retry()

    def reader_freed(self) -> None:
        """Retry the next step that waits for a reader slot."""
        if len(self._without_reader):
            requester, (step, failed) = self._without_reader.pop()
            self.soon(requester, step, failed)

    def _run_paid(self, call: UnaryCall | StreamCall, step: Step) -> None:
        metrics = self._metrics
        started = self._monotonic() - metrics.shared_s()
        try:
            step()
        finally:
            call.charge(max(self._monotonic() - metrics.shared_s() - started, 0.0))

    def _schedule_retry(self) -> None:
        # Poll, because backups and hashes also hold readers and do not call `reader_freed`.
        if len(self._without_reader) and not self._is_retry_scheduled:
            self._is_retry_scheduled = True
            self._scheduler.later(_READER_RETRY_S, self._retry)

    def _retry(self) -> None:
        self._is_retry_scheduled = False
        for _ in range(SLICES_PER_ITERATION):
            self.reader_freed()
        self._schedule_retry()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._scheduler.soon(self._run)

    def _charge(self, requester: Requester, turns: float) -> None:
        self._spent[requester] = self._spent.get(requester, 0.0) + turns
        self._spent_by_all += turns
        self._ready.charge(requester, turns)
        self._schedule()

    def _run_charged(self, requester: Requester, step: Step, failed: Failed) -> None:
        started, slices_before = self._monotonic(), self._slices
        self.spend(requester)
        run_step(step, failed)
        charged = (self._slices - slices_before) / _SLICES_PER_TURN
        uncharged = (self._monotonic() - started) / _TURN_S - charged
        if uncharged > 0:
            self._charge(requester, uncharged)

    def _run(self) -> None:
        self._begin_iteration()
        ready = self._ready
        turns = self._allowance * ready.requesters
        for _ in range(len(ready)):
            if self._spent_by_all >= turns or not self.has_time:
                break
            requester, (step, failed) = ready.pop(0.0)
            self._run_charged(requester, step, failed)
        self._waiting_since = self._monotonic() if len(ready) else None

    def _begin_iteration(self) -> None:
        self._is_scheduled = False
        self.iteration += 1
        self._slices = 0
        self._spent.clear()
        self._spent_by_all = 0.0
        # Short requests that saturate the loop make iterations long. Steps still get a third.
        since = self._waiting_since
        elsewhere_s = 0.0 if since is None else self._monotonic() - since
        self._allowance = max(1.0, elsewhere_s / 2 / _TURN_S)
