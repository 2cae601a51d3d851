"""Puts `threading`, `queue` and `concurrent.futures` on simulated threads and locks."""
# ruff: noqa: SLF001  # these modules have no public way to replace a thread

import _thread
import concurrent.futures
import itertools
import logging
import queue
import sys
import threading
import time
import warnings
import weakref
from concurrent.futures import _base as futures
from concurrent.futures import thread as pools
from functools import partial
from typing import Any

from kvstore.simulation.fakes import locks
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.patches import Patch, either, numbered, refusing
from kvstore.simulation.fakes.threads import (
    Killed,
    SimThread,
    ThreadLoop,
    blocking_thread,
    here,
    wait_until,
)

_ATTRIBUTE = "_simulated_thread"
_OWNER = "_simulated_process"
_POOL_SETTINGS = frozenset({"_initializer", "_initargs", "_create_worker_context", "_shutdown"})
_CALLS = "_simulated_calls"
_Pool = pools.ThreadPoolExecutor
_real_submit, _real_shutdown = _Pool.submit, _Pool.shutdown


def _start(handle: Any) -> None:
    loop = here.loop
    assert loop is not None
    if _ATTRIBUTE in vars(handle) or handle.ident is not None:
        raise RuntimeError("threads can only be started once")

    def run() -> None:
        try:
            handle.run()
        except SystemExit:  # ends only this thread
            return

    def ended(thread: SimThread) -> None:
        if thread.error is not None:
            thread.error.add_note(f"In the thread {handle.name} of {thread.process.name}.")
            loop.failed(thread.error)

    process = loop.current_process
    context = loop.annotated(process.context.copy())
    thread = SimThread(loop, run, name=handle.name, context=context, ended=ended)
    thread.handle, handle._ident, vars(handle)[_ATTRIBUTE] = handle, thread.number, thread
    loop.has_blocking_code = True
    thread.resume_later(loop.switch_s(process))
    if here.thread is not None:
        here.thread.preempt()


def _join(handle: Any, timeout: float | None = None, real: Any = threading.Thread.join) -> None:
    if (thread := vars(handle).get(_ATTRIBUTE)) is None:
        real(handle, timeout)
    elif thread is here.thread:
        raise RuntimeError("cannot join current thread")
    else:
        wait_until("Thread.join()", lambda: thread.is_done, [thread.joiners], timeout)


def _is_alive(handle: Any, real: Any = threading.Thread.is_alive) -> bool:
    thread = vars(handle).get(_ATTRIBUTE)
    return bool(real(handle)) if thread is None else not thread.is_done


def _get_ident(real: Any = _thread.get_ident) -> int:
    return int(real()) if here.thread is None else here.thread.number


def _sleep(seconds: float) -> None:
    if seconds < 0:
        raise ValueError("sleep length must be non-negative")
    if seconds > 0:
        blocking_thread("time.sleep()")
        wait_until("time.sleep()", bool, [], seconds)
    elif here.thread is not None:
        here.thread.give_way()


def _set_exception(
    future: Any, error: BaseException, real: Any = concurrent.futures.Future.set_exception
) -> None:
    """Keep a pool from hiding the exception of a call whose result nobody asks for."""
    real(future, error)
    thread = here.thread
    if thread is None or thread.handle not in pools._threads_queues:
        return
    if not thread.process.is_alive:
        raise Killed  # or else the pool would go on with the calls in its queue
    if thread.loop.has_guest:
        return
    if isinstance(error, AssertionError):
        thread.loop.failed(error)
    else:
        thread.loop.failed_calls.append((thread.process, future))


def _retrieving(real: Any) -> Any:
    def method(future: Any, *args: object, **options: object) -> object:
        try:
            return real(future, *args, **options)
        finally:
            has_ended = future._state not in {futures.PENDING, futures.RUNNING}
            vars(future)["_is_retrieved" if has_ended else "_is_abandoned"] = True

    return either(real, method)


def _create_pool(pool: Any, *args: Any, real: Any = _Pool.__init__, **options: Any) -> None:
    real(pool, *args, **options)
    assert here.loop is not None
    vars(pool)[_OWNER] = here.loop.current_process


def _in_own_pool(method: Any) -> Any:
    """Give a process its own threads and queue in a pool of a module, or of another process."""

    def like(pool: Any) -> _Pool:
        own = _Pool(pool._max_workers, pool._thread_name_prefix)
        vars(own).update({key: vars(pool)[key] for key in vars(pool).keys() & _POOL_SETTINGS})
        return own

    def call(pool: Any, /, *args: object, **options: object) -> object:
        assert here.loop is not None
        process = here.loop.current_process
        if vars(pool).get(_OWNER) is not process:
            pool = process.own(pool, partial(like, pool))
        return method(pool, *args, **options)

    return call


