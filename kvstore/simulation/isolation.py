"""Keeps the real world out of a simulation, so that a seed replays it.

What can be simulated is: the clocks of the `time` module show virtual time, and `random`,
`secrets`, `uuid` and `os.urandom` follow the seed. The host name is the worker's. What cannot be
is refused: sockets, threads, subprocesses, writes to files, `time.sleep` and `datetime.now`.

Other threads, such as those of the test runner, and modules that are being imported are exempt.
"""

import contextlib
import datetime
import gc
import logging
import os
import random
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from types import BuiltinFunctionType, FrameType, ModuleType
from typing import Any

from kvstore.base.clock import SystemClock
from kvstore.client.sync_connection import Connection
from kvstore.simulation.errors import NotSimulated
from kvstore.simulation.fakes import aiohttp_client
from kvstore.simulation.fakes.loop import VirtualLoop
from kvstore.simulation.fakes.simulator import DriftingClock

_BLOCKING = "The blocking Client and grpcio cannot be simulated: use world.client()"
_REFUSED_EVENTS = {
    "socket.__new__": f"a real socket. Use asyncio's streams or a fake. {_BLOCKING}",
    "socket.getaddrinfo": f"a real DNS lookup. Use asyncio's streams or a fake. {_BLOCKING}",
    **dict.fromkeys(
        ("subprocess.Popen", "os.system", "os.fork", "os.posix_spawn", "os.exec"),
        "a real process. Replace it with a fake",
    ),
}
_READS_MAX = 200_000
_ORIGIN_FRAMES = 3
"""Enough to see a call through the plain functions that return the client's coroutines."""
_WRITING = os.O_WRONLY | os.O_RDWR
_STATE = "would carry state from one run to the next. Keep the data in memory or in the store"


@dataclass(slots=True)
class _Run:
    loop: VirtualLoop
    clock: DriftingClock
    rng: random.Random
    thread: int
    read_at: float = 0.0
    reads: int = 0
    """How often a clock has been read at the instant `read_at`."""


_runs: list[_Run] = []
"""The run in progress, if any. The replacements below are global, as the originals are."""


def _current() -> _Run | None:
    return _runs[0] if _runs and _runs[0].thread == threading.get_ident() else None


def _is_importing() -> bool:
    frame: FrameType | None = sys._getframe()  # noqa: SLF001  # documented
    while frame is not None and frame.f_code is not VirtualLoop.run_until.__code__:
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            return True
        frame = frame.f_back
    return False


# --- replacements


def _clock(real: Callable[[], Any], read: Callable[[DriftingClock], float]) -> Callable[[], Any]:
    in_nanoseconds = real.__name__.endswith("_ns")

    # Takes `self`, in case it is stored as a class attribute: a built-in would not be bound.
    def virtual(*_: object) -> Any:
        if (run := _current()) is None:
            return real()
        now = run.loop.time()
        run.read_at, run.reads = now, run.reads + 1 if now == run.read_at else 0
        if run.reads > _READS_MAX:
            run.loop.refuse(
                "a loop waits for the clock, but virtual time passes only at an `await`"
            )
        return int(read(run.clock) * 1e9) if in_nanoseconds else read(run.clock)

    return virtual


def _sleep(seconds: float, real: Callable[[float], None] = time.sleep) -> None:
    if (run := _current()) is not None and seconds > 0:
        run.loop.refuse("time.sleep() would block every worker. Use `await asyncio.sleep()`")
    real(seconds)


def _urandom(size: int, real: Callable[[int], bytes] = os.urandom) -> bytes:
    run = _current()
    return real(size) if run is None or _is_importing() else run.rng.randbytes(size)


def _hostname(real: Callable[[], str] = socket.gethostname) -> str:
    run = _current()
    return real() if run is None or _is_importing() else run.loop.current_process.name


def _seed(
    self: random.Random, a: Any = None, version: int = 2, real: Any = random.Random.seed
) -> None:
    real(self, _urandom(16) if a is None and _current() else a, version)


_REPLACEMENTS: dict[object, Callable[..., Any]] = {
    **{real: _clock(real, DriftingClock.unix) for real in (time.time, time.time_ns)},
    **{
        real: _clock(real, DriftingClock.monotonic)
        for real in (time.monotonic, time.monotonic_ns, time.perf_counter, time.perf_counter_ns)
    },
    time.sleep: _sleep,
    os.urandom: _urandom,
    socket.gethostname: _hostname,
}
_searched: dict[str, list[tuple[object, str, object]]] = {}
"""For each module, its global names that refer to an original, as `from time import time` makes."""


def _patches() -> list[tuple[object, str, object]]:
    """Return every (owner, attribute, replacement)."""
    for name in sys.modules.keys() - _searched.keys():
        module = sys.modules[name]
        _searched[name] = [
            (module, attribute, _REPLACEMENTS[value])
            for attribute, value in (vars(module).items() if type(module) is ModuleType else ())
            if type(value) is BuiltinFunctionType and value in _REPLACEMENTS
        ]
    return [
        *(patch for patches in _searched.values() for patch in patches),
        (SystemClock, "monotonic", staticmethod(_REPLACEMENTS[SystemClock.monotonic])),
        (SystemClock, "unix", staticmethod(_REPLACEMENTS[SystemClock.unix])),
        (random.Random, "seed", _seed),
        *_REFUSED_METHODS,
    ]


# --- refusals


def _refusing(owner: type, method: str, what: str) -> tuple[object, str, object]:
    real = getattr(owner, method)

    def refusing(*args: object, **options: object) -> object:
        if (run := _current()) is not None and not _is_importing():
            run.loop.refuse(what)
        return real(*args, **options)

    return owner, method, refusing


