"""Tells a leader how much data a quorum of the voters has disk space for.

Entries that no quorum can store would fill the followers' logs, and then not even a delete could be
committed. So a voter with little space reports it to the other voters, any of which may lead next.
A voter without a recent report counts as having space: it has plenty, or is of an older version.
"""

import sys
from bisect import bisect_left
from typing import Final

from kvstore.apply import StateMachine
from kvstore.backend.backend import Backend
from kvstore.base.ids import LogIndex, MemberId
from kvstore.base.limits import GIB, KIB
from kvstore.member.loop.forwarding import SpaceReport, space_message
from kvstore.member.ports import PeerLinks
from kvstore.raft.raft import Raft
from kvstore.transport.session import Channel

_PLENTY: Final = sys.maxsize
_AMPLE_SPARE_BYTES: Final = GIB
_WRITE_SIZES: Final = [4 * KIB << step for step in range(17)]
"""The amounts that are reported, up to 256 MiB: more than arrives between two ticks."""
_REPEAT_S: Final = 1.0
_EXPIRY_S: Final = 5.0
"""Reports may be lost, also the one that ends a shortage."""


class QuorumSpace:
    """Sends this member's space reports, and keeps those of the others."""

    def __init__(self, consensus: Raft, links: PeerLinks) -> None:
        self._consensus = consensus
        self._links = links
        self._reports: dict[MemberId, tuple[SpaceReport, float]] = {}
        """The last report of each member that is short of space, and when it expires."""
        self._own = SpaceReport(LogIndex(0), _PLENTY)
        self._now = self._repeat_at = 0.0

    def tick(self, now: float, machine: StateMachine, *, is_log_full: bool) -> None:
        """Report this member's space if it is scarce, or was until now."""
        self._now = now
        others, applied = self._consensus.other_voters, machine.applied.index
        if not others or (applied == self._own.applied and now < self._repeat_at):
            return
        self._repeat_at = now + _REPEAT_S
        before = self._own
        self._own = SpaceReport(applied, 0 if is_log_full else _writable_bytes(machine.backend))
        if before.writable_bytes == self._own.writable_bytes == _PLENTY:
            return
        for member in others:
            if self._links.knows_disk_space(member):
                self._links.send(member, Channel.FORWARD, space_message(self._own))

    def receive(self, sender: MemberId, report: SpaceReport) -> None:
        """Take the report of another member."""
        if report.writable_bytes >= _PLENTY:
            self._reports.pop(sender, None)
        elif sender in self._consensus.membership.members:
            self._reports[sender] = (report, self._now + _EXPIRY_S)

    def writable_bytes(self) -> int | None:
        """Return how much a quorum can store beyond this leader's log; None if there is no limit.

        The leader's own disk is left to `Admission`.
        """
        if not self._reports:
            return None
        self._reports = {one: kept for one, kept in self._reports.items() if kept[1] > self._now}
        consensus = self._consensus
        if not consensus.is_leader:
            return None
        # The space of a voter that is down commits nothing.
        linked = filter(self._links.is_linked, consensus.other_voters)
        amounts = sorted([_PLENTY, *map(self._left_to, linked)], reverse=True)
        last_of_quorum = len(consensus.membership.voters) // 2
        if last_of_quorum >= len(amounts) or amounts[last_of_quorum] == _PLENTY:
            return None
        return amounts[last_of_quorum]

    def _left_to(self, member: MemberId) -> int:
        """Return the space that `member` will have once it has applied the whole log."""
        if member not in self._reports:
            return _PLENTY
        report, _ = self._reports[member]
        journal = self._consensus.journal
        since = min(report.applied, journal.last_index)
        return report.writable_bytes - journal.bytes_between(since, journal.last_index)


def _writable_bytes(backend: Backend) -> int:
    """Return the largest write that admission would accept here, rounded down to a power of two."""
    if backend.spare_bytes >= _AMPLE_SPARE_BYTES:
        return _PLENTY
    fitting = bisect_left(_WRITE_SIZES, 1, key=lambda size: not backend.has_space(size, 1, 0))
    if fitting == len(_WRITE_SIZES):
        return _PLENTY
    return _WRITE_SIZES[fitting - 1] if fitting else 0
