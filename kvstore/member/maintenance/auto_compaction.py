"""Automatic compaction by the leader: etcd's --auto-compaction-mode and -retention.

In *periodic* mode, history that the stored revision times show to be older than the retention is
compacted ten times per retention period (or per hour, if that is shorter). In *revision* mode all
but the last `retention` revisions are compacted every five minutes.

As in etcd, a process first runs for one retention period, or for those five minutes. An
*unattended* one may never run that long, and begins at once.
"""

import logging
import math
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
            delay_s = config.retention
        else:
            self._interval_s = delay_s = _REVISIONS_INTERVAL_S
        now = member.clock.monotonic()
        self._due = now if config.is_unattended else now + delay_s
        self._offsets_s = [member.clock.unix() - now]
        """How far the wall clock was ahead of the monotonic one, in the last two periods."""
        self._offset_due = now + config.retention

    def tick(self) -> None:
        """Propose a compaction if one is due."""
        member, config = self._member, self._config
        now = member.clock.monotonic()
        if config.retention <= 0 or now < self._due or not may_compact(member):
            return
        self._due = now + self._interval_s
        if config.mode == "revision":
            target = member.keyspace.revision - int(config.retention)
        else:
            oldest_ms = math.floor(1000 * (self._wall_time(now) - config.retention))
            (sample,) = self._timekeeper.at([oldest_ms])
            target = 0 if sample is None else sample.revision
        if target > max(member.keyspace.compact_revision, 0):
            propose_compaction(member, target, lambda _: None)

    def _wall_time(self, now: float) -> float:
        """Return the Unix time, without a step forward that is younger than the retention."""
        offset_s = self._member.clock.unix() - now
        if now >= self._offset_due:
            self._offset_due = now + self._config.retention
            self._offsets_s = [self._offsets_s[-1], offset_s]
        return now + min(offset_s, *self._offsets_s)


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
