"""Failpoints: named points around each durable step, where a test can block, fail or crash.

They are inactive unless the environment variable `KVSTORE_FAILPOINTS` names a directory. A file
`<directory>/<name>` then arms a failpoint, and contains the action: `hold` (block until the file is
removed), `error` (raise `OSError(EIO)`), `full` (raise `OSError(ENOSPC)`) or `exit` (exit without
cleanup). Simulations arm failpoints in memory with `arm`.
"""

import errno
import os
import threading
from collections.abc import Callable
from pathlib import Path

_HOLD_POLL_S = 0.01
_KILLED = 137

_directory: Path | None = (
    Path(os.environ["KVSTORE_FAILPOINTS"]) if os.environ.get("KVSTORE_FAILPOINTS") else None
)
_never = threading.Event()
"""Never set: waiting on it replaces `time.sleep`, which fails under libfaketime."""
_armed: dict[str, Callable[[], None]] = {}


def arm(name: str, action: Callable[[], None]) -> None:
    """Run `action` whenever the failpoint `name` is hit in this process."""
    _armed[name] = action


def disarm(name: str) -> None:
    """Deactivate the failpoint `name`."""
    _armed.pop(name, None)


def hit(name: str) -> None:
    """Run the action of the failpoint `name`, if a test has armed it."""
    if _armed and (action := _armed.get(name)) is not None:
        action()
    if _directory is not None:
        _run_action(_directory / name)


def _run_action(file: Path) -> None:
    try:
        action = file.read_text().strip()
    except FileNotFoundError:
        return
    match action:
        case "hold":
            while file.exists():
                _never.wait(_HOLD_POLL_S)
        case "error":
            raise OSError(errno.EIO, f"failpoint {file.name}")
        case "full":
            raise OSError(errno.ENOSPC, f"failpoint {file.name}")
        case "exit":
            os._exit(_KILLED)
        case unknown:
            raise ValueError(f"failpoint {file.name}: unknown action {unknown!r}")
