"""A worker: one instance of the user's program, as a simulated process."""

import asyncio
import contextvars
import inspect
import signal
from collections import Counter
from collections.abc import Callable, Coroutine, Generator
from random import Random
from typing import Any, Generic, TypeVar

from kvstore.simulation.fakes.loop import Interrupted, Process
from kvstore.simulation.fakes.sockets import NetworkLoop
from kvstore.simulation.fakes.thread_library import awaited_threads, join_threads
from kvstore.simulation.hypothesis_hooks import is_control_flow
from kvstore.simulation.task_failures import TaskFailures, assertion_behind

Result = TypeVar("Result")
Job = Coroutine[Any, Any, Result] | Callable[[], Coroutine[Any, Any, Result] | Result]
"""A coroutine, or any function without arguments. Only a function can be restarted."""
Restart = bool | Callable[[BaseException], bool]
"""Whether a worker is restarted after it exits. A function also chooses among its exceptions."""

_RESTART_S = 1.0
_KILLED = -9
_START_S_MAX = 0.005


class Worker(Generic[Result]):
    """A running job. Await it for the job's result, or None if it did not return."""

    def __init__(  # noqa: PLR0913  # keyword-only options
        self,
        loop: NetworkLoop,
        job: Job[Result],
        *,
        name: str,
        rng: Random,
        log: Callable[[str, str], object],
        restart: Restart = False,
    ) -> None:
        self.name = name
        self.exit_status: int | None = None
        """That of the last process to end, or minus its signal. None until one has ended."""
        self.restarts: list[str] = []
        """The cause of each restart after an exit, such as "status 1" or "ConnectionError"."""
        self._restart_policy = restart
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
        loop.hosts.add(name)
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
        self._end(_KILLED)

    # --- faults; each returns a function that ends it

    def kill(self) -> Callable[[], None]:
        self.failures.report(is_interrupted=True)
        if inspect.iscoroutine(self.job):
            self._end(_KILLED)
        else:
            self._end_process(_KILLED)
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

    def drop_connections(self) -> None:
        self._loop.drop_connections(self.process)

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
        process.pid = next(self._loop.pids)
        process.exit, process.system_exit = self._exit, self._raised
        self.incarnations.append(process)
        self.failures = TaskFailures(self._loop, process, self._log, is_worker=True)
        # Otherwise the first worker would always be ahead of the second.
        self._loop.sim.after(self._rng.uniform(0.0, _START_S_MAX), self.pause())
        job = self.job
        coroutine = job if inspect.iscoroutine(job) else self._call(process, job)
        task = self._loop.create_task(coroutine, name=self.name, context=process.context.copy())
        task.add_done_callback(
            lambda task: self._returned(process, task), context=self._loop.kernel.context
        )

    async def _call(self, process: Process, function: Any) -> Any:
        try:
            result = await self._loop.call(function)
        except (Exception, SystemExit, asyncio.CancelledError, Interrupted) as error:
            if not (process.is_alive and self._is_an_exit(error)):
                raise
            if threads := awaited_threads(self._loop, process):
                self._log(self.name, f"raises {type(error).__name__}, and joins {threads[0].name}")
                await join_threads(self._loop, process)
            self._raised(error)
            return None
        await join_threads(self._loop, process)
        return result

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
            self._end(0, result)

    def _is_an_exit(self, error: BaseException) -> bool:
        """Whether an exception only ends the process, rather than failing the run."""
        policy = self._restart_policy
        if assertion_behind(error) is not None or is_control_flow(error):
            return False
        if isinstance(error, SystemExit) and _status_of(error) == 0:
            return True
        if isinstance(error, Interrupted):
            return True
        return all(map(policy, _leaves(error))) if callable(policy) else policy

    def _raised(self, error: BaseException) -> None:
        if not self._is_an_exit(error):
            self._loop.failed(assertion_behind(error) or error)
        elif isinstance(error, Interrupted):
            self._exit(-signal.SIGINT)
        elif isinstance(error, SystemExit):
            self._exit(_status_of(error))
        else:
            self._exit(1, type(_leaves(error)[0]).__name__)

    def _exit(self, status: int, exception: str = "") -> None:
        self.failures.report(is_interrupted=True)
        cause = exception or f"status {status}"
        if self._restart_policy:
            self._log(self.name, f"exits with {cause}, and is restarted")
            self.restarts.append(cause)
            self._end_process(status)
            self._loop.sim.after(_RESTART_S, self._counted("kill", self._restart))
        else:
            self._log(self.name, f"exits with {cause}")
            self._end(status)

    def _end(self, status: int, result: Result | None = None) -> None:
        if not self.is_done:
            self._result.set_result(result)
            self._end_process(status)

    def _end_process(self, status: int) -> None:
        if self.process.is_alive:
            self.exit_status = status
        self._loop.kill(self.process)


def _status_of(error: SystemExit) -> int:
    return error.code if isinstance(error.code, int) else int(error.code is not None)


def _leaves(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for inner in error.exceptions for leaf in _leaves(inner)]
    return [error]
