"""Transactions: compare, choose, check, execute (rpc.proto TxnRequest).

Every compare, nested ones included, sees the keyspace before the transaction. So the branches are
chosen first, then their operations are checked against that same keyspace, and only then is
anything written. Source: etcd's documented KV API guarantees.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeVar

from kvstore.apply.deferred import MeasuredBody
from kvstore.apply.operations import Operations
from kvstore.apply.reply import (
    END,
    KVS_FIELD,
    DeferredRead,
    Part,
    Reply,
    operation_header,
    response_op,
)
from kvstore.apply.requests import PutRequest, put_of, range_query
from kvstore.apply.slicing import Sliced, SliceMeter
from kvstore.backend.backend import SLICE
from kvstore.base.errors import Compacted, FutureRevision
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import KeyspaceWriter, KeyValue, RangeQuery, ReadView, decode_key_value
from kvstore.mvcc.selection import CREATE, LEASE, MOD, NUMBER_MAX, NUMBER_MIN, VERSION, Selection
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import varint_field

_RESPONSES: Final = 3
"""The field number of TxnResponse.responses."""
_RANGE: Final = 1
_PUT: Final = 2
_DELETE_RANGE: Final = 3
_TXN: Final = 4
"""The field numbers of ResponseOp."""
_EMPTY_HEADER: Final = b"\x0a\x00"

_Compare = rpc_pb2.Compare
_FIELDS: Final[dict[int, int]] = {
    _Compare.VERSION: VERSION,
    _Compare.CREATE: CREATE,
    _Compare.MOD: MOD,
    _Compare.LEASE: LEASE,
}
_RESULTS: Final = (_Compare.EQUAL, _Compare.NOT_EQUAL, _Compare.GREATER, _Compare.LESS)
_Operand = TypeVar("_Operand", int, bytes)
_Keyspace = KeyspaceWriter | ReadView


@dataclass(slots=True)
class _Branch:
    """The chosen branch of a transaction, with the chosen branches of its nested transactions."""

    succeeded: bool
    operations: Sequence[rpc_pb2.RequestOp]
    nested: list["_Branch"] = field(default_factory=list)


def apply_txn(request: rpc_pb2.TxnRequest, on: Operations) -> Sliced[Reply]:
    """Apply a transaction in slices, and return its response.

    Raises:
        RequestRefused: an operation in the chosen branches would fail; nothing was written.
    """
    counts = on.writer.counts
    before = counts.operations
    branch = yield from _choose(request, on.writer, on.meter)
    yield from _check(branch, on)
    if on.caps.by_prefix:
        yield from _check_caps(branch, on)
    response = _Response(is_wanted=on.is_awaited)
    yield from _execute(branch, on, response)
    counts.txns += counts.operations - before > 1
    revision = on.writer.end_request()
    if response.has_reads:
        return Reply(revision, b"", response.parts)
    body = MeasuredBody(None, 0)
    yield from body.measure(response.parts)
    return Reply(revision, body.whole())


def read_txn(request: rpc_pb2.TxnRequest, view: ReadView) -> Sliced[Reply]:
    """Evaluate a read-only transaction. The deferred reads of the response must use `view`.

    Raises:
        RequestRefused: a range requests a revision that is compacted or in the future.
    """
    meter = SliceMeter()
    branch = yield from _choose(request, view, meter)
    response = _Response(is_wanted=True)
    response.add(varint_field(2, int(branch.succeeded)))
    for operation in branch.operations:
        query = range_query(operation.request_range)
        _check_revision(query.revision, view)
        read = DeferredRead(query, KVS_FIELD, has_tail=True, is_checked=False)
        response.add_operation(_RANGE, view.revision, b"", read)
        if meter.is_full():
            yield
    return Reply(view.revision, b"", response.parts)


class _Response:
    """Collects the parts of a TxnResponse without its header, if a client is waiting for it."""

    __slots__ = ("_is_wanted", "has_reads", "parts")

    def __init__(self, *, is_wanted: bool) -> None:
        self._is_wanted = is_wanted
        self.parts: list[Part] = []
        self.has_reads = False

    def add(self, *parts: Part) -> None:
        if self._is_wanted:
            self.parts.extend(parts)

    def add_operation(
        self, number: int, revision: int, start: bytes, rest: bytes | DeferredRead
    ) -> None:
        if not self._is_wanted:
            return
        if isinstance(rest, bytes):
            self.parts.append(response_op(number, revision, start + rest))
        else:
            self.add(_RESPONSES, number, operation_header(revision) + start, rest, END, END)
            self.has_reads = True


def _choose(request: rpc_pb2.TxnRequest, keyspace: _Keyspace, meter: SliceMeter) -> Sliced[_Branch]:
    succeeded = True
    for compare in request.compare:
        succeeded = yield from _holds(compare, keyspace, meter)
        if not succeeded:
            break
    branch = _Branch(succeeded, request.success if succeeded else request.failure)
    for operation in branch.operations:
        if operation.HasField("request_txn"):
            nested = yield from _choose(operation.request_txn, keyspace, meter)
            branch.nested.append(nested)
        if meter.is_full():
            yield
    return branch


def _holds(compare: rpc_pb2.Compare, keyspace: _Keyspace, meter: SliceMeter) -> Sliced[bool]:
    """Whether a compare holds for every key in its range; the scan stops at the first failure."""
    if compare.range_end and compare.target in _FIELDS and compare.result in _RESULTS:
        return (yield from _holds_in_headers(compare, keyspace, meter))
    has_keys, holds = False, True
    for key_values in _compared(compare, keyspace):
        for key_value in key_values:
            has_keys = True
            holds = holds and _version_holds(compare, decode_key_value(key_value))
            meter.add(0, len(key_value))
        if meter.is_full(SLICE if compare.range_end else 1):
            yield
        if not holds:
            return False
    if has_keys:
        return True
    if meter.is_full():
        yield
    # As in etcd, every value comparison on a missing key fails.
    return compare.target != _Compare.VALUE and _relates(compare, 0, _number(compare))


def _holds_in_headers(
    compare: rpc_pb2.Compare, keyspace: _Keyspace, meter: SliceMeter
) -> Sliced[bool]:
    """Search a range for a key that fails the compare of a number."""
    number = _number(compare)
    low = NUMBER_MIN if compare.result == _Compare.GREATER else number
    high = NUMBER_MAX if compare.result == _Compare.LESS else number
    failing = Selection()
    failing.conditions = ((_FIELDS[compare.target], low, high, compare.result != _Compare.EQUAL),)
    failing.wanted, failing.is_counting = 0, False
    for _ in keyspace.tally(KeyRange.of(compare.key, compare.range_end), failing):
        if meter.is_full(SLICE):
            yield
    if meter.is_full():
        yield
    return not failing.has_more if failing.counted else _relates(compare, 0, number)


def _compared(compare: rpc_pb2.Compare, keyspace: _Keyspace) -> Iterator[list[bytes]]:
    if compare.range_end:
        keys = KeyRange.of(compare.key, compare.range_end)
        query = RangeQuery(keys=keys, keys_only=compare.target != _Compare.VALUE)
        yield from keyspace.range_slices(query)
    elif (stored := keyspace.get(compare.key)) is not None:
        yield [stored.key_value]


def _version_holds(compare: rpc_pb2.Compare, version: KeyValue) -> bool:
    match compare.target:
        case _Compare.VALUE:
            return _relates(compare, version.value, compare.value)
        case _Compare.VERSION:
            actual = version.version
        case _Compare.CREATE:
            actual = version.create_revision
        case _Compare.MOD:
            actual = version.mod_revision
        case _Compare.LEASE:
            actual = version.lease
        case _:
            actual = 0
    return _relates(compare, actual, _number(compare))


def _number(compare: rpc_pb2.Compare) -> int:
    """Return the operand, or 0 if the request set one that does not match its target."""
    match compare.target:
        case _Compare.VERSION:
            return compare.version
        case _Compare.CREATE:
            return compare.create_revision
        case _Compare.MOD:
            return compare.mod_revision
        case _Compare.LEASE:
            return compare.lease
        case _:
            return 0


def _relates(compare: rpc_pb2.Compare, actual: _Operand, wanted: _Operand) -> bool:
    match compare.result:
        case _Compare.EQUAL:
            return actual == wanted
        case _Compare.NOT_EQUAL:
            return actual != wanted
        case _Compare.GREATER:
            return actual > wanted
        case _Compare.LESS:
            return actual < wanted
        case _:
            return True


def _check(branch: _Branch, on: Operations) -> Sliced[None]:
    """Raise the error of the first operation that would fail, as etcd does."""
    for operation in _chosen_operations(branch):
        if operation.HasField("request_put"):
            on.check_put_in_txn(put_of(operation.request_put))
        elif operation.HasField("request_range"):
            _check_revision(operation.request_range.revision, on.writer)
        if on.meter.is_full():
            yield


def _check_caps(branch: _Branch, on: Operations) -> Sliced[None]:
    puts: list[PutRequest] = []
    deletes: list[KeyRange] = []
    for operation in _chosen_operations(branch):
        if operation.HasField("request_put"):
            puts.append(put_of(operation.request_put))
        elif operation.HasField("request_delete_range"):
            delete = operation.request_delete_range
            deletes.append(KeyRange.of(delete.key, delete.range_end))
        if on.meter.is_full():
            yield
    yield from on.check_caps(puts, deletes)


def _chosen_operations(branch: _Branch) -> Iterator[rpc_pb2.RequestOp]:
    """Yield the operations that will run, with nested transactions flattened."""
    nested = iter(branch.nested)
    for operation in branch.operations:
        if operation.HasField("request_txn"):
            yield from _chosen_operations(next(nested))
        else:
            yield operation


def _check_revision(revision: int, keyspace: _Keyspace) -> None:
    """Raise if a revision cannot be read. As in etcd, a negative one may count as compacted."""
    if revision > keyspace.revision:
        raise FutureRevision
    if revision != 0 and revision < keyspace.compact_revision:
        raise Compacted(keyspace.compact_revision)


def _execute(branch: _Branch, on: Operations, response: _Response) -> Sliced[None]:
    """Run the operations in order."""
    on.trace.append(int(branch.succeeded))
    nested = iter(branch.nested)
    response.add(varint_field(2, int(branch.succeeded)))
    for operation in branch.operations:
        kind = operation.WhichOneof("request")
        if kind == "request_range":
            body = on.range(range_query(operation.request_range))
            response.add_operation(_RANGE, on.writer.revision, b"", body)
        elif kind == "request_put":
            previous = on.put_key(put_of(operation.request_put))
            response.add_operation(_PUT, on.writer.revision, b"", previous)
        elif kind == "request_delete_range":
            deleted, previous = yield from on.delete_keys(operation.request_delete_range)
            response.add_operation(_DELETE_RANGE, on.writer.revision, deleted, previous)
        else:
            assert kind == "request_txn", f"validated transaction holds {operation}"
            response.add(_RESPONSES, _TXN, _EMPTY_HEADER)
            yield from _execute(next(nested), on, response)
            response.add(END, END)
        if on.meter.is_full():
            yield
