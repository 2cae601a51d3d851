"""Starts the supervisor from inside an application, whatever that has done to its process.

`subprocess` is no help here: gevent replaces it with one that works only in the main thread, and it
leaves a thread's blocked signals blocked in the child. The module `posix` is never patched.
"""

import json
import os
import signal
import socket
import sys
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from kvstore.embed.errors import StartFailed
from kvstore.embed.installation import Installation

if sys.platform != "win32":  # where a node refuses to start
    import posix

if TYPE_CHECKING:
    from kvstore.embed.supervisor import Launch

_START_TIMEOUT_S = 60.0
_REAP_INTERVAL_S = 0.005
_RESET_SIGNALS = ("SIGCHLD", "SIGTERM", "SIGINT", "SIGHUP")
"""An ignored signal would stay ignored."""


def start_supervisor(launch: "Launch", installation: Installation) -> None:
    """Start a supervisor, and return when it listens or has found that another one runs.

    Raises:
        OSError: it cannot be started, or cannot use the directory.
        StartFailed: it failed in another way.
    """
    python = str(installation.python)
    # The member must not tell systemd that the application is ready.
    environment = {k: v for k, v in os.environ.items() if k != "NOTIFY_SOCKET"}
    environment["PYTHONPATH"] = os.pathsep.join(installation.path)
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            os.set_blocking(theirs.fileno(), True)  # gevent's sockets are not
            pid = posix.posix_spawn(
                python,
                [python, "-P", "-m", "kvstore.embed.supervisor", launch["directory"]],
                environment,
                file_actions=[(os.POSIX_SPAWN_DUP2, theirs.fileno(), fd) for fd in range(3)],
                setpgroup=0,
                setsigmask=(),
                setsigdef=[signal.Signals[name] for name in _RESET_SIGNALS],
            )
        try:
            output = _exchange(ours, launch)
        finally:
            _reap(pid)
    _check(output, python)


def _exchange(connection: socket.socket, launch: "Launch") -> str:
    """Send the launch, which may hold keys and so is no argument; return the output."""
    connection.settimeout(_START_TIMEOUT_S)
    output = b""
    with suppress(BrokenPipeError):  # it has exited, and its output says why
        connection.sendall(json.dumps(launch).encode() + b"\n")
    with suppress(ConnectionResetError):  # likewise
        while not output.endswith(b"}\n") and (received := connection.recv(65_536)):
            output += received
    return output.decode(errors="replace").strip()


def _check(output: str, python: str) -> None:
    """Raise the failure in the last line, before which the interpreter may have warned."""
    try:
        result = json.loads(output.rpartition("\n")[2])
    except ValueError:
        raise StartFailed(f"cannot run the supervisor with {python}: {output}") from None
    if result["message"]:
        raise OSError(result["errno"], result["message"])


def _reap(pid: int) -> None:
    """Wait for the first process, which exits as soon as it has forked the supervisor."""
    with suppress(ChildProcessError):  # the application reaps its children itself
        while posix.waitpid(pid, os.WNOHANG)[0] == 0:
            time.sleep(_REAP_INTERVAL_S)
