"""A lock that waits in virtual time.

Python's `RLock`, `Condition`, `Event`, `Semaphore`, `Barrier` and queues are built on it, and so
need no fakes. It wraps a real lock, and so keeps working if it outlives the run.
"""

import _thread
import sys
import threading
from types import SimpleNamespace
from typing import Any

from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.threads import (
    Killed,
    Waiters,
    here,
    is_importing,
    is_logging_or_importing,
    wait_until,
)

_real = SimpleNamespace(lock=_thread.allocate_lock, rlock=_thread.RLock)
REAL_TYPES = (_thread.LockType, _thread.RLock)


class Lock:
    """Takes the place of `threading.Lock`."""

    def __new__(cls) -> Any:
        if here.loop is None:
            return _real.lock()
        if is_importing():
            return cls.around(_real.lock(), preempts=False, name="of a module that a run imported")
        return cls.around(_real.lock(), preempts=True)

    @classmethod
    def around(cls, real: Any, *, preempts: bool, name: str = "") -> "Lock":
        """Wrap a real lock. If it `preempts`, a thread may give way before it takes the lock.

        Only the lock of a module or a class has a `name`. Real processes would not share that.
        """
        lock = object.__new__(cls)
        lock._name = name
        lock._real, lock._preempts, lock._waiters = real, preempts, Waiters()
        if isinstance(real, _thread.RLock):
            vars(lock)["_is_owned"] = real._is_owned  # type: ignore[attr-defined]  # noqa: SLF001  # for Condition
        return lock

    _real: Any
    _name: str
    _holder: Process | None = None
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
        is_taken = bool(self._real.acquire(blocking=False))
        if self._name and here.loop is not None:
            process, holder = here.loop.current_process, self._holder
            if is_taken:
                self._holder = process
            elif holder and holder is not process and holder.is_alive and holder.exit:
                process.shared_locks.add(self._name)
        return is_taken

    def _at_fork_reinit(self) -> None:
        self._real._at_fork_reinit()  # noqa: SLF001


def plain_lock() -> Any:
    """Return a lock that never preempts.

    `Condition.wait` takes a new lock while it holds its own, which may be a real one.
    """
    return _real.lock() if here.loop is None else Lock.around(_real.lock(), preempts=False)


def reentrant_lock(*_: object, **__: object) -> Any:
    """Return what `threading.RLock` does."""
    if here.loop is None:
        return _real.rlock()
    lock = threading._PyRLock()  # type: ignore[attr-defined]  # noqa: SLF001  # the one in Python
    lock._block = Lock()  # noqa: SLF001
    return lock
