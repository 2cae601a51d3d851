"""Tells which entries are short: applied in one step, and writing little more than their bytes.

Short entries share a transaction of the storage engine. Entries that may take long (deletes of a
range, the ends of leases, copies of values) run in slices, and readers see the state before them
meanwhile.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from kvstore.apply.command import Batch, BatchId, OperationKind, decode_as_user, decode_entry
from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.fast.planning import plan_txn
from kvstore.apply.requests import are_plain_puts
from kvstore.mvcc.fast.plan import Plan
from kvstore.wire.pb import rpc_pb2

_TXN_STEPS_MAX: Final = 16
"""Of a transaction without a plan: each step may read a long value."""

_ALWAYS: Final = frozenset(
    {
        int(kind)
        for kind in OperationKind
        if kind
        not in {
            OperationKind.PUT,
            OperationKind.DELETE_RANGE,
            OperationKind.TXN,
            OperationKind.LEASE_REVOKE,
            OperationKind.LEASE_EXPIRE,
            OperationKind.AS_USER,
            # Of an earlier release's members only; the number of its steps is not at hand.
            OperationKind.PLAIN_TXN,
        }
    }
)


class ShortEntry(NamedTuple):
    """What was found out about a short entry: whoever applies it need not read it again."""

    batches: list[Batch]
    plans: list[Plan | None]
    """The plan of each operation of the kind `TXN`, if it has one."""
    changes: int
    """The most keys that it changes."""


KnownPlans = Callable[[BatchId], list[Plan] | None]
"""Returns the plans of all transactions of a batch, if this member made them as it took these."""


def read_short(entry: bytes, known: KnownPlans = lambda _: None) -> ShortEntry | None:
    """Read an entry with few operations; None if it is not short."""
    batches = list(decode_entry(entry))
    plans: list[Plan | None] = []
    changes = 0
    for batch in batches:
        txns: list[bytes] = []
        for kind, payloads in batch.operations:
            if kind == OperationKind.TXN:
                txns += payloads
            elif kind in _ALWAYS or (kind == OperationKind.PUT and are_plain_puts(payloads)):
                changes += len(payloads)
            else:
                for payload in payloads:
                    if (steps := _short_steps(kind, payload)) is None:
                        return None
                    changes += steps
        if not txns:
            continue
        known_plans = known(batch.id)
        assert known_plans is None or len(known_plans) == len(txns), "plans of other transactions"
        for index, payload in enumerate(txns):
            plan = plan_txn(payload) if known_plans is None else known_plans[index]
            if (steps := _short_txn_steps(payload, plan)) is None:
                return None
            changes += steps
            plans.append(plan)
    return ShortEntry(batches, plans, changes)


def _short_steps(kind: int, payload: bytes) -> int | None:
    """Return the most keys that an operation changes; None if it is not short."""
    if kind == OperationKind.AS_USER:
        _, kind, payload = decode_as_user(payload)
    if kind == OperationKind.DELETE_RANGE:
        return None if rpc_pb2.DeleteRangeRequest.FromString(payload).range_end else 1
    if kind == OperationKind.TXN:
        return _short_txn_steps(payload, plan_txn(payload))
    if kind == OperationKind.PUT:
        return None if rpc_pb2.PutRequest.FromString(payload).ignore_value else 1
    return 1 if kind in _ALWAYS else None


def _short_txn_steps(payload: bytes, plan: Plan | None) -> int | None:
    if plan is not None:
        return plan.longest
    request = decode_txn(payload)
    steps = max(len(request.compare), len(request.success), len(request.failure))
    return steps if steps <= _TXN_STEPS_MAX and _is_short_txn(request) else None


def _is_short_txn(request: rpc_pb2.TxnRequest) -> bool:
    """Whether it neither compares nor deletes a range, copies a value, or nests.

    Ranges that it returns are read after the turn.
    """
    if any(compare.range_end for compare in request.compare):
        return False
    return not any(
        operation.request_delete_range.range_end
        or operation.request_put.ignore_value
        or operation.HasField("request_txn")
        for branch in (request.success, request.failure)
        for operation in branch
    )
