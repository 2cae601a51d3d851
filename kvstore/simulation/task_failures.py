"""Makes sure that an exception in a background task fails the run.

A failed assertion in a worker does so at once. Any other exception may still be awaited and
handled, so it counts only when its process ends.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kvstore.base.errors import KvstoreError
from kvstore.simulation.call_sites import TRANSPORTS
from kvstore.simulation.fakes.loop import Interrupted, Process
from kvstore.simulation.fakes.simulator import START
from kvstore.simulation.fakes.threads import ThreadLoop

_ASSERTIONS = frozenset({"AssertionError", "Failed"})
"""By name, because `pytest.fail` raises the second, and pytest need not be installed."""


class TaskFailures:
    """Watches the tasks of one process."""

    def __init__(
        self,
        loop: ThreadLoop,
        process: Process,
        log: Callable[[str, str], object],
        *,
        is_worker: bool,
    ) -> None:
        self._loop = loop
        self._process = process
        self._log = log
        self._is_worker = is_worker
        self._raised_at_s: dict[asyncio.Task[Any], float] = {}
        self.cut_short: BaseException | None = None
        """The failed assertion that the process was handling when it was killed."""
        process.task_created = self._watch
        process.inner_task_created = self._watch_inner
        process.interrupted = self._interrupted
        process.logged = self._logged

    def report(self, *, is_interrupted: bool = False) -> None:
        """Fail the run with the first exception that nobody has retrieved, if there is one.

        Args:
            is_interrupted: whether the process might have awaited its tasks later.
        """
        for task in (*self._process.tasks, *self._process.inner_tasks):
            if not task._log_traceback or (error := _error_of(task)) is None:  # noqa: SLF001
                continue
            is_abandoned = is_interrupted or getattr(task, "was_canceled_late", False)
            if not (is_abandoned and _is_due_to_a_fault(error)):
                self._fail(task, error)
                return
        for process, future in self._loop.failed_calls:
            if process is self._process and "_is_retrieved" not in vars(future):
                error = future._exception  # noqa: SLF001
                assert error is not None
                is_abandoned = is_interrupted or "_is_abandoned" in vars(future)
                if not (is_abandoned and _is_due_to_a_fault(error)):
                    self._loop.failed(error)

    def _watch(self, task: asyncio.Task[Any]) -> None:
        # The first task is the process's own, whose result is checked by its caller.
        if len(self._process.tasks) > 1:
            task.add_done_callback(self._ended, context=self._loop.kernel.context)

    def _watch_inner(self, task: asyncio.Task[Any]) -> None:
        self._process.inner_tasks.append(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[Any]) -> None:
        if self._process.is_alive and (error := _error_of(task)) is not None:
            self._raised_at_s[task] = self._loop.time() - START
            if self._is_worker and _is_assertion(error):
                self._fail(task, error)

    def _interrupted(self, error: BaseException | None) -> None:
        """Fail the run if a kill has cut short the cleanup after a failed assertion."""
        if (error := assertion_behind(error)) is not None and self._is_worker:
            self._log(self._process.name, f"had raised {type(error).__name__}")
            self.cut_short = error
            self._loop.failed(error)

    def _logged(self, error: BaseException) -> None:
        """Fail the run if a framework has caught a failed assertion, and only logs it."""
        if self._is_worker and self._process.is_alive:
            for cause in (error, error.__cause__):
                if cause is not None and _is_assertion(cause):
                    self._loop.failed(cause)

    def _fail(self, task: asyncio.Task[Any], error: BaseException) -> None:
        task.exception()  # marks it as retrieved
        at_s = self._raised_at_s.get(task, self._loop.time() - START)
        name = getattr(task.get_coro(), "__name__", task.get_name())
        text = f"has a task, {name}(), that raised {type(error).__name__} at {at_s:.3f}"
        self._log(self._process.name, text)
        self._loop.failed(error)


def _error_of(task: asyncio.Task[Any]) -> BaseException | None:
    """Return a task's exception without marking it as retrieved. An exit is judged elsewhere."""
    error = task._exception  # noqa: SLF001
    return None if isinstance(error, SystemExit | Interrupted) else error


def assertion_behind(error: BaseException | None) -> BaseException | None:
    """Return the failed assertion that an exception is, has in its group, or was raised after."""
    pending, seen = [error], set()
    while pending:
        if (error := pending.pop()) is not None and id(error) not in seen:
            if _is_assertion(error):
                return error
            seen.add(id(error))
            pending += (error.__cause__, error.__context__)
            pending += error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    return None


def _is_assertion(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(map(_is_assertion, error.exceptions))
    # The client has an error named Failed too.
    names = {kind.__name__ for kind in type(error).__mro__}
    return not isinstance(error, KvstoreError) and bool(names & _ASSERTIONS)


def _is_due_to_a_fault(error: BaseException | None) -> bool:
    """Whether this is a failed request, which is normal in a task whose result is not needed."""
    if error is None or _is_assertion(error):
        return False
    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_due_to_a_fault, error.exceptions))
    libraries = {kind.__module__.partition(".")[0] for kind in type(error).__mro__}
    if isinstance(error, OSError) or libraries & TRANSPORTS:
        return True
    return _is_due_to_a_fault(error.__cause__ or error.__context__)
