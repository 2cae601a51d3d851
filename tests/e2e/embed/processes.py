"""Runs applications that embed a member, and finds the processes that they leave."""

import json
import os
import select
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from kvstore.testing.waiting import wait_until

_SHELL = """
import json, sys
scope = {}
for line in sys.stdin:
    scope["result"] = None
    try:
        exec(json.loads(line), scope)
    except Exception as error:
        scope["result"] = f"{type(error).__name__}: {error}"
    print(json.dumps(scope["result"]), flush=True)
"""
_TIMEOUT_S = 120


class Application:
    """A Python process in its own process group, which runs the statements that it is sent."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self.process = process

    def send(self, statements: str) -> None:
        self.process.stdin.write(json.dumps(statements).encode() + b"\n")

    def result(self):
        """Return the variable `result`, or the exception as `Name: message`."""
        assert select.select([self.process.stdout], [], [], _TIMEOUT_S)[0], "no response"
        return json.loads(self.process.stdout.readline())

    def run(self, statements: str):
        self.send(statements)
        return self.result()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@contextmanager
def application(*, inside=list) -> Iterator[Application]:
    """Run an application; `inside` wraps its command line."""
    command: Sequence[str] = inside([sys.executable, "-c", _SHELL])
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
    ) as process:
        try:
            yield Application(process)
        finally:
            process.kill()


def opening(directory: Path, **options) -> str:
    """Return the statements that open `node`."""
    return f"from kvstore.embed import Node\nnode = Node({str(directory)!r}, **{options!r})\n"


def _pids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdecimal()]  # noqa: PTH208


def _command_line(pid: int) -> list[str]:
    try:
        return Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")[:-1]
    except OSError:
        return []


def members_of(directory: Path) -> list[int]:
    return [pid for pid in _pids() if f"--data-dir={directory}" in _command_line(pid)]


def supervisors_of(directory: Path) -> list[int]:
    ending = ["kvstore.embed.supervisor", str(directory)]
    return [pid for pid in _pids() if _command_line(pid)[-2:] == ending]


def children_of(pid: int) -> dict[int, str]:
    """Return the state letters of a process's children, by process ID."""
    found = {}
    for other in _pids():
        try:
            state, parent = Path(f"/proc/{other}/stat").read_text().rpartition(")")[2].split()[:2]
        except OSError:
            continue
        if int(parent) == pid:
            found[other] = state
    return found


def wait_until_nothing_runs(directory: Path) -> None:
    wait_until(
        lambda: not (members_of(directory) or supervisors_of(directory)),
        what=f"the processes of {directory} to end",
        poll_s=0.1,
    )


def data_files(directory: Path) -> dict[Path, bytes]:
    """Return the contents of the member's files."""
    return {path: path.read_bytes() for path in directory.glob("member/**/*") if path.is_file()}
