"""The one way to a handler. The row of its RPC in `table` says which stages concern a call.

They are, in order: readiness, tracing, the rate limit, the window of large writes, the standby,
etcd's checks, the wait for the caller's token, and the permission. A local call begins at the
standby. A batch stays whole unless some stage might hold one of its calls.
"""

from collections.abc import Callable
from functools import partial

from kvstore.base.errors import InvalidAuthToken
from kvstore.member import Member
from kvstore.member.failures import request_failed
from kvstore.rpc import standby
from kvstore.rpc.access import AccessControl, Need
from kvstore.rpc.call import (
    Method,
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryCalls,
    UnaryMethod,
)
from kvstore.rpc.large_writes import LARGE_BYTES, LargeWrites
from kvstore.rpc.pipeline import GuardedStream, Opener, PendingStream, check_call
from kvstore.rpc.readiness import Readiness
from kvstore.rpc.steps import after_read, fail_call, run_step
from kvstore.rpc.table import RPCS, Limit, Scope, Servers
from kvstore.rpc.throttle.methods import Throttle


class Gate:
    """The stages of one member, and its methods behind them."""

    def __init__(
        self,
        member: Member,
        access: AccessControl,
        readiness: Readiness,
        throttle: Throttle,
        traced: Callable[[str, Method], Method],
    ) -> None:
        self.member = member
        self.access = access
        self.readiness = readiness
        self.throttle = throttle
        self.traced = traced
        self.large_writes = LargeWrites(member)
        self.methods: dict[str, Method] = {}
        self.local_methods: dict[str, Method] = {}

    def add(self, path: str, handler: Method) -> None:
        """Serve an RPC."""
        if isinstance(handler, StreamMethod):
            stream = _StreamGate(self, path, handler)
            self.methods[path] = StreamMethod(stream.arrive)
            self.local_methods[path] = StreamMethod(partial(stream.enter, handler.open))
            return
        unary = _UnaryGate(self, path, handler)
        arrive_each = None if handler.handle_each is None else unary.arrive_each
        only_reads = arrive_each is not None and RPCS[path].operation is None
        arrive = unary.probe if RPCS[path].scope is Scope.PROBE else unary.arrive
        self.methods[path] = UnaryMethod(arrive, arrive_each, only_reads)
        self.local_methods[path] = UnaryMethod(unary.enter)


