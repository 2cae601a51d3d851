"""The log entry format: batches of requests, each as its client sent it.

    entry     := format (u8) batch*
    batch     := origin (u64) incarnation (u64) sequence (u64)
                 operations (u32) bytes (u32) [addresses] operation*
    operation := kind (u8) length (u32) payload
               | kind + 128 (u8) count (u32) length (u32)* payload*

    as user   := auth revision (u64) length of name (u16) kind (u8) name payload
    addresses := 127 (u8) length (u32) distinct (u16) (length (u8) address)* index (u16)*

All integers are little endian. A batch holds the requests that one member collected in one loop
iteration. (origin, incarnation, sequence) identifies the batch, so that the origin can find the
waiting callers. The second form of `operation` holds several operations of one kind and is faster
to decode. The payload is the request's protobuf message. The origin has already filled in every
nondeterministic value, such as a lease ID.

From cluster version 4 on, a batch may name the addresses of clients that have no user name. It has
one index for each operation, or none if there is only one address. The empty address means none.

From cluster version 5 on, a payload of `IDENTIFIED_KINDS` may begin with a `wire.request_id`.

The format is 1, except for an entry that raises the cluster version (`version_entry`).
"""

from collections.abc import Callable, Iterator, Sequence
from enum import Enum, IntEnum
from struct import Struct, error, pack, unpack_from
from typing import Final, NamedTuple

from google.protobuf.message import Message

from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.mapped_txn import mapped_txns, without_map
from kvstore.apply.requests import are_simple_puts
from kvstore.auth import ANONYMOUS, Identity
from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.errors import CorruptWal
from kvstore.base.ids import MemberId
from kvstore.wire.pb import rate_limits_pb2, rpc_pb2
from kvstore.wire.protobuf import LENGTH_MORE

ENTRY_FORMAT: Final = b"\x01"
_VERSION_ENTRY_FORMAT: Final = b"\x02"
"""The same layout. Releases that know of no cluster version stop at it.

An unknown operation would not do: with authentication enabled, they refuse it and continue.
"""
VERSION: Final = Struct("<I")

_BATCH: Final = Struct("<QQQII")
_OPERATION: Final = Struct("<BI")
_AS_USER: Final = Struct("<QHB")
_unpack_batch: Final[Callable[[bytes, int], tuple[int, int, int, int, int]]] = _BATCH.unpack_from
_unpack_operation: Final[Callable[[bytes, int], tuple[int, int]]] = _OPERATION.unpack_from
_SEVERAL: Final = 128
_USER_BYTES_MAX: Final = (1 << 16) - 1
_ADDRESSES: Final = 127
"""Not an `OperationKind`: it has no outcome, and comes only at the start of a batch."""
_ADDRESS_BYTES_MAX: Final = 128
"""So the addresses of a batch fit into the margin by which a message may exceed an entry."""

OPERATION_OVERHEAD_BYTES: Final = _OPERATION.size
BATCH_OVERHEAD_BYTES: Final = _BATCH.size


class OperationKind(IntEnum):
    """Operation kinds. The numbers are stored in the log and never reused. See `OPERATIONS`."""

    PUT = 1
    DELETE_RANGE = 2
    TXN = 3
    COMPACT = 4
    LEASE_GRANT = 5
    LEASE_REVOKE = 6
    ALARM = 7
    MEMBER_ATTRIBUTES = 8
    """kvstorepb.MemberAttributes, preceded by the member's id (u64)."""
    SIMPLE_PUT = 9
    """A put for which `requests.are_simple_puts` holds; see `stored_kind` for long keys."""
    MAPPED_TXN = 10
    """A transaction preceded by a map of its fields: see `mapped_txn`."""
    LEASE_EXPIRE = 16
    """A revoke that the leader proposes because the lease has expired."""
    AS_USER = 17
    """Wraps another operation with the user who requested it: see `as_user`."""
    LEASE_CHECKPOINT = 18
    """See `lease.checkpoints`."""
    REQUEST_EPOCH = 19
    """The random bytes of a new epoch: see `receipts`."""
    AUTH_ENABLE = 20
    AUTH_DISABLE = 21
    AUTH_ASSIGN_TOKEN = 22
    """kvstorepb.AssignToken."""
    AUTH_USER_ADD = 23
    AUTH_USER_DELETE = 24
    AUTH_USER_CHANGE_PASSWORD = 25
    AUTH_USER_GRANT_ROLE = 26
    AUTH_USER_REVOKE_ROLE = 27
    AUTH_ROLE_ADD = 28
    AUTH_ROLE_DELETE = 29
    AUTH_ROLE_GRANT_PERMISSION = 30
    AUTH_ROLE_REVOKE_PERMISSION = 31
    AUTH_RATE_LIMIT = 32
    CAP_SET = 33
    CAP_COUNT = 34
    """A count step: see `prefix_caps`."""
    CLUSTER_VERSION = 40
    """The version (u32) to which the cluster version rises. Only in a `version_entry`."""
    REVISION_TIMES = 41
    """kvstorepb.NotedTimes, preceded by the part's ID (u64)."""


