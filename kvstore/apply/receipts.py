"""The outcomes of writes that have a request ID; see docs/internals/request_ids.md.

    META "request_epoch"         -> 16 random bytes
    META "receipts/" scope slot  -> position (u64) sequence (u64) CRC32 of the request (u32)
                                    status (u8) revision (u64) trace (varint*)
    META "receipts/" scope       -> the last position that was evicted from this scope (u64)
    META "receipts/"             -> the last position that was evicted from the whole table (u64)

Integers are big endian. Positions number the receipts in the order in which they were written. The
trace has, in the order of execution, `succeeded` of each transaction and the count of each delete.
"""

from collections import OrderedDict
from collections.abc import Sequence
from hashlib import sha256
from struct import Struct
from typing import Final, NamedTuple
from zlib import crc32

from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.errors import (
    CapExceeded,
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    RequestRefused,
    UnknownRequestId,
)
from kvstore.base.key_range import prefix_end
from kvstore.wire.protobuf import decode_varint, encode_varint
from kvstore.wire.request_id import ID_BYTES, POSITION_AT, SCOPE_AT, SEQUENCE_AT, SLOT_AT, TAG

# These limits decide outcomes, so only a new cluster version can change them.
RECEIPTS_MAX: Final = 32_768
USER_RECEIPTS_MAX: Final = 16_384
_TRACE_BYTES_MAX: Final = 256

RECORDS_PER_RECEIPT: Final = 2
"""For the reservation of disk space: the receipt, and the one that it evicts."""
EPOCH_BYTES: Final = 16

UNCHANGED: Final = 0
CHANGED: Final = 1
"""The request has created `revision`."""
UNTRACED: Final = 2
"""It was applied, but its trace is too long."""
CAPPED: Final = 3
"""A cap refused it. The trace has the message, in ASCII."""
REFUSALS: Final[dict[int, type[RequestRefused]]] = {
    16: LeaseNotFound,
    17: LeaseExists,
    18: KeyNotFound,
    19: Compacted,
    20: FutureRevision,
}
"""The other statuses. A request that lacks permission or meets an alarm leaves no receipt."""

PREFIX: Final = b"receipts/"
_EPOCH_KEY: Final = b"request_epoch"
_RECEIPT: Final = Struct(">Q8sIBQ")
_POSITION_BYTES: Final = SCOPE_AT - POSITION_AT
_SCOPE_BYTES: Final = SLOT_AT - SCOPE_AT
_WHOLE_TABLE: Final = b""
_META: Final = Tree.META


class Receipt(NamedTuple):
    """What a request did: enough to rebuild its response from the history."""

    status: int
    revision: int
    trace: list[int]


def end_epoch(txn: WriteTxn) -> None:
    """Invalidate all request IDs, because receipts may have been lost."""
    if txn.get(_META, _EPOCH_KEY) is not None:
        txn.delete(_META, _EPOCH_KEY)


