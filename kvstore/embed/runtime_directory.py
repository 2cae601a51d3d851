"""The files in `<directory>/embed/`, which only their owner can reach.

users.lock        every process that uses the member holds a shared lock on it
release-*.lock    and one on that of its release: its installation and its options
conversion.lock   `make_cluster_of_one` holds an exclusive lock on it
supervisor.lock   the supervisor and its member hold an exclusive lock on it
supervisor.sock   where the supervisor reports the member's state and log
client.sock       where the member serves clients
peer.sock         the peer port of a member without peers, which nobody connects to
lone, clustered   one exists, and says which kind of node the data is of
*.pem             the certificates that are derived from a secret, while the member runs
"""

import os
from contextlib import suppress
from pathlib import Path

from kvstore.base import socket_paths

NAME = "embed"
USERS_LOCK = "users.lock"
SUPERVISOR_LOCK = "supervisor.lock"
CONVERSION_LOCK = "conversion.lock"
SUPERVISOR_SOCKET = "supervisor.sock"
CLIENT_SOCKET = "client.sock"
PEER_SOCKET = "peer.sock"
PEER_KEY = "peer-key.pem"
LONE, CLUSTERED = "lone", "clustered"


class RuntimeDirectory:
    """The runtime directory of the data directory `data`, which is an absolute path."""

    def __init__(self, data: Path) -> None:
        self.data = data
        self.path = data / NAME
        self.is_plain = socket_paths.is_plain(self.path)
        """Whether the path can be part of a socket's address. If not, a link is its alias."""

    def create(self) -> None:
        """Create both directories if needed, and close this one to other users."""
        self.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.path.mkdir(mode=0o700, exist_ok=True)
        if self.path.stat().st_mode & 0o077:  # a copy, or a volume that was opened to a group
            self.path.chmod(0o700)

    def has_member(self) -> bool:
        """Whether a member has been created or restored here."""
        return (self.data / "member" / "identity.json").exists()

    def mark_kind(self, *, is_lone: bool) -> None:
        """Record which kind of node the data is of."""
        (self.path / (CLUSTERED if is_lone else LONE)).unlink(missing_ok=True)
        (self.path / (LONE if is_lone else CLUSTERED)).touch()

    def release_lock(self, release: str) -> Path:
        """Return the lock file of a release's processes."""
        return self.path / f"release-{release}.lock"

    def release_locks(self) -> list[Path]:
        """Return those of all releases, held or not."""
        return list(self.path.glob("release-*.lock"))

    def socket_path(self, name: str) -> str:
        """Return a socket's address, which is valid now."""
        self.link()
        return self.member_socket_path(name)

    def member_socket_path(self, name: str) -> str:
        """Return a socket's address, which is valid after `link`."""
        return str((self.path if self.is_plain else self._alias()) / name)

    def link(self) -> None:
        """Create the alias if one is needed, or again after a cleanup of temporary files."""
        if not self.is_plain:
            with suppress(FileExistsError):
                self._alias().symlink_to(self.path)

    def unlink(self) -> None:
        """Remove the alias, unless a supervisor uses it."""
        if not self.is_plain and not (self.path / SUPERVISOR_SOCKET).exists():
            self._alias().unlink(missing_ok=True)

    def _alias(self) -> Path:
        import hashlib  # loads OpenSSL, for which the supervisor has no other use

        digest = hashlib.sha256(os.fsencode(self.path)).hexdigest()
        return socket_paths.short_directory() / digest[: socket_paths.NAME_LENGTH_MAX]