class Right(Enum):
    """What apply requires of an operation's user while authentication is on."""

    KEYS = "permission on the keys that it reads and changes"
    ROOT = "the role root"
    NONE = "nothing: a member has authorized it, or proposed it by itself"


class Effect(Enum):
    """What an operation changes. Under the alarm CORRUPT, only records may change."""

    KEYS = "keys"
    LEASE = "a lease that has no keys yet"
    HISTORY = "the oldest revision"
    RECORD = "a record beside the keyspace, such as a user"


class Operation(NamedTuple):
    """What permissions, alarms, the quota, disk reservations and the audit know of a kind."""

    decode: Callable[[bytes], Message | None]
    """For `Effect.KEYS`, it returns the put, delete, txn or revocation that changes as much."""
    right: Right
    effect: Effect
    cost_bytes: int
    """Its charge against the quota, or that of each put, besides the data. 0 passes NOSPACE."""
    takes_id: bool
    """Whether it can have a request ID, for which `duplicates` must rebuild its response."""
    version: int
    """The cluster version from which it may be proposed."""
    audit: tuple[str, str]
    """Its name, or none to leave it out; and a template of the fields that may be shown."""


def _administration(request: type[Message], *, version: int, audit: tuple[str, str]) -> Operation:
    decode = request.FromString
    return Operation(
        decode, Right.ROOT, Effect.RECORD, 0, takes_id=False, version=version, audit=audit
    )


def _bookkeeping(*, version: int) -> Operation:
    return Operation(
        lambda _: None,
        Right.NONE,
        Effect.RECORD,
        0,
        takes_id=False,
        version=version,
        audit=("", ""),
    )


def _decode_mapped_txn(payload: bytes) -> rpc_pb2.TxnRequest:
    return decode_txn(without_map(payload))


