"""The concurrency primitives of the asyncio client. `sync_runtime` has the same ones for threads.

Code that uses only these can be converted to blocking code by removing `async` and `await`.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import TypeVar

Result = TypeVar("Result")


class AsyncSignal:
    """A flag that tasks can wait for."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        """Set the flag and wake all waiters."""
        self._event.set()

    def clear(self) -> None:
        """Reset the flag."""
        self._event.clear()

    def is_set(self) -> bool:
        """Return whether the flag is set."""
        return self._event.is_set()

    async def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until the flag is set. Return False if `timeout_s` seconds pass first."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                return await self._event.wait()
        return self._event.is_set()


class AsyncMutex:
    """A lock that is not reentrant. Use it as a context manager, or `acquire` with a timeout."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()

    async def __aenter__(self) -> None:
        """Acquire the lock."""
        await self._lock.acquire()

    async def __aexit__(self, *_: object) -> None:
        """Release the lock."""
        self._lock.release()

    async def acquire(self, timeout_s: float | None = None) -> bool:
        """Acquire the lock. Return False if `timeout_s` seconds pass first."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                return await self._lock.acquire()
        return False

    def release(self) -> None:
        """Release the lock."""
        self._lock.release()


class AsyncBackground:
    """Runs `function` in a task until it returns or is stopped.

    A thread cannot be canceled, so a function that is also generated as blocking code has to return
    by itself once `stopping` is set.
    """

    def __init__(self, function: Callable[[], Awaitable[object]], *, name: str = "kvstore") -> None:
        self.stopping = AsyncSignal()
        self.failure: Exception | None = None
        """The exception that ended `function`, if any. `stop` raises it."""
        self._function = function
        self._name = name
        self._task: asyncio.Task[None] | None = None

    @property
    def is_running(self) -> bool:
        """Whether the function has been started and has not ended."""
        return self._task is not None and not self._task.done()

    def start(self) -> None:
        """Start the task."""
        self._task = asyncio.get_running_loop().create_task(self._run(), name=self._name)

    def cancel(self) -> None:
        """Set `stopping` and cancel the task, without waiting for it."""
        self.stopping.set()
        if self._task is not None and self._task is not asyncio.current_task(self._task.get_loop()):
            self._task.cancel()

    async def stop(self) -> None:
        """Set `stopping`, cancel the task and wait for it. The task itself only sets `stopping`.

        Raises:
            Exception: `failure`.
        """
        self.cancel()
        if self._task is not None and self._task is not asyncio.current_task():
            await asyncio.wait([self._task])
        if self.failure is not None:
            raise self.failure

    async def _run(self) -> None:
        try:
            await self._function()
        except Exception as error:  # raised by `stop`
            self.failure = error


class AsyncHome:
    """The event loop that an object lives in, for its few methods that any thread may call."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None

    def settle(self) -> None:
        """Make the running loop the home."""
        self._loop = asyncio.get_running_loop()

    def call(self, function: Callable[[], None]) -> None:
        """Call `function` in the home loop: immediately, if that is the caller's."""
        try:
            running = asyncio.get_running_loop()
        except RuntimeError:
            running = None
        if self._loop is None or self._loop is running:
            function()
        elif not self._loop.is_closed():
            self._loop.call_soon_threadsafe(function)


def current_caller() -> object:
    """Return what identifies the running task; None outside of one."""
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def monotonic() -> float:
    """Return the time by the clock that measures timeouts: the event loop's."""
    return asyncio.get_running_loop().time()


async def sleep(seconds: float) -> None:
    """Suspend the caller."""
    await asyncio.sleep(seconds)


async def finish(function: Callable[[], Awaitable[Result]]) -> Result:
    """Run a cleanup to its end, even if the caller is canceled meanwhile.

    Raises:
        CancelledError: the caller was canceled. It is raised after `function` has ended.
    """
    task = asyncio.ensure_future(function())
    cancellation: asyncio.CancelledError | None = None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation is not None:
        raise cancellation from (None if task.cancelled() else task.exception())
    return task.result()
