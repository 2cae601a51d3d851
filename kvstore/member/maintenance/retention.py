"""Trims the log, and serves those who are behind it from the WAL (docs/internals/storage.md).

The log in memory ends a short tail below the last checkpoint. Older entries are *retained*: their
segments stay on disk while a peer or a defragmentation needs them, up to a limit.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from kvstore.base.errors import CorruptWal
from kvstore.base.ids import LogIndex, MemberId
from kvstore.member.member import Member
from kvstore.raft.consensus import Entry
from kvstore.wal import WriteAheadLog

logger = logging.getLogger(__name__)

_SILENCE_S_MAX: Final = 300.0
"""How long a peer may be silent after a transfer. It may restart, and verify a large keyspace."""


class _Hold(NamedTuple):
    after: LogIndex
    renewed_at: float


class Retention:
    """Owns the start of the log, in memory and on disk."""

    def __init__(self, member: Member, wal: WriteAheadLog) -> None:
        self._member = member
        self._wal = wal
        self._journal = member.consensus.journal
        self._limits = member.config.limits
        self._holds: dict[MemberId, _Hold] = {}
        self._reading_for: set[MemberId] = set()
        self.is_trim_due = False
        """Whether the last `trim` has kept entries for a reader, which may have advanced since."""
        self.backup_index: LogIndex | None = None
        """A continuous backup needs the entries after this one in memory."""
        self.copy_index: LogIndex | None = None
        """A defragmentation has yet to apply the entries after this one."""
        self.copy_checkpoint: LogIndex | None = None
        """It can switch to its copy while the log's base has not passed this index."""
        member.consensus.on_retained_wanted(self._read_for)

    def hold(self, peer: MemberId, index: LogIndex) -> None:
        """Keep the entries after `index`, the state that `peer` is receiving, until it has them."""
        self._holds[peer] = _Hold(index, self._member.clock.monotonic())

    def release(self, peer: MemberId) -> None:
        """End the hold for `peer`, whose transfer has failed."""
        self._holds.pop(peer, None)

    def read(self, since: LogIndex, bytes_max: int, done: Callable[[list[Entry]], None]) -> None:
        """Read retained entries on the scan worker. `done` gets none if they are gone by then."""
        journal = self._journal

        def finished(result: list[Entry] | BaseException) -> None:
            if isinstance(result, CorruptWal):
                if since > journal.oldest_index:  # otherwise the segment was recycled meanwhile
                    # The keyspace has their effect, so this member has lost nothing.
                    logger.error(
                        "dropped old log entries: check the disk", extra={"why": str(result)}
                    )
                    journal.retain(None)
                done([])
            elif isinstance(result, BaseException):
                raise result
            else:
                done(result if since > journal.oldest_index else [])

        self._member.scans.submit(journal.reader(since, bytes_max), finished)

    def trim(self, checkpointed: LogIndex) -> None:
        """Drop the entries that a checkpoint covers, unless they are needed and fit the limits."""
        journal = self._journal
        self.is_trim_due = False
        held = self._held_index()
        needed = _lowest(held, self._member.consensus.slowest_match())
        base = self._next_base(checkpointed)
        if needed is not None and needed < base:
            self.is_trim_due = True
            bytes_max = self._retained_bytes_max(is_held=held is not None)
            journal.retain(max(needed, LogIndex(self._wal.index_to_retain(bytes_max))))
        else:
            journal.retain(None)
        if base > journal.first_index:
            self._member.consensus.compact(base)

    def _next_base(self, upto: LogIndex) -> LogIndex:
        """Return the index after which entries stay in memory."""
        limits, journal = self._limits, self._journal
        first = journal.first_index
        by_files = min(LogIndex(self._wal.index_to_retain(self._files_bytes_max)), upto)
        is_due = (
            journal.is_alone
            or upto - first >= limits.snapshot_entries
            or journal.bytes_between(first, upto) > limits.retained_bytes
            or by_files > first
        )
        if not is_due:
            return first
        base = journal.tail_start(upto, limits)
        needed = _lowest(self.backup_index, self.copy_checkpoint)
        if needed is not None and needed < base:
            self.is_trim_due = True
            bound = journal.trim_point(upto, entries_max=upto, bytes_max=limits.journal_bytes_max)
            base = max(needed, bound)
        return max(base, by_files)

    @property
    def _files_bytes_max(self) -> int:
        return min(self._limits.wal_retained_bytes_max, 2 * self._limits.quota_bytes)

    def _retained_bytes_max(self, *, is_held: bool) -> int:
        limits, backend = self._limits, self._member.machine.backend
        if self._wal.is_full or backend.spare_bytes < limits.journal_bytes_max:
            return min(self._files_bytes_max, limits.journal_bytes_max)  # writes come first
        if not is_held:
            return self._files_bytes_max
        # A copy takes time in proportion to the data, and so do the writes meanwhile.
        return max(self._files_bytes_max, min(backend.live_bytes, limits.wal_held_bytes_max))

    def _held_index(self) -> LogIndex | None:
        """End the holds that are over; return the lowest index that the others need."""
        consensus, journal = self._member.consensus, self._journal
        now = self._member.clock.monotonic()
        needed = [self.copy_index]
        for peer, hold in list(self._holds.items()):
            match = consensus.match_index(peer)
            heard_at = max(hold.renewed_at, consensus.last_contact_at.get(peer, 0.0))
            # The match index of a peer that is still fetching may be that of its damaged keyspace.
            is_back = heard_at > hold.renewed_at
            if (
                peer not in consensus.membership.members
                or (is_back and match >= max(hold.after, journal.first_index))
                or (peer in consensus.linked and not consensus.is_leader)
                or now - heard_at > _SILENCE_S_MAX
                or max(match, hold.after) < journal.oldest_index
            ):
                del self._holds[peer]
            else:
                needed.append(max(match, hold.after))
        return _lowest(*(index for index in needed if index and index >= journal.oldest_index))

    def _read_for(self, peer: MemberId, since: LogIndex, bytes_max: int) -> None:
        if peer not in self._reading_for:
            self._reading_for.add(peer)
            self.read(since, bytes_max, partial(self._send, peer))

    def _send(self, peer: MemberId, entries: list[Entry]) -> None:
        self._reading_for.remove(peer)
        if entries and self._member.failure is None:
            self._member.consensus.send_retained(peer, entries)
            self._member.schedule_iteration()


def _lowest(*indexes: LogIndex | None) -> LogIndex | None:
    return min((index for index in indexes if index is not None), default=None)
