"""The fast paths of the KV service: reads of one key, puts, and transactions that name their keys.

Calls that come together, or from many clients within one turn, are checked, proposed and answered
together. Every other request is left to `KvService`, which is also the model.
"""

import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from kvstore.apply import Outcome, PutReplies, Reply
from kvstore.apply.command import OperationKind
from kvstore.apply.fast.planning import plan_txn
from kvstore.apply.fast.replies import PlanReplies
from kvstore.apply.requests import are_plain_puts, plain_range_keys
from kvstore.base.errors import RpcError
from kvstore.base.key_range import KeyRange
from kvstore.member import Housekeeping, Member
from kvstore.member.guarded import request_failed
from kvstore.mvcc.fast.plan import Plan
from kvstore.rpc import kv_checks
from kvstore.rpc.access import PROPOSAL_OVERHEAD_BYTES, AccessControl
from kvstore.rpc.call import Method, UnaryCall, UnaryCalls, UnaryMethod
from kvstore.rpc.fast import requests
from kvstore.rpc.fast.gathered import GatheredReads, Gathering, Handle
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.kv_checks import PUT_COST_BYTES
from kvstore.rpc.pipeline import Pipeline
from kvstore.rpc.quota import Quota
from kvstore.rpc.services.kv import KvService
from kvstore.rpc.steps import run_step
from kvstore.wire.protobuf import encode_varint

logger = logging.getLogger(__name__)

_GATHERED_PLANS_MAX: Final = 1024
"""A plan takes more memory than its request, and any number of clients may send in one turn."""


