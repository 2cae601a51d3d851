"""Transfers the leadership away from a disk that is much slower than those of a quorum.

A leader appends nothing during its sync, and responds only after it, so its disk sets the pace of
all writes. Each tick samples what an entry in flight waits for. If the others have committed it
already, that is this disk alone. `stalls` deals with a sync that does not end at all.
"""

import logging
from typing import Final

from kvstore.raft.raft import Raft

logger = logging.getLogger(__name__)

_SAMPLED_ELECTIONS: Final = 3
"""A verdict needs entries in flight for this many election timeouts, and so several syncs."""
_OWN_SHARE_MAX: Final = 2 / 3
"""Above this, the others are three times as quick."""
_BACKOFF_ELECTIONS_MIN: Final = 60
_BACKOFF_ELECTIONS_MAX: Final = 960


class SlowLeader:
    """Compares the leader's syncs with the commits of the other voters."""

    def __init__(self, consensus: Raft) -> None:
        self._consensus = consensus
        self._checked_at = 0.0
        self._waited_s = self._own_s = 0.0
        """How long entries were in flight, and how long they waited for this disk alone."""
        self._slow_syncs_before_s = 0.0
        self._not_before = -float("inf")
        self._backoff_elections = _BACKOFF_ELECTIONS_MIN

    def check(self, now: float, slow_syncs_s: float) -> None:
        """Take a sample, and transfer the leadership if the samples call for it."""
        consensus, timing = self._consensus, self._consensus.timing
        elapsed_s, self._checked_at = min(now - self._checked_at, timing.heartbeat_s), now
        if not consensus.is_leader or consensus.is_transferring or now < self._not_before:
            self._waited_s = self._own_s = 0.0
            return
        if consensus.commit_index == consensus.last_index:
            return
        if not self._waited_s:
            self._slow_syncs_before_s = slow_syncs_s
        self._waited_s += elapsed_s
        if consensus.committed > consensus.commit_index:
            self._own_s += elapsed_s
        if self._waited_s < _SAMPLED_ELECTIONS * timing.election_s:
            return
        # A busy loop also learns late of its syncs, but the WAL thread measures them as short.
        is_disk = slow_syncs_s - self._slow_syncs_before_s > self._own_s / 2
        is_slow = is_disk and self._own_s > _OWN_SHARE_MAX * self._waited_s
        self._waited_s = self._own_s = 0.0
        if is_slow and not consensus.linked.isdisjoint(consensus.other_voters):
            logger.warning(
                "transferring leadership: the other members sync much faster; check the disk"
            )
            # If leading is what makes a disk slow, the leadership must not go round and round.
            self._not_before = now + self._backoff_elections * timing.election_s
            self._backoff_elections = min(2 * self._backoff_elections, _BACKOFF_ELECTIONS_MAX)
            consensus.transfer_leadership()
