"""The RateLimits service, an extension of etcd's API. `rpc/throttle` enforces the limits."""

from functools import partial

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.rpc.access import Need
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.steps import after_read, fail_call, step_soon
from kvstore.wire.pb import rate_limits_pb2


class RateLimitsService(Service):
    """The handlers of `/kvstorepb.RateLimits/*`. `Set` is proposed unchanged."""

    def on_set_cap(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rate_limits_pb2.Cap, raw)

        def applied(outcome: Outcome) -> None:
            count = partial(self._count_first_step, call, request.prefix, outcome)
            step_soon(self._member.scheduler, count, partial(fail_call, call))

        self._propose(call, OperationKind.CAP_SET, raw, None if request.user else applied)

    def _count_first_step(self, call: UnaryCall, prefix: bytes, outcome: Outcome) -> None:
        """So the cap of a small prefix is exact from the response on. The leader does the rest."""
        keyspace = self._member.keyspace
        cap = keyspace.tables.caps.prefixes.by_prefix.get(prefix)
        if not isinstance(outcome, Reply) or cap is None or cap.cursor is None:
            self._finish(call, outcome)
            return
        step = cap.next_step(keyspace.trees())
        self._member.propose(OperationKind.CAP_COUNT, step, lambda _: self._finish(call, outcome))

    def on_list(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rate_limits_pb2.RateLimitListRequest, raw)
        after_read(self._member, call, partial(self._reply_list, call))

    def _reply_list(self, call: UnaryCall) -> None:
        self._access.require(call, Need.ROOT)
        limits = self._access.store.rate_limits
        body = rate_limits_pb2.RateLimitListResponse(
            limits=[limits[user] for user in sorted(limits)]
        )
        caps, hub = self._member.keyspace.tables.caps, self._node.hub
        for user in sorted(caps.by_user):
            leases, watchers = caps.leases_of(user), hub.watchers_of(user)
            body.caps.add(cap=caps.by_user[user], leases=leases, watchers=watchers)
        for prefix, cap in sorted(caps.prefixes.by_prefix.items()):
            body.caps.add(
                cap=rate_limits_pb2.Cap(prefix=prefix, keys=cap.keys_max, size_bytes=cap.bytes_max),
                is_counting=cap.cursor is not None,
                keys=cap.keys,
                size_bytes=cap.size_bytes,
            )
        self._reply(call, body)
