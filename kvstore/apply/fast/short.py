"""Recognizes short entries: those that apply in one step and write little more than their size.

Short entries share an LMDB transaction. Entries that may take long (range deletes, puts with
`ignore_value`, compares and revocations of many keys) are applied in slices, in a transaction of
their own, and readers see the previous state in the meantime.
"""

from typing import Final, NamedTuple

from kvstore.apply.command import OPERATIONS, Batch, Effect, OperationKind, decode_entry
from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.fast.runs import Run, split_runs
from kvstore.apply.receipts import RECORDS_PER_RECEIPT
from kvstore.backend.backend import SLICE, Backend
from kvstore.backend.schema import KEYS
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.lease.checkpoints import records_written
from kvstore.lease.lease_keys import few_keys
from kvstore.mvcc.layout import CHUNK_BYTES
from kvstore.wire.pb import rpc_pb2

_TXN_STEPS_MAX: Final = 16
"""The limit for a transaction without a plan, in which each step may read a long value."""
_RANGES_MAX: Final = 16
"""The most ranges that are compared in one step."""
_REVOCATIONS: Final = frozenset({int(OperationKind.LEASE_REVOKE), int(OperationKind.LEASE_EXPIRE)})

_SHORT_KINDS: Final = _REVOCATIONS | {
    int(kind)
    for kind, operation in OPERATIONS.items()
    if operation.effect is not Effect.KEYS
    and kind not in (OperationKind.CLUSTER_VERSION, OperationKind.CAP_COUNT)
}


class ShortEntry(NamedTuple):
    """A decoded short entry, which `ApplyTxn.apply` does not need to decode again."""

    batches: list[tuple[Batch, list[Run]]]
    changes: int
    """An upper bound on the number of keys that it changes, apart from those of `revoked`."""
    revoked: list[LeaseId]
    """The leases that it ends. It is short only if they have few keys: see `short_demand`."""
    compared: list[KeyRange]
    """The ranges that it compares, as a lock does. They too must have few keys."""


def read_short(entry: bytes) -> ShortEntry | None:
    """Decode an entry that has few operations; return None if it is not short."""
    batches = []
    changes = 0
    revoked: list[LeaseId] = []
    compared: list[KeyRange] = []
    for batch in decode_entry(entry):
        runs = list(split_runs(batch))
        batches.append((batch, runs))
        for run in runs:
            if run.has_ids:
                changes += RECORDS_PER_RECEIPT * len(run.requests)
            if run.are_simple_puts:
                changes += len(run.requests)
                continue
            if run.kind in _REVOCATIONS:
                parse = rpc_pb2.LeaseRevokeRequest.FromString
                revoked += [LeaseId(parse(request).ID) for request in run.requests]
            for index, plan in enumerate(run.plans):
                request = run.requests[index]
                most = _changes_max(run.kind, request, compared) if plan is None else plan.longest
                if most is None:
                    return None
                changes += most
    return ShortEntry(batches, changes, revoked, compared)


def short_demand(backend: Backend, entries: list[ShortEntry], size: int) -> tuple[int, int] | None:
    """Bound the bytes and the number of keys that entries of `size` bytes write, if applied next.

    Return None if they revoke leases, or compare ranges, that have more than a slice of keys.
    """
    changes = sum([entry.changes for entry in entries])
    compared = [keys for entry in entries for keys in entry.compared]
    # The entries may first add their keys to each of the ranges.
    if compared and not _have_few_keys(backend, compared, SLICE - changes):
        return None
    revoked = [lease for entry in entries for lease in entry.revoked]
    if not revoked:
        return size, changes
    txn = backend.peek()
    try:
        keys = few_keys(txn, revoked, SLICE)
    finally:
        txn.close()
    if keys is None:
        return None
    # The entries may also attach keys first. The tombstone of each is then stored twice.
    return 3 * size + sum([len(key) for key in keys]), 2 * changes + len(keys)


def _have_few_keys(backend: Backend, ranges: list[KeyRange], count_max: int) -> bool:
    """Whether few ranges have few keys, deleted ones included. A long key may stand for many."""
    if len(ranges) > _RANGES_MAX or any(len(keys.start) >= CHUNK_BYTES for keys in ranges):
        return False
    txn = backend.peek()
    try:
        for keys in ranges:
            for found, _ in txn.scan_slices(KEYS, keys.start, keys.end, value_bytes_max=1):
                count_max -= len(found)
                if count_max < 0 or any(len(key) >= CHUNK_BYTES for key in found):
                    return False
    finally:
        txn.close()
    return count_max >= 0


def _changes_max(kind: int, request: bytes, compared: list[KeyRange]) -> int | None:
    """Return the most keys that a request without a plan changes; None if it is not short.

    The ranges that it compares are added to `compared`.
    """
    if kind == OperationKind.DELETE_RANGE:
        return None if rpc_pb2.DeleteRangeRequest.FromString(request).range_end else 1
    if kind == OperationKind.PUT:
        return None if rpc_pb2.PutRequest.FromString(request).ignore_value else 1
    if kind == OperationKind.TXN:
        return _txn_steps(decode_txn(request), compared)
    if kind == OperationKind.LEASE_CHECKPOINT:
        return records_written(request)
    return 1 if kind in _SHORT_KINDS else None


def _txn_steps(request: rpc_pb2.TxnRequest, compared: list[KeyRange]) -> int | None:
    """Bound the steps of a transaction and of those nested in it; None if it is not short.

    It is not with many steps, a range compare of values, a range delete or `ignore_value`. Range
    reads do not matter, because they are deferred until after the commit.
    """
    steps, pending = 0, [request]
    while pending:
        txn = pending.pop()
        steps += max(len(txn.compare), len(txn.success), len(txn.failure))
        if steps > _TXN_STEPS_MAX:
            return None
        for test in txn.compare:
            if test.range_end:
                if test.target == rpc_pb2.Compare.VALUE:
                    return None
                compared.append(KeyRange.of(test.key, test.range_end))
        for operation in (*txn.success, *txn.failure):
            if operation.request_delete_range.range_end or operation.request_put.ignore_value:
                return None
            if operation.HasField("request_txn"):
                pending.append(operation.request_txn)
    return steps
