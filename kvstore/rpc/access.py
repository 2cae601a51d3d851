"""Authenticates callers and checks their permissions.

With authentication disabled this costs one flag check. With it enabled, writes carry their caller's
identity through the log and are authorized when they are applied. Other requests are authorized
here, against the users and roles that this member has applied.
"""

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Final

from kvstore.apply.command import OperationKind, as_user
from kvstore.apply.permits import Permits
from kvstore.auth import ANONYMOUS, Access, AuthStore, Identity
from kvstore.base.cluster_version import REQUEST_IDS
from kvstore.base.errors import (
    InvalidAuthToken,
    RequestTooLarge,
    RpcError,
    UnknownRequestId,
    UserNameEmpty,
)
from kvstore.base.fair_queue import Requester
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.member import Member
from kvstore.member.loop.proposals import Done
from kvstore.rpc.call import StreamCall, StreamHandler
from kvstore.rpc.clients import Caller, Clients, token_of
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

    def when_known(self, then: Callable[[RpcError | None], None]) -> None:
        """Call `then` once this member has applied every token issued so far."""
        self._member.read(then)

    # --- authorization: each check raises on failure, and is a no-op while authentication is off

    def require(self, caller: Caller, need: Need) -> None:
        """Check the requirement that an RPC places on every caller."""
        if need is Need.NOTHING:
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

    def propose(self, caller: Caller, kind: OperationKind, payload: bytes, done: Done) -> None:
        """Propose a request on behalf of its caller.

        Raises:
            InvalidAuthToken: the token is invalid or expired.
            UnknownRequestId: the request has an ID, which the cluster version does not allow.
        """
        is_on = self.is_on  # first, because it applies deferred entries
        if id_of(payload) and not self.takes_request_ids:
            raise UnknownRequestId
        if is_on:
            identity = self.identity(caller)
            if identity is not ANONYMOUS:
                self._member.propose(OperationKind.AS_USER, as_user(identity, kind, payload), done)
                return
        self._member.propose(kind, payload, done, address=caller.origin.address)

    def stream(
        self, open_: Callable[[StreamCall], StreamHandler], *, needs: Need = Need.NOTHING
    ) -> Callable[[StreamCall], StreamHandler]:
        """Wrap `open_` so that the stream opens only after its caller has been authorized."""

        def opened(call: StreamCall) -> StreamHandler:
            if self.must_wait(call.metadata):
                return PendingStream(call, self.when_known, open_checked, overflow=InvalidAuthToken)
            return open_checked(call)

        def open_checked(call: StreamCall) -> StreamHandler:
            try:
                self.require(call, needs)
            except RpcError as refusal:
                call.finish(refusal.code, refusal.message)
                return IGNORED_STREAM
            return open_(call)

        return opened


class _IgnoredStream:
    """Discards further messages of a rejected stream."""

    def message_received(self, message: bytes) -> None:
        pass

    def half_closed(self) -> None:
        pass

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        pass


IGNORED_STREAM: Final = _IgnoredStream()
_MESSAGES_HELD_MAX: Final = 64


class PendingStream:
    """Buffers a stream's messages until it may open, as when the client's token is applied."""

    def __init__(
        self,
        call: StreamCall,
        wait: Callable[[Callable[[RpcError | None], None]], None],
        open_: Callable[[StreamCall], StreamHandler],
        *,
        overflow: type[RpcError],
    ) -> None:
        """`wait` calls back when the wait is over. Too many messages fail with `overflow`."""
        self._overflow = overflow
        self._call = call
        self._open = open_
        self._held: list[bytes] = []
        self._is_half_closed = False
        self._handler: StreamHandler | None = None
        self._is_closed = False
        wait(self._known)

    def message_received(self, message: bytes) -> None:
        if self._handler is not None:
            self._handler.message_received(message)
        elif len(self._held) < _MESSAGES_HELD_MAX:
            self._held.append(message)
        else:
            self._refuse(self._overflow())

    def half_closed(self) -> None:
        if self._handler is not None:
            self._handler.half_closed()
        else:
            self._is_half_closed = True

    def drained(self) -> None:
        if self._handler is not None:
            self._handler.drained()

    def closed(self) -> None:
        self._is_closed = True
        if self._handler is not None:
            self._handler.closed()

    def _known(self, error: RpcError | None) -> None:
        if self._is_closed or not self._call.is_open:
            return
        if error is not None:
            self._refuse(error)
            return
        self._handler = handler = self._open(self._call)
        held, self._held = self._held, []
        for message in held:
            if self._call.is_open:
                handler.message_received(message)
        if self._is_half_closed and self._call.is_open:
            handler.half_closed()

    def _refuse(self, error: RpcError) -> None:
        self._held.clear()
        self._handler = IGNORED_STREAM
        self._call.finish(error.code, error.message)
