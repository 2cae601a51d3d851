"""A place for Unix sockets whose own directory does not fit into an address."""

import errno
import os
import re
import stat
from contextlib import suppress
from pathlib import Path

_PLAIN_PATH = re.compile(r"[\w./@+-]{1,87}", re.ASCII)
_PARENTS = ("/tmp", "/var/tmp", "/dev/shm")  # noqa: S108  # the owner is checked
NAME_LENGTH_MAX = 24
"""Of an entry in `short_directory`."""


def is_plain(directory: Path) -> bool:
    """Whether a path needs no quoting in URLs, and leaves 15 of an address's bytes for a name."""
    return _PLAIN_PATH.fullmatch(str(directory)) is not None


def short_directory() -> Path:
    """Return a directory that only this user can reach, and whose entries have plain paths.

    Raises:
        OSError: none can be created.
    """
    user = os.geteuid()
    for parent in filter(None, (*_PARENTS, os.environ.get("TMPDIR"))):
        directory = Path(parent, f"kvstore-sockets-{user}").absolute()
        if is_plain(directory / ("x" * NAME_LENGTH_MAX)):
            with suppress(OSError):  # the next one may do
                directory.mkdir(mode=0o700, exist_ok=True)
                status = directory.lstat()
                is_private = status.st_uid == user and not status.st_mode & 0o077
                if is_private and stat.S_ISDIR(status.st_mode):
                    return directory
    raise OSError(
        errno.EACCES,
        f"mkdir: no private directory for Unix sockets can be made in {', '.join(_PARENTS)}. "
        "Set TMPDIR to a short, writable path",
    )
