"""Ends a run in which virtual time stands still, because code spins or waits for something real."""

import contextlib
import math
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator

from kvstore.simulation.errors import NotSimulated, TimeLimitExceeded
from kvstore.simulation.fakes.frames import format_stack, packages_in_stack
from kvstore.simulation.fakes.threads import SimThread, ThreadLoop, interrupt

STUCK_VARIABLE = "KVSTORE_STUCK_SECONDS"
_STUCK_S = 10.0
_CHECKS = 20
"""How often the watchdog looks within that time."""
_IDLE_SHARE = 0.01
"""A thread that gets less of a CPU than this is blocked, however busy the machine is."""
_DEBUGGERS = frozenset({"bdb", "pdb", "pydevd", "_pydevd_bundle"})
_IMPORT_FACTOR = 10
"""How much longer an import may take."""


def thread_stacks(loop: ThreadLoop, *, but: SimThread | None = None) -> str:
    """Return where each simulated thread waits."""
    return "".join(
        f"\n\nThe thread {thread.name} of {thread.process.name} waits at:\n"
        + format_stack(thread.real.ident)
        for thread in list(loop.threads)
        if thread is not but and thread.real is not None and thread.process.is_alive
    )


def stuck_limit_s() -> float:
    """Return for how long a run may make no progress."""
    text = os.environ.get(STUCK_VARIABLE) or str(_STUCK_S)
    try:
        limit_s = float(text)
    except ValueError:
        limit_s = math.nan
    if not 0 < limit_s < math.inf:
        raise ValueError(f"{STUCK_VARIABLE} is a positive number of seconds, not {text!r}")
    return limit_s


class _Watchdog:
    def __init__(self, loop: ThreadLoop) -> None:
        self.stopping = threading.Event()
        self._loop = loop
        self._loop_ident = threading.get_ident()
        self._limit_s = stuck_limit_s()

    def run(self) -> None:
        interval_s = self._limit_s / _CHECKS
        now, busy_s, idle_s, cpu_s = 0.0, 0.0, 0.0, _cpu_of_others_s()
        # Intervals are counted, not timed, so that a suspended machine is no reason to fail.
        while not self.stopping.wait(interval_s):
            used_s = _cpu_of_others_s() - cpu_s
            cpu_s += used_s
            running = self._loop.running
            is_away = self._loop.is_between_steps or (running is not None and running.is_away)
            if now != self._loop.time() or is_away:
                now, busy_s, idle_s = self._loop.time(), 0.0, 0.0
                continue
            busy_s += used_s
            idle_s = idle_s + interval_s if used_s < interval_s * _IDLE_SHARE else 0.0
            if self._end_if_stuck(max(busy_s, idle_s), is_busy=busy_s > idle_s):
                now = 0.0

    def _end_if_stuck(self, stuck_s: float, *, is_busy: bool) -> bool:
        loop, thread = self._loop, self._loop.running
        if stuck_s < self._limit_s or loop.is_closed():
            return False
        ident = self._loop_ident if thread is None or thread.real is None else thread.real.ident
        packages = packages_in_stack(ident)
        if packages & _DEBUGGERS or (
            "importlib" in packages and stuck_s < self._limit_s * _IMPORT_FACTOR
        ):
            return False
        who = "a task" if thread is None else f"the thread {thread.name} of {thread.process.name}"
        stacks = f"\n{format_stack(ident)}{thread_stacks(loop, but=thread)}"
        loop.failed(
            TimeLimitExceeded(
                f"{who} has run for {self._limit_s:g} CPU-seconds without waiting, and nothing else"
                f" runs meanwhile. If it is a busy loop, sleep in it; if it has that much to do,"
                f" raise {STUCK_VARIABLE}. It is at:{stacks}"
            )
            if is_busy
            else NotSimulated(
                f"{who} has waited for {self._limit_s:g} real seconds for something outside the"
                " simulation. If that is a lock or a queue from before the run, create it inside"
                f" the test; replace anything else with a fake. It is at:{stacks}"
            )
        )
        if thread is not None:
            thread.abandon()
        else:
            interrupt(self._loop_ident)
        return True


def _cpu_of_others_s() -> float:
    return time.process_time() - time.thread_time()


@contextlib.contextmanager
def interruptible() -> Iterator[None]:
    """Let `interrupt` end a system call of this thread, which is possible for the main one only."""
    with contextlib.ExitStack() as undo:
        is_main = threading.current_thread() is threading.main_thread()
        if (
            sys.platform != "win32"
            and is_main
            and signal.getsignal(signal.SIGURG) == signal.SIG_DFL
        ):
            undo.callback(signal.signal, signal.SIGURG, signal.SIG_DFL)
            signal.signal(signal.SIGURG, lambda *_: None)
        yield


@contextlib.contextmanager
def watched(loop: ThreadLoop) -> Iterator[None]:
    """Fail the run and interrupt its code, if virtual time stands still during the block."""
    watchdog = _Watchdog(loop)
    thread = threading.Thread(target=watchdog.run, name="kvstore-watchdog", daemon=True)
    with interruptible():
        thread.start()
        try:
            yield
        finally:
            watchdog.stopping.set()
            thread.join()
