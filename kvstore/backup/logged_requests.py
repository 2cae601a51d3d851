"""Describes the requests in a log entry for an audit, without values, passwords or tokens."""

from collections.abc import Iterator
from itertools import chain
from typing import Final, NamedTuple

from google.protobuf.message import Message

from kvstore.apply.attribution import address_at, author_of_request
from kvstore.apply.command import OperationKind, decode_as_user, decode_entry
from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.mapped_txn import without_map
from kvstore.apply.requests import decode_put
from kvstore.base.key_range import KeyRange
from kvstore.wire.pb import auth_pb2, rate_limits_pb2, rpc_pb2

_NAMES: Final[dict[int, str]] = {
    OperationKind.PUT: "put",
    OperationKind.SIMPLE_PUT: "put",
    OperationKind.DELETE_RANGE: "delete",
    OperationKind.TXN: "txn",
    OperationKind.MAPPED_TXN: "txn",
    OperationKind.LEASE_REVOKE: "lease revoke",
    OperationKind.LEASE_EXPIRE: "lease expiry",
}
"""The requests that change keys."""

_ADMINISTRATION: Final[dict[int, tuple[str, type[Message], str]]] = {
    OperationKind.COMPACT: ("compaction", rpc_pb2.CompactionRequest, "revision {0.revision}"),
    OperationKind.AUTH_ENABLE: ("auth enable", rpc_pb2.AuthEnableRequest, ""),
    OperationKind.AUTH_DISABLE: ("auth disable", rpc_pb2.AuthDisableRequest, ""),
    OperationKind.AUTH_USER_ADD: ("user add", rpc_pb2.AuthUserAddRequest, "user {0.name}"),
    OperationKind.AUTH_USER_DELETE: ("user delete", rpc_pb2.AuthUserDeleteRequest, "user {0.name}"),
    OperationKind.AUTH_USER_CHANGE_PASSWORD: (
        "user passwd", rpc_pb2.AuthUserChangePasswordRequest, "user {0.name}",
    ),
    OperationKind.AUTH_USER_GRANT_ROLE: (
        "user grant-role", rpc_pb2.AuthUserGrantRoleRequest, "user {0.user}, role {0.role}",
    ),
    OperationKind.AUTH_USER_REVOKE_ROLE: (
        "user revoke-role", rpc_pb2.AuthUserRevokeRoleRequest, "user {0.name}, role {0.role}",
    ),
    OperationKind.AUTH_ROLE_ADD: ("role add", rpc_pb2.AuthRoleAddRequest, "role {0.name}"),
    OperationKind.AUTH_ROLE_DELETE: ("role delete", rpc_pb2.AuthRoleDeleteRequest, "role {0.role}"),
    OperationKind.AUTH_ROLE_GRANT_PERMISSION: (
        "role grant-permission", rpc_pb2.AuthRoleGrantPermissionRequest, "role {0.name}",
    ),
    OperationKind.AUTH_ROLE_REVOKE_PERMISSION: (
        "role revoke-permission", rpc_pb2.AuthRoleRevokePermissionRequest, "role {0.role}",
    ),
    OperationKind.AUTH_RATE_LIMIT: ("limit set", rate_limits_pb2.RateLimit, "user {0.user}"),
}  # fmt: skip
"""The other requests to list: the name, the message, and those of its fields that may be shown."""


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
        if self.kind in _ADMINISTRATION:
            return _ADMINISTRATION[self.kind][0]
        return _NAMES.get(self.kind, "")

    @property
    def is_administration(self) -> bool:
        """Whether it changes something other than keys."""
        return self.kind in _ADMINISTRATION

    def subjects(self) -> list[Subject]:
        """Return what the request asks to change. Both branches of a transaction count."""
        payload = self.payload
        match self.kind:
            case OperationKind.PUT | OperationKind.SIMPLE_PUT:
                return [Subject(KeyRange.single(decode_put(payload).key))]
            case OperationKind.DELETE_RANGE:
                delete = rpc_pb2.DeleteRangeRequest.FromString(payload)
                return [Subject(KeyRange.of(delete.key, delete.range_end))]
            case OperationKind.TXN | OperationKind.MAPPED_TXN:
                txn = decode_txn(
                    payload if self.kind == OperationKind.TXN else without_map(payload)
                )
                return [Subject(keys) for keys in dict.fromkeys(_written(txn))] or [Subject(None)]
            case OperationKind.LEASE_REVOKE | OperationKind.LEASE_EXPIRE:
                lease = rpc_pb2.LeaseRevokeRequest.FromString(payload).ID
                return [Subject(None, f"lease {lease:016x}")]
            case _:
                _, message_type, template = _ADMINISTRATION[self.kind]
                request = message_type.FromString(payload)
                return [_subject(request, template.format(request))]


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


def _subject(request: Message, detail: str) -> Subject:
    if isinstance(request, rate_limits_pb2.RateLimit):
        return Subject(None, ", ".join([detail, *_rates(request)]))
    if isinstance(request, rpc_pb2.AuthRoleRevokePermissionRequest):
        return Subject(KeyRange.of(request.key, request.range_end), detail)
    if isinstance(request, rpc_pb2.AuthRoleGrantPermissionRequest):
        permission = request.perm
        names = {number: name for name, number in auth_pb2.Permission.Type.items()}
        access = names.get(permission.permType, "no access").lower()
        return Subject(KeyRange.of(permission.key, permission.range_end), f"{detail}, {access}")
    return Subject(None, detail)
