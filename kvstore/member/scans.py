"""Runs the kernel calls of long scans on a worker, so that they use another core."""

from collections.abc import Callable

from kvstore.member.interfaces import Worker
from kvstore.mvcc import Handoff


class ScanWorker:
    """Each scan has at most one call here, and holds a reader slot, which bounds the queue."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker

    def then(self, handoff: Handoff, resume: Callable[[], None]) -> None:
        """Call `resume` on the loop once the scan can continue: now, unless it offers a call."""
        call = handoff.call
        if call is None:
            resume()
            return

        def done(outcome: object) -> None:
            handoff.finish(outcome)
            resume()

        self._worker.submit(call, done)
