"""What differs on Windows: no member runs there, and pipes have a code page."""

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


def use_utf8_streams() -> None:
    """Read and print UTF-8 on Windows too, whose code pages cannot express most keys."""
    if sys.platform == "win32":
        for stream in (sys.stdin, sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors=stream.errors)
