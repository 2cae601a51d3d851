"""Threads that take turns, so that a seed determines how they interleave.

A simulated thread is a real one, but it runs only while the thread that resumed it waits for it.
It is resumed by a callback of its process, so a pause holds it like any other callback. It runs
until it waits for a lock, a timer or a socket, or is preempted before it takes a lock.
"""

import asyncio
import contextlib
import contextvars
import ctypes
import dis
import inspect
import itertools
import logging
import math
import signal
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from random import Random
from types import FrameType, FunctionType
from typing import Any, NoReturn, TypeVar

from kvstore.simulation.fakes.loop import Process, VirtualLoop
from kvstore.simulation.fakes.priorities import Priorities, has_priorities
from kvstore.simulation.fakes.simulator import Simulator

Result = TypeVar("Result")

MAIN_THREAD = "MainThread"
"""The name of the thread that runs a plain job or test."""
_EXECUTOR_S = (0.0001, 0.002)
_ATTRIBUTE_LOADS = frozenset({"LOAD_ATTR", "LOAD_METHOD"})
_PREEMPTION = 0.1
"""The probability that a thread gives way before it takes a lock."""
_SWITCH_S_MAX = 0.001
_POLLS_MAX = 10
_SWITCHES_MAX = 20_000
_SPINNING_SWITCH_S = 1.0
"""After `_SWITCHES_MAX` switches without waiting, time passes faster, so that polling loops end."""
_UNWINDS_MAX = 100
"""How often `Killed` is raised in a thread. One that swallows them all is parked for good."""
_LAST_WORDS_S = 1.0
"""The real time that an interrupted thread gets to unwind."""


class Killed(BaseException):
    """Unwinds a thread of a dead process."""


class _Here(threading.local):
    loop: "ThreadLoop | None" = None
    """The simulation that this thread is a part of."""
    thread: "SimThread | None" = None
    """None on the thread of the event loop."""


here = _Here()


@contextlib.contextmanager
def entered(loop: "ThreadLoop | None") -> Iterator[None]:
    """Make this thread that of `loop`, or with None let it use the real world."""
    before = here.loop, here.thread
    here.loop, here.thread = loop, None
    try:
        yield
    finally:
        here.loop, here.thread = before


def is_importing() -> bool:
    """Whether this thread imports a module. That happens in one run only, so it is exempt."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001  # documented
    while frame is not None and frame.f_code is not VirtualLoop.run_until.__code__:
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            return True
        frame = frame.f_back
    return False


def is_logging_or_importing() -> bool:
    """Whether this thread imports a module or writes a log."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001  # documented
    log = vars(logging)
    while frame is not None and frame.f_code is not VirtualLoop.run_until.__code__:
        if frame.f_globals is log or frame.f_code.co_filename.startswith("<frozen importlib"):
            return True
        frame = frame.f_back
    return False


def simulating() -> "ThreadLoop | None":
    """Return the loop of the simulation that the caller is a part of, unless it is an import."""
    return None if here.loop is None or is_importing() else here.loop


def interrupt(ident: int) -> None:
    """Raise `Killed` in a real thread, as soon as it runs Python code."""
    _raise_in(ident)
    if sys.version_info < (3, 12) and ident != threading.get_ident():
        # A blocked thread leaves a flag of the whole interpreter set, on which a thread with a
        # profiler spins forever. It is cleared when any thread receives its exception.
        with contextlib.suppress(Killed):
            _raise_in(threading.get_ident())
    if sys.platform != "win32" and ident == threading.main_thread().ident:
        signal.pthread_kill(ident, signal.SIGURG)  # ends a system call, if it has a handler


def _raise_in(ident: int) -> None:
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(ident), ctypes.py_object(Killed))


class Waiters:
    """The threads that wait for something to change."""

    def __init__(self) -> None:
        self.threads: list[SimThread] = []

    def wake(self, *_: object) -> None:
        """Let each of them check whether its wait is over."""
        for thread in self.threads:
            thread.wake()


