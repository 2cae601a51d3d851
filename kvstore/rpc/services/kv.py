"""The KV service: Range, Put, DeleteRange, Txn, Compact (rpc.proto KV)."""

from collections.abc import Callable
from functools import partial
from typing import Final

from google.protobuf.message import DecodeError

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.apply.deep_txn import TXN_DEPTH_MAX
from kvstore.apply.reply import KVS_FIELD, DeferredRead, range_body
from kvstore.apply.requests import decode_put, range_query
from kvstore.apply.slicing import Sliced
from kvstore.apply.txn import read_txn
from kvstore.base.errors import LearnerRefused, RpcError, TooManyRequests
from kvstore.lease.standby import SESSION_HEADER
from kvstore.mvcc import RangeQuery, RangeResult
from kvstore.rpc import kv_checks
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.list_reply import (
    FEW_SLICES,
    SHORT_BYTES_MAX,
    SHORT_SLICES,
    ListReplies,
    known_reply,
)
from kvstore.rpc.pipeline import decoded, malformed
from kvstore.rpc.service import Context
from kvstore.rpc.steps import fail_call, run_step
from kvstore.wire.pb import rpc_pb2


class KvService:
    """The handlers of `/etcdserverpb.KV/*`."""

    def __init__(self, context: Context) -> None:
        self._member = member = context.node.member
        self._keyspace = member.keyspace
        self._access = context.access
        self._headers = context.headers
        self._quota = context.quota
        self._queue = context.queue
        self._housekeeping = context.node.housekeeping
        self._limits = member.config.limits
        self._counts = member.metrics.counts
        self._read_times = member.metrics.ranges
        self._monotonic = member.clock.monotonic
        self._lists = ListReplies(member, self._headers, self._queue, self._access)
        self._checking_bytes = 0
        """The total size of the large transactions that are being validated."""

    # --- reads

    def on_range(self, call: UnaryCall, raw: bytes) -> None:
        request = kv_checks.parse_range(raw)
        query = range_query(request)
        if request.serializable:
            self._reply_range(call, query, None)
            return
        self._check_voter()
        self._member.read(partial(self._reply_range, call, query))

    def _check_voter(self) -> None:
        """A learner serves only serializable ranges."""
        if self._member.is_learner:
            raise LearnerRefused

    def _reply_range(self, call: UnaryCall, query: RangeQuery, error: RpcError | None) -> None:
        if error is not None:
            call.fail(error.code, error.message)
            return
        try:
            self._counts.ranges += 1
            authorize = partial(self._access.check_range, call, query.keys)
            if query.keys.is_single and query.revision <= 0:
                authorize()
                started = self._monotonic()
                result = self._keyspace.view().short_range(query, SHORT_BYTES_MAX)
                if result is not None:
                    self._read_times.observe(self._monotonic() - started)
                    self._reply_result(call, result)
                    return
            keys = DeferredRead(query, KVS_FIELD, has_tail=True, is_checked=False)
            is_page = query.count_only or 0 < query.limit <= _PAGE_KEYS
            slices = SHORT_SLICES if is_page else FEW_SLICES
            self._lists.read(call, authorize, partial(known_reply, Reply(0, b"", (keys,))), slices)
        except RpcError as refusal:
            call.fail(refusal.code, refusal.message)

    def _reply_result(self, call: UnaryCall, result: RangeResult) -> None:
        header = self._headers.field(result.revision, self._member.consensus.term)
        call.reply(header + range_body(result))

    # --- writes

    def on_put(self, call: UnaryCall, raw: bytes) -> None:
        try:
            request = decode_put(raw)
        except DecodeError as error:
            raise malformed(error) from error
        self._quota.check(kv_checks.PUT_COST_BYTES + len(request.key) + len(request.value), [raw])
        kv_checks.check_put(request)
        self._propose(OperationKind.PUT, call, raw)

    def on_delete_range(self, call: UnaryCall, raw: bytes) -> None:
        kv_checks.parse_delete_range(raw)
        self._propose(OperationKind.DELETE_RANGE, call, raw)

    def on_txn(self, call: UnaryCall, raw: bytes) -> None:
        steps = self._take_txn(call, raw)
        for _ in steps:  # only a transaction with hundreds of operations needs a second step
            if self._checking_bytes > self._limits.forwarded_bytes_max:
                raise TooManyRequests
            self._checking_bytes += len(raw)
            self._continue_txn(call, steps, len(raw))
            return

    def _continue_txn(self, call: UnaryCall, steps: Sliced[None], size_bytes: int) -> None:
        self._queue.soon(
            self._access.requester(call),
            self._queue.paid_by(call, partial(self._step_txn, call, steps, size_bytes)),
            partial(self._fail_txn, call, size_bytes),
        )

    def _step_txn(self, call: UnaryCall, steps: Sliced[None], size_bytes: int) -> None:
        for _ in steps:
            self._continue_txn(call, steps, size_bytes)
            return
        self._checking_bytes -= size_bytes

    def _fail_txn(self, call: UnaryCall, size_bytes: int, error: RpcError) -> None:
        self._checking_bytes -= size_bytes
        call.fail(error.code, error.message)

    def _take_txn(self, call: UnaryCall, raw: bytes) -> Sliced[None]:
        """Validate a transaction in slices, then propose it or serve it as a read."""
        request = kv_checks.parse_txn(raw, self._can_nest_deep)
        cost = yield from kv_checks.txn_cost(request)
        self._check_quota(cost, [raw])
        # A standby must take any revision that its source took. Other clusters reject the header.
        is_replayed = SESSION_HEADER in call.metadata
        yield from kv_checks.check_txn(
            request, len(raw) if is_replayed else self._limits.txn_ops_max
        )
        if not kv_checks.is_read_only(request):
            self._propose(OperationKind.TXN, call, raw)
        elif kv_checks.is_serializable(request):
            self._reply_read_txn(call, request, None)
        else:
            self._member.read(partial(self._reply_read_txn, call, request))

    def _can_nest_deep(self) -> bool:
        published = self._keyspace.tables.attributes
        membership = self._member.cluster.applied
        # Every release with read replicas can, so one that has not started is no obstacle.
        return all(
            member in published and published[member].txn_depth_max >= TXN_DEPTH_MAX
            for member in membership.members - membership.read_replicas
        )

    def _check_quota(self, cost: int, txns: list[bytes]) -> None:
        if cost:
            self._quota.check(cost, txns, are_txns=True)

    def _reply_read_txn(
        self, call: UnaryCall, request: rpc_pb2.TxnRequest, error: RpcError | None
    ) -> None:
        if error is not None:
            call.fail(error.code, error.message)
            return
        try:
            ranges = len(request.compare) + len(request.success)
            self._counts.ranges += ranges
            self._counts.txns += ranges > 1
            authorize = partial(self._access.check_txn, call, request)
            self._lists.read(call, authorize, partial(read_txn, request), SHORT_SLICES)
        except RpcError as refusal:
            call.fail(refusal.code, refusal.message)

    def on_compact(self, call: UnaryCall, raw: bytes) -> None:
        if decoded(rpc_pb2.CompactionRequest, raw).physical:
            self._propose(OperationKind.COMPACT, call, raw, finish=self._finish_when_removed)
        else:
            self._propose(OperationKind.COMPACT, call, raw)

    def _propose(
        self,
        kind: OperationKind,
        call: UnaryCall,
        raw: bytes,
        finish: Callable[[UnaryCall, Outcome], None] | None = None,
    ) -> None:
        self._access.check_size(call, raw)
        self._access.propose(call, kind, raw, partial(finish or self._finish, call))

    def _finish(self, call: UnaryCall, outcome: Outcome) -> None:
        if not isinstance(outcome, Reply):
            fail_call(call, outcome)
        elif outcome.parts:
            step = self._queue.paid_by(call, partial(self._lists.finish_write, call, outcome))
            run_step(step, partial(fail_call, call))
        else:
            header = self._headers.field(outcome.revision, self._member.consensus.term)
            call.reply(header + outcome.body)

    def _finish_when_removed(self, call: UnaryCall, outcome: Outcome) -> None:
        if isinstance(outcome, Reply):
            self._housekeeping.when_removed(partial(self._finish, call, outcome))
        else:
            self._finish(call, outcome)


_PAGE_KEYS: Final = 1000
"""A range with at most this limit is probably short.

Other ranges get fewer slices in the one-step attempt, because that work is repeated if the response
turns out to be long.
"""
