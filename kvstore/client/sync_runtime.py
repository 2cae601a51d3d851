"""The concurrency primitives of the blocking client: those of `async_runtime`, for threads.

Not generated, unlike most `sync_` modules: edit this file.
"""

import threading
from collections.abc import Callable
from typing import TypeVar

from kvstore.base.clock import SystemClock

Result = TypeVar("Result")


def bounded(timeout_s: float) -> float:
    """Clamp a timeout to what `threading` accepts; asyncio takes any number."""
    return min(max(timeout_s, 0.0), threading.TIMEOUT_MAX)


class Signal:
    """A flag that threads can wait for."""

    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        """Set the flag and wake all waiters."""
        self._event.set()

    def clear(self) -> None:
        """Reset the flag."""
        self._event.clear()

    def is_set(self) -> bool:
        """Return whether the flag is set."""
        return self._event.is_set()

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until the flag is set. Return False if `timeout_s` seconds pass first."""
        return self._event.wait(None if timeout_s is None else bounded(timeout_s))


class Mutex:
    """A lock that is not reentrant. Use it as a context manager, or `acquire` with a timeout."""

    def __init__(self) -> None:
        self._created: dict[None, threading.Lock] = {}
        """At most one entry. A dict, because `setdefault` is atomic."""

    @property
    def _lock(self) -> threading.Lock:
        # Created at its first use: a preforking server applies gevent's patches after the fork.
        return self._created.get(None) or self._created.setdefault(None, threading.Lock())

    def __enter__(self) -> None:
        """Acquire the lock."""
        self._lock.acquire()

    def __exit__(self, *_: object) -> None:
        """Release the lock."""
        self._lock.release()

    def acquire(self, timeout_s: float | None = None) -> bool:
        """Acquire the lock. Return False if `timeout_s` seconds pass first."""
        return self._lock.acquire(timeout=-1 if timeout_s is None else bounded(timeout_s))

    def release(self) -> None:
        """Release the lock."""
        self._lock.release()


class Background:
    """Runs `function` in a daemon thread. It has to return by itself once `stopping` is set."""

    def __init__(self, function: Callable[[], object], *, name: str = "kvstore") -> None:
        self.stopping = Signal()
        self.failure: Exception | None = None
        """The exception that ended `function`, if any. `stop` raises it."""
        self._function = function
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    @property
    def is_running(self) -> bool:
        """Whether the function has been started and has not ended. False in a forked child."""
        return self._thread.is_alive()

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def cancel(self) -> None:
        """Set `stopping`, without waiting for the thread."""
        self.stopping.set()

    def stop(self) -> None:
        """Set `stopping` and wait for the thread. The thread itself only sets `stopping`.

        Raises:
            Exception: `failure`.
        """
        self.cancel()
        if self.is_running and self._thread is not threading.current_thread():
            self._thread.join()
        if self.failure is not None:
            raise self.failure

    def _run(self) -> None:
        try:
            self._function()
        except Exception as error:  # raised by `stop`
            self.failure = error


class Home:
    """Has nothing to do here, because the blocking client's objects belong to no thread."""

    def settle(self) -> None:
        """Do nothing."""

    def call(self, function: Callable[[], None]) -> None:
        """Call `function`."""
        function()


def current_caller() -> object:
    """Return what identifies the running thread."""
    return threading.current_thread()


def monotonic() -> float:
    """Return the time by the clock that measures timeouts."""
    return SystemClock.monotonic()


def sleep(seconds: float) -> None:
    """Suspend the caller."""
    Signal().wait(seconds)


def finish(function: Callable[[], Result]) -> Result:
    """Run a cleanup. Threads are not canceled, and a further Ctrl-C is meant to interrupt it."""
    return function()
