"""Runs the kernel calls of long scans on a worker, so that they use another core."""

from collections.abc import Callable
from typing import TypeVar

from kvstore.base.fair_queue import NO_CLIENT, Requester
from kvstore.member.fair_worker import FairWorker
from kvstore.member.interfaces import Worker
from kvstore.mvcc import Handoff

_Result = TypeVar("_Result")


class ScanWorker:
    """Each scan has at most one call here, and holds a reader slot, which bounds the queue."""

    def __init__(self, worker: Worker) -> None:
        self._worker = FairWorker(worker)

    def submit(
        self,
        work: Callable[[], _Result],
        done: Callable[[_Result | BaseException], None],
        requester: Requester = NO_CLIENT,
    ) -> None:
        """Run one short step of bulk work on the worker, then `done` on the loop."""
        self._worker.submit(requester, work, done)

    def then(
        self, handoff: Handoff, resume: Callable[[], None], requester: Requester = NO_CLIENT
    ) -> None:
        """Call `resume` on the loop once the scan can continue: now, unless it offers a call."""
        call = handoff.call
        if call is None:
            resume()
            return

        def done(outcome: object) -> None:
            handoff.finish(outcome)
            resume()

        self._worker.submit(requester, call, done)