def _submit(pool: Any, /, *args: Any, **options: Any) -> object:
    call = _real_submit(pool, *args, **options)
    vars(pool).setdefault(_CALLS, []).append(call)
    return call


def _shut_down(pool: Any, wait: bool = True, **options: Any) -> None:  # noqa: FBT001, FBT002
    """Let a coroutine leave `with pool:`, unless it would have to wait for a submitted call."""
    if here.loop is not None and here.thread is None:
        submitted = set(vars(pool).get(_CALLS, ())) - here.loop.awaited_calls
        wait = wait and not all(call.done() for call in submitted)
    _real_shutdown(pool, wait, **options)


def _is_unwinding() -> bool:
    return here.thread is not None and not here.thread.process.is_alive


def _log(logger: Any, record: Any, real: Any = logging.Logger.handle) -> None:
    """Drop what a killed thread logs, and keep a log from hiding a failure."""
    if _is_unwinding():
        return
    if logger is futures.LOGGER and record.exc_info and here.loop is not None:
        here.loop.failed(record.exc_info[1])
    if here.loop is not None:
        attached = record.exc_info[1] if record.exc_info else None
        handled = sys.exception() if record.levelno >= logging.WARNING else None
        arguments = record.args if isinstance(record.args, tuple) else ()
        for error in (attached, handled, record.msg, *arguments):
            if isinstance(error, BaseException):
                here.loop.current_process.logged(error)
    real(logger, record)


def _show_warning(message: object, real: Any = warnings._showwarnmsg) -> None:  # type: ignore[attr-defined]
    """Drop a killed thread's warnings, such as that its client was closed meanwhile."""
    if not _is_unwinding():
        real(message)


_start_new_thread = refusing(
    _thread.start_new_thread, "a thread of the module _thread. Use threading.Thread"
)

REPLACEMENTS: list[tuple[object, object]] = [
    (time.sleep, either(time.sleep, _sleep)),
    (threading.Lock, locks.Lock),
    (queue.SimpleQueue, queue._PySimpleQueue),  # type: ignore[attr-defined]
    (_thread.get_ident, _get_ident),
]
"""What takes the place of these objects, under whatever name a module has imported them."""

_PATCHES: list[Patch] = [
    (_thread, "start_new_thread", _start_new_thread),
    (threading, "_allocate_lock", locks.plain_lock),
    (threading, "_CRLock", locks.reentrant_lock),
    (threading.Thread, "start", either(threading.Thread.start, _start)),
    (threading.Thread, "join", _join),
    (threading.Thread, "is_alive", _is_alive),
    (logging.Logger, "handle", _log),
    (warnings, "_showwarnmsg", _show_warning),
    (_Pool, "__init__", either(_Pool.__init__, _create_pool)),
    (_Pool, "submit", either(_real_submit, _in_own_pool(_submit))),
    (_Pool, "shutdown", either(_real_shutdown, _in_own_pool(_shut_down))),
    *numbered(threading.Thread),
    *numbered(concurrent.futures.Future),
    (concurrent.futures.Future, "set_exception", _set_exception),
    *(
        (concurrent.futures.Future, name, _retrieving(getattr(concurrent.futures.Future, name)))
        for name in ("result", "exception", "cancel")
    ),
    (futures, "id", hash),  # `wait` takes the futures' locks in this order
]


def patches() -> list[Patch]:
    """Return the replacements for one run."""
    shutdown_lock = locks.Lock.around(pools._global_shutdown_lock, preempts=False)
    return [
        *_PATCHES,
        (threading, "_counter", itertools.count(1).__next__),
        (pools.ThreadPoolExecutor, "_counter", itertools.count().__next__),
        (pools, "_global_shutdown_lock", shutdown_lock),
        (pools, "_threads_queues", weakref.WeakKeyDictionary()),  # joined when Python exits
    ]


async def join_threads(loop: ThreadLoop, process: Process) -> None:
    """Do what Python does before it exits: end the pools, and wait for all but daemon threads."""

    def join(handle: Any) -> None:
        if handle in pools._threads_queues and (pool := handle._args[0]()) is not None:
            pool.shutdown(wait=False)
        threading.Thread.join(handle)

    while handles := awaited_threads(loop, process):
        await loop.call(partial(join, handles[0]))


def awaited_threads(loop: ThreadLoop, process: Process) -> list[threading.Thread]:
    """Return the threads that keep a process from exiting."""
    handles = (thread.handle for thread in loop.threads_of(process))
    return [handle for handle in handles if handle is not None and not handle.daemon]
