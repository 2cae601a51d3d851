"""Refuses in one line what this operating system cannot run, and evens out its streams."""

import io
import sys
from collections.abc import Callable

from kvstore.base.errors import KvstoreError


class UnsupportedPlatform(KvstoreError):
    """This operating system cannot do that. The message says what can."""


def require_unix(what: str, error: Callable[[str], BaseException] = UnsupportedPlatform) -> None:
    """Raise `error` on Windows, with one line about `what`."""
    if sys.platform == "win32":
        raise error(f"{what} needs Linux or macOS. On Windows, run it in WSL 2 (`wsl --install`)")


def require_linux(what: str, error: Callable[[str], BaseException]) -> None:
    """Raise `error` on any other system."""
    if sys.platform != "linux":
        raise error(f"{what} needs Linux: run it in a virtual machine or a container")


def use_utf8_streams() -> None:
    """Read and print UTF-8 on Windows too, whose code pages cannot express most keys."""
    if sys.platform == "win32":
        for stream in (sys.stdin, sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors=stream.errors)
