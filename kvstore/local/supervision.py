"""Process supervision: restarts with exponential backoff, shutdown, and a process list on disk."""

import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from kvstore.base.atomic_file import write_atomically

_WAIT_FIRST_S = 1.0
_WAIT_MAX_S = 10.0
_STEADY_AFTER_S = 30.0
"""A process that has run for this long has its restart backoff reset."""
LIST_FILE = "processes.json"
"""A launcher's process list, in its subdirectory of the cluster's directory."""
_PROC = Path("/proc")
_CMDLINE_READS_MAX = 50
_CMDLINE_RETRY_S = 0.001
_POLL_S = 0.02


class StopRequest:
    """An event with one waiter, which a signal handler may set.

    A `threading.Event` deadlocks if the handler interrupts a `wait` that holds the event's lock.
    """

    def __init__(self) -> None:
        self._is_set = False
        self._latch = threading.Lock()
        self._latch.acquire()

    def set(self) -> None:
        """Request the stop."""
        if not self._is_set:
            self._is_set = True
            self._latch.release()

    def is_set(self) -> bool:
        """Whether the stop was requested."""
        return self._is_set

    def wait(self, timeout_s: float) -> bool:
        """Wait for the request, and return whether it was made."""
        return self._is_set or self._latch.acquire(timeout=timeout_s)


@contextmanager
def stop_signals(*numbers: signal.Signals) -> Iterator[StopRequest]:
    """Yield a request that these signals set instead of terminating the process."""
    stopping = StopRequest()
    before = {number: signal.signal(number, lambda *_: stopping.set()) for number in numbers}
    try:
        yield stopping
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


class SupervisedProcess:
    """A child process that is started on construction and restarted by `restart_if_due`."""

    def __init__(self, start: Callable[[], subprocess.Popen[bytes]]) -> None:
        self._start = start
        self._started_at = time.monotonic()
        self._quick_exits = 0
        """The number of consecutive exits shortly after a start."""
        self._due: float | None = None
        self.process = start()
        self.restarts = 0

    def restart_if_due(self) -> bool:
        """Restart the process if it has exited and its backoff has elapsed; return whether so."""
        if self.process.poll() is None:
            return False
        now = time.monotonic()
        if self._due is None:
            is_steady = now - self._started_at >= _STEADY_AFTER_S
            self._quick_exits = 1 if is_steady else self._quick_exits + 1
            self._due = now + min(_WAIT_FIRST_S * 2.0 ** (self._quick_exits - 1), _WAIT_MAX_S)
        if now < self._due:
            return False
        self.process, self._started_at, self._due = self._start(), now, None
        self.restarts += 1
        return True


def stop_processes(processes: Sequence[subprocess.Popen[bytes]], *, timeout_s: float) -> None:
    """Send SIGTERM to the processes, and SIGKILL to those still running after `timeout_s`."""
    for process in processes:
        process.terminate()
    deadline = time.monotonic() + timeout_s
    for process in processes:
        try:
            process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def stop_pids(
    pids: Iterable[int], *, timeout_s: float, runs: Callable[[int], bool] | None = None
) -> None:
    """Like `stop_processes`, for processes that are not our children.

    `runs` checks that a PID still belongs to the intended process.
    """
    runs = runs or (lambda pid: bool(command_line(pid)))
    left = set(pids)
    _signal(left, signal.SIGTERM)
    deadline = time.monotonic() + timeout_s
    while left := set(filter(runs, left)):
        if time.monotonic() > deadline:
            _signal(left, signal.SIGKILL)
        time.sleep(_POLL_S)


def _signal(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


class ProcessInfo(NamedTuple):
    """One entry of a launcher's process list."""

    name: str
    pid: int
    """0 if the process is not running."""
    restarts: int


def write_list(file: Path, children: Mapping[str, SupervisedProcess]) -> None:
    """Write the process list atomically."""
    listed = {name: [child.process.pid, child.restarts] for name, child in children.items()}
    write_atomically(file, f"{json.dumps(listed)}\n".encode())


def read_list(file: Path) -> list[ProcessInfo]:
    """Read the process list; empty if the file does not exist."""
    try:
        listed = json.loads(file.read_text())
    except FileNotFoundError:
        return []
    return [
        ProcessInfo(str(name), int(pid), int(restarts)) for name, (pid, restarts) in listed.items()
    ]


def command_line(pid: int) -> str:
    """Return a process's arguments with a space around each; empty if it has exited.

    They are no list, because `ps` does not show which spaces are part of an argument.
    """
    if _PROC.joinpath("self").exists():  # a container may have no `ps`
        line = b" ".join(_argv(_PROC / str(pid)))
    else:
        query = ["/bin/ps", "-ww", "-o", "stat=", "-o", "command=", "-p", str(pid)]
        listed = subprocess.run(query, check=False, capture_output=True).stdout
        state, _, line = listed.strip().partition(b" ")
        line = b"" if state.startswith(b"Z") else line.lstrip()
    return f" {os.fsdecode(line)} " if line else ""


def _argv(process: Path) -> list[bytes]:
    """Read argv from /proc, retrying because it is briefly empty while a process starts."""
    for _ in range(_CMDLINE_READS_MAX):
        try:
            words = (process / "cmdline").read_bytes().split(b"\0")[:-1]
            state = (process / "stat").read_bytes().rpartition(b")")[2].split()[0]
        except OSError:
            return []
        if words or state == b"Z":
            return words
        time.sleep(_CMDLINE_RETRY_S)
    return []