OPERATIONS: Final[dict[int, Operation]] = {
    OperationKind.PUT: Operation(
        rpc_pb2.PutRequest.FromString, Right.KEYS, Effect.KEYS,
        cost_bytes=256, takes_id=True, version=1, audit=("put", "")),
    OperationKind.SIMPLE_PUT: Operation(
        rpc_pb2.PutRequest.FromString, Right.KEYS, Effect.KEYS,
        cost_bytes=256, takes_id=False, version=1, audit=("put", "")),
    OperationKind.DELETE_RANGE: Operation(
        rpc_pb2.DeleteRangeRequest.FromString, Right.KEYS, Effect.KEYS,
        cost_bytes=0, takes_id=True, version=1, audit=("delete", "")),
    OperationKind.TXN: Operation(
        decode_txn, Right.KEYS, Effect.KEYS,
        cost_bytes=256, takes_id=True, version=1, audit=("txn", "")),
    OperationKind.MAPPED_TXN: Operation(
        _decode_mapped_txn, Right.KEYS, Effect.KEYS,
        cost_bytes=256, takes_id=False, version=1, audit=("txn", "")),
    OperationKind.COMPACT: Operation(
        rpc_pb2.CompactionRequest.FromString, Right.NONE, Effect.HISTORY,
        cost_bytes=0, takes_id=False, version=1, audit=("compaction", "revision {0.revision}")),
    OperationKind.LEASE_GRANT: Operation(
        rpc_pb2.LeaseGrantRequest.FromString, Right.NONE, Effect.LEASE,
        cost_bytes=64, takes_id=True, version=1, audit=("", "")),
    OperationKind.LEASE_REVOKE: Operation(
        rpc_pb2.LeaseRevokeRequest.FromString, Right.KEYS, Effect.KEYS,
        cost_bytes=0, takes_id=True, version=1, audit=("lease revoke", "lease {0.ID:016x}")),
    OperationKind.LEASE_EXPIRE: Operation(
        rpc_pb2.LeaseRevokeRequest.FromString, Right.NONE, Effect.KEYS,
        cost_bytes=0, takes_id=False, version=1, audit=("lease expiry", "lease {0.ID:016x}")),
    OperationKind.LEASE_CHECKPOINT: _bookkeeping(version=5),
    OperationKind.ALARM: _bookkeeping(version=1),
    OperationKind.MEMBER_ATTRIBUTES: _bookkeeping(version=1),
    OperationKind.REQUEST_EPOCH: _bookkeeping(version=5),
    OperationKind.CLUSTER_VERSION: _bookkeeping(version=1),
    OperationKind.REVISION_TIMES: _bookkeeping(version=2),
    OperationKind.AUTH_ASSIGN_TOKEN: _bookkeeping(version=1),
    OperationKind.AUTH_ENABLE: _administration(
        rpc_pb2.AuthEnableRequest, version=1, audit=("auth enable", "")),
    OperationKind.AUTH_DISABLE: _administration(
        rpc_pb2.AuthDisableRequest, version=1, audit=("auth disable", "")),
    OperationKind.AUTH_USER_ADD: _administration(
        rpc_pb2.AuthUserAddRequest, version=1, audit=("user add", "user {0.name}")),
    OperationKind.AUTH_USER_DELETE: _administration(
        rpc_pb2.AuthUserDeleteRequest, version=1, audit=("user delete", "user {0.name}")),
    OperationKind.AUTH_USER_CHANGE_PASSWORD: _administration(
        rpc_pb2.AuthUserChangePasswordRequest, version=1, audit=("user passwd", "user {0.name}")),
    OperationKind.AUTH_USER_GRANT_ROLE: _administration(
        rpc_pb2.AuthUserGrantRoleRequest, version=1,
        audit=("user grant-role", "user {0.user}, role {0.role}")),
    OperationKind.AUTH_USER_REVOKE_ROLE: _administration(
        rpc_pb2.AuthUserRevokeRoleRequest, version=1,
        audit=("user revoke-role", "user {0.name}, role {0.role}")),
    OperationKind.AUTH_ROLE_ADD: _administration(
        rpc_pb2.AuthRoleAddRequest, version=1, audit=("role add", "role {0.name}")),
    OperationKind.AUTH_ROLE_DELETE: _administration(
        rpc_pb2.AuthRoleDeleteRequest, version=1, audit=("role delete", "role {0.role}")),
    OperationKind.AUTH_ROLE_GRANT_PERMISSION: _administration(
        rpc_pb2.AuthRoleGrantPermissionRequest, version=1,
        audit=("role grant-permission", "role {0.name}")),
    OperationKind.AUTH_ROLE_REVOKE_PERMISSION: _administration(
        rpc_pb2.AuthRoleRevokePermissionRequest, version=1,
        audit=("role revoke-permission", "role {0.role}")),
    OperationKind.AUTH_RATE_LIMIT: _administration(
        rate_limits_pb2.RateLimit, version=4, audit=("limit set", "user {0.user}")),
    OperationKind.CAP_SET: _administration(rate_limits_pb2.Cap, version=6, audit=("limit cap", "")),
    OperationKind.CAP_COUNT: _bookkeeping(version=6),
}  # fmt: skip
"""A released row decides how logged entries are applied, so only its `audit` may change."""

_WITHOUT_ROW: Final = set(OperationKind) - {*OPERATIONS, OperationKind.AS_USER}
assert not _WITHOUT_ROW, f"OPERATIONS needs a row for {_WITHOUT_ROW}"
assert max([row.version for row in OPERATIONS.values()]) <= NEWEST_VERSION, "raise NEWEST_VERSION"

IDENTIFIED_KINDS: Final = frozenset([int(kind) for kind in OPERATIONS if OPERATIONS[kind].takes_id])
"""The requests that can have an ID."""


class BatchId(NamedTuple):
    """Identifies a batch: the member that collected it, its incarnation, and a sequence number."""

    origin: MemberId
    incarnation: int
    sequence: int


