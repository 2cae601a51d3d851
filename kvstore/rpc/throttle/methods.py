"""Decides whether a call of a limited user proceeds, waits or fails."""

from functools import partial
from typing import Final, NamedTuple

from kvstore.base.errors import RateLimited, RpcError
from kvstore.base.fair_queue import Requester
from kvstore.base.limits import KIB
from kvstore.member import Member
from kvstore.rpc.call import StreamCall, StreamHandler, UnaryCall
from kvstore.rpc.clients import Clients
from kvstore.rpc.load.accounting import Accounting
from kvstore.rpc.metered_calls import MeteredCall
from kvstore.rpc.pipeline import Handler, Opener
from kvstore.rpc.steps import Step, fail_call, run_step
from kvstore.rpc.table import RPCS, Limit, Scope
from kvstore.rpc.throttle.budget import WAIT_S_MAX, Budget, Waiter
from kvstore.rpc.throttle.response_sizes import deletes_leased_key, expected_bytes
from kvstore.rpc.throttle.streams import ThrottledStream
from kvstore.wire.meters import Meter
from kvstore.wire.pb.rate_limits_pb2 import RateLimit

SIDE_RATE_MIN: Final = 50
"""The logins, and the releases, that pass each second under any limit."""
_RELEASE_BYTES_MAX: Final = 8 * KIB
"""A release passes a debt of bytes, so a longer request is none."""
_RELEASE_TIMEOUT_MIN_S: Final = WAIT_S_MAX + 1.0
"""With a shorter timeout, a release that kept its place could be lost."""


class _Request(NamedTuple):
    user: str
    call: UnaryCall
    size_bytes: int
    serve: Step


