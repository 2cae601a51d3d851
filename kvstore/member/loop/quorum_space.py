"""Lets a leader refuse data that no quorum of voters has disk space for.

Such entries would fill the followers' logs until not even a delete could commit. So a member that
is short of space reports it to all voters, since any of them may become the leader. A voter without
a recent report is assumed to have space: it has plenty, or runs an older version.

Reports only limit admission. A lost or stale report cannot affect Raft's safety.
"""

import sys
from bisect import bisect_left, bisect_right
from typing import Final

from kvstore.apply import StateMachine
from kvstore.backend.backend import Backend
from kvstore.base.clock import Clock
from kvstore.base.ids import LogIndex, MemberId
from kvstore.base.limits import KIB
from kvstore.member.interfaces import PeerLinks
from kvstore.member.loop.admission import AMPLE_BYTES
from kvstore.member.loop.forwarding import SpaceReport, space_message
from kvstore.raft.raft import Raft
from kvstore.transport.session import Channel

_UNLIMITED: Final = sys.maxsize
_WRITE_SIZES: Final = [4 * KIB << step for step in range(17)]
"""The sizes that can be reported, up to 256 MiB, which is more than arrives in one tick."""
_REPEAT_S: Final = 1.0
_EXPIRY_S: Final = 5.0
"""Reports expire because the one that ends a shortage may be lost."""


class QuorumSpace:
    """Sends this member's space reports, and keeps those of its peers."""

    def __init__(self, consensus: Raft, links: PeerLinks, clock: Clock) -> None:
        self._consensus = consensus
        self._links = links
        self._clock = clock
        self._reports: dict[MemberId, tuple[SpaceReport, float]] = {}
        """The last report of each member that is short of space, and when it expires."""
        self._own = SpaceReport(LogIndex(0), _UNLIMITED)
        self._is_log_full = False
        self._repeat_at = 0.0
        self._new_peers: set[MemberId] = set()
        """Peers that connected since the last report."""

    def peer_connected(self, member: MemberId) -> None:
        """Send `member` a report at the next tick, even if space is ample.

        After a restart of either side it has no report from this member, or an outdated one.
        """
        self._new_peers.add(member)
        self._repeat_at = 0.0

    def tick(self, machine: StateMachine, *, is_log_full: bool) -> None:
        """Report this member's space if it is scarce, or was until now."""
        now, others = self._clock.monotonic(), self._consensus.other_voters
        before, applied = self._own, machine.applied.index
        is_unchanged = applied == before.applied and is_log_full == self._is_log_full
        if not others or (is_unchanged and now < self._repeat_at):
            return
        self._repeat_at, self._is_log_full = now + _REPEAT_S, is_log_full
        writable = 0 if is_log_full else _writable_bytes(machine.backend, before.writable_bytes)
        self._own = SpaceReport(applied, writable)
        is_for_all = min(writable, before.writable_bytes) < _UNLIMITED
        for member in others:
            if (is_for_all or member in self._new_peers) and self._links.knows_disk_space(member):
                self._links.send(member, Channel.FORWARD, space_message(self._own))
        self._new_peers.clear()

    def receive(self, sender: MemberId, report: SpaceReport) -> None:
        """Record the report of a peer."""
        if report.writable_bytes >= _UNLIMITED:
            self._reports.pop(sender, None)
        elif sender in self._consensus.membership.members:
            self._reports[sender] = (report, self._clock.monotonic() + _EXPIRY_S)

    def writable_bytes(self) -> int | None:
        """Return how much a quorum can store beyond this leader's log; None if there is no limit.

        `Admission` checks the leader's own disk.
        """
        if not self._reports:
            return None
        now = self._clock.monotonic()
        self._reports = {peer: kept for peer, kept in self._reports.items() if kept[1] > now}
        consensus = self._consensus
        if not consensus.is_leader:
            return None
        # A disconnected voter cannot help to commit, whatever space it has.
        linked = filter(self._links.is_linked, consensus.other_voters)
        own = [_UNLIMITED] if consensus.me in consensus.membership.voters else []
        amounts = sorted([*own, *map(self._remaining_bytes, linked)], reverse=True)
        last_of_quorum = len(consensus.membership.voters) // 2
        if last_of_quorum >= len(amounts) or amounts[last_of_quorum] == _UNLIMITED:
            return None
        return amounts[last_of_quorum]

    def _remaining_bytes(self, member: MemberId) -> int:
        """Return the space that `member` will have once it has applied the whole log."""
        if member not in self._reports:
            return _UNLIMITED
        report, _ = self._reports[member]
        journal = self._consensus.journal
        since = min(report.applied, journal.last_index)
        return report.writable_bytes - journal.bytes_between(since, journal.last_index)


def _writable_bytes(backend: Backend, previous: int) -> int:
    """Return the largest write that admission would accept here, rounded down to a power of two.

    `has_space` is expensive on a nearly full disk, so the `previous` result is tried first.
    """
    if backend.spare_bytes >= AMPLE_BYTES:
        return _UNLIMITED

    def is_too_large(size: int) -> bool:
        return not backend.has_space(size, 1, 0)

    count = len(_WRITE_SIZES)
    fitting = bisect_right(_WRITE_SIZES, previous)
    if fitting > 0 and is_too_large(_WRITE_SIZES[fitting - 1]):
        fitting = bisect_left(_WRITE_SIZES, 1, hi=fitting - 1, key=is_too_large)
    elif fitting < count and not is_too_large(_WRITE_SIZES[fitting]):
        fitting = bisect_left(_WRITE_SIZES, 1, lo=fitting + 1, key=is_too_large)
    if fitting == count:
        return _UNLIMITED
    return _WRITE_SIZES[fitting - 1] if fitting else 0
