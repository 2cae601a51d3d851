"""Shares a worker among clients, which take turns by job."""

from collections.abc import Callable
from functools import partial
from typing import Final, TypeVar

from kvstore.base.fair_queue import FairQueue, Requester
from kvstore.member.interfaces import Worker

_Result = TypeVar("_Result")

_SUBMITTED_MAX: Final = 2
"""The second job keeps the thread busy while the loop takes the result of the first."""


class FairWorker:
    """Keeps jobs out of the worker's own FIFO queue until it is about to run them."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._waiting: FairQueue[Callable[[], None]] = FairQueue()
        self._submitted = 0

    @property
    def pending(self) -> int:
        """The number of jobs that have not finished."""
        return self._submitted + len(self._waiting)

    def has_waiting(self, requester: Requester) -> bool:
        """Whether a job of `requester` waits for its turn."""
        return self._waiting.has(requester)

    def submit(
        self,
        requester: Requester,
        work: Callable[[], _Result],
        done: Callable[[_Result | BaseException], None],
    ) -> None:
        """Run `work` on the worker when it is the requester's turn, then `done` on the loop."""

        def finished(result: _Result | BaseException) -> None:
            self._submitted -= 1
            self._submit_next()
            done(result)

        self._waiting.add(requester, partial(self._worker.submit, work, finished))
        self._submit_next()

    def _submit_next(self) -> None:
        if self._submitted < _SUBMITTED_MAX and len(self._waiting):
            self._submitted += 1
            _, submit = self._waiting.pop()
            submit()
