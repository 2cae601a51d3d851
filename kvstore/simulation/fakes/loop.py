"""An asyncio event loop on virtual time, whose callbacks belong to simulated processes.

A callback belongs to the process in whose context it was scheduled, and a task inherits the process
of its creator. That is what allows one worker to be paused or killed while the others continue.

The loop has no selector and never sleeps: when no callback is ready, the simulator runs its next
event.
"""

import asyncio
import contextvars
import itertools
import sys
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from random import Random
from typing import Any, NoReturn, Self, TypeVar, cast

from kvstore.simulation.errors import NotSimulated
from kvstore.simulation.fakes.frames import describe_caller
from kvstore.simulation.fakes.simulator import Simulator

Result = TypeVar("Result")

FIRST_PID = 2**22 + 1
"""Above any real one."""
_ITERATION_S = 1e-6
_SPINS_MAX = 1000
_SPINNING_ITERATION_S = 1e-3
"""After `_SPINS_MAX` iterations without waiting, time passes faster, so that polling loops end."""
_TIMEOUT_S_MAX = 1e9
_UNWIND_ROUNDS_MAX = 100
"""How often the tasks of a dead process are canceled. One that swallows them all is abandoned."""

_PROCESS: contextvars.ContextVar["Process"] = contextvars.ContextVar("process")


class Interrupted(KeyboardInterrupt):
    """A simulated process's SIGINT, as opposed to the test runner's."""


class Process:
    """A group of tasks, timers and sockets that is paused and killed as a whole."""

    def __init__(self, name: str, rng: Random, *, is_user_code: bool) -> None:
        self.name = name
        self.rng = rng
        """Draws this process's delays, so that they do not depend on what the others do."""
        self.is_user_code = is_user_code
        self.is_alive = True
        self.is_paused = False
        self.is_disconnected = False
        self.clock_offset_s = 0.0
        """How far its wall clock is ahead."""
        self.reads_wall_clock = False
        self.tasks: list[asyncio.Task[Any]] = []
        self.task_created: Callable[[asyncio.Task[Any]], None] = lambda task: None
        self.inner_tasks: list[asyncio.Task[Any]] = []
        self.inner_task_created: Callable[[asyncio.Task[Any]], None] = lambda task: None
        """Gets the tasks of the loops that its threads run."""
        self.interrupted: Callable[[BaseException | None], None] = lambda error: None
        """Gets the exception that one of its tasks or threads was handling when it was killed."""
        self.logged: Callable[[BaseException], None] = lambda error: None
        """Gets the exceptions that it logs."""
        self.exit: Callable[[int], None] | None = None
        """Ends it with a status. Only a worker can exit."""
        self.system_exit: Callable[[BaseException], None] | None = None
        """Gets the `SystemExit` of one of its tasks, callbacks or signal handlers."""
        self.pid: int | None = None
        """Only a worker has one of its own."""
        self.signal_handlers: dict[int, object] = {}
        self.exception_handler: Any = None
        self.default_executor: Executor | None = None
        self.timeouts_s: set[int] = set()
        """The delays of its timers, rounded."""
        self.held: list[asyncio.Handle] = []
        """The callbacks that became ready during a pause."""
        self.context = contextvars.copy_context()
        self.context.run(_PROCESS.set, self)
        self._copies: dict[object, object] = {}

    @property
    def is_worker(self) -> bool:
        return self.pid is not None

    def own(self, shared: object, create: Callable[[], Result]) -> Result:
        """Return this process's counterpart of an object that real processes would not share."""
        if shared not in self._copies:
            self._copies[shared] = create()
        return cast("Result", self._copies[shared])


# Tasks and futures are hashed by their address by default. asyncio keeps them in sets, so the order
# in which a TaskGroup cancels its tasks, for example, would differ between runs.
class NumberedFuture(asyncio.Future[Any]):
    number = 0

    @classmethod
    def of(cls, loop: asyncio.AbstractEventLoop, number: int) -> Self:
        future = cls(loop=loop)
        future.number = number
        return future

    def __hash__(self) -> int:
        return self.number


