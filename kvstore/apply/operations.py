"""Carries out requests on the keyspace, and on the leases of its keys, in a turn's transaction."""

from collections.abc import Iterator
from typing import Final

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
"""How much one turn reads for responses; further reads are deferred."""


class Operations:
    """Changes of one turn in `txn`: `writer` makes those of keys, `lessor` those of leases.

    Only the newest versions of single keys are read for a response here. Every other read is
    deferred (see `deferred`), so it costs the turn nothing.
    """

    __slots__ = ("is_awaited", "lessor", "meter", "spare_read_bytes", "txn", "writer")

    def __init__(self, txn: WriteTxn, writer: KeyspaceWriter, lessor: Lessor) -> None:
        self.txn = txn
        self.writer = writer
        self.lessor = lessor
        self.meter = SliceMeter()
        self.is_awaited = True
        """Whether a client of this process waits for the current request. If none does, nothing is
        read for its response; its effects and its refusal are the same."""
        self.spare_read_bytes = READ_BYTES_MAX

    # --- whole requests: check, then write

    def put(self, raw: bytes) -> Reply:
        """Apply a PutRequest.

        Raises:
            RequestRefused: its lease, or the key whose value or lease it keeps, is not there.
        """
        request = decode_put(raw)
        if request.lease and not self.lessor.exists(LeaseId(request.lease)):
            raise LeaseNotFound
        if request.ignore_value or request.ignore_lease:
            self._require(request.key)
        previous = self.put_key(request)
        return self._reply(b"", previous)

    def delete_range(self, raw: bytes) -> Sliced[Reply]:
        """Apply a DeleteRangeRequest in slices; it is never refused."""
        deleted, previous = yield from self.delete_keys(rpc_pb2.DeleteRangeRequest.FromString(raw))
        return self._reply(deleted, previous)

    def compact(self, raw: bytes) -> Reply:
        """Apply a CompactionRequest: logically at once, the removal follows in slices.

        Raises:
            RequestRefused: the revision is compacted already, or does not exist yet.
        """
        self.writer.compact(rpc_pb2.CompactionRequest.FromString(raw).revision)
        return Reply(self.writer.revision, b"")

    # --- parts of a transaction: checked before, cannot fail

    def check_put_in_txn(self, request: PutRequest) -> None:
        """Refuse a put that cannot be done, judged by the state before the transaction."""
        if request.lease and not self.lessor.exists(LeaseId(request.lease)):
            raise LeaseNotFound
        if request.ignore_value or request.ignore_lease:
            self._require(request.key)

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
        deleted = 0
        for count in self.delete(keys):
            deleted += count
            if self.meter.is_full(1 if keys.is_single else SLICE):
                yield
        return varint_field(2, deleted), previous if deleted else b""

    def delete(self, keys: KeyRange) -> Iterator[int]:
        """Delete the live keys of `keys`, and detach leases; yield how many each slice deleted."""
        for some in self.writer.delete_slices(keys):
            for key, lease in some:
                self.meter.add(0, len(key))
                if lease:
                    self.lessor.detach(self.txn, LeaseId(lease), key)
            yield len(some)

    def range(self, query: RangeQuery) -> bytes | DeferredRead:
        """Return RangeResponse without its header; it shows this request's writes so far."""
        if self.is_awaited and self._reads_now(query):
            return self._note_read(range_body(self.writer.range(query)))
        self.writer.counts.ranges += 1
        if not self.is_awaited:
            return b""
        return DeferredRead(self.writer.as_of_now(query), KVS_FIELD, has_tail=True, is_checked=True)

    def _previous(self, keys: KeyRange, field: int) -> bytes | DeferredRead:
        """Return the live keys of `keys`, which are about to change, as a field of the response."""
        if not self.is_awaited:
            return b""
        query = RangeQuery(keys=keys)
        if not self._reads_now(query):
            return DeferredRead(
                self.writer.as_of_now(query), field, has_tail=False, is_checked=True
            )
        found = self.writer.get(keys.start)
        return b"" if found is None else self._note_read(repeated_field(field, [found.key_value]))

    def _reads_now(self, query: RangeQuery) -> bool:
        return query.keys.is_single and query.revision <= 0 and self.spare_read_bytes > 0

    def _note_read(self, body: bytes) -> bytes:
        self.spare_read_bytes -= len(body)
        self.meter.add(0, len(body))
        return body

    def _reply(self, start: bytes, rest: bytes | DeferredRead) -> Reply:
        """End a request whose response has these two parts."""
        revision = self.writer.end_request()
        if isinstance(rest, bytes):
            return Reply(revision, start + rest)
        parts: list[Part] = [start, rest]
        return Reply(revision, b"", parts)

    def _require(self, key: bytes) -> None:
        found = self.writer.get(key)
        if found is None:
            raise KeyNotFound
        self.meter.add(0, len(found.key_value))
