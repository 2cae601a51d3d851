"""Allocates ports for the servers that tests start.

A port that is free now may be taken before its server binds it, or while that server is down. So
each test process locks a block of ports, and allocates only from that block.
"""

import atexit
import contextlib
import fcntl
import os
import random
import socket
import tempfile
from collections import deque
from pathlib import Path
from typing import IO

_BLOCK = 300
_BLOCK_STARTS = range(11_000, 20_000, _BLOCK)
"""Below the range of `kvstore.testing.ports`, and below the kernel's ephemeral ports."""
_MEMBER_STRIDE = 10
"""The distance between the client ports of two members of `kvstore local`."""


class _Allocator:
    def __init__(self) -> None:
        self._locks: deque[IO[bytes]] = deque()
        self._unused = range(0)

    def consecutive(self, count: int) -> range:
        assert count <= _BLOCK
        while True:
            if len(self._unused) < count:
                self._lock_block()
            ports, self._unused = self._unused[:count], self._unused[count:]
            if all(map(_is_free, ports)):
                return ports

    def _lock_block(self) -> None:
        directory = Path(tempfile.gettempdir()) / f"kvstore-ports-{os.getuid()}"
        directory.mkdir(mode=0o700, exist_ok=True)
        # The current test may still use ports of the last block, so that one stays locked.
        while len(self._locks) > 1:
            self._locks.popleft().close()
        for start in random.Random(os.urandom(8)).sample(_BLOCK_STARTS, len(_BLOCK_STARTS)):
            lock = (directory / f"block-{start}").open("ab")
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                lock.close()
                continue
            self._locks.append(lock)
            self._unused = range(start, start + _BLOCK)
            return
        raise OSError("other test processes hold all blocks of ports; run fewer at a time")

    def release(self) -> None:
        while self._locks:
            self._locks.pop().close()


def _is_free(port: int) -> bool:
    with socket.socket() as probe, contextlib.suppress(OSError):
        probe.bind(("127.0.0.1", port))
        return True
    return False


_allocator = _Allocator()
atexit.register(_allocator.release)


def free_ports(count: int) -> list[int]:
    """Return `count` ports that no other test process uses."""
    return [_allocator.consecutive(1)[0] for _ in range(count)]


def free_base_port(members: int = 3) -> int:
    """Return a `--base-port` for `members` members that no other test process uses."""
    return _allocator.consecutive(_MEMBER_STRIDE * members)[0]
