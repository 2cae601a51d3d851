"""The KV service's fast paths: single-key reads, puts, and transactions that name their keys.

Calls that arrive in the same loop iteration are validated, proposed and completed as a batch. Every
other request falls back to `KvService`, which defines the expected behavior.
"""

import logging
from collections.abc import Callable, Sequence
from functools import partial

from kvstore.apply import Outcome, PutReplies, Reply
from kvstore.apply.command import OperationKind, as_user
from kvstore.apply.fast.replies import PlanReplies
from kvstore.apply.requests import are_simple_puts, single_range_keys
from kvstore.auth import ANONYMOUS
from kvstore.base.errors import RpcError
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.fast.plan import Plan
from kvstore.rpc import kv_checks
from kvstore.rpc.access import PROPOSAL_OVERHEAD_BYTES
from kvstore.rpc.call import UnaryCall, UnaryCalls
from kvstore.rpc.fast import requests
from kvstore.rpc.fast.gathered import GatheredReads, GatheredWrites
from kvstore.rpc.kv_checks import PUT_COST_BYTES
from kvstore.rpc.service import Context
from kvstore.rpc.services.kv import KvService
from kvstore.rpc.steps import fail_call, run_step
from kvstore.wire.protobuf import encode_varint
from kvstore.wire.request_id import without_ids

logger = logging.getLogger(__name__)


