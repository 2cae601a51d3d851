"""The space quota, checked by the member that receives a request, before it is proposed.

It counts live pages, not the file size, so space freed by compaction is available immediately.
"""

from typing import Final

from kvstore.apply.alarms import NOSPACE
from kvstore.apply.command import OperationKind
from kvstore.base.errors import SpaceExceeded
from kvstore.member import Member
from kvstore.wire.pb import rpc_pb2

_ENTRIES_PER_COUNT: Final = 64
"""Counting live pages costs as much as several puts, so it is done once per this many entries."""


class Quota:
    """Checks requests against the quota, and raises the NOSPACE alarm when it is exhausted.

    Live pages are counted periodically. In between, the costs of this member's own requests are
    added to the count, so they are never underestimated; other members do the same for theirs.
    """

    def __init__(self, member: Member) -> None:
        self._member = member
        self._quota_bytes = member.config.limits.quota_bytes
        self._is_alarm_proposed = False
        self._estimate_bytes = 0
        self._count_again_at = 0

    def check(self, cost_bytes: int) -> None:
        """Admit a request that may add `cost_bytes` to the keyspace.

        Raises:
            SpaceExceeded: it would exceed the quota; this also raises the NOSPACE alarm.
        """
        if self._quota_bytes < 0:
            return
        self._estimate_bytes += cost_bytes
        applied = self._member.consensus.applied_index
        if self._estimate_bytes < self._quota_bytes and applied < self._count_again_at:
            return
        self._count_again_at = applied + _ENTRIES_PER_COUNT
        self._estimate_bytes = self._member.keyspace.live_bytes + cost_bytes
        if self._estimate_bytes < self._quota_bytes:
            return
        self._raise_alarm()
        raise SpaceExceeded

    def _raise_alarm(self) -> None:
        raised = self._member.keyspace.tables.alarms.raised(NOSPACE)
        if self._is_alarm_proposed or any(member == self._member.id for member, _ in raised):
            return
        self._is_alarm_proposed = True
        request = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=self._member.id, alarm=rpc_pb2.NOSPACE
        )

        def proposed(_: object) -> None:
            self._is_alarm_proposed = False

        self._member.propose(OperationKind.ALARM, request.SerializeToString(), proposed)
