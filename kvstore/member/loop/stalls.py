"""Makes a leader resign when its WAL fsync hangs and the other members can commit without it.

Heartbeats do not depend on the disk, so followers cannot detect a leader that commits nothing. The
leader resigns when its fsync has taken an election timeout, and several times as long as its peers
needed to commit an entry. If all disks are slow, or the peers alone are not a quorum, an election
would not help, and the leader stays.
"""

import logging
from dataclasses import dataclass
from typing import Final

from kvstore.base.ids import LogIndex
from kvstore.raft.raft import Raft

logger = logging.getLogger(__name__)

_SLOWER_THAN_OTHERS: Final = 4
"""An election takes three sequential fsyncs, so a smaller ratio would not shorten the outage."""


@dataclass(slots=True)
class _Probe:
    """An entry that is not durable on the leader, used to measure the peers' commit latency."""

    index: LogIndex
    sent_at: float
    latency_s: float | None = None
    """How long the peers took to commit the entry; None until they have."""


class StallDetector:
    """Checks the running fsync once per tick."""

    def __init__(self, consensus: Raft) -> None:
        self._consensus = consensus
        self._election_s = consensus.timing.election_s
        self._sync_started_at: float | None = None
        self._age_s = 0.0
        self._probe: _Probe | None = None

    @property
    def problem(self) -> str:
        """The reason why a stalled disk keeps this member from serving, or an empty string."""
        if self._consensus.journal.is_stalled and self._consensus.leader is None:
            return f"a sync of the log has not returned for {self._age_s:.1f} s: check the disk"
        return ""

    def check(self, now: float, sync_started_at: float | None) -> None:
        """Check the fsync that started at `sync_started_at`, which is None if none is running."""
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
                # The fsync covers no entry and blocks new ones, so there is nothing to measure yet.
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
            self._send_probe(now)  # the peers may have been slow only once, or disconnected

    def _send_probe(self, now: float) -> None:
        if not self._consensus.is_transferring:
            self._probe = _Probe(self._consensus.propose_noop(), now)
