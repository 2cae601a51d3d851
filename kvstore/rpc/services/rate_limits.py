"""The RateLimits service, an extension of etcd's API. `rpc/throttle` enforces the limits."""

from functools import partial

from kvstore.rpc.access import Need
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.steps import after_read
from kvstore.wire.pb import rate_limits_pb2


class RateLimitsService(Service):
    """The handler of `/kvstorepb.RateLimits/List`. `Set` is proposed unchanged."""

    def on_list(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rate_limits_pb2.RateLimitListRequest, raw)
        after_read(self._member, call, partial(self._reply_list, call))

    def _reply_list(self, call: UnaryCall) -> None:
        self._access.require(call, Need.ROOT)
        limits = self._access.store.rate_limits
        body = rate_limits_pb2.RateLimitListResponse(
            limits=[limits[user] for user in sorted(limits)]
        )
        self._reply(call, body)
