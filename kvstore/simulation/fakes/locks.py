"""A lock that waits in virtual time.

Python's `RLock`, `Condition`, `Event`, `Semaphore`, `Barrier` and queues are built on it, and so
need no fakes. It wraps a real lock, and so keeps working if it outlives the run.
"""

import _thread
import asyncio
import sys
import threading
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

from kvstore.simulation.fakes.threads import (
    Killed,
    Waiters,
    here,
    is_importing,
    is_logging_or_importing,
    wait_until,
)

_real = SimpleNamespace(lock=_thread.allocate_lock, rlock=_thread.RLock)
REAL_TYPES = (_thread.LockType, _thread.RLock, asyncio.Lock)


class Lock:
    """Takes the place of `threading.Lock`."""

    def __new__(cls) -> Any:
        if here.loop is None:
            return _real.lock()
        if is_importing():
            return ModuleLock.around(_real.lock(), preempts=False)
        return cls.around(_real.lock(), preempts=True)

    @classmethod
    def around(cls, real: Any, *, preempts: bool) -> "Lock":
        """Wrap a real lock. If it `preempts`, a thread may give way before it takes the lock."""
        lock = object.__new__(cls)
        lock._real, lock._preempts, lock._waiters = real, preempts, Waiters()
        return lock

    _real: Any
    _preempts: bool
    _waiters: Waiters
    _denied: tuple[object, ...] = ()
    """Killed threads that will release the lock without holding it."""

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:  # noqa: FBT001, FBT002
        if here.loop is None or (timeout != -1 and (timeout < 0 or not blocking)):
            return bool(self._real.acquire(blocking, timeout))
        if not blocking:
            return self._take()
        thread = here.thread
        # The end of `Condition.wait`: its caller releases the lock even after an exception.
        is_restoring = sys._getframe(1).f_code.co_name == "_acquire_restore"  # noqa: SLF001
        # Imports and logging hold real locks, and do not happen alike in all runs.
        if thread and self._preempts and not is_restoring and not is_logging_or_importing():
            thread.preempt()
        if self._take():
            return True
        if is_importing():
            return bool(self._real.acquire(blocking, timeout))
        timeout_s = None if timeout < 0 else timeout
        try:
            return wait_until("waiting for a thread", self._take, [self._waiters], timeout_s)
        except Killed:
            if is_restoring:
                self._denied += (thread,)
            raise

    def release(self) -> None:
        if here.thread not in self._denied:
            self._real.release()
            self._waiters.wake()

    def locked(self) -> bool:
        return bool(self._real.locked())

    __enter__ = acquire

    def __exit__(self, *_: object) -> None:
        self.release()

    def _take(self) -> bool:
        return bool(self._real.acquire(blocking=False))

    def _at_fork_reinit(self) -> None:
        self._real._at_fork_reinit()  # noqa: SLF001


class ModuleLock(Lock):
    """A lock of a module or a class. As between processes, it keeps no other worker out."""

    _create = staticmethod(_real.lock)

    @property
    def _real(self) -> Any:
        return _of_this_worker(self._original, self._create)

    @_real.setter
    def _real(self, original: Any) -> None:
        self._original = original


class _RLock(Lock):
    """Wraps an `RLock`, with the methods that a `Condition` needs."""

    def _is_owned(self) -> bool:
        return bool(self._real._is_owned())  # noqa: SLF001

    def _release_save(self) -> int:
        depth = 0
        while self._is_owned():
            self._real.release()
            depth += 1
        self._waiters.wake()
        return depth

    def _acquire_restore(self, depth: int) -> None:
        for _ in range(depth):
            self.acquire()


class _ModuleRLock(ModuleLock, _RLock):
    """A `ModuleLock` for an `RLock`."""

    _create = staticmethod(_real.rlock)


class AsyncModuleLock(asyncio.Lock):
    """The same for an `asyncio.Lock`."""

    def __init__(self) -> None:
        super().__init__()
        self._own = partial(_of_this_worker, asyncio.Lock(), asyncio.Lock)

    async def acquire(self) -> Any:
        return await self._own().acquire()

    def release(self) -> None:
        self._own().release()

    def locked(self) -> bool:
        return bool(self._own().locked())


def _of_this_worker(lock: object, create: Callable[[], object]) -> Any:
    if here.loop is None or not here.loop.current_process.is_worker:
        return lock
    return here.loop.current_process.own(lock, create)


def per_worker(lock: object) -> object:
    """Return what takes the place of a module's lock, which is of one of the `REAL_TYPES`."""
    if isinstance(lock, asyncio.Lock):
        return AsyncModuleLock()
    kind = _ModuleRLock if isinstance(lock, _thread.RLock) else ModuleLock
    return kind.around(lock, preempts=False)


def shared(lock: object) -> object:
    """Like `per_worker`, for a lock that all workers share."""
    if isinstance(lock, asyncio.Lock):
        return asyncio.Lock()
    return (_RLock if isinstance(lock, _thread.RLock) else Lock).around(lock, preempts=False)


def plain_lock() -> Any:
    """Return a lock that never preempts.

    `Condition.wait` takes a new lock while it holds its own, which may be a real one.
    """
    return _real.lock() if here.loop is None else Lock.around(_real.lock(), preempts=False)


def reentrant_lock(*_: object, **__: object) -> Any:
    """Return what `threading.RLock` does."""
    if here.loop is None:
        return _real.rlock()
    if is_importing():
        return per_worker(_real.rlock())
    lock = threading._PyRLock()  # type: ignore[attr-defined]  # noqa: SLF001  # the one in Python
    lock._block = Lock()  # noqa: SLF001
    return lock