class NumberedTask(asyncio.Task[Any]):
    def __init__(self, number: int, coroutine: Coroutine[Any, Any, Any], **options: Any) -> None:
        self.number = number
        self.was_canceled_late = False
        if options.get("eager_start") is None:
            options.pop("eager_start", None)
        options["name"] = options.get("name") or f"Task-{number}"
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self.number

    def cancel(self, msg: object = None) -> bool:
        if self.done():  # asyncio would mark its exception as retrieved
            self.was_canceled_late = True
            return False
        return super().cancel(msg)


class VirtualLoop(asyncio.AbstractEventLoop):
    """Tasks and timers. `ThreadLoop` adds threads, and `NetworkLoop` connections."""

    def __init__(self, sim: Simulator, failed: Callable[[BaseException], None]) -> None:
        """`failed` receives the exceptions of callbacks, and every attempt at real I/O."""
        self.sim = sim
        self.kernel = Process("kernel", Random(0), is_user_code=False)
        """Owns the callbacks of the simulation itself."""
        self.profiler: Callable[[Any, str, Any], object] | None = None
        """A function for `sys.setprofile`, active while user code runs."""
        self.failed = failed
        self.annotated: Callable[[contextvars.Context], contextvars.Context] = lambda same: same
        """Gets and returns the context of each new task or thread."""
        self.pids = itertools.count(FIRST_PID)
        self.inner_numbers = itertools.count(1)
        """For the tasks and futures of the loops that threads run."""
        self._ready: list[tuple[asyncio.Handle, Process]] = []
        self._numbers = itertools.count(1)
        self._is_closed = False

    # --- running

    def run_until(self, is_done: Callable[[], bool]) -> None:
        """Run callbacks and the simulator's events until `is_done()`."""
        sim, spins = self.sim, 0
        asyncio.events._set_running_loop(self)  # noqa: SLF001  # exported for other loops
        try:
            while not is_done():
                if not self._ready:
                    spins = 0
                    sim.step()
                    continue
                ready, self._ready = self._ready, []
                for handle, process in ready:
                    try:
                        self._run(handle, process)
                    except (SystemExit, Interrupted) as error:  # must not end the test runner
                        if not process.is_user_code:
                            raise
                        self.system_exit(process, error)
                spins += 1
                sim.run(sim.now + (_ITERATION_S if spins < _SPINS_MAX else _SPINNING_ITERATION_S))
        finally:
            asyncio.events._set_running_loop(None)  # noqa: SLF001

    def _run(self, handle: asyncio.Handle, process: Process) -> None:
        if handle.cancelled():
            return
        if process.is_paused:
            process.held.append(handle)
        elif self.profiler is not None and process.is_user_code:
            before = sys.getprofile()
            sys.setprofile(self.profiler)
            try:
                handle._run()  # noqa: SLF001  # the only way to run a Handle
            finally:
                sys.setprofile(before)
        else:
            handle._run()  # noqa: SLF001

    # --- processes

    @property
    def current_process(self) -> Process:
        """The process of the code that is running."""
        return _PROCESS.get(self.kernel)

    def resume(self, process: Process) -> None:
        """End a pause, and run the callbacks that it held up."""
        process.is_paused = False
        self._ready.extend((handle, process) for handle in process.held)
        process.held.clear()

    def system_exit(self, process: Process, error: BaseException) -> None:
        """Let a worker exit. The exit of any other process fails the run."""
        if process.is_alive:
            (process.system_exit or self.failed)(error)

    def kill(self, process: Process) -> None:
        """End a process: drop its timers, and unwind its tasks without letting time pass.

        A real process would not run its `finally` blocks, but Python runs them anyway when it
        collects a coroutine, at a time that differs between runs.
        """
        process.is_alive = False
        self.resume(process)
        self._unwind(process, _UNWIND_ROUNDS_MAX)

    def _unwind(self, process: Process, rounds: int) -> None:
        for task in process.tasks:
            if task.done():
                handled = _handled_when_canceled(task)
                if rounds < _UNWIND_ROUNDS_MAX:  # it has ended because of the kill
                    process.interrupted(handled)
        process.tasks = [task for task in process.tasks if task.cancel()]
        if process.tasks and rounds:
            self.call_soon(self._unwind, process, rounds - 1, context=self.kernel.context)
        else:
            process.tasks = []

    def _process_of(self, context: contextvars.Context | None) -> Process:
        return _PROCESS.get(self.kernel) if context is None else context.get(_PROCESS, self.kernel)

    # --- callbacks and timers

    def time(self) -> float:
        return self.sim.now

    def call_soon(  # type: ignore[override]
        self,
        callback: Callable[..., object],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        self._ready.append((handle, self._process_of(context)))
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(  # type: ignore[override]
        self,
        delay: float,
        callback: Callable[..., object],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        return self.call_at(self.sim.now + delay, callback, *args, context=context)

    def call_at(  # type: ignore[override]
        self,
        when: float,
        callback: Callable[..., object],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        process = self._process_of(context)
        process.timeouts_s.add(round(min(when - self.sim.now, _TIMEOUT_S_MAX)))
        self.sim.at(when, self._fire, handle, process)
        return handle

    def _fire(self, handle: asyncio.TimerHandle, process: Process) -> None:
        if process.is_alive and not handle.cancelled():
            self._ready.append((handle, process))

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """Do nothing: a canceled timer is dropped when it is due."""

    # --- tasks and futures

    def create_future(self) -> asyncio.Future[Any]:
        return NumberedFuture.of(self, next(self._numbers))

    def create_task(  # type: ignore[override]
        self,
        coro: Coroutine[Any, Any, Result],
        *,
        name: str | None = None,
        context: contextvars.Context | None = None,
        **options: Any,
    ) -> asyncio.Task[Result]:
        if context is None:
            context = self.annotated(contextvars.copy_context())
        elif _PROCESS not in context:
            context.run(_PROCESS.set, self.current_process)
        number = next(self._numbers)
        task = NumberedTask(number, coro, loop=self, name=name, context=context, **options)
        process = self._process_of(context)
        process.tasks.append(task)
        process.task_created(task)
        return task

    # --- errors

    def refuse(self, what: str) -> NoReturn:
        """Fail the run, even if the caller catches the exception.

        Raises:
            NotSimulated: always.
        """
        error = NotSimulated(f"{what}{describe_caller()}")
        self.failed(error)
        raise error

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self._is_closed or not self.current_process.is_alive:
            return
        # asyncio reports a callback's exception outside of its context.
        process = self._process_of(getattr(context.get("handle"), "_context", None))
        if (handler := process.exception_handler or self.kernel.exception_handler) is not None:
            process.context.copy().run(handler, self, context)
        else:
            self.default_exception_handler(context)

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        # The other reports come from finalizers, such as that of an unclosed HTTP session.
        # Newer versions of `start_server` report a handler's exception with its transport.
        if "exception" in context and ("handle" in context or "transport" in context):
            self.failed(context["exception"])

    def get_exception_handler(self) -> Any:
        return self.current_process.exception_handler or self.kernel.exception_handler

    def set_exception_handler(self, handler: Any) -> None:
        """Set a worker's handler. The test's also applies to the workers that have none."""
        process = self.current_process
        (process if process.is_worker else self.kernel).exception_handler = handler

    # --- the rest of the interface

    def get_debug(self) -> bool:
        return False

    def set_debug(self, enabled: bool) -> None:  # noqa: FBT001
        """Do nothing: asyncio's debug mode measures real time."""

    async def shutdown_asyncgens(self) -> None:
        """Do nothing: a generator is closed when it is dropped."""

    def get_task_factory(self) -> None:
        return None

    def is_running(self) -> bool:
        return not self._is_closed

    def is_closed(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        self._is_closed = True


def _refusal(method: str) -> Callable[..., NoReturn]:
    def refuse(loop: VirtualLoop, *args: object, **options: object) -> NoReturn:
        loop.refuse(f"loop.{method}() is not simulated. Replace the code that calls it with a fake")

    return refuse


for _method in vars(asyncio.AbstractEventLoop):
    if not _method.startswith("_") and _method not in vars(VirtualLoop):
        setattr(VirtualLoop, _method, _refusal(_method))


def _handled_when_canceled(task: asyncio.Task[Any]) -> BaseException | None:
    """Retrieve a finished task's outcome; return the exception that a cancellation interrupted."""
    error: BaseException | None = None
    if not task.cancelled():
        error = task.exception()
    else:
        try:
            task.result()
        except asyncio.CancelledError as cancellation:
            error = cancellation
    # What the unwinding itself has raised comes first in the chain.
    while error is not None and not isinstance(error, asyncio.CancelledError):
        error = error.__context__
    return error and error.__context__
