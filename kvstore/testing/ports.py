"""Reserves free ports for members, so that no other test process takes them."""

import contextlib
import os
import random
import socket
import tempfile
from pathlib import Path
from typing import IO

from kvstore.base.system_calls import try_lock

_RANGE = range(20_000, 32_000)
"""Below the kernel's range of ephemeral ports."""


class ReservedPorts:
    """Ports that no other `ReservedPorts` of this user can take, in any process, until `release`.

    The reservations are file locks, so the kernel releases them even if the process crashes.
    """

    def __init__(self, count: int) -> None:
        """Reserve `count` ports that are not in use.

        Raises:
            OSError: not enough ports are free.
        """
        directory = Path(tempfile.gettempdir()) / f"kvstore-ports-{os.getuid()}"
        directory.mkdir(mode=0o700, exist_ok=True)
        self._locks: list[IO[bytes]] = []
        self.ports: list[int] = []
        for port in random.Random(os.urandom(8)).sample(_RANGE, len(_RANGE)):
            if len(self.ports) == count:
                return
            self._try(directory, port)
        self.release()
        raise OSError(f"fewer than {count} free ports between {_RANGE.start} and {_RANGE.stop}")

    def release(self) -> None:
        """Release the reservations."""
        while self._locks:
            self._locks.pop().close()
        self.ports.clear()

    def _try(self, directory: Path, port: int) -> None:
        lock = (directory / str(port)).open("ab")
        if not (try_lock(lock.fileno()) and _is_free(port)):
            lock.close()
            return
        self._locks.append(lock)
        self.ports.append(port)


def _is_free(port: int) -> bool:
    with socket.socket() as probe, contextlib.suppress(OSError):
        probe.bind(("127.0.0.1", port))
        return True
    return False
