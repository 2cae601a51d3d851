"""Keeps history from filling the quota of an unattended cluster, and clears its NOSPACE alarms.

Nothing records how much space a revision takes. So a *round* compacts the older half of the
history, waits until that is removed, and repeats this until it has freed enough. The next round
begins when half of the remaining room is used, so a store with much live data keeps some history.
"""

import logging
import math
from typing import Final, NamedTuple

from kvstore.apply import Outcome, Reply
from kvstore.apply.alarms import NOSPACE
from kvstore.apply.command import OperationKind
from kvstore.base.ids import MemberId
from kvstore.member.config import AutoCompactionConfig
from kvstore.member.maintenance.auto_compaction import may_compact, propose_compaction
from kvstore.member.member import Member
from kvstore.wire.pb import rpc_pb2

logger = logging.getLogger(__name__)

_NEAR_SHARE: Final = 0.75
"""Below this share of the quota, only an alarm begins a round."""
_ROOM_SHARE: Final = 0.05
"""An alarm is cleared once this share of the quota is free."""
_RETRY_S: Final = 1.0


class _Round(NamedTuple):
    """Ends at this size, or once the history is compacted up to this revision."""

    size_bytes: float
    revision: int


class QuotaKeeper:
    """Acts on the leader, by its own size and quota, with one proposal at a time."""

    def __init__(self, member: Member, config: AutoCompactionConfig) -> None:
        self._member = member
        self._config = config
        self._quota_bytes = member.config.limits.quota_bytes
        room_bytes = max(_ROOM_SHARE * self._quota_bytes, member.config.limits.request_bytes_max)
        self._crowded_bytes = self._quota_bytes - room_bytes
        """Below this size an alarm costs no history, as after the quota was raised."""
        self._round: _Round | None = None
        self._lowest_bytes = 0
        """The lowest size since the last round."""
        self._checked_index = 0
        """The applied index at which there was nothing to do."""
        self._not_before = -math.inf

    def tick(self) -> None:
        """Take the next step, once the previous one has had its effect."""
        member = self._member
        if not self._config.is_unattended or not may_compact(member):
            self._round = None
            return
        if (
            member.machine.applied.index == self._checked_index
            or member.clock.monotonic() < self._not_before
            or member.is_applying
            or member.machine.store.removal() is not None
        ):
            return
        self._checked_index = member.machine.applied.index
        alarms = member.keyspace.tables.alarms.raised(NOSPACE)
        if self._round is None and self._config.retention > 0 and self._quota_bytes >= 0:
            self._round = self._due_round(has_alarm=bool(alarms))
        if self._round is not None:
            self._advance(self._round)
        if self._round is None and alarms and self._has_room():
            self._clear(alarms[0][0])

    def _due_round(self, *, has_alarm: bool) -> _Round | None:
        if not (has_alarm or self._config.is_early):
            return None
        keyspace, quota = self._member.keyspace, self._quota_bytes
        estimate = keyspace.live_bytes
        self._lowest_bytes = min(self._lowest_bytes, estimate)
        threshold = max(_NEAR_SHARE * quota, (self._lowest_bytes + quota) / 2)
        if has_alarm:  # a request may not have fit below the threshold
            threshold = min(threshold, self._crowded_bytes)
        if keyspace.compact_revision == keyspace.revision or estimate < threshold:
            return None
        if (size := keyspace.exact_live_bytes()) < threshold:
            return None
        logger.warning(
            "the quota is nearly used: compacting history that is younger than the retention",
            extra={"bytes": size, "quota": quota, "fix": "raise --quota-backend-bytes to keep it"},
        )
        wanted_bytes = max((quota - size) / 2, _ROOM_SHARE * quota)
        return _Round(min(size, quota) - wanted_bytes, keyspace.revision)

    def _advance(self, goal: _Round) -> None:
        keyspace = self._member.keyspace
        size, compacted = keyspace.exact_live_bytes(), max(keyspace.compact_revision, 0)
        if size <= goal.size_bytes or compacted >= goal.revision:
            self._lowest_bytes, self._round, self._checked_index = size, None, 0
            return
        self._not_before = math.inf
        propose_compaction(self._member, (compacted + goal.revision + 1) // 2, self._finished)

    def _has_room(self) -> bool:
        quota = self._quota_bytes
        return quota < 0 or self._member.keyspace.exact_live_bytes() <= (1 - _ROOM_SHARE) * quota

    def _clear(self, raised_by: MemberId) -> None:
        logger.warning("there is room again: clearing NOSPACE", extra={"member": f"{raised_by:x}"})
        request = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=raised_by, alarm=rpc_pb2.NOSPACE
        )
        self._not_before = math.inf
        self._member.propose(OperationKind.ALARM, request.SerializeToString(), self._finished)

    def _finished(self, outcome: Outcome) -> None:
        pause_s = 0.0 if isinstance(outcome, Reply) else _RETRY_S
        self._not_before, self._checked_index = self._member.clock.monotonic() + pause_s, 0
