"""Key presses for full-screen views, whose requests run in the background meanwhile."""

import contextlib
import os
import select
import sys
import threading
import time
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
    with contextlib.ExitStack() as undo:
        if sys.platform != "win32" and sys.stdin.isatty():  # Windows reads keys so in any mode
            import termios
            import tty

            before = termios.tcgetattr(sys.stdin)
            undo.callback(termios.tcsetattr, sys.stdin, termios.TCSADRAIN, before)
            tty.setcbreak(sys.stdin)
        yield


def pressed_keys() -> str:
    """Wait briefly for key presses, and return them. The end of the input reads as Ctrl-D."""
    keys = ""
    if not sys.stdin.isatty():
        time.sleep(_POLL_S)
    elif sys.platform == "win32":
        import msvcrt

        time.sleep(_POLL_S)
        while msvcrt.kbhit():
            key = msvcrt.getwch()
            keys += "\x1b" if key in "\x00\xe0" else key
    elif select.select([sys.stdin], [], [], _POLL_S)[0]:
        keys = os.read(sys.stdin.fileno(), 1024).decode(errors="replace") or "\x04"
    return keys.partition("\x1b")[0]  # function keys send sequences with letters such as Q and S
