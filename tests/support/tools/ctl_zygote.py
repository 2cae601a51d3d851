"""A fork server for kvstorectl, which pays the import time only once.

Importing takes about 300 ms, while a command takes a few. Each command still runs in its own
process, with its own standard streams and exit code.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import kvstore.client.socket_channel
import kvstore.client.sync_client  # noqa: F401  # preloads the slow imports
from kvstore.ctl.commands import run

TIMEOUT_S = 60.0


class CtlZygote:
    """Runs kvstorectl commands; use it as a context manager."""

    def __enter__(self) -> Self:
        self._directory = tempfile.TemporaryDirectory(prefix="kvstore-ctl-")
        self._process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.tools.ctl_zygote", self._directory.name],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._process.communicate(timeout=TIMEOUT_S)  # exits when its input is closed
        self._directory.cleanup()

    def run(self, arguments: list[str], stdin: str | None) -> tuple[int, str]:
        """Return the exit code, and standard output followed by standard error."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        files = {name: str(Path(self._directory.name) / name) for name in ("in", "out", "err")}
        Path(files["in"]).write_text(stdin or "")
        request = {"arguments": arguments, **files}
        self._process.stdin.write(json.dumps(request) + "\n")
        self._process.stdin.flush()
        code = int(self._process.stdout.readline())
        return code, Path(files["out"]).read_text() + Path(files["err"]).read_text()

    def seen_at_terminal(
        self,
        arguments: list[str],
        stdin: str = "",
        *,
        ends: str = "",
        after_s: float = 0.0,
        is_piped_away: bool = False,
    ) -> tuple[int, str]:
        """Return the exit code, and what a user sees on standard error.

        Args:
            arguments: the command line.
            stdin: the command's input.
            ends: the signal to send if the command is still running after `after_s`.
            after_s: the delay before that signal.
            is_piped_away: standard output is a closed pipe, as after `| head`.
        """
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        terminal, end = os.openpty()
        typed, printed = (str(Path(self._directory.name) / name) for name in ("in", "out"))
        Path(typed).write_text(stdin)
        files = {
            "in": typed,
            "out": _CLOSED_PIPE if is_piped_away else printed,
            "err": os.ttyname(end),
        }
        request = {"arguments": arguments, "ends": ends, "after_s": after_s, **files}
        self._process.stdin.write(json.dumps(request) + "\n")
        self._process.stdin.flush()
        code = int(self._process.stdout.readline())
        os.write(end, _LAST)
        seen = b""
        while _LAST not in seen:
            seen += os.read(terminal, 65536)
        os.close(end)
        os.close(terminal)
        return code, seen.replace(b"\r\n", b"\n").partition(_LAST)[0].decode()


_CLOSED_PIPE = ""
"""In place of a file name for standard output: a closed pipe, as after `| head`."""
_LAST = b"<end>"


def _child(request: dict[str, Any], arguments: list[str]) -> None:
    """Run the command in the forked child."""
    if request.get("ends"):
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # as kvstorectl's entry point does
        ending = signal.Signals[request["ends"]]
        timer = threading.Timer(request["after_s"], os.kill, (os.getpid(), ending))
        timer.daemon = True
        timer.start()
    for number, name, flags in (
        (0, "in", os.O_RDONLY),
        (1, "out", os.O_WRONLY | os.O_CREAT | os.O_TRUNC),
        (2, "err", os.O_WRONLY | os.O_CREAT | os.O_TRUNC),
    ):
        if request[name] == _CLOSED_PIPE:
            unread, descriptor = os.pipe()
            os.close(unread)
        else:
            descriptor = os.open(request[name], flags | os.O_NOCTTY, 0o600)
        os.dup2(descriptor, number)
        os.close(descriptor)
    code = 1
    try:
        code = run(arguments)
        sys.stdout.flush()
        sys.stderr.flush()
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(code)


def main() -> None:
    """Fork for each line of the input."""
    os.chdir(sys.argv[1])  # some commands write to the working directory
    for line in sys.stdin:
        request = json.loads(line)
        child = os.fork()
        if child == 0:
            _child(request, request["arguments"])
        _, status = os.waitpid(child, 0)
        print(os.waitstatus_to_exitcode(status), flush=True)


if __name__ == "__main__":
    main()
