"""The files in `<directory>/embed/`, which only their owner can reach.

    users.lock        every process that uses the member holds a shared lock on it
    supervisor.lock   the supervisor and its member hold an exclusive lock on it
    supervisor.sock   where the supervisor reports the member's state and log
    client.sock       where the member serves clients
    peer.sock         the peer port of a member without peers, which nobody connects to
    lone, clustered   one exists, and says how the data was first opened
    *.pem             the certificates that are derived from a secret, while the member runs

The kernel releases a lock when its last holder ends, however it ends, and a forked process holds
its parent's locks too. So no list of processes is needed.
"""

import fcntl
import os
import re
from pathlib import Path

NAME = "embed"
USERS_LOCK = "users.lock"
SUPERVISOR_LOCK = "supervisor.lock"
SUPERVISOR_SOCKET = "supervisor.sock"
CLIENT_SOCKET = "client.sock"
PEER_SOCKET = "peer.sock"
MEMBER_DESCRIPTOR = 3
"""The descriptor under which the supervisor and the member have this directory open."""
_PLAIN_PATH = re.compile(r"[\w./@+-]{1,87}", re.ASCII)
"""Needs no quoting in a list of URLs, and leaves room for a name in the 104 bytes of an address."""

_descriptors: dict[tuple[int, int], int] = {}
"""By device and inode. Never closed: a client that reconnects must not reach another directory."""


class RuntimeDirectory:
    """The runtime directory of the data directory `data`, which is an absolute path."""

    def __init__(self, data: Path) -> None:
        self.data = data
        self.path = data / NAME
        self.is_plain = _PLAIN_PATH.fullmatch(str(self.path)) is not None
        """Whether the path can be part of a socket's address. If not, /proc provides an alias."""

    def create(self) -> None:
        """Create both directories if needed, and close this one to other users."""
        self.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.path.mkdir(mode=0o700, exist_ok=True)
        if self.path.stat().st_mode & 0o077:  # a copy, or a volume that was opened to a group
            self.path.chmod(0o700)

    def open_lock(self, name: str) -> int:
        """Return a new descriptor of a lock file."""
        return os.open(self.path / name, os.O_RDWR | os.O_CREAT, 0o600)

    def socket_path(self, name: str, *, process: int | str = "self") -> str:
        """Return a socket's address. An alias is valid only while `process`, this one, runs."""
        if self.is_plain:
            return str(self.path / name)
        status = self.path.stat()
        key = (status.st_dev, status.st_ino)
        if key not in _descriptors:
            _descriptors.setdefault(key, os.open(self.path, os.O_RDONLY | os.O_DIRECTORY))
        return f"/proc/{process}/fd/{_descriptors[key]}/{name}"

    def member_socket_path(self, name: str) -> str:
        """Return a socket's address in the supervisor and the member."""
        folder = self.path if self.is_plain else f"/proc/self/fd/{MEMBER_DESCRIPTOR}"
        return f"{folder}/{name}"


def try_lock(descriptor: int, kind: int) -> bool:
    """Take a lock of the kind `LOCK_SH` or `LOCK_EX` without waiting; return whether it worked."""
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