class SimThread:
    """Calls a function as a thread of the current process."""

    def __init__(
        self,
        loop: "ThreadLoop",
        function: Callable[[], object],
        *,
        name: str,
        context: contextvars.Context,
        ended: Callable[["SimThread"], object],
    ) -> None:
        """`ended` is called on the loop after the function, unless the process has died."""
        self.loop = loop
        self.process = loop.current_process
        self.name = name
        self.number = next(loop.serial_numbers)
        self.context = context
        self.result: Any = None
        self.error: BaseException | None = None
        self.is_done = False
        self.is_guest = False
        self.is_away = False
        """Whether it has its turn, but is busy in the real world. Only a guest can be."""
        self.due_at = 0.0
        """From when on it could run. Infinite while it runs, or waits without a timeout."""
        self.joiners = Waiters()
        self.handle: threading.Thread | None = None
        """What `threading.current_thread()` returns in it."""
        self.real: threading.Thread | None = None
        """None until it first runs."""
        self._function: Callable[[], object] | None = function
        self._ended = ended
        self._callback_context = self.process.context.copy()
        self._is_parked = True
        self._is_woken = False
        self._is_abandoned = False
        self._switches = 0
        self._polls = 0
        self._unwinds = 0
        with entered(None):
            self._go, self._back = threading.Lock(), threading.Lock()
        self._go.acquire()
        self._back.acquire()
        loop.threads[self] = None
        self._priorities = loop.priorities(self.process)
        if self._priorities is not None:
            self._priorities.add(self)

    # --- called by others

    def resume(self) -> None:
        """Run the thread until it waits or ends."""
        if not self._is_parked:
            return
        self._is_parked = self._is_woken = False
        self.due_at = math.inf
        if self.real is not None or self.process.is_alive:
            self._switch()
        else:
            self.is_done = True
        if self.is_done:
            del self.loop.threads[self]
            if self._priorities is not None:
                self._priorities.remove(self)
            self.joiners.wake()
            if self.process.is_alive:
                self._ended(self)

    def resume_later(self, delay_s: float) -> asyncio.TimerHandle:
        """Resume the thread after `delay_s`, or after a pause of its process."""
        return self.loop.call_later(delay_s, self.resume, context=self._callback_context)

    def wake(self) -> None:
        """Resume the thread soon."""
        if self._is_parked and not self._is_woken:
            self._is_woken, self.due_at = True, 0.0
            self.loop.call_soon(self.resume, context=self._callback_context)

    def abandon(self) -> None:
        """From another real thread: interrupt this one, and let the loop go on without it."""
        assert self.real is not None
        assert self.real.ident is not None
        if not self._is_abandoned:
            self._is_abandoned = True
            if not self.is_guest:
                self.loop.abandoned.append(self.real)
            interrupt(self.real.ident)
            self._back.release()

    def _switch(self) -> None:
        loop = self.loop
        resumer, loop.running = loop.running, self
        loop.switches += 1
        try:
            with entered(None):
                if self.real is None:
                    self.real = threading.Thread(target=self._main, name=self.name, daemon=True)
                    self.real.start()
                self._go.release()
                self._back.acquire()
                if self.is_done and not (self._is_abandoned or self.is_guest):
                    self.real.join()  # the finalizers of its thread-local data run last
        except BaseException:  # such as Ctrl-C
            if self.real is not None and self.real.ident and self._back.locked():
                self.abandon()
            raise
        finally:
            loop.running = resumer

    # --- called in the thread

    def park(self, timeout_s: float | None) -> None:
        """Wait until `wake` is called or the time has passed.

        Raises:
            Killed: the process has died.
        """
        self._check_alive()
        self.loop.has_blocking_code = True
        self._switches = self._polls = 0
        timer = None if timeout_s is None else self.resume_later(timeout_s)
        self.due_at = math.inf if timer is None else timer.when()
        self._hand_back()
        if timer is not None:
            timer.cancel()
        self._check_alive()

    def give_way(self) -> None:
        """Let other threads run for a moment."""
        switches = self._switches + 1
        is_spinning = switches > _SWITCHES_MAX
        self.park(_SPINNING_SWITCH_S if is_spinning else self.loop.switch_s(self.process))
        self._switches = switches

    def sit_out(self, duration_s: float) -> None:
        """Let other threads run for a while, even if this one is woken."""
        deadline, switches = self.loop.time() + duration_s, self._switches
        while self.loop.time() < deadline:
            self.park(deadline - self.loop.time())
        self._switches = switches

    def polled(self) -> None:
        """Give way now and then in a loop that polls without waiting."""
        self._polls += 1
        if self._polls > _POLLS_MAX:
            self.give_way()

    def preempt(self, *, has_waited: bool = False) -> None:
        """Give way, if the seed says so."""
        loop = self.loop
        if not (loop.has_blocking_code and self.process.is_alive):
            return
        if self._priorities is not None:
            self._priorities.take_turn(self, has_waited=has_waited)
        elif not has_waited and loop.scheduler(self.process).random() < _PREEMPTION:
            self.give_way()

    def _check_alive(self) -> None:
        if self._is_abandoned or not self.process.is_alive:
            self._die()

    def _die(self) -> NoReturn:
        if not (self._unwinds or self._is_abandoned):
            self.process.interrupted(sys.exception())
        self._unwinds += 1
        if self._unwinds > _UNWINDS_MAX:
            if not self._is_abandoned:
                self._back.release()
            self._go.acquire()
        raise Killed

    def _hand_back(self) -> None:
        self._is_parked = True
        self._back.release()
        self._go.acquire()

    def _main(self) -> None:
        self._go.acquire()
        active = threading._active  # type: ignore[attr-defined]  # noqa: SLF001  # for current_thread()
        try:
            active[self.number] = self.handle or self.real
            here.loop, here.thread = self.loop, self
            self.loop.prepare_thread()
            self.result = self.context.run(self._call)
        except BaseException as error:  # passed on by `ended`
            self.error = error
        finally:
            sys.setprofile(None)
            here.loop = here.thread = None
            active.pop(self.number, None)
            self.is_done = True
            if not self._is_abandoned:
                self._back.release()

    def _call(self) -> object:
        function, self._function = self._function, None
        assert function is not None
        return function()