class Receipts:
    """The last receipt of each slot. Memory has only their order and their sequence numbers."""

    def __init__(
        self, txn: Reader, count_max: int = RECEIPTS_MAX, user_count_max: int = USER_RECEIPTS_MAX
    ) -> None:
        self._count_max = count_max
        self._user_count_max = user_count_max
        self._epoch = txn.get(_META, _EPOCH_KEY) or b""
        self._last_scope: tuple[str, bytes] | None = None
        self._position = 0
        self._sequences: OrderedDict[bytes, bytes] = OrderedDict()
        """By scope and slot, oldest first."""
        self._positions: dict[bytes, OrderedDict[bytes, int]] = {}
        """For each scope, by scope and slot, oldest first."""
        self._evicted: dict[bytes, bytes] = {}
        stored: list[tuple[int, bytes, bytes]] = []
        for address, value in txn.scan(_META, PREFIX, prefix_end(PREFIX)):
            key = address[len(PREFIX) :]
            if len(key) <= _SCOPE_BYTES:
                self._evicted[key] = value
            else:
                position, sequence, _, _, _ = _RECEIPT.unpack_from(value)
                stored.append((position, key, sequence))
        for position, key, sequence in sorted(stored):
            self._note(position, key, sequence)

    def __len__(self) -> int:
        return len(self._sequences)

    def ticket(self, user: str) -> bytes:
        """Return the start of the user's next request IDs; empty if no epoch has begun."""
        return self._position.to_bytes(_POSITION_BYTES) + self._scope(user) if self._epoch else b""

    def begin_epoch(self, txn: WriteTxn, epoch: bytes) -> None:
        """Begin an epoch, unless another member's proposal has."""
        if not self._epoch:
            self._epoch, self._last_scope = epoch, None
            txn.put(_META, _EPOCH_KEY, epoch)

    def end_epoch(self, txn: WriteTxn) -> None:
        """Invalidate all request IDs. Their receipts stay until they are evicted."""
        self._epoch, self._last_scope = b"", None
        end_epoch(txn)

    def find(self, txn: Reader, user: str, request: bytes) -> Receipt | None:
        """Return the receipt of a request with an ID, or None if it has never been applied.

        Raises:
            UnknownRequestId: the table cannot tell.
        """
        if request[SCOPE_AT:SLOT_AT] != self._scope(user):
            raise UnknownRequestId
        if self._is_new(request):
            return None
        stored = txn.get(_META, PREFIX + request[SCOPE_AT:SEQUENCE_AT])
        if stored is None:
            raise UnknownRequestId
        _, sequence, crc, status, revision = _RECEIPT.unpack_from(stored)
        if sequence != request[SEQUENCE_AT:ID_BYTES] or crc != crc32(request):
            raise UnknownRequestId
        trace, offset = [], _RECEIPT.size
        while offset < len(stored):
            number, offset = decode_varint(stored, offset)
            trace.append(number)
        return Receipt(status, revision, trace)

    def are_new(self, user: str, requests: list[bytes]) -> bool:
        """Whether `find` would return None for each ID, even after those before it are added."""
        scope = self._scope(user)
        keys: set[bytes] = set()
        added = 0
        for request in requests:
            if request[:POSITION_AT] == TAG:
                key = request[SCOPE_AT:SEQUENCE_AT]
                if key in keys or not (key[:_SCOPE_BYTES] == scope and self._is_new(request)):
                    return False
                keys.add(key)
                added += key not in self._sequences
        return not added or (
            len(self._sequences) + added <= self._count_max
            and len(self._positions.get(scope, ())) + added <= self._user_count_max
        )

    def add(
        self, txn: WriteTxn, request: bytes, status: int, revision: int, trace: Sequence[int]
    ) -> None:
        """Store the receipt of a new request, in place of the previous one of its slot."""
        key, sequence = request[SCOPE_AT:SEQUENCE_AT], request[SEQUENCE_AT:ID_BYTES]
        encoded = b"".join([encode_varint(number) for number in trace]) if trace else b""
        if len(encoded) > _TRACE_BYTES_MAX:
            status, encoded = UNTRACED, b""
        own = self._note(self._position + 1, key, sequence)
        head = _RECEIPT.pack(self._position, sequence, crc32(request), status, revision)
        txn.put(_META, PREFIX + key, head + encoded)
        if len(own) > self._user_count_max:
            self._evict(txn, next(iter(own)), key[:_SCOPE_BYTES])
        elif len(self._sequences) > self._count_max:
            self._evict(txn, next(iter(self._sequences)), _WHOLE_TABLE)

    def add_refusal(self, txn: WriteTxn, request: bytes, refusal: RequestRefused) -> None:
        """Store a refusal that depends on keys or leases, so that no late copy succeeds."""
        if isinstance(refusal, CapExceeded):
            self.add(txn, request, CAPPED, 0, list(refusal.message.encode()))
        for status, kind in REFUSALS.items():
            if isinstance(refusal, kind):
                self.add(txn, request, status, 0, ())

    def _scope(self, user: str) -> bytes:
        if not self._epoch:
            return b""
        if self._last_scope is None or self._last_scope[0] != user:
            self._last_scope = user, sha256(self._epoch + user.encode()).digest()[:_SCOPE_BYTES]
        return self._last_scope[1]

    def _is_new(self, request: bytes) -> bool:
        sequence = self._sequences.get(request[SCOPE_AT:SEQUENCE_AT])
        if sequence is not None:
            return request[SEQUENCE_AT:ID_BYTES] > sequence
        # Its receipt would have had a later position than its ticket.
        own = self._evicted.get(request[SCOPE_AT:SLOT_AT], b"")
        return request[POSITION_AT:SCOPE_AT] >= max(own, self._evicted.get(_WHOLE_TABLE, b""))

    def _note(self, position: int, key: bytes, sequence: bytes) -> OrderedDict[bytes, int]:
        """Make a slot the newest, and return the slots of its scope."""
        own = self._positions.get(key[:_SCOPE_BYTES])
        if own is None:
            own = self._positions[key[:_SCOPE_BYTES]] = OrderedDict()
        self._position = own[key] = position
        self._sequences[key] = sequence
        own.move_to_end(key)
        self._sequences.move_to_end(key)
        return own

    def _evict(self, txn: WriteTxn, key: bytes, source: bytes) -> None:
        scope = key[:_SCOPE_BYTES]
        del self._sequences[key]
        txn.delete(_META, PREFIX + key)
        self._evicted[source] = self._positions[scope].pop(key).to_bytes(_POSITION_BYTES)
        txn.put(_META, PREFIX + source, self._evicted[source])
        if not self._positions[scope]:
            del self._positions[scope]
            if self._evicted.pop(scope, None) is not None:  # that of the whole table is later
                txn.delete(_META, PREFIX + scope)
