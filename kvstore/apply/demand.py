"""Estimates an upper bound on what requests will write, before they are proposed.

The size of a request says little if it deletes a range, revokes a lease or sets `ignore_value`.
Such parts are collected, and can then be looked up in the keyspace.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Final

from kvstore.apply.command import OPERATIONS, Effect, OperationKind, decode_as_user
from kvstore.apply.receipts import RECORDS_PER_RECEIPT
from kvstore.backend.backend import Reader
from kvstore.backend.schema import Tree
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB
from kvstore.lease.checkpoints import records_written, removes_marks
from kvstore.lease.lease_keys import held_key_slices
from kvstore.mvcc.key_value import key_of
from kvstore.mvcc.layout import HEAD_BYTES, TOMBSTONE, scan_heads
from kvstore.mvcc.long_values import whole_head
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.request_id import id_of

SMALL_REQUEST_BYTES: Final = 16 * KIB
"""Pending requests up to this size are not tracked, so any value is assumed to be this long."""
_LONG_KEY_BYTES: Final = KIB
"""The tombstone of a longer key may take overflow pages, both as its head and in the history."""


class Demand:
    """An upper bound on what some requests write. Both branches of a transaction count."""

    def __init__(self, kind: int, payloads: list[bytes]) -> None:
        self.size = sum(map(len, payloads))
        self.longest = max(map(len, payloads), default=0)
        """An upper bound on the length of the values that the requests set."""
        self.changes = 0
        """The number of changes to individual keys and leases."""
        self.deletes = 0
        """The number of keys that `look_up_deletes` has found."""
        self.adds_data = False
        self.compacts = False
        self.kept_values: list[bytes] = []
        """Keys put with `ignore_value` whose values are not yet included in `size`."""
        self._ranges: list[KeyRange] = []
        self._leases: list[LeaseId] = []
        if kind == OperationKind.SIMPLE_PUT:
            self.changes, self.adds_data = len(payloads), True
            return
        for payload in payloads:
            self._add(kind, payload)

    @property
    def deletes_many(self) -> bool:
        """Whether the requests delete keys that they do not name."""
        return bool(self._ranges or self._leases)

    def look_up_kept_values(self, txn: Reader, pending_bytes: int) -> Iterator[int]:
        """Add the values that are rewritten to `size`; yield the bytes read in each step.

        `pending_bytes` is the longest value that an earlier, unapplied request may set.
        """
        least = max(pending_bytes, self.longest, SMALL_REQUEST_BYTES)
        while self.kept_values:
            size = len(whole_head(txn, self.kept_values.pop()) or b"")
            self.size += max(size, least)
            yield HEAD_BYTES + size

    def look_up_deletes(self, txn: Reader) -> Iterator[int]:
        """Count the keys that will be deleted; yield the bytes read in each step."""
        for keys in self._ranges:
            for heads in scan_heads(txn, keys.start, keys.end):
                live = [head for head in heads if head[0] != TOMBSTONE]
                self.deletes += len(live)
                self.size += _tombstone_bytes([len(key_of(head, HEAD_BYTES)) for head in live])
                yield sum(map(len, heads))
            yield HEAD_BYTES
        for lease in self._leases:
            for held in held_key_slices(txn, lease):
                sizes = list(map(len, held))
                self.deletes += len(held)
                self.size += _tombstone_bytes(sizes)
                yield sum(sizes) + HEAD_BYTES * (len(held) + 1)

    def assume_longest_values(self, value_bytes_max: int) -> None:
        """Assume that each value that was not looked up has the maximum length."""
        self.size += len(self.kept_values) * value_bytes_max
        self.kept_values = []

    def assume_all_deleted(self, txn: Reader, head_bytes: int) -> None:
        """Assume that every key will be deleted. `head_bytes` is `Backend.head_bytes`."""
        # A tombstone is no longer than the head that it replaces, and `size` is counted twice. The
        # heads of long keys may also need new overflow pages.
        long_keys = txn.count(Tree.LONG_KEYS)
        self.size += head_bytes if long_keys else head_bytes // 2
        self.deletes = txn.count(Tree.KEYS) + long_keys

    def _add(self, kind: int, payload: bytes) -> None:
        if kind == OperationKind.AS_USER:
            _, kind, payload = decode_as_user(payload)
        if id_of(payload):
            self.changes += RECORDS_PER_RECEIPT
        operation = OPERATIONS[kind]
        if operation.effect is Effect.KEYS:
            self._add_request(operation.decode(payload))
        elif kind == OperationKind.LEASE_CHECKPOINT:
            self.changes += records_written(payload)
            self.adds_data |= not removes_marks(payload)  # only renewals may use the reserve
        else:
            self.changes += 1
            self.adds_data |= operation.cost_bytes > 0
            self.compacts |= operation.effect is Effect.HISTORY

    def _add_request(self, request: object) -> None:
        if isinstance(request, rpc_pb2.PutRequest):
            self._add_put(request)
        elif isinstance(request, rpc_pb2.DeleteRangeRequest):
            self._add_delete(request)
        elif isinstance(request, rpc_pb2.TxnRequest):
            self._add_txn(request)
        else:
            assert isinstance(request, rpc_pb2.LeaseRevokeRequest)
            self.changes += 1
            self._leases.append(LeaseId(request.ID))

    def _add_txn(self, request: rpc_pb2.TxnRequest) -> None:
        for operation in chain(request.success, request.failure):
            which = operation.WhichOneof("request")
            if which == "request_put":
                self._add_put(operation.request_put)
            elif which == "request_delete_range":
                self._add_delete(operation.request_delete_range)
            elif which == "request_txn":
                self._add_txn(operation.request_txn)

    def _add_put(self, request: rpc_pb2.PutRequest) -> None:
        self.changes += 1
        self.adds_data = True
        if request.ignore_value:
            self.kept_values.append(request.key)

    def _add_delete(self, request: rpc_pb2.DeleteRangeRequest) -> None:
        keys = KeyRange.of(request.key, request.range_end)
        if not request.range_end:
            self.changes += 1
        elif not keys.is_empty:
            self._ranges.append(keys)


def _tombstone_bytes(key_sizes: list[int]) -> int:
    """Return the size of a write that needs as much space as the tombstones of these keys."""
    size = sum(key_sizes)
    if size > _LONG_KEY_BYTES and max(key_sizes) > _LONG_KEY_BYTES:
        size += sum([key_size for key_size in key_sizes if key_size > _LONG_KEY_BYTES])
    return size
