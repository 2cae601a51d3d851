"""Keeps the tests that change this machine's network interfaces apart from those with a browser.

Whenever an interface gains or loses an address, Chromium fails its pending requests with
ERR_NETWORK_CHANGED, even those to 127.0.0.1. It has no flag against that.
"""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def lock_interfaces(*, to_change: bool) -> Iterator[None]:
    """Take a read-write lock that all test processes of this checkout share."""
    with Path(__file__).open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX if to_change else fcntl.LOCK_SH)
        yield
