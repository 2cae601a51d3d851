"""What the set-up's long steps share: progress reports, a lock, and a clean end on Ctrl-C."""

import fcntl
import sys
import threading
import time  # noqa: TID251  # a person waits in real time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

REPORT_INTERVAL_S = 4.0


def say(text: str) -> None:
    """Print to standard error, which leaves standard output to the command that follows."""
    print(text, file=sys.stderr, flush=True)


@contextmanager
def progress(title: str, status: Callable[[], str]) -> Iterator[None]:
    """Print `title`, and then the elapsed time and `status()` at intervals until the block ends."""
    started, done = time.monotonic(), threading.Event()

    def report() -> None:
        while not done.wait(REPORT_INTERVAL_S):
            say(f"  {time.monotonic() - started:3.0f} s  {status()}")

    say(title)
    reporter = threading.Thread(target=report, daemon=True)
    reporter.start()
    try:
        yield
    finally:
        done.set()
        reporter.join()


@contextmanager
def exclusively(script: str) -> Iterator[None]:
    """Run the block after other runs of `script`: two `make` commands may start side by side.

    Raises:
        SystemExit: the user pressed Ctrl-C.
    """
    try:
        with Path(script).open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                with progress("another command is setting up this clone", lambda: "waiting for it"):
                    fcntl.flock(lock, fcntl.LOCK_EX)
            yield
    except KeyboardInterrupt:
        say("\ninterrupted: run the same command again to continue")
        sys.exit(130)
