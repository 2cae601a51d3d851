"""Authenticates callers and checks their permissions.

With authentication disabled this costs one flag check. With it enabled, writes carry their caller's
identity through the log and are authorized when they are applied. Other requests are authorized
here, against the users and roles that this member has applied.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Final

from kvstore.apply.command import OperationKind, as_user
from kvstore.apply.permits import Permits
from kvstore.auth import ANONYMOUS, Access, AuthStore, Identity
from kvstore.base.cluster_version import REQUEST_IDS
from kvstore.base.errors import InvalidAuthToken, RequestTooLarge, UnknownRequestId, UserNameEmpty
from kvstore.base.fair_queue import Requester
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.member import Member
from kvstore.member.loop.proposals import Done
from kvstore.rpc.call import Call, Caller
from kvstore.rpc.clients import Clients, token_of
from kvstore.rpc.grants import Grant
from kvstore.rpc.refusal_log import RefusalLog
from kvstore.rpc.tokens import TokenProvider
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.request_id import id_of

PROPOSAL_OVERHEAD_BYTES: Final = 18
"""The bytes that etcd's log entry adds to a request: its id, a tag and a length."""


class Need(Enum):
    """What an RPC requires of every caller while authentication is enabled."""

    NOTHING = "nothing"
    IDENTITY = "any identity"
    ROOT = "the role root"
    VARIES = "what the request calls for, which its handler or apply checks"


class AccessControl:
    """Authenticates callers and rejects calls that lack permission."""

    def __init__(self, member: Member, tokens: TokenProvider, *, trusts_certificates: bool) -> None:
        """With `trusts_certificates`, a client certificate's common name is a user name."""
        self._member = member
        self._keyspace = member.keyspace
        self._tokens = tokens
        self._trusts_certificates = trusts_certificates
        self.refusals = RefusalLog(member.clock, member.keyspace)
        self.clients = Clients(member.keyspace, tokens, trusts_certificates=trusts_certificates)

    @property
    def store(self) -> AuthStore:
        """The users and roles."""
        return self._keyspace.tables.auth

    @property
    def is_on(self) -> bool:
        """Whether authentication is enabled in the applied state; apply rechecks writes."""
        return self._keyspace.is_auth_enabled

    # --- authentication

    def identity(self, caller: Caller) -> Identity:
        """Return the caller's identity, or `ANONYMOUS` if it has no credentials.

        Raises:
            InvalidAuthToken: the token is invalid or expired.
            AuthRevisionOld: it is a JWT, and its user's password has changed.
        """
        store = self.store
        token = token_of(caller.metadata)
        if token is not None:
            identity = self._tokens.identity_of(token, store)
            if identity is None:
                self.refusals.invalid_token(caller.origin)
                raise InvalidAuthToken
            return identity
        if self._trusts_certificates and caller.client_name:
            return Identity(caller.client_name, store.revision)
        return ANONYMOUS

    def requester(self, caller: Caller) -> Requester:
        """Return in whose turns the caller's long work is done."""
        return Requester(self.clients.of(caller), caller.origin)

    def must_wait(self, metadata: Mapping[str, str]) -> bool:
        """Whether the caller's token depends on an entry that this member has not applied.

        In that case this member may not even know yet that authentication is enabled.
        """
        token = token_of(metadata)
        return token is not None and self._tokens.is_ahead(token, self._keyspace)

    # --- authorization: each check raises on failure, and is a no-op while authentication is off

    def require(self, caller: Caller, need: Need) -> None:
        """Check the requirement that an RPC places on every caller."""
        if need is Need.NOTHING or need is Need.VARIES:
            return
        store = self.store
        if not store.is_enabled:
            return
        identity = self.identity(caller)
        if need is Need.ROOT:
            store.check_root(identity)
        elif identity is ANONYMOUS:
            raise UserNameEmpty

    def check_range(self, caller: Caller, keys: KeyRange) -> None:
        """Check that the caller may read all of `keys`; for an empty range, its start key.

        etcd treats empty ranges this way since 3.7. Logged operations keep the older rule, because
        members of all versions must apply them identically.
        """
        store = self.store
        if store.is_enabled:
            checked = KeyRange.single(keys.start) if keys.is_empty else keys
            store.check(self.identity(caller), Access.READ, checked)

    def check_txn(self, caller: Caller, request: rpc_pb2.TxnRequest) -> None:
        """Authorize a read-only transaction, which does not go through the log."""
        if self.store.is_enabled:
            self._permits(self.identity(caller)).check_txn(request)

    def check_leases(self, caller: Caller, access: Access, *leases: LeaseId) -> None:
        """Check that the caller is authenticated and has `access` to every key of `leases`."""
        if not self.store.is_enabled:
            return
        identity = self.identity(caller)
        if identity is ANONYMOUS:
            raise UserNameEmpty
        permits = self._permits(identity)
        for lease in leases:
            permits.check_lease(lease, access)

    def check_watcher(self, user: str, watchers: int) -> None:
        """Check that the cap of a user who has `watchers` on this member allows another."""
        caps = self._keyspace.tables.caps
        if user in caps.by_user:
            caps.check_watcher(user, watchers)

    def grant(self, caller: Caller) -> Grant:
        """Return the right of a stream that has just passed a check."""
        user = self.identity(caller).name if self.is_on else ""
        return Grant(self.store, user, has_token=token_of(caller.metadata) is not None)

    def _permits(self, identity: Identity) -> Permits:
        keyspace = self._keyspace
        return Permits(identity, keyspace.tables, keyspace.trees())

    # --- proposals

    @property
    def takes_request_ids(self) -> bool:
        """Whether apply will honor a request ID. At a lower cluster version it would ignore it."""
        return self._keyspace.cluster_version >= REQUEST_IDS

    def check_size(self, caller: Caller, payload: bytes) -> None:
        """Reject an oversized proposal; an invalid token takes precedence over that error."""
        size = len(payload) - len(id_of(payload))
        if size + PROPOSAL_OVERHEAD_BYTES > self._member.config.limits.request_bytes_max:
            if self.is_on:
                self.identity(caller)
            raise RequestTooLarge

    def propose(self, caller: Call, kind: OperationKind, payload: bytes, done: Done) -> None:
        """Propose a request on behalf of its caller.

        Raises:
            InvalidAuthToken: the token is invalid or expired.
            UnknownRequestId: the request has an ID, which the cluster version does not allow.
        """
        is_on = self.is_on  # first, because it applies deferred entries
        if id_of(payload) and not self.takes_request_ids:
            raise UnknownRequestId
        identity = self.identity(caller) if is_on else ANONYMOUS
        if identity is not ANONYMOUS:
            kind, payload = OperationKind.AS_USER, as_user(identity, kind, payload)
        self._member.propose_each(
            kind,
            [payload],
            lambda _, outcomes: done(outcomes[0]),
            addresses=[caller.origin.address] if identity is ANONYMOUS else None,
            payer=lambda _, seconds: caller.charge(seconds[0]),
        )