class Batch(NamedTuple):
    """A decoded batch: (kind, payloads) groups in the order in which they are applied."""

    id: BatchId
    operations: list[tuple[int, list[bytes]]]
    addresses: list[str]
    """The client's address for each operation, or one for all of them, or none."""


def as_user(user: Identity, kind: int, payload: bytes) -> bytes:
    """Return the payload of `AS_USER`: an operation and the user who requested it."""
    name = user.name.encode()
    if len(name) > _USER_BYTES_MAX:
        name, user = b"", ANONYMOUS  # no user has a name of this length
    return _AS_USER.pack(user.revision, len(name), kind) + name + payload


def decode_as_user(payload: bytes) -> tuple[Identity, int, bytes]:
    """Return the user, kind and payload of a wrapped operation.

    Raises:
        CorruptWal: the payload is malformed. The member must stop.
    """
    try:
        revision, name_bytes, kind = _AS_USER.unpack_from(payload)
        end = _AS_USER.size + name_bytes
        name = payload[_AS_USER.size : end].decode()
    except (error, UnicodeDecodeError) as cause:
        raise CorruptWal("AS_USER operation is truncated") from cause
    return Identity(name, revision), kind, payload[end:]


def stored_kind(kind: int, payloads: Sequence[bytes]) -> int:
    """Return the kind under which members of every version can apply these requests.

    Version 0.1.0 does not accept keys longer than 127 bytes in a simple put.
    """
    if kind == OperationKind.SIMPLE_PUT:
        for raw in payloads:
            if raw[1] >= LENGTH_MORE:
                return OperationKind.PUT
    return kind


def encode_batch(
    batch_id: BatchId,
    operations: Sequence[tuple[int, Sequence[bytes]]],
    addresses: list[str] | None = None,
) -> bytes:
    """Encode one batch, as it is forwarded to the leader and stored in the entry."""
    parts = [b""]  # reserved for the header, so that a large batch is copied only once
    if addresses:
        parts.append(_encode_addresses(addresses))
    count = 0
    for kind, payloads in operations:
        count += len(payloads)
        if len(payloads) == 1:
            parts.append(_OPERATION.pack(kind, len(payloads[0])))
        else:
            parts.append(_OPERATION.pack(kind + _SEVERAL, len(payloads)))
            parts.append(pack(f"<{len(payloads)}I", *map(len, payloads)))
        parts += payloads
    origin, incarnation, sequence = batch_id
    parts[0] = _BATCH.pack(origin, incarnation, sequence, count, sum(map(len, parts)))
    return b"".join(parts)


def _encode_addresses(addresses: list[str]) -> bytes:
    indexes: dict[str, int] = {}
    parts = [b""]
    for address in addresses:
        if address not in indexes:
            indexes[address] = len(indexes)
            encoded = address.encode(errors="replace")
            if len(encoded) > _ADDRESS_BYTES_MAX:
                encoded = b""  # no socket has such an address
            parts.append(b"%c%b" % (len(encoded), encoded))
    parts[0] = len(indexes).to_bytes(2, "little")
    if len(indexes) > 1:
        parts.append(pack(f"<{len(addresses)}H", *[indexes[address] for address in addresses]))
    payload = b"".join(parts)
    return _OPERATION.pack(_ADDRESSES, len(payload)) + payload


def encode_entry(batches: Sequence[bytes]) -> bytes:
    """Return the entry that holds these encoded batches."""
    return b"".join([ENTRY_FORMAT, *batches])


def version_entry(version: int, term: int, index: int) -> bytes:
    """Return the entry that raises the cluster version, for this position in the log."""
    operation = (OperationKind.CLUSTER_VERSION, [VERSION.pack(version)])
    return _VERSION_ENTRY_FORMAT + encode_batch(BatchId(MemberId(0), term, index), [operation])


def batch_id_of(encoded: bytes) -> BatchId:
    """Return the ID of an encoded batch, after checking its length.

    Raises:
        ValueError: the bytes are not exactly one batch.
    """
    if len(encoded) < _BATCH.size:
        raise ValueError("batch is truncated")
    origin, incarnation, sequence, _, body_bytes = _BATCH.unpack_from(encoded)
    if body_bytes != len(encoded) - _BATCH.size:
        raise ValueError("batch length does not match its header")
    return BatchId(origin, incarnation, sequence)


