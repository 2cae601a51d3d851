"""Runs a function in its own mount, network and PID namespaces.

However the function exits, the kernel removes its links, mounts and processes. None of its networks
has a route to the outside.
"""

import importlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

# If `unshare` is killed, the function gets SIGTERM, so that it can thaw what it has frozen.
_UNSHARE = ("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child=TERM")


class RunFailed(Exception):
    """The function exited without a result, after printing the reason."""


@contextmanager
def isolated(function: Callable[..., Any], *arguments: Any) -> Iterator[Callable[[], Any]]:
    """Start a module-level function; yield a callable that waits for its result.

    Arguments and result are passed as JSON. Leaving the block terminates the function.
    """
    call = json.dumps([function.__module__, function.__name__, arguments])
    command = [*_UNSHARE, sys.executable, "-m", __name__, call]
    # A separate session, so that Ctrl-C cannot interrupt its cleanup.
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as process:

        def result() -> Any:
            output, _ = process.communicate()
            if process.returncode:
                raise RunFailed(f"exit status {process.returncode}, see above")
            return json.loads(output)

        try:
            yield result
        finally:
            if process.poll() is None:
                process.kill()
                process.communicate()  # its output closes when the function has cleaned up


def require_isolation() -> None:
    """Refuse to run in the machine's own namespaces."""
    if os.getpid() != 1:
        raise RuntimeError("this changes mounts and links: call it through `isolated`")


def exit_on_sigterm() -> None:
    """Let SIGTERM unwind the stack, as Ctrl-C does."""
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))


if __name__ == "__main__":
    exit_on_sigterm()
    module, name, values = json.loads(sys.argv[1])
    print(json.dumps(getattr(importlib.import_module(module), name)(*values)))
