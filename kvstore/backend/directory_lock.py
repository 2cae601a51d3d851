"""The lock that limits a keyspace directory to one process at a time."""

import os
from contextlib import ExitStack
from pathlib import Path

from kvstore.base.errors import MemberFailed
from kvstore.base.platforms import require_unix
from kvstore.base.system_calls import try_lock

LOCK_FILE = "keyspace.lock"


class KeyspaceInUse(MemberFailed):
    """Another process has this keyspace open."""


def lock_directory(directory: Path) -> int:
    """Lock `directory` until the returned descriptor is closed or the process exits.

    Raises:
        KeyspaceInUse: the directory is already locked, by this or another process.
    """
    require_unix("opening a data directory")
    with ExitStack() as on_failure:
        descriptor = os.open(directory / LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o600)
        on_failure.callback(os.close, descriptor)
        if not try_lock(descriptor):
            raise KeyspaceInUse(f"{directory} is open in another process")
        on_failure.pop_all()
    return descriptor