def count_operations(entry: bytes) -> int:
    """Return the number of operations in an entry, reading only the batch headers."""
    position, end, total = 1, len(entry), 0
    while position < end:
        _, _, _, count, body_bytes = _unpack_batch(entry, position)
        total += count
        position += BATCH_OVERHEAD_BYTES + body_bytes
    return total


def check_batch(encoded: bytes) -> BatchId:
    """Validate the framing of a batch from a peer, and return its ID.

    Raises:
        ValueError: the bytes are not exactly one batch of known operations.
    """
    batch_id = batch_id_of(encoded)
    try:
        (batch,) = decode_entry(ENTRY_FORMAT + encoded)
    except CorruptWal as cause:
        raise ValueError(str(cause)) from cause
    for kind, payloads in batch.operations:
        if OperationKind(kind) is OperationKind.CLUSTER_VERSION:
            raise ValueError("only a leader raises the cluster version")
        if kind == OperationKind.AS_USER:
            for payload in payloads:
                _check_as_user(payload)
        if kind == OperationKind.SIMPLE_PUT and not (
            are_simple_puts(payloads) and stored_kind(kind, payloads) == kind
        ):
            raise ValueError("malformed simple put")
        if kind == OperationKind.MAPPED_TXN and mapped_txns(map(without_map, payloads)) != payloads:
            raise ValueError("transaction does not match its map")
    return batch_id


def _check_as_user(payload: bytes) -> None:
    try:
        _, kind, _ = decode_as_user(payload)
    except CorruptWal as cause:
        raise ValueError(str(cause)) from cause
    if OperationKind(kind) is OperationKind.AS_USER:
        raise ValueError("nested AS_USER operation")
    if kind == OperationKind.CLUSTER_VERSION:
        raise ValueError("only a leader raises the cluster version")


def decode_entry(data: bytes) -> Iterator[Batch]:
    """Yield the batches of an entry.

    Raises:
        CorruptWal: the entry is malformed. The member must stop.
    """
    if data[:1] != ENTRY_FORMAT and data[:1] != _VERSION_ENTRY_FORMAT:
        raise CorruptWal(f"log entry of unknown format {data[:1]!r}")
    position, end = 1, len(data)
    try:
        while position < end:
            origin, incarnation, sequence, count, body_bytes = _unpack_batch(data, position)
            position += BATCH_OVERHEAD_BYTES
            batch_end = position + body_bytes
            operations: list[tuple[int, list[bytes]]] = []
            addresses: list[str] = []
            if body_bytes and position < end and data[position] == _ADDRESSES:
                _, payloads, position = _decode_operations(data, position)
                addresses = _decode_addresses(payloads[0], count)
            while position < batch_end:
                kind, payloads, position = _decode_operations(data, position)
                operations.append((kind, payloads))
                count -= len(payloads)
            if count or position != batch_end or position > end:
                raise CorruptWal("log entry has a batch whose length does not match its header")
            yield Batch(BatchId(MemberId(origin), incarnation, sequence), operations, addresses)
    except error as cause:
        raise CorruptWal("log entry is truncated") from cause


def _decode_addresses(payload: bytes, operations: int) -> list[str]:
    distinct: list[str] = []
    try:
        position = 2
        for _ in range(payload[0] | payload[1] << 8):
            start = position + 1
            position = start + payload[position]
            distinct.append(payload[start:position].decode())
        if len(distinct) == 1 and position == len(payload):
            return distinct
        if len(payload) - position == 2 * operations:
            indexes: tuple[int, ...] = unpack_from(f"<{operations}H", payload, position)
            return [distinct[index] for index in indexes]
    except (IndexError, UnicodeDecodeError) as cause:
        raise CorruptWal("log entry has a batch with malformed addresses") from cause
    raise CorruptWal("log entry has a batch whose addresses do not match its operations")


def _decode_operations(data: bytes, position: int) -> tuple[int, list[bytes], int]:
    """Return (kind, payloads, position after them)."""
    kind, number = _unpack_operation(data, position)
    position += OPERATION_OVERHEAD_BYTES
    if kind < _SEVERAL:
        return kind, [data[position : position + number]], position + number
    lengths: tuple[int, ...] = unpack_from(f"<{number}I", data, position)
    position += 4 * number
    payloads = [b""] * number
    for index, length in enumerate(lengths):
        payloads[index] = data[position : position + length]
        position += length
    return kind - _SEVERAL, payloads, position