class FastKvService(KvService):
    """A KV service that handles common requests in batches."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        member = self._member
        self._writes = GatheredWrites(member, self._propose_each)
        self._reads = GatheredReads(member, self._reply_keys)

    # --- reads of one key

    def on_range(self, call: UnaryCall, raw: bytes) -> None:
        keys = single_range_keys([raw])
        if keys is None:
            super().on_range(call, raw)
            return
        self._check_voter()
        self._reads.add(call, keys[0])

    def on_range_each(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Handle ranges that arrived together; single-key ranges are decoded manually."""
        keys = single_range_keys(raw)
        if keys is not None:
            self._check_voter()
            self._member.read(partial(self._reply_keys, calls, keys))
            return
        keys = requests.serializable_range_keys(raw)
        if keys is not None:
            self._reply_keys(calls, keys, None)
            return
        _one_by_one(calls, raw, self.on_range)

    def _reply_keys(self, calls: UnaryCalls, keys: list[bytes], error: RpcError | None) -> None:
        if error is not None:
            calls.fail(error.code, error.message)
            return
        if len(keys) == 1:
            self._reply_key(calls.one(0), keys[0], None)
            return
        try:
            if self._reply_batch(calls, keys):
                return
        except Exception:  # retry each key separately, so that only the faulty read fails
            logger.warning("a batched read failed; retrying each key separately")
        for index, key in enumerate(keys):
            call = calls.one(index)
            if call.is_open:
                run_step(partial(self._reply_key, call, key, None), partial(fail_call, call))

    def _reply_key(self, call: UnaryCall, key: bytes, error: RpcError | None) -> None:
        """Respond to a single-key read."""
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

    def _reply_batch(self, calls: UnaryCalls, keys: list[bytes]) -> bool:
        """Respond to all calls, or return False if each needs its own permission check."""
        started = self._monotonic()
        view = self._keyspace.view()
        if self._keyspace.is_auth_enabled:
            return False
        self._counts.ranges += len(keys)
        header = self._headers.field(view.revision, self._member.consensus.term)
        wanted = list(dict.fromkeys(keys))  # read each distinct key once
        replies = [_range_response(header, stored) for stored in view.key_values(wanted)]
        if len(wanted) < len(keys):
            reply_of = dict(zip(wanted, replies, strict=True))
            replies = [reply_of[key] for key in keys]
        self._read_times.observe((self._monotonic() - started) / len(keys), len(keys))
        calls.reply_each(0, replies)
        return True

    # --- writes

    def on_put(self, call: UnaryCall, raw: bytes) -> None:
        if self._fits(len(raw)):
            if are_simple_puts((raw,)):
                self._quota.check(PUT_COST_BYTES + len(raw), [raw])
                self._gather(call, OperationKind.SIMPLE_PUT, raw, 1, adds_data=True)
                return
            bare = self._without_ids([raw])
            if len(bare[0]) < len(raw) and are_simple_puts(bare):
                self._quota.check(PUT_COST_BYTES + len(raw), [raw])
                self._gather(call, OperationKind.PUT, raw, 1, adds_data=True)
                return
            plan = requests.checked_put_plan(bare[0])
            if plan is not None:
                self._quota.check(requests.cost_of_plan(plan), [raw])
                self._gather(call, OperationKind.PUT, raw, 1, adds_data=True)
                return
        super().on_put(call, raw)

    def on_put_each(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Handle puts that arrived together; simple puts need no further validation."""
        kind, are_simple = OperationKind.SIMPLE_PUT, are_simple_puts(raw)
        if not are_simple:
            kind, are_simple = OperationKind.PUT, are_simple_puts(self._without_ids(raw))
        if not self._fits(max(map(len, raw))) or not are_simple:
            _one_by_one(calls, raw, self.on_put)
            return
        self._quota.check(PUT_COST_BYTES * len(raw) + sum(map(len, raw)), raw)
        self._propose_now(calls, kind, raw, len(raw))

    def _without_ids(self, raw: list[bytes]) -> list[bytes]:
        """IDs that the cluster cannot honor stay, which leaves their refusal to the slow path."""
        stripped = without_ids(raw)
        return stripped if stripped is raw or self._access.takes_request_ids else raw

    def on_txn(self, call: UnaryCall, raw: bytes) -> None:
        self._planned_txn(call, raw, self._plan_of(self._without_ids([raw])[0]))

    def _plan_of(self, raw: bytes) -> Plan | None:
        ops_max = self._limits.txn_ops_max
        return requests.checked_txn_plan(raw, ops_max) if self._fits(len(raw)) else None

    def _planned_txn(self, call: UnaryCall, raw: bytes, plan: Plan | None) -> None:
        if plan is None:
            super().on_txn(call, raw)
        elif plan.is_write:
            cost = requests.cost_of_plan(plan)
            self._check_quota(cost, [raw])
            self._gather(call, OperationKind.TXN, raw, plan.longest, adds_data=cost > 0)
        elif plan.is_serializable:
            self._reply_plan(call, raw, plan, None)
        else:
            self._member.read(partial(self._reply_plan, call, raw, plan))

    def _reply_plan(self, call: UnaryCall, raw: bytes, plan: Plan, error: RpcError | None) -> None:
        """Respond to a read-only transaction."""
        if error is not None or self._keyspace.is_auth_enabled:
            self._reply_read_txn(call, kv_checks.parse_txn(raw), error)
            return
        reads = len(plan.conditions) + len(plan.steps)
        self._counts.ranges += reads
        self._counts.txns += reads > 1
        view = self._keyspace.view()
        self._finish(call, PlanReplies([view.read_plan(plan)], are_txns=True)[0])

    def on_txn_each(self, calls: UnaryCalls, raw: list[bytes]) -> None:
        """Handle transactions that arrived together; a plan needs no further validation."""
        if not self._fits(max(map(len, raw))):
            _one_by_one(calls, raw, self.on_txn)
            return
        ops_max = self._limits.txn_ops_max
        plans = [requests.checked_txn_plan(request, ops_max) for request in self._without_ids(raw)]
        checked = requests.cost_of_txns(plans)
        if checked is None:
            for index, plan in enumerate(plans):
                call = calls.one(index)
                run_step(
                    partial(self._planned_txn, call, raw[index], plan), partial(fail_call, call)
                )
            return
        cost, changes = checked
        self._check_quota(cost, raw)
        self._propose_now(calls, OperationKind.TXN, raw, changes)

    def _gather(
        self, call: UnaryCall, kind: int, raw: bytes, changes: int, *, adds_data: bool
    ) -> None:
        if self._access.is_on:
            kind, (raw,) = self._as_caller(call, kind, [raw])
        self._writes.add(call, kind, raw, changes, adds_data=adds_data)

    def _propose_now(self, calls: UnaryCalls, kind: int, raw: list[bytes], changes: int) -> None:
        caller = calls.one(0)  # the calls share a connection and metadata
        if self._access.is_on:
            kind, raw = self._as_caller(caller, kind, raw)
        addresses = None if kind == OperationKind.AS_USER else [caller.origin.address] * len(raw)
        self._writes.flush()
        self._propose_each(calls, kind, raw, changes, addresses)

    def _as_caller(self, call: UnaryCall, kind: int, raw: list[bytes]) -> tuple[int, list[bytes]]:
        """Return the kind and payloads that `AccessControl.propose` would put in the log."""
        user = self._access.identity(call)
        if user is ANONYMOUS:
            return kind, raw
        if kind == OperationKind.SIMPLE_PUT:
            kind = OperationKind.PUT  # released versions do not accept it inside AS_USER
        return OperationKind.AS_USER, [as_user(user, kind, request) for request in raw]

    def _propose_each(
        self,
        calls: UnaryCalls,
        kind: int,
        raw: list[bytes],
        changes: int,
        addresses: list[str] | None,
    ) -> None:
        done = partial(self._finish_each, calls)
        self._member.propose_each(
            kind, raw, done, changes=changes, addresses=addresses, payer=calls.charge_each
        )

    def _finish_each(self, calls: UnaryCalls, first: int, outcomes: Sequence[Outcome]) -> None:
        if isinstance(outcomes, PutReplies):
            headers = self._headers.fields(outcomes.revisions, self._member.consensus.term)
            calls.reply_each(first, headers)
            return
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

    def _fits(self, request_bytes: int) -> bool:
        return request_bytes + PROPOSAL_OVERHEAD_BYTES <= self._limits.request_bytes_max

    def _propose(
        self,
        kind: OperationKind,
        call: UnaryCall,
        raw: bytes,
        finish: Callable[[UnaryCall, Outcome], None] | None = None,
    ) -> None:
        self._writes.flush()  # earlier writes are proposed first
        super()._propose(kind, call, raw, finish)


def _range_response(header: bytes, key_value: bytes | None) -> bytes:
    """Return a RangeResponse with one KeyValue and a count of 1, or with none."""
    if key_value is None:
        return header
    return b"%b\x12%b%b\x20\x01" % (header, encode_varint(len(key_value)), key_value)


def _one_by_one(
    calls: UnaryCalls, messages: list[bytes], handle: Callable[[UnaryCall, bytes], None]
) -> None:
    """Handle each call separately."""
    for index, message in enumerate(messages):
        call = calls.one(index)
        run_step(partial(handle, call, message), partial(fail_call, call))
