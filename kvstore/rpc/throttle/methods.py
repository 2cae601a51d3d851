"""Puts the budgets of limited users in front of the RPC methods."""

from functools import partial
from typing import Final

from kvstore.base.errors import RateLimited, RpcError
from kvstore.member import Member
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import (
    Method,
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryCalls,
    UnaryMethod,
)
from kvstore.rpc.clients import Caller
from kvstore.rpc.list_reply import fail_call
from kvstore.rpc.load.accounting import Accounting
from kvstore.rpc.metered_calls import MeteredCall
from kvstore.rpc.pipeline import Handler, Pipeline
from kvstore.rpc.recovery_gate import PROBE_SERVICES
from kvstore.rpc.steps import run_step
from kvstore.rpc.throttle.budget import Budget, Waiter
from kvstore.rpc.throttle.response_sizes import expected_bytes
from kvstore.rpc.throttle.streams import ThrottledStream

_NEVER_LIMITED: Final = (
    *PROBE_SERVICES,
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Maintenance/Snapshot",
)
"""Probes, lease renewals with the login that they may need, and root's one stream."""


class Throttle:
    """The budgets of a member. Without any, a call or a batch costs one check."""

    def __init__(
        self, member: Member, pipeline: Pipeline, access: AccessControl, accounting: Accounting
    ) -> None:
        self._accounting = accounting
        self._member = member
        self._pipeline = pipeline
        self._access = access
        self._budgets: dict[str, Budget] = {}
        """By user. One outlives its limit until nothing waits, so that no request overtakes."""
        self.tick()

    def tick(self) -> None:
        """Take over the changes of the replicated limits."""
        store, budgets = self._access.store, self._budgets
        for user in store.rate_limits:
            if user not in budgets and store.rate_limit_in_force(user) is not None:
                budgets[user] = Budget(self._member.clock, self._member.scheduler)
        for user, budget in list(budgets.items()):
            limit = store.rate_limit_in_force(user)
            if limit is not None:
                budget.set_rates(limit.requests_per_second, limit.bytes_per_second)
            elif budget.has_waiters:
                budget.set_rates(0, 0)
            else:
                del budgets[user]

    def fail_held(self, error: RpcError) -> None:
        """Fail everything that waits for a budget."""
        for budget in self._budgets.values():
            budget.fail_waiters(error)

    def guarded(self, path: str, method: Method) -> Method:
        """Wrap `method` in the limit of its caller."""
        if path.startswith(_NEVER_LIMITED):
            return method
        if isinstance(method, StreamMethod):
            return self._pipeline.stream(partial(self._open, path, method))
        budgets, handle, handle_each = self._budgets, method.handle, method.handle_each

        def checked(call: UnaryCall, raw: bytes) -> None:
            if budgets:
                run_step(partial(self._check, path, handle, call, raw), partial(fail_call, call))
            else:
                handle(call, raw)

        def checked_each(calls: UnaryCalls, messages: list[bytes]) -> None:
            assert handle_each is not None
            if budgets and self._may_be_limited(calls.one(0)):
                for index, raw in enumerate(messages):
                    checked(calls.one(index), raw)
            else:
                handle_each(calls, messages)

        return UnaryMethod(checked, checked_each if handle_each else None, method.only_reads)

    def _open(self, path: str, method: StreamMethod, call: StreamCall) -> StreamHandler:
        user = self._access.clients.of(call).user
        if not user:
            return method.open(call)
        stream = ThrottledStream(
            call, path, user, self._budgets, self._accounting, keyspace=self._member.keyspace
        )
        stream.open(method.open)
        return stream

    def _may_be_limited(self, caller: Caller) -> bool:
        access = self._access
        return access.clients.of(caller).user in self._budgets or access.must_wait(caller.metadata)

    def _check(self, path: str, handle: Handler, call: UnaryCall, raw: bytes) -> None:
        if self._access.must_wait(call.metadata):
            self._access.when_known(partial(self._known, path, handle, call, raw))
        else:
            self._admit(path, handle, call, raw)

    def _known(
        self, path: str, handle: Handler, call: UnaryCall, raw: bytes, error: RpcError | None
    ) -> None:
        if error is None:
            run_step(partial(self._admit, path, handle, call, raw), partial(fail_call, call))
        else:
            fail_call(call, error)

    def _admit(self, path: str, handle: Handler, call: UnaryCall, raw: bytes) -> None:
        user = self._access.clients.of(call).user
        budget = self._budgets.get(user)
        if budget is None:
            handle(call, raw)
        elif budget.is_available:
            self._serve(budget, path, handle, call, raw)
        else:
            self._hold(user, path, handle, call, raw)

    def _hold(self, user: str, path: str, handle: Handler, call: UnaryCall, raw: bytes) -> None:
        budget, accounting = self._budgets[user], self._accounting

        def proceed() -> None:
            budget.drop(len(raw))
            if call.is_open:
                serve = partial(self._serve, budget, path, handle, call, raw)
                run_step(serve, partial(fail_call, call))

        def failed(error: RpcError) -> None:
            budget.drop(len(raw))
            if call.is_open and isinstance(error, RateLimited):
                accounting.count_refused(user, call.origin)
            fail_call(call, error)

        try:
            budget.hold(len(raw))
        except RateLimited:
            accounting.count_refused(user, call.origin)
            raise
        accounting.count_slowed(user, call.origin)
        budget.wait(Waiter(proceed, failed))

    def _serve(
        self, budget: Budget, path: str, handle: Handler, call: UnaryCall, raw: bytes
    ) -> None:
        budget.take(1, len(raw))
        advance = budget.take_advance(partial(expected_bytes, self._member.keyspace, path, raw))
        handle(MeteredCall(call, partial(budget.settle, advance)), raw)
