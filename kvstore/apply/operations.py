"""The slow path: applies requests to keys and their leases, one at a time."""

from collections.abc import Callable, Iterator
from typing import Final

from kvstore.apply.command import OperationKind
from kvstore.apply.prefix_caps import PrefixCaps
from kvstore.apply.reply import (
    KVS_FIELD,
    PREV_KVS_FIELD,
    DeferredRead,
    Part,
    Reply,
    range_body,
    repeated_field,
)
from kvstore.apply.requests import PutRequest, decode_put
from kvstore.apply.slicing import Sliced, SliceMeter
from kvstore.backend.backend import SLICE, WriteTxn
from kvstore.base.errors import KeyNotFound, LeaseNotFound
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.lease import Lessor
from kvstore.mvcc import KeyspaceWriter, RangeQuery, decode_key_value
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import varint_field

READ_BYTES_MAX: Final = 4 * MIB
"""The budget of one apply transaction for reading responses; further reads are deferred."""


class Operations:
    """Applies requests in `txn`, changing keys through `writer` and leases through `lessor`.

    Only the latest version of a single key is read for a response here. All other reads are
    deferred (see `deferred`), so they do not delay the transaction.
    """

    __slots__ = (
        "caps", "is_awaited", "lessor", "meter", "spare_read_bytes", "trace", "txn", "writer",
    )  # fmt: skip

    def __init__(
        self, txn: WriteTxn, writer: KeyspaceWriter, lessor: Lessor, caps: PrefixCaps
    ) -> None:
        self.caps = caps
        self.txn = txn
        self.writer = writer
        self.lessor = lessor
        self.meter = SliceMeter()
        self.is_awaited = True
        """Whether a client of this process is waiting for the current request.

        If not, nothing is read for the response; effects and errors are the same.
        """
        self.spare_read_bytes = READ_BYTES_MAX
        self.trace: list[int] = []
        """The branches and the counts of deleted keys so far, for `receipts`."""

    # --- whole requests: check, then write

    def methods(self) -> dict[int, Callable[[bytes], Reply]]:
        """Return the handler of each kind of operation that takes one step."""
        return {OperationKind.PUT: self.put, OperationKind.COMPACT: self.compact}

    def put(self, raw: bytes) -> Reply:
        """Apply a PutRequest.

        Raises:
            RequestRefused: the lease, or the key for `ignore_value` or `ignore_lease`, is missing.
            CapExceeded: see `check_caps`.
        """
        request = decode_put(raw)
        if request.lease and not self.lessor.exists(LeaseId(request.lease)):
            raise LeaseNotFound
        if request.ignore_value or request.ignore_lease:
            self._require(request.key)
        if self.caps.by_prefix:
            for _ in self.check_caps([request], []):
                pass
        previous = self.put_key(request)
        return self._reply(b"", previous)

    def delete_range(self, raw: bytes) -> Sliced[Reply]:
        """Apply a DeleteRangeRequest in slices; it is never refused."""
        deleted, previous = yield from self.delete_keys(rpc_pb2.DeleteRangeRequest.FromString(raw))
        return self._reply(deleted, previous)

    def compact(self, raw: bytes) -> Reply:
        """Apply a CompactionRequest. It takes effect immediately; records are removed later.

        Raises:
            RequestRefused: the revision is already compacted, or does not exist yet.
        """
        self.writer.compact(rpc_pb2.CompactionRequest.FromString(raw).revision)
        return Reply(self.writer.revision, b"")

    # --- parts of a transaction: validated first, so they cannot fail

    def check_put_in_txn(self, request: PutRequest) -> None:
        """Raise if the put would fail, based on the state before the transaction."""
        if request.lease and not self.lessor.exists(LeaseId(request.lease)):
            raise LeaseNotFound
        if request.ignore_value or request.ignore_lease:
            self._require(request.key)

    def check_caps(self, puts: list[PutRequest], deletes: list[KeyRange]) -> Sliced[None]:
        """Raise CapExceeded if the writes of one request together grow a prefix beyond its cap."""
        if not self.lessor.is_standby:  # which must repeat whatever its source has accepted
            yield from self.caps.check(self.txn, puts, deletes, self.meter)

    def put_key(self, request: PutRequest) -> bytes | DeferredRead:
        """Write one key; return PutResponse without its header."""
        key, value, lease = request.key, request.value, request.lease
        previous = self._previous(KeyRange.single(key), KVS_FIELD) if request.prev_kv else b""
        if request.ignore_value or request.ignore_lease:
            kept = self.writer.get(key)
            if kept is not None:
                self.meter.add(0, len(kept.key_value))
            if kept is not None and request.ignore_value:
                value = decode_key_value(kept.key_value).value
            if kept is not None and request.ignore_lease:
                lease = kept.lease
        if self.caps.by_prefix:
            self.caps.before_write(self.txn, key, len(key) + len(value), self.meter)
        old_lease = self.writer.put(key, value, lease)
        self.meter.add(0, len(key) + len(value))
        if old_lease != lease:
            self.move_lease(key, old_lease, lease)
        return previous

    def move_lease(self, key: bytes, old_lease: int, lease: int) -> None:
        """Detach `key` from `old_lease` and attach it to `lease`; 0 means no lease."""
        if old_lease:
            self.lessor.detach(self.txn, LeaseId(old_lease), key)
        if lease:
            self.lessor.attach(self.txn, LeaseId(lease), key)

    def delete_keys(
        self, request: rpc_pb2.DeleteRangeRequest
    ) -> Sliced[tuple[bytes, bytes | DeferredRead]]:
        """Delete a range in slices; return the response's fields `deleted` and `prev_kvs`."""
        keys = KeyRange.of(request.key, request.range_end)
        previous = self._previous(keys, PREV_KVS_FIELD) if request.prev_kv else b""
        if self.caps.by_prefix:
            yield from self.caps.before_delete(self.txn, keys, self.meter)
        deleted = 0
        for count in self._delete(keys):
            deleted += count
            if self.meter.is_full(1 if keys.is_single else SLICE):
                yield
        self.trace.append(deleted)
        return varint_field(2, deleted), previous if deleted else b""

    def _delete(self, keys: KeyRange) -> Iterator[int]:
        """Delete the live keys of `keys`, and detach leases; yield how many each slice deleted."""
        for some in self.writer.delete_slices(keys):
            self._detach(some)
            yield len(some)

    def delete_leased(self, lease: LeaseId) -> Sliced[None]:
        """Delete the keys that are attached to a lease."""
        for keys in self.lessor.key_slices(self.txn, lease):
            if self.caps.by_prefix:
                for key in keys:
                    self.caps.before_write(self.txn, key, 0, self.meter)
                    if self.meter.is_full():
                        yield
            for some in self.writer.delete_each(keys):
                self._detach(some)
                yield
            yield

    def range(self, query: RangeQuery) -> bytes | DeferredRead:
        """Return RangeResponse without its header; it includes this request's earlier writes."""
        if self.is_awaited and self._reads_now(query):
            return self._count_read(range_body(self.writer.range(query)))
        self.writer.counts.ranges += 1
        if not self.is_awaited:
            return b""
        return DeferredRead(self.writer.as_of_now(query), KVS_FIELD, has_tail=True, is_checked=True)

    def _detach(self, deleted: list[tuple[bytes, int]]) -> None:
        """Detach deleted keys from their leases; 0 means no lease."""
        self.meter.add(0, sum([len(key) for key, _ in deleted]))
        self.lessor.detach_all(self.txn, deleted)

    def _previous(self, keys: KeyRange, field: int) -> bytes | DeferredRead:
        """Return the live keys of `keys`, which are about to change, as a field of the response."""
        if not self.is_awaited:
            return b""
        query = RangeQuery(keys=keys)
        if not self._reads_now(query):
            return DeferredRead(
                self.writer.as_of_now(query), field, has_tail=False, is_checked=True
            )
        kv = self.writer.get(keys.start)
        return b"" if kv is None else self._count_read(repeated_field(field, [kv.key_value]))

    def _reads_now(self, query: RangeQuery) -> bool:
        return query.keys.is_single and query.revision <= 0 and self.spare_read_bytes > 0

    def _count_read(self, body: bytes) -> bytes:
        self.spare_read_bytes -= len(body)
        self.meter.add(0, len(body))
        return body

    def _reply(self, start: bytes, rest: bytes | DeferredRead) -> Reply:
        """End the request, and return a response that consists of these two parts."""
        revision = self.writer.end_request()
        if isinstance(rest, bytes):
            return Reply(revision, start + rest)
        parts: list[Part] = [start, rest]
        return Reply(revision, b"", parts)

    def _require(self, key: bytes) -> None:
        stored = self.writer.get(key)
        if stored is None:
            raise KeyNotFound
        self.meter.add(0, len(stored.key_value))
