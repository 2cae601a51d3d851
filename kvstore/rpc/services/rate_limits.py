"""The RateLimits service, an extension of etcd's API. `rpc/throttle` enforces the limits."""

from collections.abc import Callable
from functools import partial

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.base.cluster_version import RATE_LIMITS
from kvstore.base.errors import RateLimitsUnavailable, RpcError
from kvstore.member import Member
from kvstore.member.versions import ClusterVersions
from kvstore.rpc.access import AccessControl, Need
from kvstore.rpc.call import Method, UnaryCall
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.list_reply import fail_call
from kvstore.rpc.pipeline import Pipeline, decoded
from kvstore.rpc.steps import run_step
from kvstore.wire.pb import rate_limits_pb2


class RateLimitsService:
    """The handlers of `/kvstorepb.RateLimits/*`."""

    def __init__(
        self,
        member: Member,
        versions: ClusterVersions,
        headers: ResponseHeaders,
        pipeline: Pipeline,
        access: AccessControl,
    ) -> None:
        self._member = member
        self._versions = versions
        self._headers = headers
        self._pipeline = pipeline
        self._access = access

    def methods(self) -> dict[str, Method]:
        """Return the routes of this service."""
        unary = self._pipeline.unary
        return {
            "/kvstorepb.RateLimits/Set": unary(self._set, needs=Need.ROOT),
            "/kvstorepb.RateLimits/List": unary(self._list, needs=Need.ROOT),
        }

    def _set(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rate_limits_pb2.RateLimit, raw)
        self._access.check_size(call, raw)
        self._when_current(call, partial(self._propose, call, raw))

    def _propose(self, call: UnaryCall, raw: bytes) -> None:
        if self._versions.version < RATE_LIMITS:
            raise RateLimitsUnavailable
        self._access.propose(call, OperationKind.AUTH_RATE_LIMIT, raw, partial(self._finish, call))

    def _finish(self, call: UnaryCall, outcome: Outcome) -> None:
        if isinstance(outcome, Reply):
            call.reply(self._headers.field(outcome.revision, self._member.consensus.term))
        else:
            fail_call(call, outcome)

    def _list(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rate_limits_pb2.RateLimitListRequest, raw)
        self._when_current(call, partial(self._reply_list, call))

    def _reply_list(self, call: UnaryCall) -> None:
        self._access.require(call, Need.ROOT)
        member, limits = self._member, self._access.store.rate_limits
        body = rate_limits_pb2.RateLimitListResponse(
            limits=[limits[user] for user in sorted(limits)]
        )
        header = self._headers.field(member.keyspace.revision, member.consensus.term)
        call.reply(header + body.SerializeToString())

    def _when_current(self, call: UnaryCall, step: Callable[[], None]) -> None:
        """Run `step` once this member has applied all that was committed before the call."""

        def confirmed(error: RpcError | None) -> None:
            if error is None:
                run_step(step, partial(fail_call, call))
            else:
                fail_call(call, error)

        self._member.read(confirmed)
