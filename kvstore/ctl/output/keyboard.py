"""Key presses for full-screen views, whose requests run in the background meanwhile."""

import contextlib
import os
import select
import sys
import termios
import threading
import tty
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Final, TypeVar

Result = TypeVar("Result")

_POLL_S: Final = 0.1
"""How soon the screen shows new samples, or follows a change of the terminal's size."""
QUIT: Final = frozenset("qQ\x04")


def started(function: Callable[[], Result]) -> Future[Result]:
    """Run `function` in a daemon thread. An executor would make `q` wait for a frozen member."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(function())
        except Exception as error:  # raised again by `result`
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


@contextlib.contextmanager
def cbreak_mode() -> Iterator[None]:
    """Put the terminal in cbreak mode: keys are read without Enter and are not echoed."""
    if not sys.stdin.isatty():
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    tty.setcbreak(sys.stdin)
    try:
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)


def pressed_keys() -> str:
    """Wait briefly for key presses, and return them. The end of the input reads as Ctrl-D."""
    ready, _, _ = select.select([sys.stdin] if sys.stdin.isatty() else [], [], [], _POLL_S)
    if not ready:
        return ""
    keys = os.read(sys.stdin.fileno(), 1024).decode(errors="replace") or "\x04"
    return keys.partition("\x1b")[0]  # function keys send sequences with letters such as Q and S
