"""Implements `LeaseOperations`: changes go through the log, and TTLs come from the lease keeper.

With authentication enabled, access to a lease follows access to its keys. Renewing or revoking it
needs write permission on all of them, and listing it or its keys needs read permission.
"""

from collections.abc import Callable, Sequence

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.auth import Access
from kvstore.base.errors import RpcError
from kvstore.base.ids import LeaseId
from kvstore.lease import TimeToLive
from kvstore.rpc.access import Need
from kvstore.rpc.call import Call
from kvstore.rpc.kv_checks import LEASE_COST_BYTES
from kvstore.rpc.service import Context
from kvstore.rpc.services.lease import LeaseStatus
from kvstore.wire.pb import rpc_pb2


class MemberLeases:
    """The `LeaseOperations` of one caller on one member."""

    __slots__ = ("_access", "_caller", "_keeper", "_member", "_quota")

    def __init__(self, context: Context, caller: Call) -> None:
        self._member, self._keeper = context.node.member, context.node.keeper
        self._quota, self._access = context.quota, context.access
        self._caller = caller

    @property
    def revision(self) -> int:
        """The current store revision."""
        return self._member.keyspace.revision

    def check_grant(self) -> None:
        """Check the quota, and that the caller is authenticated."""
        self._quota.check(LEASE_COST_BYTES)
        self._access.require(self._caller, Need.IDENTITY)

    def propose_grant(
        self,
        lease_id: LeaseId,
        ttl_s: int,
        request_id: bytes,
        done: Callable[[int | RpcError], None],
    ) -> None:
        """Propose a grant."""
        request = rpc_pb2.LeaseGrantRequest(ID=lease_id, TTL=ttl_s)
        self._propose(OperationKind.LEASE_GRANT, request_id + request.SerializeToString(), done)

    def propose_revoke(
        self, lease_id: LeaseId, request_id: bytes, done: Callable[[int | RpcError], None]
    ) -> None:
        """Propose a revocation; permissions on the keys are checked when it is applied."""
        request = rpc_pb2.LeaseRevokeRequest(ID=lease_id)
        self._propose(OperationKind.LEASE_REVOKE, request_id + request.SerializeToString(), done)

    def renew(self, lease_id: LeaseId, done: Callable[[int | RpcError], None]) -> None:
        """Renew a lease on the leader."""

        def finished(result: TimeToLive | RpcError) -> None:
            done(result if isinstance(result, RpcError) else result.remaining_s)

        try:
            self._access.check_leases(self._caller, Access.WRITE, lease_id)
        except RpcError as refusal:
            done(refusal)
            return
        self._keeper.renew(lease_id, finished)

    def time_to_live(
        self,
        lease_id: LeaseId,
        done: Callable[[LeaseStatus | RpcError | None], None],
        *,
        keys: bool,
    ) -> None:
        """Get the remaining TTL from the leader, and the keys from this member."""

        def finished(result: TimeToLive | RpcError) -> None:
            if isinstance(result, RpcError):
                done(result)
            elif result.granted_s == 0:
                done(None)
            elif keys:
                self._member.read(
                    lambda error: done(error or self._status_with_keys(lease_id, result))
                )
            else:
                done(LeaseStatus(result, ()))

        if keys:
            self._access.check_leases(self._caller, Access.READ, lease_id)
        self._keeper.time_to_live(lease_id, finished)

    def leases(self) -> Sequence[LeaseId]:
        """Return the leases that this member has applied."""
        leases = self._member.keyspace.tables.lessor.leases()
        self._access.check_leases(self._caller, Access.READ, *leases)
        return leases

    def _status_with_keys(self, lease_id: LeaseId, time: TimeToLive) -> LeaseStatus | RpcError:
        try:  # check again: more keys may have been attached in the meantime
            self._access.check_leases(self._caller, Access.READ, lease_id)
        except RpcError as refusal:
            return refusal
        keyspace = self._member.keyspace
        return LeaseStatus(time, keyspace.tables.lessor.keys(keyspace.trees(), lease_id))

    def _propose(
        self, kind: OperationKind, payload: bytes, done: Callable[[int | RpcError], None]
    ) -> None:
        def finished(outcome: Outcome) -> None:
            done(outcome.revision if isinstance(outcome, Reply) else outcome)

        self._access.propose(self._caller, kind, payload, finished)
