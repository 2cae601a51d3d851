"""The parts of a transaction: comparisons, written as Python expressions, and operations.

For example:

    client.txn(
        compare=[Version("k") == 0, ModRevision(prefix("jobs/")) < 90],
        success=[Put("k", "v")],
        failure=[Get("k")],
    )
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from operator import index
from typing import Literal, Protocol, SupportsIndex, TypeVar, get_args

from kvstore.client.keys import Keys, Text, encoded, on_the_wire
from kvstore.client.namespacing import add_prefix
from kvstore.wire.pb import rpc_pb2

_Result = rpc_pb2.Compare.CompareResult
_Item = TypeVar("_Item")
SortTarget = Literal["key", "version", "create", "mod", "value"]


class HasLeaseId(Protocol):
    """A `Lease`, an `AsyncLease` or a `GrantedLease`."""

    @property
    def lease_id(self) -> int:
        """The ID of the lease."""


LeaseId = int | HasLeaseId
"""A lease argument: the lease's ID, or an object that has it."""


def integer(value: object, what: str) -> int:
    """Return an integer argument. None means 0, as it does to protobuf.

    Raises:
        TypeError: `value` is not an integer. A bool is none.
    """
    if type(value) is int:
        return value
    if value is None:
        return 0
    if isinstance(value, bool) or not isinstance(value, SupportsIndex):
        raise TypeError(f"{what} must be an int, not {type(value).__name__} ({value!r:.40})")
    return index(value)


def lease_id_of(lease: LeaseId) -> int:
    """Return the ID in a lease argument.

    Raises:
        TypeError: `lease` is neither an integer nor a lease.
        RuntimeError: the lease has not been granted yet.
    """
    return integer(getattr(lease, "lease_id", lease), "a lease ID")


@dataclass(frozen=True, slots=True)
class Comparison:
    """A transaction condition, such as `Version("k") == 0`. On a range, all keys must meet it."""

    message: rpc_pb2.Compare
    namespace: bytes | None = None
    """The prefix that the keys are relative to, whichever client sends it. None is the sender's."""

    def __bool__(self) -> bool:
        """Reject truth testing, because `a and b` or `if a` would silently drop a condition.

        Raises:
            TypeError: always.
        """
        raise TypeError("a comparison is evaluated by the store; pass a list of them to txn()")


@dataclass(frozen=True, slots=True, eq=False)
class _Target:
    """An integer field of a key, to compare with an operator. It is 0 for a missing key."""

    keys: Keys

    def __eq__(self, operand: int) -> Comparison:  # type: ignore[override]
        """Return the condition that the field equals `operand`."""
        return self._compared(rpc_pb2.Compare.EQUAL, operand)

    def __ne__(self, operand: int) -> Comparison:  # type: ignore[override]
        """Return the condition that the field differs from `operand`."""
        return self._compared(rpc_pb2.Compare.NOT_EQUAL, operand)

    def __lt__(self, operand: int) -> Comparison:
        """Return the condition that the field is less than `operand`."""
        return self._compared(rpc_pb2.Compare.LESS, operand)

    def __gt__(self, operand: int) -> Comparison:
        """Return the condition that the field is greater than `operand`."""
        return self._compared(rpc_pb2.Compare.GREATER, operand)

    def __le__(self, operand: int) -> Comparison:
        """Return the condition that the field is at most `operand`."""
        return self < self._number(operand) + 1

    def __ge__(self, operand: int) -> Comparison:
        """Return the condition that the field is at least `operand`."""
        return self > self._number(operand) - 1

    __hash__ = None  # type: ignore[assignment]  # __eq__ does not return a bool

    def _compared(self, result: "_Result.ValueType", operand: LeaseId) -> Comparison:
        key, range_end = on_the_wire(self.keys)
        message = rpc_pb2.Compare(key=key, range_end=range_end, result=result)
        self._set(message, self._number(operand))
        return Comparison(message)

    def _number(self, operand: LeaseId) -> int:
        return integer(operand, f"the operand of {type(self).__name__}")

    def _set(self, message: rpc_pb2.Compare, operand: int) -> None:
        raise NotImplementedError


class Version(_Target):
    """Compares the number of puts to a key since its creation; 0 if it does not exist."""

    def _set(self, message: rpc_pb2.Compare, operand: int) -> None:
        message.target, message.version = rpc_pb2.Compare.VERSION, operand


