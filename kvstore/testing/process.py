"""A server's process and its log, for this package, the benchmark and the project's own tests."""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from kvstore.base import member_http
from kvstore.base.phase import DESCRIPTOR_VARIABLE, Phase, reported_phases
from kvstore.testing.errors import MemberDidNotStart
from kvstore.testing.program import Program
from kvstore.testing.watchdog import Watchdog

READY_LINE = "ready to serve client requests"
START_TIMEOUT_S = 90.0
STOP_TIMEOUT_S = 15.0
_POLL_S = 0.02
_LOG_SHOWN = 4000
"""The number of trailing log characters to include in an error."""


class _Run(NamedTuple):
    process: subprocess.Popen[bytes]
    watchdog: Watchdog
    """Closed when the process is seen to have ended."""


class ServerProcess:
    """A process that can be restarted, and that ends with this one."""

    def __init__(self, name: str, log_file: Path) -> None:
        self.name = name
        self.log_file = log_file
        self._phase_file = log_file.with_suffix(".phases")
        self._run: _Run | None = None
        self._log_start = 0

    @property
    def pid(self) -> int:
        """The id of the current or last process."""
        return self._started().process.pid

    @property
    def exit_code(self) -> int | None:
        """The exit code of the last process; None while it runs, or before the first start."""
        if self._run is None:
            return None
        process, watchdog = self._run
        if (exit_code := process.poll()) is not None:
            watchdog.close()
        return exit_code

    @property
    def is_running(self) -> bool:
        """Whether the process exists, paused or not."""
        return self._run is not None and self.exit_code is None

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Start the process, without waiting until it is ready."""
        assert not self.is_running, f"{self.name} is already running"
        with self.log_file.open("ab") as log, self._phase_file.open("wb") as phases:
            self._log_start = log.tell()
            watchdog = Watchdog()
            try:
                process = subprocess.Popen(
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=subprocess.STDOUT,
                    env={**environment, DESCRIPTOR_VARIABLE: str(phases.fileno())},
                    pass_fds=(phases.fileno(),),
                    # In a separate group, Ctrl-C reaches only the owner, which stops the server.
                    process_group=watchdog.group,
                )
            except OSError:
                watchdog.close()
                raise
        self._run = _Run(process, watchdog)

    def phases(self) -> list[Phase]:
        """Return the phases that the current or last process has reported."""
        return reported_phases(self._phase_file)

    def has_served(self) -> bool:
        """Whether the process has been ready. etcd and earlier releases only log that."""
        return Phase.SERVING in phases if (phases := self.phases()) else READY_LINE in self.log()

    def log(self) -> str:
        """Return the output of the current or last process."""
        if not self.log_file.exists():
            return ""
        with self.log_file.open("rb") as log:
            log.seek(self._log_start)
            return log.read().decode(errors="replace")

    def end_of_log(self, why: str) -> str:
        """Return an error message that says `why`, and ends with the last lines of the log."""
        return f"{self.name} {why}, {self.log_file}:\n{self.log()[-_LOG_SHOWN:]}"

    def wait_for(self, condition: Callable[[], bool], state: str, timeout_s: float) -> None:
        """Poll until `condition()` is true; `state` names it in the error, such as "ready".

        Raises:
            MemberDidNotStart: the process exited, or `timeout_s` passed.
        """
        deadline = time.monotonic() + timeout_s
        while True:
            was_running = self.is_running  # asked first: it may meet the condition as it exits
            if condition():
                return
            if not was_running:
                raise MemberDidNotStart(self.end_of_log(f"exited with {self.exit_code}"))
            if time.monotonic() > deadline:
                raise MemberDidNotStart(self.end_of_log(f"was not {state} in {timeout_s:g} s"))
            time.sleep(_POLL_S)

    def wait_for_exit(self, timeout_s: float | None = STOP_TIMEOUT_S) -> int:
        """Wait until the process exits, and return its exit code."""
        process, watchdog = self._started()
        exit_code = process.wait(timeout_s)
        watchdog.close()
        return exit_code

    def stop(self) -> int:
        """Send SIGTERM, wait for the process to exit, and return its exit code."""
        self.resume()
        self._started().process.terminate()
        try:
            return self.wait_for_exit()
        except subprocess.TimeoutExpired:
            self.kill()
            raise

    def kill(self) -> None:
        """Send SIGKILL if the process runs, and wait for it to end."""
        if self.is_running:
            self._started().process.kill()
            self.wait_for_exit(None)

    def pause(self) -> None:
        """Suspend the process with SIGSTOP."""
        assert self.is_running, f"{self.name} is not running"
        self._started().process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume the process after `pause`."""
        if self.is_running:
            self._started().process.send_signal(signal.SIGCONT)

    def _started(self) -> _Run:
        assert self._run is not None, f"{self.name} was never started"
        return self._run


def member_flags(name: str, data_dir: Path, *, client_urls: str, peer_url: str) -> list[str]:
    """Return the flags that name a member, and say where it stores and listens."""
    return [
        f"--name={name}",
        f"--data-dir={data_dir}",
        f"--listen-client-urls={client_urls}",
        f"--advertise-client-urls={client_urls}",
        f"--listen-peer-urls={peer_url}",
    ]


def member_environment(program: Program, failpoints: Path) -> dict[str, str]:
    """Return the environment of a member under test, without settings meant for another etcd."""
    inherited = {name: value for name, value in os.environ.items() if name[:5] != "ETCD_"}
    return {**inherited, "KVSTORE_FAILPOINTS": str(failpoints), **program.environment}


def reports_healthy(endpoint: str, timeout_s: float = 3.0) -> bool:
    """Whether `GET /health` reports that the member serves linearizable reads."""
    try:
        page = member_http.get(f"http://{endpoint}/health", timeout_s=timeout_s)
    except OSError:
        return False
    return '"health":"true"' in page.text
