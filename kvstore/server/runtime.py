"""The asyncio implementations of a member's `Scheduler` and `Worker` interfaces."""

import asyncio
import contextlib
from collections.abc import Callable
from queue import Empty, SimpleQueue
from threading import Thread
from typing import TypeVar

_Result = TypeVar("_Result")


class LoopScheduler:
    """A `Scheduler` on a running event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def soon(self, action: Callable[[], None]) -> None:
        """Run `action` in the next loop iteration."""
        self._loop.call_soon(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` after a delay."""
        self._loop.call_later(delay_s, action)


class ThreadWorker:
    """A `Worker` with one thread: jobs run in order, and their callbacks run on the event loop.

    This is not an executor, because a future would cost more than many of the jobs.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, name: str) -> None:
        self._loop = loop
        self._jobs: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._thread = Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        """Run `work` in the thread, then `done` on the loop."""

        def job() -> None:
            result: _Result | BaseException
            try:
                result = work()
            except BaseException as failure:  # passed to `done`
                result = failure
            self._loop.call_soon_threadsafe(done, result)

        self._jobs.put(job)

    def close(self) -> None:
        """Wait for all submitted jobs, and stop the thread."""
        self._jobs.put(None)
        self._thread.join()

    def abandon(self) -> None:
        """Like `close`, but drop the jobs that have not begun."""
        with contextlib.suppress(Empty):
            while True:
                self._jobs.get_nowait()
        self.close()

    def _run(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
