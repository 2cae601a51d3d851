"""Refuses on Windows what needs a member's processes or files."""

import sys
from collections.abc import Callable

from kvstore.base.errors import KvstoreError


class UnsupportedPlatform(KvstoreError):
    """This operating system cannot do that. The message says what can."""


def require_unix(what: str, error: Callable[[str], BaseException] = UnsupportedPlatform) -> None:
    """Raise `error` on Windows, with one line about `what`."""
    if sys.platform == "win32":
        raise error(f"{what} needs Linux or macOS. On Windows, run it in WSL 2 (`wsl --install`)")
