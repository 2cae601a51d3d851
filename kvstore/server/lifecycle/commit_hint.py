"""The file `member/committed`: the last entry that this member has begun to apply.

A start rolls the keyspace back to its checkpoint, and Raft does not store its commit index. So
without this file, a member that was killed and finds no quorum would serve an older state than
before. It is never synced: a power failure can still take it back, which is safe.

Only durable entries are applied. So if the log lacks that entry, the log has lost its end.

    birth ID (u64) | index (u64) | term (u64) | CRC-32 of these (u32)      (little-endian)
"""

import logging
import os
import zlib
from pathlib import Path
from struct import Struct
from typing import Final

from kvstore.base.errors import LogEndLost
from kvstore.base.ids import LogIndex, Term
from kvstore.member.bootstrap import OpenedMember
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
        self.floor = term, index = _position_in(stored, birth)
        """The term and index that the last run knew to be committed."""
        self.at_start = LogIndex(index if journal.term_at(index) == term else 0)
        """That index, if the log has the entry; otherwise 0."""

    def check_log(self, opened: OpenedMember, *, is_forced: bool) -> None:
        """Deal with a log that ends below `floor`. `is_forced`: the operator accepts the loss.

        Raises:
            LogEndLost: no other voter can have the missing entries.
        """
        (term, index), journal, member = self.floor, opened.journal, opened.identity.member_id
        if (journal.last_term, journal.last_index) >= self.floor:
            return
        loss = (
            f"the write-ahead log ends at entry {journal.last_index}, but {self._path} shows that "
            f"this member has applied entry {index}"
        )
        accept = "accept the loss by starting once with --force-new-cluster"
        if journal.membership.voters == {member} and not is_forced:
            raise LogEndLost(f"{loss}. Nothing was deleted. Restore a backup, or {accept}")
        if term > journal.term:  # the record of that term was lost too
            journal.save_term(term, None)
        if is_forced:
            self.floor = Term(0), LogIndex(0)
            return
        opened.recovery_mark.set_for_fetch()  # the keyspace is older than what clients have seen
        logger.error(
            "the log has lost its end: the member votes only for one that has those entries",
            extra={"why": loss, "fix": f"Start all members. If none has them, {accept}"},
        )

    def store(self, entry: Entry) -> None:
        """Record a committed entry, before any client can see its effect."""
        is_new = (entry.term, entry.index) > self.floor  # a replay must not lower it
        if self._file is not None and is_new:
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


def _position_in(stored: bytes, own_birth: int) -> tuple[Term, LogIndex]:
    position = stored[: _POSITION.size]
    if len(position) < _POSITION.size or stored != _sealed(position):
        return Term(0), LogIndex(0)
    birth, index, term = _POSITION.unpack(position)
    return (term, index) if birth == own_birth else (Term(0), LogIndex(0))


def _sealed(position: bytes) -> bytes:
    return position + zlib.crc32(position).to_bytes(_CRC_BYTES, "little")