class FastKvService(KvService):
    """A KV service that handles frequent requests together."""

    def __init__(  # noqa: PLR0913 - as in KvService
        self,
        member: Member,
        headers: ResponseHeaders,
        pipeline: Pipeline,
        quota: Quota,
        housekeeping: Housekeeping,
        *,
        access: AccessControl,
    ) -> None:
        super().__init__(member, headers, pipeline, quota, housekeeping, access=access)
        self._gathering = Gathering(member)
        self._reads = GatheredReads(member, self._reply_keys)
        # Bound once, since `Gathering` compares handlers with `is`.
        self._plain_puts_gathered = self._propose_plain_puts
        self._puts_gathered = self._propose_puts
        self._txn_gathered = self._propose_gathered_txns
        self._gathered_plans: dict[bytes, Plan] = {}
        """The plans of gathered transactions, by request."""

    def methods(self) -> dict[str, Method]:
        """Return the routes of this service."""
        methods = super().methods()
        together: dict[str, tuple[Handle, bool]] = {
            "/etcdserverpb.KV/Range": (self._range_each, True),
            "/etcdserverpb.KV/Put": (self._put_each, False),
            "/etcdserverpb.KV/Txn": (self._txn_each, False),
        }
        for path, (handle_each, only_reads) in together.items():
            method = methods[path]
            assert isinstance(method, UnaryMethod)
            methods[path] = self._checked_each(method.handle, handle_each, only_reads=only_reads)
        return methods

    def _checked_each(
        self, handle: Callable[[UnaryCall, bytes], None], handle_each: Handle, *, only_reads: bool
    ) -> UnaryMethod:
        """Return a method whose calls that came together pass the pipeline's checks as one.

        With authentication, or a token that is not known here yet, `handle` takes each by itself.
        """

        def checked_each(calls: UnaryCalls, messages: list[bytes]) -> None:
            if self._access.is_on or self._access.must_wait(calls.metadata):
                for index, message in enumerate(messages):
                    handle(calls.one(index), message)
                return
            try:
                self._pipeline.check(calls.metadata, on_learner=only_reads)
                handle_each(calls, messages)
            except Exception as cause:  # any error ends these calls only
                error = request_failed(cause)
                calls.fail(error.code, error.message)

        return UnaryMethod(handle, checked_each, only_reads)

    # --- reads of one key

    def _range(self, call: UnaryCall, raw: bytes) -> None:
        keys = plain_range_keys([raw])
        if keys is None:
            super()._range(call, raw)
            return
        self._pipeline.check_voter()
        self._reads.add(call, keys[0])

    def _range_each(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Take ranges that came together; those of one key are decoded by hand."""
        keys = plain_range_keys(raw)
        if keys is not None:
            self._pipeline.check_voter()
            self._member.read(partial(self._reply_keys, calls, keys))
            return
        keys = requests.plain_serializable_keys(raw)
        if keys is not None:
            self._reply_keys(calls, keys, None)
            return
        _one_by_one(calls, raw, self._range)

    def _reply_keys(self, calls: UnaryCalls, keys: list[bytes], error: RpcError | None) -> None:
        if error is not None:
            calls.fail(error.code, error.message)
            return
        if len(keys) == 1:
            self._reply_key(calls.one(0), keys[0], None)
            return
        try:
            if self._reply_together(calls, keys):
                return
        except Exception:  # each is read again by itself, so that only the faulty one fails
            logger.warning("keys that were asked for together could not be read together")
        for index, key in enumerate(keys):
            call = calls.one(index)
            if call.is_open:
                run_step(partial(self._reply_key, call, key, None), partial(_fail, call))

    def _reply_key(self, call: UnaryCall, key: bytes, error: RpcError | None) -> None:
        """Answer a read of one key, the most common read."""
        if error is not None:
            call.fail(error.code, error.message)
            return
        started = self._monotonic()
        view = self._keyspace.view()
        if self._keyspace.is_auth_enabled:
            try:
                self._access.check_range(call, KeyRange.single(key))
            except RpcError as refusal:
                call.fail(refusal.code, refusal.message)
                return
        self._counts.ranges += 1
        header = self._headers.field(view.revision, self._member.consensus.term)
        stored = view.key_value(key)
        self._read_times.observe(self._monotonic() - started)
        call.reply(_range_response(header, stored))

    def _reply_together(self, calls: UnaryCalls, keys: list[bytes]) -> bool:
        """Answer all calls; return False if the permissions of each must be checked."""
        started = self._monotonic()
        view = self._keyspace.view()
        if self._keyspace.is_auth_enabled:
            return False
        self._counts.ranges += len(keys)
        header = self._headers.field(view.revision, self._member.consensus.term)
        wanted = list(dict.fromkeys(keys))  # a key that many ask for is looked up once
        replies = [_range_response(header, stored) for stored in view.key_values(wanted)]
        if len(wanted) < len(keys):
            reply_of = dict(zip(wanted, replies, strict=True))
            replies = [reply_of[key] for key in keys]
        self._read_times.observe((self._monotonic() - started) / len(keys), len(keys))
        calls.reply_each(0, replies)
        return True

    # --- writes

    def _put(self, call: UnaryCall, raw: bytes) -> None:
        if self._may_gather(raw):
            if are_plain_puts((raw,)):
                self._quota.check(PUT_COST_BYTES + len(raw))
                self._gathering.add(self._plain_puts_gathered, call, raw)
                return
            cost = requests.cost_of_planned_puts((raw,))
            if cost is not None:
                self._quota.check(cost)
                self._gathering.add(self._puts_gathered, call, raw)
                return
        super()._put(call, raw)

    def _put_each(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Take puts that came together; plain ones need no check one by one."""
        longest = max(map(len, raw)) + PROPOSAL_OVERHEAD_BYTES
        if longest > self._limits.request_bytes_max or not are_plain_puts(raw):
            _one_by_one(calls, raw, self._put)
            return
        self._quota.check(PUT_COST_BYTES * len(raw) + sum(map(len, raw)))
        self._gathering.hand_over()
        self._propose_plain_puts(calls, raw)

    def _propose_plain_puts(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        finish = partial(self._finish_puts, calls)
        self._member.propose_each(OperationKind.PLAIN_PUT, raw, finish)

    def _propose_puts(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        finish = partial(self._finish_each, calls)
        self._member.propose_each(OperationKind.PUT, raw, finish)

    def _finish_puts(self, calls: UnaryCalls, first: int, outcomes: Sequence[Outcome]) -> None:
        if isinstance(outcomes, PutReplies):
            headers = self._headers.fields(outcomes.revisions, self._member.consensus.term)
            calls.reply_each(first, headers)
        else:
            self._finish_each(calls, first, outcomes)

    def _txn(self, call: UnaryCall, raw: bytes) -> None:
        plan = plan_txn(raw) if self._may_gather(raw) else None
        if plan is None or plan.longest > self._limits.txn_ops_max:
            super()._txn(call, raw)
        elif plan.changes:
            self._check_quota(requests.cost_of_plan(plan))
            if len(self._gathered_plans) < _GATHERED_PLANS_MAX:
                self._gathered_plans[raw] = plan
            self._gathering.add(self._txn_gathered, call, raw)
        elif plan.is_serializable:
            self._reply_plan(call, raw, plan, None)
        else:
            self._member.read(partial(self._reply_plan, call, raw, plan))

    def _reply_plan(self, call: UnaryCall, raw: bytes, plan: Plan, error: RpcError | None) -> None:
        """Answer a transaction that only reads."""
        if error is not None or self._keyspace.is_auth_enabled:
            self._reply_read_txn(call, kv_checks.parse_txn(raw), error)
            return
        reads = len(plan.conditions) + len(plan.steps)
        self._counts.ranges += reads
        self._counts.txns += reads > 1
        view = self._keyspace.view()
        self._finish(call, PlanReplies([view.look_up(plan)], are_txns=True)[0])

    def _txn_each(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Take transactions that came together; those with a plan need no other check."""
        planned = None
        if max(map(len, raw)) + PROPOSAL_OVERHEAD_BYTES <= self._limits.request_bytes_max:
            planned = requests.planned_txns(raw, self._limits.txn_ops_max)
        if planned is None:
            _one_by_one(calls, raw, self._txn)
            return
        plans, cost = planned
        self._check_quota(cost)
        self._gathering.hand_over()
        self._propose_txns(calls, raw, plans)

    def _propose_gathered_txns(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Propose them with their plans; later groups of this turn are planned again."""
        known, self._gathered_plans = self._gathered_plans, {}
        plans = [known[one] for one in raw if one in known]
        self._propose_txns(calls, raw, plans if len(plans) == len(raw) else None)

    def _propose_txns(self, calls: UnaryCalls, raw: list[bytes], plans: list[Plan] | None) -> None:
        finish = partial(self._finish_each, calls)
        changes = None if plans is None else sum([plan.longest for plan in plans])
        self._member.propose_each(OperationKind.TXN, raw, finish, changes=changes)

    def _finish_each(self, calls: UnaryCalls, first: int, outcomes: Sequence[Outcome]) -> None:
        replies = [
            outcome for outcome in outcomes if isinstance(outcome, Reply) and not outcome.parts
        ]
        if len(replies) == len(outcomes):
            revisions = [reply.revision for reply in replies]
            headers = self._headers.fields(revisions, self._member.consensus.term)
            bodies = [reply.body for reply in replies]
            calls.reply_each(first, list(map(bytes.__add__, headers, bodies)))
            return
        for index, outcome in enumerate(outcomes, first):
            self._finish(calls.one(index), outcome)

    def _may_gather(self, raw: bytes) -> bool:
        """Whether a write may be proposed together with those of other clients."""
        return (
            not self._keyspace.is_auth_enabled
            and len(raw) + PROPOSAL_OVERHEAD_BYTES <= self._limits.request_bytes_max
        )

    def _propose(
        self,
        kind: OperationKind,
        call: UnaryCall,
        raw: bytes,
        finish: Callable[[UnaryCall, Outcome], None] | None = None,
    ) -> None:
        self._gathering.hand_over()  # what came before is proposed before
        super()._propose(kind, call, raw, finish)


def _range_response(header: bytes, key_value: bytes | None) -> bytes:
    """Return a RangeResponse with one KeyValue and a count of 1, or with none."""
    if key_value is None:
        return header
    return b"%b\x12%b%b\x20\x01" % (header, encode_varint(len(key_value)), key_value)


def _fail(call: UnaryCall, error: RpcError) -> None:
    call.fail(error.code, error.message)


def _one_by_one(
    calls: UnaryCalls, messages: list[bytes], handle: Callable[[UnaryCall, bytes], None]
) -> None:
    """Handle the calls one by one."""
    for index, message in enumerate(messages):
        call = calls.one(index)
        run_step(partial(handle, call, message), partial(_fail, call))