_REFUSED_METHODS = (
    _refusing(threading.Thread, "start", "a thread. Use a task or asyncio.to_thread()"),
    _refusing(threading.Condition, "wait", "waiting for a thread. Use asyncio's primitives"),
    _refusing(Connection, "channel", _BLOCKING),
)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if not _runs:
        return
    what = _REFUSED_EVENTS.get(event)
    if event == "open" and arguments[2] & _WRITING and arguments[0] != os.devnull:
        # A log is never read back, and its handler may open it at any record.
        if sys._getframe(1).f_globals is not vars(logging):  # noqa: SLF001  # documented
            what = f"writing to the file {arguments[0]} {_STATE}"
    elif event == "sqlite3.connect" and arguments[0] != ":memory:":
        what = f"the database file {arguments[0]} {_STATE}"
    if what is not None and (run := _current()) is not None and not _is_importing():
        run.loop.refuse(what)


@cache
def _add_audit_hook() -> None:
    sys.addaudithook(_audit)  # hooks cannot be removed


def clock_detector(failed: Callable[[BaseException], None]) -> Callable[[Any, str, Any], None]:
    """Return a profile function that reports calls of real clocks that cannot be replaced."""

    def profile(frame: FrameType, event: str, function: Any) -> None:
        if event != "c_call":
            return
        owner = function.__self__
        if owner is time:
            is_clock = function in _REPLACEMENTS and function.__name__ != "sleep"
            is_clock |= function.__name__.startswith(("clock_gettime", "process_time"))
        else:
            is_clock = function.__name__ in {"now", "utcnow", "today"} and (
                isinstance(owner, type) and issubclass(owner, datetime.date)
            )
        if is_clock and not _is_importing():
            failed(
                NotSimulated(
                    f"{owner.__name__}.{function.__name__}() reads the real clock, at"
                    f" {frame.f_code.co_filename}:{frame.f_lineno}. Call time.time() or"
                    " time.monotonic() there, or datetime.fromtimestamp(time.time(), UTC)"
                )
            )

    return profile


def _report_forgotten_awaits(loop: VirtualLoop, undo: contextlib.ExitStack) -> None:
    """Fail the run if a coroutine is dropped by the line that created it.

    Python only warns, so a test that lacks an `await` would pass without having run that code.
    Other coroutines that never start, such as those of a canceled task, remain warnings.
    """
    hook = "_warn_unawaited_coroutine"  # the interpreter calls it with the coroutine
    warn = getattr(warnings, hook)

    def dropped(coroutine: Any) -> None:
        frame = sys._getframe().f_back  # noqa: SLF001  # documented
        if frame is not None and _current() is not None and loop.current_process.is_alive:
            path, line = frame.f_code.co_filename, frame.f_lineno
            if (path, line, frame.f_code.co_name) in (coroutine.cr_origin or ()):
                what = f"{coroutine.__qualname__}() was never awaited, at {path}:{line}"
                loop.failed(RuntimeError(f"{what}. Add `await`"))
                return
        warn(coroutine)

    undo.callback(setattr, warnings, hook, warn)
    setattr(warnings, hook, dropped)
    undo.callback(
        sys.set_coroutine_origin_tracking_depth, sys.get_coroutine_origin_tracking_depth()
    )
    sys.set_coroutine_origin_tracking_depth(_ORIGIN_FRAMES)


@contextlib.contextmanager
def isolated(loop: VirtualLoop, seed: int) -> Iterator[None]:
    """Replace the clocks and RNGs, and refuse real I/O, in this thread during the block."""
    if _runs:
        raise RuntimeError("a simulation is already running in this process")
    _add_audit_hook()
    with contextlib.ExitStack() as undo:
        run = _Run(
            loop, DriftingClock(loop.sim), random.Random(f"{seed}/os"), threading.get_ident()
        )
        for owner, attribute, replacement in _patches():
            original = vars(owner).get(attribute)
            # Leave what a test has replaced with a mock of its own.
            if isinstance(owner, type) or type(original) is BuiltinFunctionType:
                undo.callback(setattr, owner, attribute, original)
                setattr(owner, attribute, replacement)
        for owner, attribute, replacement in aiohttp_client.patches():
            undo.callback(setattr, owner, attribute, getattr(owner, attribute))
            setattr(owner, attribute, replacement)
        _report_forgotten_awaits(loop, undo)
        undo.callback(random.setstate, random.getstate())
        random.seed(f"{seed}/random")
        # The collector would run finalizers at times that depend on earlier runs.
        if gc.isenabled():
            undo.callback(gc.enable)
            gc.disable()
        undo.callback(sys.set_asyncgen_hooks, *sys.get_asyncgen_hooks())
        sys.set_asyncgen_hooks(None, lambda generator: _close(loop, generator))
        # The client's log is the user's business: it reports their callbacks that fail.
        members, client = logging.getLogger("kvstore"), logging.getLogger("kvstore.client")
        for logger in (members, client):
            undo.callback(logger.setLevel, logger.level)
        client.setLevel(client.getEffectiveLevel())
        members.setLevel(logging.CRITICAL + 1)
        _runs.append(run)
        undo.callback(_runs.clear)
        yield


def _close(loop: VirtualLoop, generator: Any) -> None:
    """Finalize an asynchronous generator that was not exhausted, as asyncio's own loop does."""
    if not loop.is_closed():
        _ = loop.create_task(generator.aclose())
