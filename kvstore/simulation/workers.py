"""A worker: one instance of the user's program, as a simulated process."""

import asyncio
import contextvars
import inspect
from collections import Counter
from collections.abc import Callable, Coroutine, Generator
from random import Random
from typing import Any, Generic, TypeVar

from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.sockets import NetworkLoop
from kvstore.simulation.fakes.thread_library import join_threads
from kvstore.simulation.task_failures import TaskFailures

Result = TypeVar("Result")
Job = Coroutine[Any, Any, Result] | Callable[[], Coroutine[Any, Any, Result] | Result]
"""A coroutine, or any function without arguments. Only a function can be restarted."""

_START_S_MAX = 0.005


class Worker(Generic[Result]):
    """A running job. Await it for the job's result, or None if it did not return."""

    def __init__(
        self,
        loop: NetworkLoop,
        job: Job[Result],
        *,
        name: str,
        rng: Random,
        log: Callable[[str, str], object],
    ) -> None:
        self.name = name
        self.incarnations: list[Process] = []
        self._loop = loop
        self.job = job
        self._rng = rng
        self._log = log
        self._result: asyncio.Future[Result | None] = loop.create_future()
        self._context = contextvars.copy_context()
        self._faults: Counter[tuple[str, Process]] = Counter()
        """The faults in progress, so that a short one does not end a long one of its kind."""
        self._clock_offset_s = 0.0
        self._start()

    def __await__(self) -> Generator[Any, None, Result | None]:
        """Wait until the job has ended."""
        return asyncio.shield(self._result).__await__()

    def __repr__(self) -> str:
        return f"<Worker {self.name}>"

    @property
    def process(self) -> Process:
        """The current or the last incarnation."""
        return self.incarnations[-1]

    @property
    def is_done(self) -> bool:
        """Whether the job has returned, or was stopped or killed for good."""
        return self._result.done()

    def stop(self) -> None:
        """End the worker as a kill does, without a restart."""
        self.failures.report(is_interrupted=self.process.is_paused)
        self._end(None)

    # --- faults; each returns a function that ends it

    def kill(self) -> Callable[[], None]:
        self.failures.report(is_interrupted=True)
        if inspect.iscoroutine(self.job):
            self._end(None)
        else:
            self._loop.kill(self.process)
        return self._counted("kill", self._restart)

    def pause(self) -> Callable[[], None]:
        process = self.process
        process.is_paused = process.is_alive
        return self._counted("pause", lambda: self._loop.resume(process))

    def disconnect(self) -> Callable[[], None]:
        process = self.process
        process.is_disconnected = True

        def reconnect() -> None:
            process.is_disconnected = False
            self._loop.reset_connections(process)

        return self._counted("disconnect", reconnect)

    def step_clock(self, by_s: float) -> Callable[[], None]:
        def step(by_s: float) -> None:
            self._clock_offset_s += by_s
            self.process.clock_offset_s = self._clock_offset_s

        step(by_s)
        return lambda: step(-by_s)

    # --- internals

    def _counted(self, kind: str, undo: Callable[[], None]) -> Callable[[], None]:
        key = kind, self.process
        self._faults[key] += 1

        def end() -> None:
            self._faults[key] -= 1
            if not self._faults[key]:
                undo()

        return end

    def _restart(self) -> None:
        if not self.is_done and not self.process.is_alive:
            self._start()

    def _start(self) -> None:
        process = self._context.run(Process, self.name, self._rng, is_user_code=True)
        process.clock_offset_s = self._clock_offset_s  # the host's clock outlives a process
        process.exit = self._exit
        self.incarnations.append(process)
        self.failures = TaskFailures(self._loop, process, self._log, is_worker=True)
        # Otherwise the first worker would always be ahead of the second.
        self._loop.sim.after(self._rng.uniform(0.0, _START_S_MAX), self.pause())
        job = self.job
        coroutine = job if inspect.iscoroutine(job) else _call(self._loop, job)
        task = self._loop.create_task(coroutine, name=self.name, context=process.context.copy())
        task.add_done_callback(
            lambda task: self._returned(process, task), context=self._loop.kernel.context
        )

    def _returned(self, process: Process, task: asyncio.Task[Result]) -> None:
        if not process.is_alive:
            return
        try:
            result = task.result()
        except BaseException as error:  # fails the run
            self._log(self.name, f"raises {type(error).__name__}")
            self._loop.failed(error)
        else:
            self.failures.report()
            self._log(self.name, "returns")
            self._end(result)

    def _exit(self, status: int) -> None:
        self.failures.report(is_interrupted=True)
        self._log(self.name, f"exits with status {status}")
        self._end(None)

    def _end(self, result: Result | None) -> None:
        if not self.is_done:
            self._result.set_result(result)
            self._loop.kill(self.process)


async def _call(loop: NetworkLoop, function: Any) -> Any:
    result = await loop.call(function)
    await join_threads(loop, loop.current_process)
    return result