class CreateRevision(_Target):
    """Compares the revision that created a key; 0 if it does not exist."""

    def _set(self, message: rpc_pb2.Compare, operand: int) -> None:
        message.target, message.create_revision = rpc_pb2.Compare.CREATE, operand


class ModRevision(_Target):
    """Compares the revision that last modified a key; 0 if it does not exist."""

    def _set(self, message: rpc_pb2.Compare, operand: int) -> None:
        message.target, message.mod_revision = rpc_pb2.Compare.MOD, operand


class LeaseOf(_Target):
    """Compares the ID of the lease that a key is attached to; 0 if there is none."""

    def __eq__(self, operand: LeaseId) -> Comparison:  # type: ignore[override]
        """Return the condition that the key is attached to the lease `operand`."""
        return self._compared(rpc_pb2.Compare.EQUAL, operand)

    def __ne__(self, operand: LeaseId) -> Comparison:  # type: ignore[override]
        """Return the condition that the key is not attached to the lease `operand`."""
        return self._compared(rpc_pb2.Compare.NOT_EQUAL, operand)

    __hash__ = None  # __eq__ does not return a bool

    def _number(self, operand: LeaseId) -> int:
        return lease_id_of(operand)

    def _set(self, message: rpc_pb2.Compare, operand: int) -> None:
        message.target, message.lease = rpc_pb2.Compare.LEASE, operand


@dataclass(frozen=True, slots=True, eq=False)
class Value:
    """Compares the value of a key. If the key does not exist, every comparison is false."""

    keys: Keys

    def __eq__(self, operand: Text) -> Comparison:  # type: ignore[override]
        """Return the condition that the value equals `operand`."""
        return self._compared(rpc_pb2.Compare.EQUAL, operand)

    def __ne__(self, operand: Text) -> Comparison:  # type: ignore[override]
        """Return the condition that the value differs from `operand`."""
        return self._compared(rpc_pb2.Compare.NOT_EQUAL, operand)

    def __lt__(self, operand: Text) -> Comparison:
        """Return the condition that the value sorts before `operand`, in byte order."""
        return self._compared(rpc_pb2.Compare.LESS, operand)

    def __gt__(self, operand: Text) -> Comparison:
        """Return the condition that the value sorts after `operand`, in byte order."""
        return self._compared(rpc_pb2.Compare.GREATER, operand)

    def __le__(self, operand: Text) -> Comparison:
        """Return the condition that the value does not sort after `operand`, in byte order."""
        return self < encoded(operand) + b"\x00"

    def __ge__(self, operand: Text) -> Comparison:
        """Reject `>=`, which etcd lacks. Unlike a number, a value has no predecessor to use.

        Raises:
            TypeError: always.
        """
        raise TypeError("etcd has no >= for values: compare with < and swap the two branches")

    __hash__ = None  # type: ignore[assignment]  # __eq__ does not return a bool

    def _compared(self, result: "_Result.ValueType", operand: Text) -> Comparison:
        key, range_end = on_the_wire(self.keys)
        return Comparison(
            rpc_pb2.Compare(
                key=key,
                range_end=range_end,
                result=result,
                target=rpc_pb2.Compare.VALUE,
                value=encoded(operand),
            )
        )