class ThreadLoop(VirtualLoop):
    """A `VirtualLoop` whose processes can have threads."""

    def __init__(self, sim: Simulator, failed: Callable[[BaseException], None]) -> None:
        super().__init__(sim, failed)
        self.seed = 0
        self.threads: dict[SimThread, None] = {}
        """Those that have not ended, as an ordered set."""
        self.running: SimThread | None = None
        self.switches = 0
        self.is_between_steps = False
        """Whether it waits for a caller in the real world, which may take any time."""
        self.abandoned: list[threading.Thread] = []
        self.failed_calls: list[tuple[Process, Future[Any]]] = []
        """The futures of thread pools that hold an exception."""
        self.awaited_calls: set[Future[Any]] = set()
        """Those that `run_in_executor` has submitted to a pool."""
        self.serial_numbers = itertools.count(1001)
        """For threads, and for objects that would otherwise be told apart by their addresses."""
        self.has_blocking_code = False
        """Until it has, nothing is preempted: a short call in an executor takes no time."""
        self.clock_read_at = 0.0
        self.clock_reads = 0
        """How often a clock has been read at the instant `clock_read_at`."""
        self._schedulers: dict[str, Random] = {}
        self._priorities: dict[Process, Priorities] = {}
        self._origin_depth = 0

    @property
    def has_guest(self) -> bool:
        """Whether this is a consistency test, which collects the errors of its workers itself."""
        return any(thread.is_guest for thread in self.threads)

    def scheduler(self, process: Process) -> Random:
        """Return the RNG that interleaves a process's threads. It draws nothing else."""
        if process.name not in self._schedulers:
            self._schedulers[process.name] = Random(f"{self.seed}/{process.name}/threads")
        return self._schedulers[process.name]

    def priorities(self, process: Process) -> Priorities | None:
        """Return what ranks a process's threads, unless the seed switches them at random."""
        if has_priorities(self.seed) and process not in self._priorities:
            self._priorities[process] = Priorities(f"{self.seed}/{process.name}", self.time)
        return self._priorities.get(process)

    def switch_s(self, process: Process) -> float:
        """Draw the time for which a thread that could run does not."""
        return self.scheduler(process).uniform(0.0, _SWITCH_S_MAX)

    def run_until(self, is_done: Callable[[], bool]) -> None:
        self._origin_depth = sys.get_coroutine_origin_tracking_depth()
        super().run_until(is_done)

    def prepare_thread(self) -> None:
        """Give the calling thread the settings that Python keeps per thread."""
        sys.set_coroutine_origin_tracking_depth(self._origin_depth)
        if self.profiler is not None:
            sys.setprofile(self.profiler)

    def threads_of(self, process: Process) -> list[SimThread]:
        """Return the threads of a process that have not ended."""
        return [thread for thread in self.threads if thread.process is process]

    def kill(self, process: Process) -> None:
        """End a process, and unwind its threads as well."""
        super().kill(process)
        for thread in self.threads_of(process):
            thread.wake()

    def close(self) -> None:
        """Unwind the remaining threads, so that none runs during a later test."""
        if here.thread is not None:  # a plain function, after its `run_until_complete`
            return
        for thread in list(self.threads):
            thread.process.is_alive = False
        for thread in list(self.threads):
            thread.resume()
        super().close()
        with entered(None):
            for real in self.abandoned:
                real.join(_LAST_WORDS_S)

    def set_default_executor(self, executor: Executor) -> None:
        if not isinstance(executor, ThreadPoolExecutor):
            raise TypeError("executor must be ThreadPoolExecutor instance")
        self.current_process.default_executor = executor

    async def shutdown_default_executor(self, *_: object, **__: object) -> None:
        if (executor := self.current_process.default_executor) is not None:
            await self.call(executor.shutdown)

    def run_until_complete(self, future: Awaitable[Result]) -> Result:  # type: ignore[override]
        return wait_for("loop.run_until_complete()", lambda: future)

    def run_in_executor(  # type: ignore[override]
        self, executor: Any, func: Callable[..., Result], *args: Any
    ) -> asyncio.Future[Result]:
        """Call `func` after a short delay: in a thread pool, or without one in a new thread."""
        process = self.current_process
        delay_s = process.rng.uniform(*_EXECUTOR_S)

        def call_late() -> Result:
            wait_until("a call in an executor", bool, [], delay_s)
            return func(*args)

        if isinstance(pool := executor or process.default_executor, ThreadPoolExecutor):
            call = pool.submit(call_late)
            self.awaited_calls.add(call)
            return asyncio.wrap_future(call, loop=self)
        future = self.create_future()

        def start() -> None:
            if not future.cancelled():
                context = contextvars.copy_context()
                SimThread(
                    self, lambda: func(*args), name="executor", context=context, ended=ended
                ).resume()

        def ended(thread: SimThread) -> None:
            if not future.cancelled():
                _settle(future, thread)
            elif isinstance(thread.error, AssertionError):
                self.failed(thread.error)

        self.call_later(delay_s, start)
        return future

    async def call(self, function: Callable[[], Any]) -> Any:
        """Return the result of an async function, or of a plain one, which gets a thread.

        A plain function may return an awaitable instead, as `lambda: work(client)` does.
        """
        if inspect.iscoroutinefunction(function) or _only_calls_async_function(function):
            return await function()

        def main() -> object:
            asyncio.events._set_running_loop(self)  # noqa: SLF001  # for `lambda: gather(...)`
            try:
                return function()
            finally:
                asyncio.events._set_running_loop(None)  # noqa: SLF001

        def ended(_: SimThread) -> None:
            if future is not None and not future.done():
                future.set_result(None)

        future: asyncio.Future[None] | None = None
        context = contextvars.copy_context()
        thread = SimThread(self, main, name=MAIN_THREAD, context=context, ended=ended)
        with entered(None):
            thread.handle = threading.Thread(name=thread.name, daemon=False)
        thread.resume()
        if not thread.is_done:
            future = self.create_future()
            await future
        if thread.error is not None:
            raise thread.error
        if not inspect.isawaitable(thread.result):
            if inspect.isgenerator(thread.result) or inspect.isasyncgen(thread.result):
                raise TypeError(f"{thread.result.__name__}() has a `yield`, so it would never run")
            return thread.result
        for variable, value in context.items():
            variable.set(value)
        return await thread.result


