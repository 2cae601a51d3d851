"""The outcome of a request: the encoded response without its header, or an error.

The header identifies the responding member, so only the member that received the request adds it: a
response is `header field + body`. Bodies are built from stored KeyValue bytes, which are never
re-encoded.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, overload

from kvstore.base.errors import RpcError
from kvstore.mvcc import RangeQuery, RangeResult
from kvstore.mvcc.key_value import repeated
from kvstore.wire.protobuf import encode_varint, message_field, varint_field

_KVS_TAG: Final = b"\x12"
_PREV_KVS_TAG: Final = b"\x1a"
_RESPONSES_TAG: Final = b"\x1a"
_MORE: Final = b"\x18\x01"
_MESSAGE: Final = 2
"""The protobuf wire type of an embedded message."""


class DeferredRead:
    """A range in a response that has yet to be read from a view: see `deferred`."""

    __slots__ = ("field", "has_tail", "is_checked", "query")

    def __init__(self, query: RangeQuery, field: int, *, has_tail: bool, is_checked: bool) -> None:
        self.query = query
        self.field = field
        """The number of the repeated field that holds the KeyValues."""
        self.has_tail = has_tail
        """Whether `more` and `count` of a RangeResponse follow."""
        self.is_checked = is_checked
        """Whether the read belongs to an applied write, and so can no longer be refused."""


Part = bytes | DeferredRead | int
"""A piece of a response. A field number opens an embedded message, and `END` closes it."""
END: Final = 0

KVS_FIELD: Final = 2
"""The field number of RangeResponse.kvs, and of PutResponse.prev_kv."""
PREV_KVS_FIELD: Final = 3
"""The field number of DeleteRangeResponse.prev_kvs."""


class Reply(NamedTuple):
    """A successful response: the header's `revision`, and a `body` with all other fields."""

    revision: int
    body: bytes
    parts: Sequence[Part] = ()
    """Replaces `body` if the response contains deferred reads."""


Outcome = Reply | RpcError
"""The same on every member that applies the entry, except for errors of local origin."""


class PutReplies(Sequence[Outcome]):
    """The outcomes of consecutive simple puts, stored as a range of revisions."""

    __slots__ = ("revisions",)

    def __init__(self, revisions: range) -> None:
        self.revisions = revisions

    def __len__(self) -> int:
        return len(self.revisions)

    @overload
    def __getitem__(self, index: int) -> Reply: ...

    @overload
    def __getitem__(self, index: slice) -> "PutReplies": ...

    def __getitem__(self, index: int | slice) -> "Reply | PutReplies":
        selected = self.revisions[index]
        return PutReplies(selected) if isinstance(selected, range) else Reply(selected, b"")


def joined(parts: Sequence[Sequence[Outcome]]) -> Sequence[Outcome]:
    """Return the outcomes of one batch that was applied in parts."""
    puts = [part.revisions for part in parts if isinstance(part, PutReplies)]
    if puts and len(puts) == len(parts):
        return PutReplies(range(puts[0].start, puts[-1].stop))
    return [outcome for part in parts for outcome in part]


def put_body(previous: bytes | None) -> bytes:
    """Return rpc.proto PutResponse without its header."""
    return b"" if previous is None else message_field(2, previous)


def delete_range_body(deleted: int, previous: Sequence[bytes]) -> bytes:
    """Return rpc.proto DeleteRangeResponse without its header."""
    return varint_field(2, deleted) + repeated(_PREV_KVS_TAG, previous)


def range_body(result: RangeResult) -> bytes:
    """Return rpc.proto RangeResponse without its header."""
    return repeated(_KVS_TAG, result.kvs) + range_tail(result.count, more=result.more)


def range_tail(count: int, *, more: bool) -> bytes:
    """Return the fields of a RangeResponse that follow its keys."""
    return (_MORE if more else b"") + varint_field(4, count)


def tag_of(number: int) -> int:
    """Return the one-byte tag of the embedded message in field `number`."""
    return number << 3 | _MESSAGE


def repeated_field(number: int, key_values: Sequence[bytes]) -> bytes:
    """Return KeyValues as the repeated field `number`."""
    return repeated(encode_varint(number << 3 | _MESSAGE), key_values)


def range_kvs(kvs: Sequence[bytes]) -> bytes:
    """Return a RangeResponse that holds only keys, as one part of a stream."""
    return repeated(_KVS_TAG, kvs)


def operation_header(revision: int) -> bytes:
    """Return the header field of a response inside a transaction, which has only a revision."""
    return message_field(1, varint_field(3, revision))


def response_op(number: int, revision: int, body: bytes) -> bytes:
    """Return one entry of TxnResponse.responses: a ResponseOp with the field `number` set.

    `body` may be long, and is copied only once.
    """
    header = operation_header(revision)
    inner_bytes = len(header) + len(body)
    inner_prefix = encode_varint(number << 3 | _MESSAGE) + encode_varint(inner_bytes)
    outer_prefix = _RESPONSES_TAG + encode_varint(len(inner_prefix) + inner_bytes)
    return b"".join((outer_prefix, inner_prefix, header, body))
