"""Detects a log sync that hangs, and makes a leader resign if the others can do without it.

Heartbeats do not depend on the disk, so followers cannot tell that their leader commits nothing.
The leader compares its disk with theirs: it resigns when its sync has taken an election timeout,
and several times as long as a majority of the others needed for an entry. If all disks are slow, or
the others are no majority, an election would not help, and it stays.
"""

import logging
from dataclasses import dataclass
from typing import Final

from kvstore.base.ids import LogIndex
from kvstore.raft.raft import Raft

logger = logging.getLogger(__name__)

_SLOWER_THAN_OTHERS: Final = 4
"""An election takes three syncs in a row: with less of a lead it would not shorten the outage."""


@dataclass(slots=True)
class _Probe:
    """An entry that this leader's disk does not have, by which it times the others' disks."""

    index: LogIndex
    sent_at: float
    latency_s: float | None = None
    """How long the others took to commit it; None until they have."""


class StallDetector:
    """Watches the sync that is under way, once a tick."""

    def __init__(self, consensus: Raft) -> None:
        self._consensus = consensus
        self._election_s = consensus.timing.election_s
        self._sync_started_at: float | None = None
        self._age_s = 0.0
        self._probe: _Probe | None = None

    @property
    def problem(self) -> str:
        """Why this member cannot serve because of its disk; empty if it can."""
        if self._consensus.journal.is_stalled and self._consensus.leader is None:
            return f"a sync of the log has not returned for {self._age_s:.1f} s: check the disk"
        return ""

    def check(self, now: float, sync_started_at: float | None) -> None:
        """Look at the sync that began at `sync_started_at`; None if none is under way."""
        consensus, journal = self._consensus, self._consensus.journal
        if sync_started_at != self._sync_started_at:
            if journal.is_stalled:
                logger.info("the stalled sync has ended", extra={"seconds": round(self._age_s, 1)})
            self._sync_started_at, self._probe = sync_started_at, None
            journal.is_stalled = False
        if sync_started_at is None:
            return
        self._age_s = now - sync_started_at
        if self._age_s >= self._election_s and not journal.is_stalled:
            journal.is_stalled = True
            logger.warning(
                "a sync of the log takes longer than the election timeout: check the disk",
                extra={"seconds": round(self._age_s, 1)},
            )
        if consensus.is_leader and consensus.other_voters:
            self._compare_with_others(now, sync_started_at)

    def _compare_with_others(self, now: float, sync_started_at: float) -> None:
        consensus, probe = self._consensus, self._probe
        if probe is None:
            durable = consensus.journal.durable_index
            if consensus.last_index <= durable:
                # The sync holds no entry, and blocks new ones: the others have nothing to commit.
                if self._age_s >= self._election_s / 2:
                    self._send_probe(now)
                return
            probe = self._probe = _Probe(LogIndex(durable + 1), sync_started_at)
        if consensus.committed < probe.index:
            return
        if probe.latency_s is None:
            probe.latency_s = now - probe.sent_at
        if self._age_s >= max(self._election_s, _SLOWER_THAN_OTHERS * probe.latency_s):
            logger.error(
                "giving up leadership: a sync of the log hangs, and the other members are quicker",
                extra={"seconds": round(self._age_s, 1), "others": round(probe.latency_s, 3)},
            )
            consensus.resign()
        elif now >= probe.sent_at + probe.latency_s + self._election_s:
            self._send_probe(now)  # they may have been slow only once, or one was away

    def _send_probe(self, now: float) -> None:
        if not self._consensus.is_transferring:
            self._probe = _Probe(self._consensus.propose_noop(), now)