def _only_calls_async_function(function: Callable[[], Any]) -> bool:
    """Whether this is like `lambda: work(...)` or `lambda: app.work(...)`, with an async `work`.

    Its arguments must be created on the loop's thread: an SQLite connection works on no other.
    """
    if not isinstance(function, FunctionType) or function.__name__ != "<lambda>":
        return False
    loads = [step for step in dis.get_instructions(function) if step.opname.startswith("LOAD_")]
    if not loads or loads[0].opname not in {"LOAD_GLOBAL", "LOAD_DEREF"}:
        return False
    cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
    name = loads[0].argval
    callee = cells[name].cell_contents if name in cells else function.__globals__.get(name)
    for step in itertools.takewhile(lambda step: step.opname in _ATTRIBUTE_LOADS, loads[1:]):
        callee = inspect.getattr_static(callee, step.argval, None)
    return inspect.iscoroutinefunction(callee)


def _settle(future: asyncio.Future[Any], thread: SimThread) -> None:
    if thread.error is None:
        future.set_result(thread.result)
    elif isinstance(thread.error, StopIteration):  # which a future does not accept
        future.set_exception(RuntimeError(f"a function in an executor raised {thread.error!r}"))
    else:
        future.set_exception(thread.error)


def blocking_thread(what: str) -> SimThread:
    """Return the calling thread, which is about to wait.

    Raises:
        NotSimulated: the caller is a coroutine or a callback.
    """
    if here.loop is None:
        raise RuntimeError(f"{what} outside of the simulation that it belongs to")
    if here.thread is None:
        here.loop.refuse(
            f"{what} would block the event loop. Use asyncio's counterpart, such as `await"
            " asyncio.sleep()` or world.client(), or move the call to a plain function that"
            " world.run() or asyncio.to_thread() runs"
        )
    return here.thread


def wait_until(
    what: str, is_ready: Callable[[], Result], changes: Sequence[Waiters], timeout_s: float | None
) -> Result:
    """Block until `is_ready()` is true or the time has passed, and return its last result."""
    if (result := is_ready()) or (timeout_s is not None and timeout_s <= 0):
        return result
    thread = blocking_thread(what)
    deadline = None if timeout_s is None else thread.loop.time() + timeout_s
    for waiters in changes:
        waiters.threads.append(thread)
    try:
        while True:
            thread.park(None if deadline is None else deadline - thread.loop.time())
            thread.preempt(has_waited=True)
            if (result := is_ready()) or (deadline is not None and thread.loop.time() >= deadline):
                return result
    finally:
        for waiters in changes:
            waiters.threads.remove(thread)


def wait_for(what: str, start: Callable[[], Awaitable[Result]]) -> Result:
    """Block until the awaitable that `start` returns is done, and return its result."""

    async def run() -> Result:
        return await start()

    task, done = blocking_thread(what).loop.create_task(run()), Waiters()
    task.add_done_callback(done.wake)
    wait_until(what, task.done, [done], None)
    return task.result()
