"""Keeps the real world out of a simulation, so that a seed replays it.

What can be simulated is: clocks, threads, locks, stream sockets and gRPC channels are the `fakes`,
and `random`, `secrets`, `uuid` and `os.urandom` follow the seed. A worker has its own identity.
What cannot be is refused: other sockets, subprocesses, writes to files.

Other threads, such as those of the test runner, and modules that are being imported are exempt.
"""

import contextlib
import gc
import logging
import os
import random
import sys
import uuid
import warnings
from collections.abc import Iterator
from functools import cache
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

from kvstore.client import compatibility, request_ids, sync_connection
from kvstore.client.sync_channel import open_channel
from kvstore.simulation.fakes import (
    asyncio_library,
    blocking_sockets,
    clock,
    native_libraries,
    patches,
    polling,
    process_library,
    thread_library,
)
from kvstore.simulation.fakes.loop import VirtualLoop
from kvstore.simulation.fakes.patches import Patch, either, refusing
from kvstore.simulation.fakes.references import References
from kvstore.simulation.fakes.threads import Killed, ThreadLoop, entered, here, simulating
from kvstore.simulation.watchdog import watched

_REFUSED_EVENTS = {
    "socket.__new__": "a real socket. Create it with socket.socket(), or use a fake",
    **dict.fromkeys(
        (
            "socket.getaddrinfo",
            "socket.gethostbyname",
            "socket.gethostbyaddr",
            "socket.getnameinfo",
        ),
        "a real DNS lookup. Use socket.getaddrinfo(), or a fake",
    ),
    **dict.fromkeys(
        ("subprocess.Popen", "os.system", "os.fork", "os.forkpty", "os.posix_spawn", "os.exec"),
        "a real process. Replace it with a fake",
    ),
}
_ORIGIN_FRAMES = 3
"""Enough to see a call through the plain functions that return the client's coroutines."""
_PACKAGE = f"{Path(__file__).parents[1]}{os.sep}"
_WRITING = os.O_WRONLY | os.O_RDWR
_STATE = "would carry state from one run to the next. Keep the data in memory or in the store"

_entropy: list[random.Random] = []
"""The RNG behind `os.urandom` in the run in progress, if any."""


# --- replacements


def _seed(
    self: random.Random, a: Any = None, version: int = 2, real: Any = random.Random.seed
) -> None:
    real(self, os.urandom(16) if a is None and here.loop is not None else a, version)


def _urandom(size: int) -> bytes:
    return _entropy[0].randbytes(size)


def _open_channel(*args: Any, use_grpcio: bool) -> object:
    return open_channel(*args, use_grpcio=use_grpcio and here.loop is None)


_REFERENCES = References(
    (
        *clock.REPLACEMENTS,
        *thread_library.REPLACEMENTS,
        *blocking_sockets.REPLACEMENTS,
        *asyncio_library.REPLACEMENTS,
        *process_library.REPLACEMENTS,
        *polling.REPLACEMENTS,
        (os.urandom, either(os.urandom, _urandom)),
    )
)


def _patches() -> list[Patch]:
    return [
        *clock.PATCHES,
        *thread_library.patches(),
        *blocking_sockets.PATCHES,
        *polling.PATCHES,
        *asyncio_library.patches(),
        *process_library.PATCHES,
        *native_libraries.PATCHES,
        (uuid, "_generate_time_safe", None),  # so that `uuid1` uses the functions above
        (uuid, "_last_timestamp", None),
        (BaseProcess, "start", refusing(BaseProcess.start, _REFUSED_EVENTS["os.fork"])),
        (random.Random, "seed", _seed),
        (sync_connection, "open_channel", _open_channel),
        # The code under test may be deployed on etcd, where a lost response is an unknown outcome.
        (request_ids, "are_used", lambda: here.loop is None),
        (compatibility, "is_simulated", lambda: here.loop is not None),
    ]


# --- refusals


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if not _entropy:
        return
    what = _REFUSED_EVENTS.get(event)
    if event == "open" and arguments[2] & _WRITING and arguments[0] != os.devnull:
        # A log is never read back, and its handler may open it at any record.
        if sys._getframe(1).f_globals is not vars(logging):  # noqa: SLF001  # documented
            what = f"writing to the file {arguments[0]} {_STATE}"
    elif event == "sqlite3.connect" and arguments[0] != ":memory:":
        what = f"the database file {arguments[0]} {_STATE}"
    if what is not None and (loop := simulating()) is not None:
        loop.refuse(what)


@cache
def _add_audit_hook() -> None:
    sys.addaudithook(_audit)  # hooks cannot be removed


def _ignore_proxies(undo: contextlib.ExitStack) -> None:
    """Keep HTTP clients from looking for the host's proxy in the simulated network."""
    if any(name.lower() in {"http_proxy", "https_proxy", "all_proxy"} for name in os.environ):
        before = os.environ.get("no_proxy")  # this spelling takes precedence
        os.environ["no_proxy"] = "*"
        if before is None:
            undo.callback(os.environ.pop, "no_proxy", None)
        else:
            undo.callback(os.environ.update, no_proxy=before)


def _report_forgotten_awaits(loop: VirtualLoop, undo: contextlib.ExitStack) -> None:
    """Fail the run if a coroutine is dropped by the line that created it.

    Python only warns, so a test that lacks an `await` would pass without having run that code.
    Other coroutines that never start, such as those of a canceled task, remain warnings.
    """
    hook = "_warn_unawaited_coroutine"  # the interpreter calls it with the coroutine
    warn = getattr(warnings, hook)

    def dropped(coroutine: Any) -> None:
        frame = sys._getframe().f_back  # noqa: SLF001  # documented
        if frame is not None and here.loop is not None and loop.current_process.is_alive:
            origin = coroutine.cr_origin or ()
            dropped_at = frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name
            if dropped_at in origin:
                # A local variable is dropped by the caller of its function, which may be ours.
                users = (each for each in origin if not each[0].startswith(_PACKAGE))
                path, line, _ = next(users, dropped_at)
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
def isolated(loop: ThreadLoop, seed: int) -> Iterator[None]:
    """Put this thread, and those that it starts, into the simulation during the block."""
    if _entropy:
        raise RuntimeError("a simulation is already running in this process")
    _add_audit_hook()
    loop.seed = seed
    with contextlib.ExitStack() as undo:
        undo.enter_context(watched(loop))
        clock.redirect_wall_clock(undo)
        _REFERENCES.replace(undo)
        patches.apply(_patches(), undo)
        _ignore_proxies(undo)
        _report_forgotten_awaits(loop, undo)
        _silence_killed_finalizers(undo)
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
        _entropy.append(random.Random(f"{seed}/os"))
        undo.callback(_entropy.clear)
        undo.enter_context(entered(loop))
        yield


def _silence_killed_finalizers(undo: contextlib.ExitStack) -> None:
    """Do not report a `__del__` that a kill has cut short: a dead process runs no finalizers."""
    report = sys.unraisablehook
    undo.callback(setattr, sys, "unraisablehook", report)
    sys.unraisablehook = lambda failure: None if failure.exc_type is Killed else report(failure)


def _close(loop: VirtualLoop, generator: Any) -> None:
    """Finalize an asynchronous generator that was not exhausted, as asyncio's own loop does."""
    if not loop.is_closed():
        _ = loop.create_task(generator.aclose())
