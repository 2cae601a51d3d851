"""Puts `threading`, `queue` and `concurrent.futures` on simulated threads and locks."""
# ruff: noqa: SLF001  # these modules have no public way to replace a thread

import _thread
import asyncio
import concurrent.futures
import itertools
import logging
import os
import queue
import signal
import sys
import threading
import time
import warnings
import weakref
from collections.abc import Callable
from concurrent.futures import _base as futures
from concurrent.futures import thread as pools
from functools import partial
from typing import Any, NoReturn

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


def _handle_signal(number: int, handler: object, real: Any = signal.signal) -> object:
    """Do nothing in a simulated thread: its process receives no signals."""
    return real(number, handler) if here.thread is None else signal.SIG_DFL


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


def _exit(status: int, real: Callable[[int], NoReturn] = os._exit) -> NoReturn:
    """End the calling worker, instead of the test runner."""
    if here.loop is None:
        real(status)
    process = here.loop.current_process
    if process.exit is None:
        here.loop.refuse("os._exit() would end the test runner. Run this code with world.start()")
    if process.is_alive:
        process.interrupted(sys.exception())
        process.exit(status)
    raise SystemExit(status) if here.thread is None else Killed


def _show_warning(message: object, real: Any = warnings._showwarnmsg) -> None:  # type: ignore[attr-defined]
    """Drop a killed thread's warnings, such as that its client was closed meanwhile."""
    if not _is_unwinding():
        real(message)


def _create_task(
    own_loop: Any, *args: Any, real: Any = asyncio.BaseEventLoop.create_task, **options: Any
) -> Any:
    """Keep a loop of `asyncio.run` from hiding the exception of a task that nobody awaits."""
    task = real(own_loop, *args, **options)
    if here.thread is not None and not here.thread.loop.has_guest:
        here.thread.process.inner_task_created(task)
    return task


def _handle_exception(
    own_loop: Any, context: Any, real: Any = asyncio.BaseEventLoop.default_exception_handler
) -> None:
    """Do the same for the exception of a callback."""
    if here.thread is not None and not (_is_unwinding() or here.thread.loop.has_guest):
        here.thread.loop.default_exception_handler(context)
    real(own_loop, context)


def _running_loop(real: Any = asyncio.events._get_running_loop) -> object:
    """Hide the simulation's loop from `asyncio.run` in a plain function."""
    loop = real()
    return None if here.thread is not None and loop is here.loop else loop


_start_new_thread = refusing(
    _thread.start_new_thread, "a thread of the module _thread. Use threading.Thread"
)

REPLACEMENTS: list[tuple[object, object]] = [
    (time.sleep, either(time.sleep, _sleep)),
    (threading.Lock, locks.Lock),
    (queue.SimpleQueue, queue._PySimpleQueue),  # type: ignore[attr-defined]
    (os._exit, _exit),
    (signal.signal, _handle_signal),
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
    (asyncio.BaseEventLoop, "create_task", _create_task),
    (asyncio.BaseEventLoop, "default_exception_handler", _handle_exception),
    (asyncio.events, "_get_running_loop", _running_loop),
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

    while handles := [
        thread.handle
        for thread in loop.threads_of(process)
        if thread.handle is not None and not thread.handle.daemon
    ]:
        await loop.call(partial(join, handles[0]))
