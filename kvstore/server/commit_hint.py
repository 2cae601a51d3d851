"""The file `member/committed`: the last entry that this member has begun to apply.

A start rolls the keyspace back to its checkpoint, and Raft does not store its commit index. So
without this file, a member that was killed and finds no quorum would serve an older state than
before. It is never synced: a power failure can still take it back, which is safe.

    birth ID (u64) | index (u64) | term (u64) | CRC-32 of these (u32)      (little-endian)
"""

import logging
import os
import zlib
from pathlib import Path
from struct import Struct
from typing import Final

from kvstore.base.ids import LogIndex
from kvstore.raft.consensus import Entry
from kvstore.raft.journal import Journal

logger = logging.getLogger(__name__)

_POSITION: Final = Struct("<QQQ")
_CRC_BYTES: Final = 4


class CommitHint:
    """The open file. It is only a hint, so no error of the disk stops the member."""

    def __init__(self, data_dir: Path, birth: int, journal: Journal) -> None:
        self._path = data_dir / "member" / "committed"
        self._birth = birth
        self._has_warned = False
        self._file: int | None = None
        stored = b""
        try:
            self._file = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            stored = os.pread(self._file, _POSITION.size + _CRC_BYTES, 0)
        except OSError as problem:
            self._warn(problem)
        self.at_start = _index_in(stored, birth, journal)
        """The index that the last run knew to be committed in this log; 0 if none."""

    def store(self, entry: Entry) -> None:
        """Record a committed entry, before any client can see its effect."""
        if self._file is not None and entry.index > self.at_start:  # a replay must not lower it
            position = _POSITION.pack(self._birth, entry.index, entry.term)
            try:
                os.pwrite(self._file, _sealed(position), 0)
            except OSError as problem:
                self._warn(problem)

    def close(self) -> None:
        """Close the file."""
        file, self._file = self._file, None
        if file is not None:
            os.close(file)

    def _warn(self, problem: OSError) -> None:
        if not self._has_warned:
            self._has_warned = True
            logger.warning(
                "cannot record the commit index: after a crash, and until a quorum is back, this "
                "member may serve older serializable reads",
                extra={"file": str(self._path), "why": str(problem)},
            )


def _index_in(stored: bytes, own_birth: int, journal: Journal) -> LogIndex:
    position = stored[: _POSITION.size]
    if len(position) < _POSITION.size or stored != _sealed(position):
        return LogIndex(0)
    birth, index, term = _POSITION.unpack(position)
    return LogIndex(index if birth == own_birth and journal.term_at(index) == term else 0)


def _sealed(position: bytes) -> bytes:
    return position + zlib.crc32(position).to_bytes(_CRC_BYTES, "little")
