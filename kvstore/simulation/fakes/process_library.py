"""What Python says about the current process and its host, and the ways in which it ends itself."""

import asyncio
import os
import platform
import signal
import socket
import sys
import uuid
import zlib
from collections.abc import Callable
from typing import Any, NoReturn

from kvstore.simulation.fakes.loop import FIRST_PID, Interrupted, Process, VirtualLoop
from kvstore.simulation.fakes.patches import Patch, either
from kvstore.simulation.fakes.threads import MAIN_THREAD, Killed, entered, here, simulating

_NEED_THE_REAL_PID = frozenset({"kvstore", "psutil", "multiprocessing", "coverage"})
"""They look it up in the system, or would take what a test hands to a worker for forked."""
_IGNORED_SIGNALS = frozenset({"SIGCHLD", "SIGCONT", "SIGURG", "SIGWINCH"})


def _process() -> Process:
    assert here.loop is not None
    return here.loop.current_process


# --- identity


def _getpid(real: Callable[[], int] = os.getpid) -> int:
    caller = sys._getframe(1).f_globals.get("__name__", "")  # noqa: SLF001  # documented
    if caller.partition(".")[0] in _NEED_THE_REAL_PID or simulating() is None:
        return real()
    return _process().pid or real()


def _platform_uname(real: Any = platform.uname) -> object:
    with entered(None):  # it caches its result
        host = real()
    return type(host)(host.system, _process().name, host.release, host.version, host.machine)


def _os_uname(real: Any = vars(os).get("uname")) -> object:  # noqa: B008
    host = real()
    return type(host)((host.sysname, _process().name, *host[2:]))


# --- exits and signals


def _exit(status: int, real: Callable[[int], NoReturn] = os._exit) -> NoReturn:
    """End the calling worker, instead of the test runner."""
    if here.loop is None:
        real(status)
    process = _process()
    if process.exit is None:
        here.loop.refuse("this would end the test runner. Run the code with world.start()")
    if process.is_alive:
        process.interrupted(sys.exception())
        process.exit(status)
    raise SystemExit(status) if here.thread is None else Killed


def _get_handler(number: int) -> Any:
    return _process().signal_handlers.get(number, signal.SIG_DFL)


def _set_handler(number: int, handler: object) -> object:
    before, _process().signal_handlers[number] = _get_handler(number), handler
    return before


def _raise_signal(number: int) -> None:
    """Run the handler in the calling thread. Its exit ends the process, as in the main thread."""
    process, handler = _process(), _get_handler(number)
    is_main = here.thread is None or here.thread.name == MAIN_THREAD
    if number == signal.SIGINT and handler in (signal.SIG_DFL, signal.default_int_handler):
        if is_main and process.is_worker:
            raise Interrupted
        _exit(-number)
    if callable(handler):
        try:
            handler(number, None)
        except SystemExit as error:
            if here.thread is not None and not is_main:
                here.thread.loop.system_exit(process, error)
            raise
    elif handler == signal.SIG_DFL and signal.Signals(number).name not in _IGNORED_SIGNALS:
        _exit(-number)


def _kill(pid: int, number: int, real: Any = os.kill) -> None:
    assert here.loop is not None
    if pid in {_process().pid, os.getpid()}:
        if number:
            _raise_signal(number)
    elif number or pid >= FIRST_PID:
        here.loop.refuse("a signal to another process. Use world.inject() or Worker.stop()")
    else:
        real(pid, number)  # only asks whether it exists


def _add_signal_handler(own_loop: Any, number: int, *call: Any) -> None:
    _set_handler(number, lambda *_: own_loop.call_soon_threadsafe(*call))


def _remove_signal_handler(_: object, number: int) -> bool:
    return _process().signal_handlers.pop(number, None) is not None


_FAKES: list[tuple[Any, Callable[..., object]]] = [
    (socket.gethostname, lambda: _process().name),
    (uuid.getnode, lambda: zlib.crc32(_process().name.encode())),
    (platform.uname, _platform_uname),
    (vars(os).get("uname"), _os_uname),
    (os.abort, lambda: _exit(-signal.SIGABRT)),
    (os.kill, _kill),
    (signal.raise_signal, _raise_signal),
    (signal.getsignal, _get_handler),
]


def _signal(number: int, handler: object, real: Any = signal.signal) -> object:
    """Not `either`: an import in a simulated thread could not set a real handler."""
    return (real if here.loop is None else _set_handler)(number, handler)


REPLACEMENTS: list[tuple[object, object]] = [
    (os.getpid, _getpid),
    (os._exit, _exit),  # documented
    (signal.signal, _signal),
    *((real, either(real, fake)) for real, fake in _FAKES if real is not None),
]
"""What takes the place of these functions, under whatever name a module has imported them."""

PATCHES: list[Patch] = [
    (owner, name, either(getattr(owner, name), fake))
    for owner in (asyncio.SelectorEventLoop, VirtualLoop)
    for name, fake in (
        ("add_signal_handler", _add_signal_handler),
        ("remove_signal_handler", _remove_signal_handler),
    )
]
