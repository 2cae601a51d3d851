"""Measures what one server process uses for a piece of work."""

import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from kvstore_bench import usage
from kvstore_bench.drivers import LoadFailed

_QUIET_S = 0.01
_QUIET_CORES_MAX = 0.05
"""Timers alone take about a hundredth of a core."""
_BUSY_S_MAX = 300.0
_SAMPLING_S = 0.005


def cpu_s_when_idle(pid: int) -> float:
    """Wait until a process is idle, and return the CPU time that it had used by then.

    Raises:
        LoadFailed: it stayed busy for minutes.
    """
    deadline = time.monotonic() + _BUSY_S_MAX
    while time.monotonic() < deadline:
        before = usage.exact_cpu_time_s(pid)
        time.sleep(_QUIET_S)
        is_quiet = usage.exact_cpu_time_s(pid) - before < _QUIET_CORES_MAX * _QUIET_S
        if is_quiet and not _has_work(pid):
            return before
    raise LoadFailed(f"the server is still busy after {_BUSY_S_MAX:.0f} s")


def _has_work(pid: int) -> bool:
    """Whether a thread waits for a core or for the disk, which takes no CPU time."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            if (thread / "stat").read_text().rpartition(") ")[2][0] in "RD":
                return True
    return False


@dataclass(slots=True)
class Memory:
    """The resident memory of a process during a piece of work."""

    anonymous_before_mib: float
    anonymous_peak_mib: float
    mapped_peak_mib: float
    """Pages of files, which the kernel can drop at any time."""


class MemoryWatch:
    """A context manager that samples the memory of a process, in a thread."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        before = usage.anonymous_mib(pid)
        self.memory = Memory(before, before, usage.mapped_mib(pid))
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()

    def _watch(self) -> None:
        memory, pid = self.memory, self._pid
        with suppress(KeyError, OSError):  # the process has exited, which its client reports
            while not self._ended.wait(_SAMPLING_S):
                memory.anonymous_peak_mib = max(memory.anonymous_peak_mib, usage.anonymous_mib(pid))
                memory.mapped_peak_mib = max(memory.mapped_peak_mib, usage.mapped_mib(pid))
