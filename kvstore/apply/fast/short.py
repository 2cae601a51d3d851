"""Tells which entries are short: applied in one step, and writing little more than their bytes.

Short entries share a transaction of the storage engine. Entries that may take long (deletes of a
range, the ends of leases, copies of values) run in slices, and readers see the state before them
meanwhile.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from kvstore.apply.command import Batch, BatchId, OperationKind, decode_as_user, decode_entry
from kvstore.apply.fast.planning import plan_txn
from kvstore.apply.requests import are_plain_puts
from kvstore.mvcc.fast.plan import Plan
from kvstore.wire.pb import rpc_pb2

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
        }
    }
)


class ShortEntry(NamedTuple):
    """What was found out about a short entry: whoever applies it need not read it again."""

    batches: list[Batch]
    plans: list[Plan | None]
    """The plan of each operation of the kind `TXN`, if it has one."""


KnownPlans = Callable[[BatchId], list[Plan] | None]
"""Returns the plans of all transactions of a batch, if this member made them as it took these."""


def read_short(entry: bytes, known: KnownPlans = lambda _: None) -> ShortEntry | None:
    """Read an entry with few operations; None if it is not short."""
    read = ShortEntry(list(decode_entry(entry)), [])
    for batch in read.batches:
        txns: list[bytes] = []
        for kind, payloads in batch.operations:
            if kind == OperationKind.TXN:
                txns += payloads
            elif kind not in _ALWAYS and not _are_short(kind, payloads):
                return None
        if not txns:
            continue
        plans = known(batch.id)
        if plans is not None:
            assert len(plans) == len(txns), "plans of other transactions"
            read.plans.extend(plans)
            continue
        for payload in txns:
            plan = plan_txn(payload)
            if plan is None and not _is_short_txn(payload):
                return None
            read.plans.append(plan)
    return read


def _are_short(kind: int, payloads: list[bytes]) -> bool:
    if kind == OperationKind.PUT and are_plain_puts(payloads):
        return True
    return all(_is_short(kind, payload) for payload in payloads)


def _is_short(kind: int, payload: bytes) -> bool:
    if kind == OperationKind.AS_USER:
        _, kind, payload = decode_as_user(payload)
    if kind == OperationKind.DELETE_RANGE:
        return not rpc_pb2.DeleteRangeRequest.FromString(payload).range_end
    if kind == OperationKind.TXN:
        return plan_txn(payload) is not None or _is_short_txn(payload)
    if kind == OperationKind.PUT:
        return not rpc_pb2.PutRequest.FromString(payload).ignore_value
    return kind in _ALWAYS


def _is_short_txn(payload: bytes) -> bool:
    """Whether neither branch deletes a range, copies a value, or nests."""
    request = rpc_pb2.TxnRequest.FromString(payload)
    return not any(
        operation.request_delete_range.range_end
        or operation.request_put.ignore_value
        or operation.HasField("request_txn")
        for branch in (request.success, request.failure)
        for operation in branch
    )
