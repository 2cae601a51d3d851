"""Supervises a set of processes: restarts those that exit, and stops them all on shutdown."""

import os
import re
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from kvstore.local.supervision import (
    LIST_FILE,
    StopRequest,
    SupervisedProcess,
    command_line,
    read_list,
    stop_processes,
    write_list,
)

_POLL_S = 0.1
_STOP_TIMEOUT_S = 10.0


@dataclass(frozen=True, slots=True)
class Program:
    """A process to supervise."""

    name: str
    command: tuple[str, ...]
    log_file: Path


class Supervisor:
    """Starts processes in order, and stops them in reverse order.

    While they run, their pids are listed in a file in `directory`.
    """

    def __init__(self, programs: Sequence[Program], directory: Path) -> None:
        self._programs = programs
        self._list_file = directory / LIST_FILE
        self._kept: dict[str, SupervisedProcess] = {}

    def run(self, stopping: StopRequest) -> None:
        """Keep all processes running until `stopping` is set, then stop them."""
        try:
            for program in self._programs:
                self._kept[program.name] = SupervisedProcess(partial(_start, program))
            write_list(self._list_file, self._kept)
            while not stopping.wait(_POLL_S):
                if any(kept.restart_if_due() for kept in self._kept.values()):
                    write_list(self._list_file, self._kept)
        finally:
            self._stop()

    def kill_orphans(self) -> None:
        """Kill the processes left by a supervisor that was killed, so that none runs twice."""
        # Not by their whole command line: the flags or the number of nodes may have changed. After
        # a reboot, the API server or a kubectl may have a listed pid.
        own = re.compile(
            rf" --kubeconfig={re.escape(str(self._list_file.parent))}/\S+\.kubeconfig "
        )
        for _, pid, _ in read_list(self._list_file):
            if own.search(command_line(pid)):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)

    def _stop(self) -> None:
        """Terminate the processes in reverse order, killing any that do not exit in time."""
        for kept in reversed(self._kept.values()):
            stop_processes([kept.process], timeout_s=_STOP_TIMEOUT_S)
        self._list_file.unlink(missing_ok=True)


def _start(program: Program) -> subprocess.Popen[bytes]:
    with program.log_file.open("ab") as log:
        return subprocess.Popen(
            program.command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