@dataclass(frozen=True, slots=True)
class Put:
    """A write in a transaction. The fields are the arguments of `Client.put`.

    With `keep_lease`, the key stays attached to its lease. It has to exist, or the transaction
    raises `KeyNotFound`.
    """

    key: Text
    value: Text
    lease: LeaseId = field(default=0, kw_only=True)
    previous: bool = field(default=False, kw_only=True)
    keep_lease: bool = field(default=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Get:
    """A read in a transaction, as by `Client.range`. It sees the branch's earlier writes."""

    keys: Keys
    limit: int = field(default=0, kw_only=True)
    revision: int = field(default=0, kw_only=True)
    keys_only: bool = field(default=False, kw_only=True)
    count_only: bool = field(default=False, kw_only=True)
    sort_by: SortTarget | None = field(default=None, kw_only=True)
    descending: bool = field(default=False, kw_only=True)
    min_create_revision: int = field(default=0, kw_only=True)
    max_create_revision: int = field(default=0, kw_only=True)
    min_mod_revision: int = field(default=0, kw_only=True)
    max_mod_revision: int = field(default=0, kw_only=True)


@dataclass(frozen=True, slots=True)
class Delete:
    """A deletion in a transaction. The fields are the arguments of `Client.delete`."""

    keys: Keys
    previous: bool = field(default=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Txn:
    """A nested transaction. Its comparisons see the state before the outermost transaction."""

    compare: Sequence[Comparison] = ()
    success: Sequence["Operation"] = ()
    failure: Sequence["Operation"] = ()


Operation = Put | Get | Delete | Txn
_INTEGERS_OF_GET = (
    "limit",
    "revision",
    "min_create_revision",
    "max_create_revision",
    "min_mod_revision",
    "max_mod_revision",
)


def put_request(put: Put) -> rpc_pb2.PutRequest:
    return rpc_pb2.PutRequest(
        key=encoded(put.key),
        value=encoded(put.value),
        lease=lease_id_of(put.lease),
        prev_kv=put.previous,
        ignore_lease=put.keep_lease,
    )


def get_request(get: Get) -> rpc_pb2.RangeRequest:
    key, range_end = on_the_wire(get.keys)
    request = rpc_pb2.RangeRequest(
        key=key, range_end=range_end, keys_only=get.keys_only, count_only=get.count_only
    )
    for name in _INTEGERS_OF_GET:
        if number := integer(getattr(get, name), name):
            setattr(request, name, number)
    if get.sort_by is not None:
        if str(get.sort_by).lower() not in get_args(SortTarget):
            raise ValueError(f"sort_by must be one of {get_args(SortTarget)}, not {get.sort_by!r}")
        request.sort_target = rpc_pb2.RangeRequest.SortTarget.Value(get.sort_by.upper())
    if get.sort_by is not None or get.descending:
        request.sort_order = request.DESCEND if get.descending else request.ASCEND
    return request


def delete_request(delete: Delete) -> rpc_pb2.DeleteRangeRequest:
    key, range_end = on_the_wire(delete.keys)
    return rpc_pb2.DeleteRangeRequest(key=key, range_end=range_end, prev_kv=delete.previous)


def txn_request(txn: Txn, namespace: bytes | None = None) -> rpc_pb2.TxnRequest:
    """Return the request: with full keys if the sender's `namespace` is given, else as written."""
    return rpc_pb2.TxnRequest(
        compare=[_comparison(test, namespace) for test in listed(txn.compare, "compare")],
        success=[_operation(step, namespace) for step in listed(txn.success, "success")],
        failure=[_operation(step, namespace) for step in listed(txn.failure, "failure")],
    )


def listed(items: Iterable[_Item], name: str) -> Iterable[_Item]:
    """Return the argument `name`, or raise TypeError if it is a single item."""
    if isinstance(items, str | bytes) or not hasattr(items, "__iter__"):
        raise TypeError(f"{name} must be a list, not {type(items).__name__}: put it in brackets")
    return items


def _comparison(comparison: object, namespace: bytes | None) -> rpc_pb2.Compare:
    if not isinstance(comparison, Comparison):
        raise TypeError(
            'compare takes conditions such as Version("k") == 0 or Value("k") == "v", '
            f"not {type(comparison).__name__}"
        )
    if namespace is not None and comparison.namespace is not None:
        namespace = comparison.namespace
    if not namespace:
        return comparison.message
    message = rpc_pb2.Compare()
    message.CopyFrom(comparison.message)
    add_prefix(message, namespace)
    return message


def _operation(operation: object, namespace: bytes | None) -> rpc_pb2.RequestOp:
    match operation:
        case Put():
            message = rpc_pb2.RequestOp(request_put=put_request(operation))
        case Get():
            message = rpc_pb2.RequestOp(request_range=get_request(operation))
        case Delete():
            message = rpc_pb2.RequestOp(request_delete_range=delete_request(operation))
        case Txn():
            return rpc_pb2.RequestOp(request_txn=txn_request(operation, namespace))
        case _:
            raise TypeError(
                "success and failure take Put, Get, Delete and Txn objects, "
                f"not {type(operation).__name__}"
            )
    if namespace:
        add_prefix(message, namespace)
    return message
