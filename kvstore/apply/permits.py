"""The permissions that each request needs while authentication is on.

They are checked when a request is applied or read, against the users and roles at that point, so
all members reach the same decision. The checks run in etcd's order, because a client sees the first
error. Source: etcd's documented authentication rules.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Protocol

from kvstore.apply.command import OPERATIONS, Right
from kvstore.apply.requests import PutRequest, put_of
from kvstore.auth import Access, AuthStore, Identity
from kvstore.backend.backend import Reader
from kvstore.base.errors import PermissionDenied
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.lease import Lessor
from kvstore.lease.lease_keys import sampled_keys
from kvstore.wire.pb import rpc_pb2


class Machine(Protocol):
    """The parts of the state machine that permissions depend on."""

    @property
    def auth(self) -> AuthStore: ...

    @property
    def lessor(self) -> Lessor: ...


class Permits:
    """Checks the requests of one user against the current roles and keyspace."""

    __slots__ = ("_auth", "_checked_leases", "_lessor", "_reader", "_user")

    def __init__(self, user: Identity, machine: Machine, reader: Reader) -> None:
        self._user = user
        self._auth = machine.auth
        self._lessor = machine.lessor
        self._reader = reader
        self._checked_leases: set[tuple[LeaseId, Access]] = set()

    # Each check may raise UserNameEmpty, AuthRevisionOld or PermissionDenied. The `_steps` methods
    # yield after each operation or key, so that apply can run them in slices.

    def check_range(self, key: bytes, range_end: bytes) -> None:
        """A range needs READ on all its keys."""
        self._auth.check(self._user, Access.READ, KeyRange.of(key, range_end))

    def put_steps(self, request: PutRequest) -> Iterator[None]:
        """A put needs WRITE on its key and on all keys of its lease, and READ for `prev_kv`.

        Otherwise a user could attach a key to a lease that it cannot revoke.
        """
        self._auth.check(self._user, Access.WRITE, KeyRange.single(request.key))
        if request.lease:
            yield from self.lease_steps(LeaseId(request.lease), Access.WRITE)
        if request.prev_kv:
            self.check_range(request.key, b"")

    def check_delete(self, request: rpc_pb2.DeleteRangeRequest) -> None:
        """A delete needs WRITE on its whole range, and READ for `prev_kv`."""
        keys = KeyRange.of(request.key, request.range_end)
        self._auth.check(self._user, Access.WRITE, keys)
        if request.prev_kv:
            self._auth.check(self._user, Access.READ, keys)

    def check_txn(self, request: rpc_pb2.TxnRequest) -> None:
        """Run `txn_steps` to completion."""
        for _ in self.txn_steps(request):
            pass

    def txn_steps(self, request: rpc_pb2.TxnRequest) -> Iterator[None]:
        """A transaction needs READ for every compare, and the permissions of both branches.

        The branch that is taken reveals the result of the compares to the client.
        """
        for compare in request.compare:
            self.check_range(compare.key, compare.range_end)
            yield
        for branch in (request.success, request.failure):
            yield from self._branch_steps(branch)

    def check_lease(self, lease: LeaseId, access: Access) -> None:
        """Run `lease_steps` to completion."""
        for _ in self.lease_steps(lease, access):
            pass

    def lease_steps(self, lease: LeaseId, access: Access) -> Iterator[None]:
        """The user needs `access` to every key of the lease.

        One key is checked in each of the user's ranges: a lease may have millions.
        """
        if (
            (lease, access) in self._checked_leases
            or not self._lessor.exists(lease)
            or self._auth.is_root(self._user)
        ):
            return
        for key in sampled_keys(self._reader, lease, partial(self._next_forbidden, access)):
            self._auth.check(self._user, access, KeyRange.single(key))
            yield
        self._checked_leases.add((lease, access))

    def _next_forbidden(self, access: Access, key: bytes) -> bytes | None:
        granted = self._auth.restrictions(self._user)
        return None if granted is None else granted.keys(access).gap_from(key)

    def _branch_steps(self, operations: Sequence[rpc_pb2.RequestOp]) -> Iterator[None]:
        for operation in operations:
            match operation.WhichOneof("request"):
                case "request_range":
                    read = operation.request_range
                    self.check_range(read.key, read.range_end)
                case "request_put":
                    yield from self.put_steps(put_of(operation.request_put))
                case "request_delete_range":
                    self.check_delete(operation.request_delete_range)
                case "request_txn":
                    yield from self.txn_steps(operation.request_txn)
                case None:
                    pass  # refused before it was proposed
                case other:
                    raise AssertionError(f"transaction holds operation {other!r}")
            yield


def check_operation(
    user: Identity, kind: int, payload: bytes, machine: Machine, reader: Reader
) -> Iterator[None]:
    """Check the permissions for an operation in the log, yielding between steps.

    Raises:
        RequestRefused: `user` lacks a permission.
    """
    operation = OPERATIONS.get(kind)
    if operation is None:
        raise PermissionDenied
    if operation.right is Right.ROOT:
        machine.auth.check_root(user)
    if operation.right is not Right.KEYS:
        return
    permits = Permits(user, machine, reader)
    match request := operation.decode(payload):
        case rpc_pb2.PutRequest():
            yield from permits.put_steps(put_of(request))
        case rpc_pb2.DeleteRangeRequest():
            permits.check_delete(request)
        case rpc_pb2.TxnRequest():
            yield from permits.txn_steps(request)
        case rpc_pb2.LeaseRevokeRequest():
            yield from permits.lease_steps(LeaseId(request.ID), Access.WRITE)
        case _:
            raise PermissionDenied
