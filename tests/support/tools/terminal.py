"""Runs commands in a pseudo-terminal, as an interactive user would."""

import fcntl
import os
import re
import select
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

TIMEOUT_S = 60.0
# Ctrl-C sends SIGINT only if the terminal is the process's controlling terminal.
_AT_THE_TERMINAL = (
    "import fcntl, os, sys, termios; "
    "fcntl.ioctl(0, termios.TIOCSCTTY, 0); os.execvp(sys.argv[1], sys.argv[1:])"
)
_CONTROLS = re.compile(r"\x1b(?:\[[0-9;?]*[ -/]*[@-~]|\][^\x07]*\x07|[()][A-Z0-9]|[=>78])")


class Terminal:
    """A process in a pseudo-terminal, which is terminated when the `with` block exits."""

    def __init__(
        self,
        command: Sequence[str],
        *,
        environment: Mapping[str, str] | None = None,
        directory: Path | None = None,
        size: tuple[int, int] = (30, 100),
    ) -> None:
        """`size` is the number of rows and columns."""
        self._ours, theirs = os.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", *size, 0, 0))
        inherited = {k: v for k, v in os.environ.items() if k not in {"COLUMNS", "LINES"}}
        self._process = subprocess.Popen(
            [sys.executable, "-ISc", _AT_THE_TERMINAL, *command],
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
            cwd=directory,
            env={**inherited, "TERM": "xterm-256color", **(environment or {})},
        )
        os.close(theirs)
        self.raw = ""
        """All output so far, including escape sequences."""

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._process.poll() is None:
            self._process.kill()
        self._process.wait()
        os.close(self._ours)

    @property
    def text(self) -> str:
        """The output so far, without escape sequences."""
        return _CONTROLS.sub("", self.raw).replace("\r\n", "\n")

    def type(self, text: str) -> None:
        """Press keys."""
        os.write(self._ours, text.encode())

    def wait_for(self, text: str) -> str:
        """Wait for `text` to appear after the previous match; return the output up to it."""
        deadline = time.monotonic() + TIMEOUT_S
        while text not in self.text[self._seen :]:
            assert self._read(deadline), f"no {text!r} in: {self.text}"
        start, self._seen = self._seen, self.text.index(text, self._seen) + len(text)
        return self.text[start : self._seen]

    def ended(self) -> int:
        """Wait for the process to exit, and return its exit code."""
        deadline = time.monotonic() + TIMEOUT_S
        while self._read(deadline):
            pass
        return self._process.wait(max(deadline - time.monotonic(), 1.0))

    _seen = 0

    def _read(self, deadline: float) -> bool:
        """Read more output; return False at the end of the output or at the deadline."""
        ready, _, _ = select.select([self._ours], [], [], max(deadline - time.monotonic(), 0))
        if not ready:
            return False
        try:
            data = os.read(self._ours, 65536)
        except OSError:  # the process has closed its terminal
            return False
        self.raw += data.decode(errors="replace")
        return bool(data)
