"""Reads and writes the pieces in a target. Every method blocks."""

from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from kvstore.backup.envelope import SALT_BYTES, Key, seal, unseal
from kvstore.backup.errors import BadPiece
from kvstore.backup.target import Target
from kvstore.base.entropy import Entropy

_READS_AHEAD_MAX: Final = 8
"""Hides the latency of S3. Each holds one piece, usually of at most 4 MiB."""


class Archive:
    """A target with its key."""

    def __init__(self, target: Target, key: Key | None, entropy: Entropy) -> None:
        self.target = target
        self._key = key
        self._entropy = entropy

    def write(self, name: str, content: bytes) -> int:
        """Write a piece, and return its size in the target.

        Raises:
            TargetFailed: it may or may not have been written.
        """
        salt = self._entropy.bits(8 * SALT_BYTES).to_bytes(SALT_BYTES, "little")
        file = seal(name, content, self._key, salt)
        self.target.put(name, file)
        return len(file)

    def read(self, name: str) -> bytes:
        """Return the verified content of a piece.

        Raises:
            BadPiece, WrongKey, TargetFailed: it cannot be read.
        """
        file = self.target.get(name)
        if file is None:
            raise BadPiece(f"{name} is missing")
        return unseal(name, file, self._key)

    def read_each(self, names: Iterable[str]) -> Iterator["Future[bytes]"]:
        """Yield the outcome of `read` for each name in order, reading a few pieces ahead."""
        pending: deque[Future[bytes]] = deque()
        threads = ThreadPoolExecutor(_READS_AHEAD_MAX, "backup-read")
        try:
            for name in names:
                pending.append(threads.submit(self.read, name))
                if len(pending) >= _READS_AHEAD_MAX:
                    yield pending.popleft()
            while pending:
                yield pending.popleft()
        finally:
            threads.shutdown(wait=False)  # an error or Ctrl-C must not wait for others' retries
