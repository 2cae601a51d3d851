"""Automatic compaction by the leader: etcd's --auto-compaction-mode and -retention.

In *periodic* mode the revision is sampled ten times per retention period (or per hour, if that is
shorter), and the newest sample older than the retention is compacted. In *revision* mode all but
the last `retention` revisions are compacted every five minutes. Source: etcd's v3compactor.

An *unattended* process may never run that long. It begins at once, and takes the age of the history
from before its start from the stored revision times. Only there can a wrong wall clock do harm.
"""

import logging
import math
from collections import deque
from collections.abc import Callable

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.base.errors import Compacted
from kvstore.member.config import AutoCompactionConfig
from kvstore.member.maintenance.timekeeper import Timekeeper
from kvstore.member.member import Member
from kvstore.wire.pb import rpc_pb2

logger = logging.getLogger(__name__)

_CHECKS_PER_PERIOD = 10
_PERIOD_MAX_S = 3600.0
_REVISIONS_INTERVAL_S = 300.0


class AutoCompaction:
    """Compacts the history that is beyond the retention."""

    def __init__(
        self, member: Member, timekeeper: Timekeeper, config: AutoCompactionConfig
    ) -> None:
        self._member = member
        self._timekeeper = timekeeper
        self._config = config
        if config.mode == "periodic":
            self._interval_s = min(config.retention, _PERIOD_MAX_S) / _CHECKS_PER_PERIOD
        else:
            self._interval_s = _REVISIONS_INTERVAL_S
        self._started_at, self._started_unix = member.clock.monotonic(), member.clock.unix()
        self._samples: deque[tuple[float, int]] = deque()
        """Monotonic times with their revisions. At most the first is older than the retention."""
        self._due = self._started_at + (0 if config.is_unattended else self._interval_s)

    def tick(self) -> None:
        """Propose a compaction if one is due."""
        member, config = self._member, self._config
        if config.retention <= 0:
            return
        now, is_periodic = member.clock.monotonic(), config.mode == "periodic"
        if is_periodic:
            self._sample(now)
        if now < self._due or not may_compact(member):
            return
        self._due = now + self._interval_s
        if is_periodic:
            target = self._revision_at(now - config.retention)
        else:
            target = member.keyspace.revision - int(config.retention)
        if target > max(member.keyspace.compact_revision, 0):
            propose_compaction(member, target, lambda _: None)

    def _sample(self, now: float) -> None:
        samples = self._samples
        if not samples or now >= samples[-1][0] + self._interval_s:
            samples.append((now, self._member.keyspace.revision))
        while len(samples) > 1 and samples[1][0] <= now - self._config.retention:
            samples.popleft()

    def _revision_at(self, instant: float) -> int:
        """Return a revision that existed at a monotonic time; 0 if none is known."""
        sampled_at, revision = self._samples[0]
        if sampled_at <= instant:
            return revision
        if not self._config.is_unattended:
            return 0
        unix_ms = math.floor(1000 * (self._started_unix + instant - self._started_at))
        (stored,) = self._timekeeper.at([unix_ms])
        return 0 if stored is None else min(stored.revision, revision)


def may_compact(member: Member) -> bool:
    """Whether this is a leader that has applied the entries of its predecessors.

    A standby compacts only when its source does, so that their hashes can be compared.
    """
    return (
        member.is_leader
        and member.machine.applied.term == member.consensus.term
        and not member.machine.lessor.is_standby
    )


def propose_compaction(member: Member, revision: int, done: Callable[[Outcome], None]) -> None:
    """Propose a compaction, and log it."""
    logger.info("starting auto compaction", extra={"revision": revision})

    def finished(outcome: Outcome) -> None:
        if not isinstance(outcome, Reply | Compacted):
            logger.warning(
                "auto compaction failed", extra={"revision": revision, "why": outcome.message}
            )
        done(outcome)

    request = rpc_pb2.CompactionRequest(revision=revision)
    member.propose(OperationKind.COMPACT, request.SerializeToString(), finished)
