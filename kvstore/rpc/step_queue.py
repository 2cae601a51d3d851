"""Shares the event loop fairly among any number of multi-step requests.

Each loop iteration runs a bounded number of steps, round-robin. So thousands of large ranges slow
each other down, but do not delay heartbeats, writes or single-key reads.
"""

from collections import deque
from typing import Final

from kvstore.base.errors import TooManyRequests
from kvstore.member import Member
from kvstore.rpc.steps import Failed, Step, run_step

SLICES_PER_ITERATION: Final = 64
QUEUED_MAX: Final = 100_000
"""New requests are rejected while this many are queued."""
_READER_RETRY_S: Final = 0.05


class StepQueue:
    """Queues the steps that are ready to run, and those waiting for an LMDB reader slot."""

    def __init__(self, member: Member) -> None:
        self.iteration = 0
        """Incremented after each loop iteration in which a step ran or was queued."""
        self._scheduler = member.scheduler
        self._monotonic = member.clock.monotonic
        self._slice_s = member.config.limits.slice_s
        self._ready: deque[tuple[Step, Failed]] = deque()
        self._without_reader: deque[tuple[Step, Failed]] = deque()
        self._slices = 0
        self._deadline = 0.0
        self._is_scheduled = False
        self._is_retry_scheduled = False

    @property
    def has_time(self) -> bool:
        """Whether this loop iteration has budget left for another step."""
        return self._slices == 0 or (
            self._slices < SLICES_PER_ITERATION and self._monotonic() < self._deadline
        )

    def spend(self, slices: int = 1) -> None:
        """Charge slices of work to this iteration's budget."""
        if self._slices == 0:
            self._deadline = self._monotonic() + self._slice_s
            self._schedule()
        self._slices += slices

    def start(self, step: Step, failed: Failed) -> None:
        """Run the first step of a request: immediately if there is budget, otherwise later.

        Raises:
            TooManyRequests: the queue is full.
        """
        if self.has_time:
            self.spend()
            run_step(step, failed)
        elif len(self._ready) + len(self._without_reader) >= QUEUED_MAX:
            raise TooManyRequests
        else:
            self.soon(step, failed)

    def soon(self, step: Step, failed: Failed) -> None:
        """Queue a step for a later iteration, behind those already queued."""
        self._ready.append((step, failed))
        self._schedule()

    def when_reader_is_free(self, step: Step, failed: Failed) -> None:
        """Queue a step for a retry because all reader slots were in use."""
        self._without_reader.append((step, failed))
        self._schedule_retry()

    def reader_freed(self) -> None:
        """Retry the step that has waited longest for a reader slot."""
        if self._without_reader:
            step, failed = self._without_reader.popleft()
            self.soon(step, failed)

    def _schedule_retry(self) -> None:
        # Poll, because backups and hashes also hold readers and do not call `reader_freed`.
        if self._without_reader and not self._is_retry_scheduled:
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

    def _run(self) -> None:
        self._is_scheduled = False
        self._slices = 0
        self.iteration += 1
        for _ in range(len(self._ready)):
            if not self.has_time:
                return
            step, failed = self._ready.popleft()
            self.spend()
            run_step(step, failed)
