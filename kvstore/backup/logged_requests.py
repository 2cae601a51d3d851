"""Describes the requests in a log entry for an audit, without values, passwords or tokens."""

from collections.abc import Iterator
from itertools import chain
from typing import NamedTuple

from google.protobuf.message import Message

from kvstore.apply.attribution import address_at, author_of_request
from kvstore.apply.caps import maxima_of
from kvstore.apply.command import OPERATIONS, Effect, OperationKind, decode_as_user, decode_entry
from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.wire.pb import auth_pb2, rate_limits_pb2, rpc_pb2


class Subject(NamedTuple):
    """What a request names: keys, something else, or both."""

    keys: KeyRange | None
    detail: str = ""


class LoggedRequest(NamedTuple):
    """One request of an entry."""

    author: str
    """As in `mvcc.authors`."""
    kind: int
    payload: bytes

    @property
    def name(self) -> str:
        """The kind, as `kvstorectl` calls it; empty for those that an audit leaves out."""
        if self.kind == OperationKind.AUTH_RATE_LIMIT and not _rates(
            rate_limits_pb2.RateLimit.FromString(self.payload)
        ):
            return "limit remove"
        if self.kind == OperationKind.CAP_SET and not maxima_of(
            rate_limits_pb2.Cap.FromString(self.payload)
        ):
            return "limit uncap"
        return OPERATIONS[self.kind].audit[0]

    @property
    def is_administration(self) -> bool:
        """Whether it is listed, and changes something other than keys."""
        return bool(self.name) and OPERATIONS[self.kind].effect is not Effect.KEYS

    def subjects(self) -> list[Subject]:
        """Return what the request asks to change. Both branches of a transaction count."""
        operation = OPERATIONS[self.kind]
        match request := operation.decode(self.payload):
            case rpc_pb2.PutRequest():
                return [Subject(KeyRange.single(request.key))]
            case rpc_pb2.DeleteRangeRequest():
                return [Subject(KeyRange.of(request.key, request.range_end))]
            case rpc_pb2.TxnRequest():
                return list(map(Subject, dict.fromkeys(_written(request)))) or [Subject(None)]
            case _:
                return [_subject(request, operation.audit[1].format(request))]


def logged_requests(entry: bytes) -> Iterator[LoggedRequest]:
    """Yield all requests of a command entry, in the order of their outcomes."""
    for batch in decode_entry(entry):
        operations = ((kind, raw) for kind, payloads in batch.operations for raw in payloads)
        for position, (outer_kind, raw) in enumerate(operations):
            name, kind, payload = "", outer_kind, raw
            if outer_kind == OperationKind.AS_USER:
                (name, _), kind, payload = decode_as_user(raw)
            author = author_of_request(name, kind, address_at(batch.addresses, position))
            yield LoggedRequest(author, kind, payload)


def _written(txn: rpc_pb2.TxnRequest) -> Iterator[KeyRange]:
    for operation in chain(txn.success, txn.failure):
        which = operation.WhichOneof("request")
        if which == "request_put":
            yield KeyRange.single(operation.request_put.key)
        elif which == "request_delete_range":
            delete = operation.request_delete_range
            yield KeyRange.of(delete.key, delete.range_end)
        elif which == "request_txn":
            yield from _written(operation.request_txn)


def _rates(limit: rate_limits_pb2.RateLimit) -> list[str]:
    rates = {"requests/s": limit.requests_per_second, "bytes/s": limit.bytes_per_second}
    return [f"{rate} {unit}" for unit, rate in rates.items() if rate]


def _subject(request: Message | None, detail: str) -> Subject:
    if isinstance(request, rate_limits_pb2.RateLimit):
        return Subject(None, ", ".join([detail, *_rates(request)]))
    if isinstance(request, rate_limits_pb2.Cap):
        maxima = [f"{maximum} {unit}" for unit, maximum in maxima_of(request).items()]
        if request.user:
            return Subject(None, ", ".join([f"user {request.user}", *maxima]))
        return Subject(KeyRange.of(request.prefix, prefix_end(request.prefix)), ", ".join(maxima))
    if isinstance(request, rpc_pb2.AuthRoleRevokePermissionRequest):
        return Subject(KeyRange.of(request.key, request.range_end), detail)
    if isinstance(request, rpc_pb2.AuthRoleGrantPermissionRequest):
        permission = request.perm
        names = {number: name for name, number in auth_pb2.Permission.Type.items()}
        access = names.get(permission.permType, "no access").lower()
        return Subject(KeyRange.of(permission.key, permission.range_end), f"{detail}, {access}")
    return Subject(None, detail)