class _UnaryGate:
    """Each method is a stage. It calls the next, at once or after a wait."""

    def __init__(self, gate: Gate, path: str, handler: UnaryMethod) -> None:
        row = RPCS[path]
        self._gate, self._member, self._access = gate, gate.member, gate.access
        self._path, self._handler, self._need = path, handler, row.need
        self._has_need = row.need in (Need.IDENTITY, Need.ROOT)
        self._is_limited = row.limit not in (Limit.EXEMPT, Limit.LOGIN)
        self._has_keys, self._is_write = bool(row.keys), row.operation is not None
        self._is_primary = row.servers is Servers.PRIMARY
        self._on_learner = row.servers is Servers.ALL
        when_ready = gate.traced(path, UnaryMethod(self._limit, self._enter_each))
        assert isinstance(when_ready, UnaryMethod)
        self._when_ready = when_ready

    def probe(self, call: UnaryCall, raw: bytes) -> None:
        run_step(partial(self._handler.handle, call, raw), partial(fail_call, call))

    def arrive(self, call: UnaryCall, raw: bytes) -> None:
        if self._gate.readiness.is_steady:
            self._when_ready.handle(call, raw)
        else:
            self._gate.readiness.admit(self._path, self._when_ready, call, raw)

    def _limit(self, call: UnaryCall, raw: bytes) -> None:
        if self._is_limited and self._gate.throttle.budgets:
            admit = partial(self._gate.throttle.admit, self._path, self._pace, call, raw)
            run_step(partial(self._when_known, call, admit), partial(fail_call, call))
        else:
            self._pace(call, raw)

    def _when_known(self, call: UnaryCall, step: Callable[[], None]) -> None:
        if self._access.must_wait(call.metadata):
            after_read(self._member, call, step)
        else:
            step()

    def _pace(self, call: UnaryCall, raw: bytes) -> None:
        writes = self._gate.large_writes
        is_behind = self._has_keys and bool(writes.windows) and writes.note(call.origin)
        if self._is_write and self._has_keys and (is_behind or len(raw) >= LARGE_BYTES):
            writes.add(self.enter, call, raw)
        else:
            self.enter(call, raw)

    def enter(self, call: UnaryCall, raw: bytes) -> None:
        try:
            if self._is_primary and standby.is_in_doubt(self._member, call.metadata):
                after_read(self._member, call, partial(self._check_standby, call, raw))
            else:
                self._check(call, raw)
        except Exception as cause:  # an error fails only this call
            fail_call(call, request_failed(cause))

    def _check_standby(self, call: UnaryCall, raw: bytes) -> None:
        if (refusal := standby.refusal(self._member, call.metadata)) is not None:
            raise refusal
        if call.is_open:
            self._check(call, raw)

    def _check(self, call: UnaryCall, raw: bytes) -> None:
        metadata = call.metadata
        check_call(self._member, metadata, on_learner=self._on_learner)
        if self._has_need or (metadata and self._access.must_wait(metadata)):
            self._when_known(call, partial(self._authorize, call, raw))
        else:
            self._handler.handle(call, raw)

    def _authorize(self, call: UnaryCall, raw: bytes) -> None:
        self._access.require(call, self._need)
        self._handler.handle(call, raw)

    def arrive_each(self, calls: UnaryCalls, messages: list[bytes]) -> None:
        if self._gate.readiness.is_steady and self._when_ready.handle_each is not None:
            self._when_ready.handle_each(calls, messages)
            return
        for index, raw in enumerate(messages):
            self.arrive(calls.one(index), raw)

    def _enter_each(self, calls: UnaryCalls, messages: list[bytes]) -> None:
        try:
            if self._handler.handle_each is None or self._may_hold(calls):
                for index, raw in enumerate(messages):
                    self._limit(calls.one(index), raw)
            else:
                check_call(self._member, calls.metadata, on_learner=self._on_learner)
                self._handler.handle_each(calls, messages)
        except Exception as cause:  # an error fails these calls, not the member
            error = request_failed(cause)
            calls.fail(error.code, error.message)

    def _may_hold(self, calls: UnaryCalls) -> bool:
        """None of the calls is large: each is one frame."""
        budgets, writes = self._gate.throttle.budgets, self._gate.large_writes
        return (
            self._has_need
            or self._access.must_wait(calls.metadata)
            or (bool(budgets) and self._access.clients.of(calls.one(0)).user in budgets)
            or (bool(writes.windows) and writes.note(calls.one(0).origin) and self._is_write)
            or (self._is_primary and standby.is_in_doubt(self._member, calls.metadata))
        )


class _StreamGate:
    """The rate limit comes last here, because it stays between the stream and its handler."""

    def __init__(self, gate: Gate, path: str, handler: StreamMethod) -> None:
        self._gate, self._path, self._row, self._handler = gate, path, RPCS[path], handler
        limited = partial(gate.throttle.open, path, handler.open)
        when_ready = gate.traced(path, StreamMethod(partial(self.enter, limited)))
        assert isinstance(when_ready, StreamMethod)
        self._when_ready = when_ready

    def arrive(self, call: StreamCall) -> StreamHandler:
        if self._row.scope is Scope.PROBE:
            return GuardedStream(call, self._handler.open)
        return self._gate.readiness.open(self._path, self._when_ready, call)

    def enter(self, open_: Opener, call: StreamCall) -> StreamHandler:
        member, authorize = self._gate.member, partial(self._authorize, open_)
        if self._row.servers is Servers.PRIMARY and member.keyspace.tables.lessor.is_standby:
            return standby.refuse_stream(member, call)
        if self._gate.access.must_wait(call.metadata):
            return PendingStream(call, member.read, authorize, overflow=InvalidAuthToken)
        return GuardedStream(call, authorize)

    def _authorize(self, open_: Opener, call: StreamCall) -> StreamHandler:
        row = self._row
        # A backup is needed most when there is no leader, whatever its client's metadata says.
        metadata = {} if row.scope is Scope.MEMBER else call.metadata
        check_call(self._gate.member, metadata, on_learner=row.servers is Servers.ALL)
        self._gate.access.require(call, row.need)
        return open_(call)