class Throttle:
    """The budgets of a member."""

    def __init__(self, member: Member, clients: Clients, accounting: Accounting) -> None:
        self._accounting = accounting
        self._member = member
        self._clients = clients
        self.budgets: dict[str, Budget] = {}
        """By user. One outlives its limit until nothing waits, so that no request overtakes."""
        self._logins: dict[str, Budget] = {}
        self._releases: dict[str, Budget] = {}
        """Both are apart from `budgets`: a user in debt must keep its leases and free its locks."""
        self._limits: dict[str, RateLimit] = {}
        self._bounds_time = member.config.limits.rate_limits_bound_time
        if self._bounds_time:
            accounting.on_spent = self._spent
        self.tick()

    def tick(self) -> None:
        """Take over the changes of the replicated limits."""
        store = self._member.keyspace.tables.auth
        if store.rate_limits != self._limits:
            self._limits = dict(store.rate_limits)
            self._accounting.meters.collect()  # earlier time is no debt under a new limit
        for budgets in (self.budgets, self._logins, self._releases):
            for user in store.rate_limits:
                if user not in budgets and store.rate_limit_in_force(user) is not None:
                    budgets[user] = Budget(self._member.clock, self._member.scheduler)
            for user, budget in list(budgets.items()):
                limit = store.rate_limit_in_force(user)
                if limit is not None and budgets is self.budgets:
                    budget.set_rates(limit.requests_per_second, limit.bytes_per_second)
                elif limit is not None and limit.requests_per_second:
                    budget.set_rates(max(limit.requests_per_second, SIDE_RATE_MIN), 0)
                elif limit is not None or budget.has_waiters:
                    budget.set_rates(0, 0)
                else:
                    del budgets[user]

    def fail_held(self, error: RpcError) -> None:
        """Fail everything that waits for a budget."""
        for budget in [*self.budgets.values(), *self._logins.values(), *self._releases.values()]:
            budget.fail_waiters(error)

    def open(self, path: str, open_: Opener, call: StreamCall) -> StreamHandler:
        """Open a stream, to which its user's limit applies whenever there is one."""
        user = "" if RPCS[path].limit is Limit.EXEMPT else self._clients.of(call).user
        if not user:
            return open_(call)
        stream = ThrottledStream(
            call, path, user, self.budgets, self._accounting, keyspace=self._member.keyspace
        )
        stream.open(open_)
        return stream

    def admit(self, path: str, handle: Handler, call: UnaryCall, raw: bytes) -> None:
        """Pass a call to `handle` when its user's budget allows."""
        user = self._clients.of(call).user
        budget = self.budgets.get(user)
        if budget is None:
            handle(call, raw)
            return
        serve = partial(self._serve, budget, path, handle, call, raw)
        request = _Request(user, call, len(raw), serve)
        if budget.is_available or not self._is_release(path, raw):
            self._pass(request, budget)
            return
        # A release keeps its place among the user's requests, until another would be refused.
        releases = self._releases.get(user)
        bypass = partial(self._pass, request, releases)
        is_next = not budget.has_waiters and (releases is None or releases.is_available)
        may_time_out = call.timeout_s is not None and call.timeout_s < _RELEASE_TIMEOUT_MIN_S
        if is_next or may_time_out or budget.is_full():
            bypass()
        else:
            self._pass(request, budget, overdue=bypass)

    def admit_login(self, user: str, call: UnaryCall, issue: Step) -> None:
        """Call `issue` when a user, whose password is verified, may have another token."""
        logins = self._logins.get(user) if self._bounds_time else None
        self._pass(_Request(user, call, 0, issue), logins)

    def admit_body(self, meter: Meter) -> Requester:
        """Return in whose turns a long JSON body is parsed.

        Raises:
            RateLimited: its request would be refused afterwards.
        """
        client = self._clients.of_meter(meter)
        budget = self.budgets.get(client.user)
        if (
            budget is not None
            and budget.is_exhausted
            and RPCS[meter.path].scope is not Scope.RESUMED
        ):
            self._accounting.count_refused(client.user, meter.origin)
            raise RateLimited
        return Requester(client, meter.origin)

    def _spent(self, user: str, seconds: float) -> None:
        if user in self.budgets:
            self.budgets[user].spend(seconds)

    def _is_release(self, path: str, raw: bytes) -> bool:
        limit = RPCS[path].limit if len(raw) <= _RELEASE_BYTES_MAX else Limit.COUNTED
        if limit is Limit.DELETE:
            return deletes_leased_key(self._member.keyspace, path, raw)
        return limit is Limit.RELEASE

    def _pass(self, request: _Request, budget: Budget | None, overdue: Step | None = None) -> None:
        """Take one request from `budget`, now or after a wait, and serve it.

        If the wait takes too long, `overdue` is called in place of a refusal.
        """
        user, call, size_bytes, serve = request
        if budget is None or budget.is_available:
            if budget is not None:
                budget.take(1, 0)
            serve()
            return
        accounting, queue = self._accounting, budget

        def proceed() -> None:
            queue.drop(size_bytes)
            if call.is_open:
                queue.take(1, 0)
                run_step(serve, partial(fail_call, call))

        def failed(error: RpcError) -> None:
            queue.drop(size_bytes)
            if call.is_open and isinstance(error, RateLimited):
                if overdue is not None:
                    run_step(overdue, partial(fail_call, call))
                    return
                accounting.count_refused(user, call.origin)
            fail_call(call, error)

        is_release = queue is self._releases.get(user)
        if is_release:
            queue.make_room()
        try:
            queue.hold(size_bytes)
        except RateLimited:
            accounting.count_refused(user, call.origin)
            raise
        accounting.count_slowed(user, call.origin)
        queue.wait(Waiter(proceed, failed, is_patient=is_release))

    def _serve(
        self, budget: Budget, path: str, handle: Handler, call: UnaryCall, raw: bytes
    ) -> None:
        budget.take(0, len(raw))
        advance = budget.take_advance(partial(expected_bytes, self._member.keyspace, path, raw))
        handle(MeteredCall(call, partial(budget.settle, advance)), raw)
