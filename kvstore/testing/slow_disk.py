"""Delays the fsyncs of a running member.

kvstore has a failpoint before each fsync of the WAL, which is repeatedly held and released. For
other servers, strace injects the delay; it must be installed and permitted to trace.
"""

import shutil
import signal
import subprocess
import threading
from pathlib import Path
from typing import Protocol

from kvstore.testing.errors import FaultUnavailable
from kvstore.testing.program import Program
from kvstore.testing.waiting import wait_until

_SYNC = "wal_before_sync"
_RELEASE_S = 0.03
"""Longer than the failpoint's polling interval, so that every waiting fsync passes."""


class SlowDisk(Protocol):
    """An active fsync delay."""

    def stop(self) -> None:
        """Remove the delay."""
        ...


def slow_disk(program: Program, *, pid: int, failpoints: Path, delay_s: float) -> SlowDisk:
    """Delay each fsync of the process `pid` by about `delay_s`.

    Raises:
        FaultUnavailable: the process cannot be slowed down.
    """
    require_slow_disk(program)
    if program.has_failpoints:
        return _HeldFailpoint(failpoints / _SYNC, delay_s)
    return _Strace(pid, delay_s)


def require_slow_disk(program: Program) -> None:
    """Check that `slow_disk` supports `program` on this machine.

    Raises:
        FaultUnavailable: it does not.
    """
    if not program.has_failpoints and shutil.which("strace") is None:
        raise FaultUnavailable(f"a slow disk for {program.name} needs strace, which is missing")


class _HeldFailpoint:
    def __init__(self, file: Path, delay_s: float) -> None:
        self._file = file
        self._delay_s = delay_s
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._hold_and_release, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def _hold_and_release(self) -> None:
        staged = self._file.with_suffix(".staged")
        while not self._stopping.is_set():
            staged.write_text("hold")
            staged.rename(self._file)
            self._stopping.wait(self._delay_s)
            self._file.unlink(missing_ok=True)
            self._stopping.wait(_RELEASE_S)


class _Strace:
    def __init__(self, pid: int, delay_s: float) -> None:
        calls = "fsync,fdatasync"
        self._process = subprocess.Popen(
            [
                "strace",
                "--attach",
                str(pid),
                "--follow-forks",
                "--trace",
                calls,
                "--inject",
                f"{calls}:delay_enter={int(delay_s * 1_000_000)}",
                "--output",
                "/dev/null",
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
        )
        wait_until(
            lambda: self._process.poll() is not None or _is_traced(pid),
            what="strace to attach",
        )
        if self._process.poll() is not None:
            assert self._process.stderr is not None
            why = self._process.stderr.read().decode(errors="replace").strip()
            self._process.stderr.close()
            raise FaultUnavailable(f"strace cannot attach to process {pid}: {why}")

    def stop(self) -> None:
        self._process.send_signal(signal.SIGINT)  # strace detaches from all threads and exits
        self._process.communicate()


def _is_traced(pid: int) -> bool:
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False
    return "TracerPid:\t0\n" not in status
