"""The space quota, checked by the member that receives a request, before it is proposed.

It counts live pages, not the file size, so space freed by compaction is available immediately. The
indexes do not count, because etcd has them in memory, and neither does the unused space within
pages, which etcd packs differently: a store that fits in etcd fits here.
"""

from collections.abc import Sequence
from typing import Final

from kvstore.apply.alarms import NOSPACE
from kvstore.apply.command import OperationKind
from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.requests import decode_put, txn_puts
from kvstore.base.errors import SpaceExceeded
from kvstore.base.limits import KIB
from kvstore.member import Member
from kvstore.wire.pb import rpc_pb2

_ENTRIES_PER_COUNT: Final = 64
"""Counting live pages costs as much as several puts, so it is done once per this many entries."""
_LOG_BYTES_PER_COUNT: Final = 256 * KIB
"""Or sooner, if the entries are large: they include the requests of other members."""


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
        self._count_at_index = self._count_at_log_bytes = 0

    def check(
        self, cost_bytes: int, writes: Sequence[bytes] = (), *, are_txns: bool = False
    ) -> None:
        """Admit requests that may add `cost_bytes`; `writes` has them if they are puts or txns.

        Raises:
            SpaceExceeded: they would exceed the quota. This also raises the NOSPACE alarm, unless
                they may exceed a cap too: that must not stop the writes of others.
        """
        if self._quota_bytes < 0:
            return
        self._estimate_bytes += cost_bytes
        applied, log_bytes = self._member.consensus.applied_index, self._member.log_bytes
        is_recent = applied < self._count_at_index and log_bytes < self._count_at_log_bytes
        if is_recent and self._estimate_bytes < self._quota_bytes:
            return
        self._count_at_index = applied + _ENTRIES_PER_COUNT
        self._count_at_log_bytes = log_bytes + _LOG_BYTES_PER_COUNT
        self._estimate_bytes = self._member.keyspace.live_bytes + cost_bytes
        if self._estimate_bytes >= self._quota_bytes:
            self._estimate_bytes = self._member.keyspace.exact_live_bytes() + cost_bytes
        if self._estimate_bytes < self._quota_bytes:
            return
        if not self._may_exceed_a_cap(writes, are_txns=are_txns):
            self._raise_alarm()
        raise SpaceExceeded

    def _may_exceed_a_cap(self, writes: Sequence[bytes], *, are_txns: bool) -> bool:
        """Only apply can tell for sure. Like the quota, this takes each put for a new key."""
        caps = self._member.keyspace.tables.caps.prefixes
        if not caps.by_prefix:
            return False
        if are_txns:
            keys = [put.key for raw in writes for put in txn_puts(decode_txn(raw))]
        else:
            keys = [decode_put(raw).key for raw in writes]
        size_bytes = sum(map(len, writes))
        return any(cap.excess(len(keys), size_bytes) for key in keys for cap in caps.over(key))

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
