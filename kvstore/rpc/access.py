"""Finds out who calls, and checks permissions before a service acts for a client.

While authentication is off this costs a look at a flag. While it is on, writes travel through the
log with the identity of their caller and are judged when they are applied; other requests are
judged here, against the users and roles that this member has applied.
"""

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Final, Protocol

from kvstore.apply.command import OperationKind, as_user
from kvstore.apply.permits import Permits
from kvstore.auth import ANONYMOUS, Access, AuthStore, Identity
from kvstore.base.errors import InvalidAuthToken, RequestTooLarge, RpcError, UserNameEmpty
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.member import Member
from kvstore.member.loop.proposals import Done
from kvstore.rpc.call import StreamCall, StreamHandler
from kvstore.wire.pb import rpc_pb2

_BEARER: Final = "Bearer "
PROPOSAL_OVERHEAD_BYTES: Final = 18
"""The bytes that etcd's log entry adds to a request: its id, a tag and a length."""


class Need(Enum):
    """The permission that an rpc needs from every caller, while authentication is on."""

    NOTHING = "nothing"
    IDENTITY = "any identity"
    ROOT = "the role root"


class Caller(Protocol):
    """The parts of a call that tell who calls."""

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request metadata."""
        ...

    @property
    def client_name(self) -> str:
        """The common name of the client's verified certificate; empty without one."""
        ...


class Tokens(Protocol):
    """Tells which user a token stands for."""

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the user of `token`; None if it is wrong, expired or not known yet."""
        ...

    def assigned_at(self, token: str) -> int:
        """Return the index of the entry that assigned `token`; 0 if it needs none."""
        ...


class AccessControl:
    """Finds out who calls, and refuses calls without the permission."""

    def __init__(self, member: Member, tokens: Tokens, *, trusts_certificates: bool) -> None:
        """`trusts_certificates`: the name in a client's certificate is a user's."""
        self._member = member
        self._keyspace = member.keyspace
        self._tokens = tokens
        self._trusts_certificates = trusts_certificates

    @property
    def store(self) -> AuthStore:
        """The users and roles."""
        return self._keyspace.tables.auth

    @property
    def is_on(self) -> bool:
        """Whether authentication is on, as of the last applied write; apply checks writes again."""
        return self._keyspace.is_auth_enabled

    # --- the caller

    def identity(self, caller: Caller) -> Identity:
        """Return the caller's identity; `ANONYMOUS` if the call has no token.

        Raises:
            InvalidAuthToken: the token stands for nobody.
        """
        store = self.store
        token = _token_of(caller.metadata)
        if token is not None:
            identity = self._tokens.identity_of(token, store)
            if identity is None:
                raise InvalidAuthToken
            return identity
        if self._trusts_certificates and caller.client_name:
            return Identity(caller.client_name, store.revision)
        return ANONYMOUS

    def must_wait(self, metadata: Mapping[str, str]) -> bool:
        """Whether the caller's token was assigned by an entry that is not applied here yet.

        Then this member may not even know that authentication is on.
        """
        token = _token_of(metadata)
        return token is not None and (
            self._tokens.assigned_at(token) > self._keyspace.applied_index
        )

    def when_known(self, then: Callable[[RpcError | None], None]) -> None:
        """Call `then` once this member knows all tokens that were handed out before now."""
        self._member.read(then)

    # --- permissions: checks raise a refusal, and do nothing while authentication is off

    def require(self, caller: Caller, need: Need) -> None:
        """Check the permission that an rpc needs from every caller."""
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
        """Check that the caller may read all of `keys`, or an empty range's first key.

        etcd judges empty ranges so since 3.7. In the log they are judged as before: members of all
        versions must judge alike there.
        """
        store = self.store
        if store.is_enabled:
            asked = KeyRange.single(keys.start) if keys.is_empty else keys
            store.check(self.identity(caller), Access.READ, asked)

    def check_txn(self, caller: Caller, request: rpc_pb2.TxnRequest) -> None:
        """Check a transaction that is not going through the log."""
        if self.store.is_enabled:
            self._permits(self.identity(caller)).check_txn(request)

    def check_leases(self, caller: Caller, access: Access, *leases: LeaseId) -> None:
        """Check that the caller is known, and has `access` to all keys of these leases."""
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

    def check_size(self, caller: Caller, payload: bytes) -> None:
        """Refuse a proposal that is too long; before that, a caller whose token is wrong."""
        if len(payload) + PROPOSAL_OVERHEAD_BYTES > self._member.config.limits.request_bytes_max:
            if self.is_on:
                self.identity(caller)
            raise RequestTooLarge

    def propose(self, caller: Caller, kind: OperationKind, payload: bytes, done: Done) -> None:
        """Put a request through the log, for its caller.

        Raises:
            InvalidAuthToken: the token stands for nobody.
        """
        if self.is_on:
            identity = self.identity(caller)
            if identity is not ANONYMOUS:
                payload = as_user(identity, kind, payload)
                kind = OperationKind.AS_USER
        self._member.propose(kind, payload, done)

    def stream(
        self, open_: Callable[[StreamCall], StreamHandler], *, needs: Need = Need.NOTHING
    ) -> Callable[[StreamCall], StreamHandler]:
        """Return a function that opens a stream once its caller is known and permitted."""

        def opened(call: StreamCall) -> StreamHandler:
            if self.must_wait(call.metadata):
                return _UnknownCaller(call, self, open_checked)
            return open_checked(call)

        def open_checked(call: StreamCall) -> StreamHandler:
            try:
                self.require(call, needs)
            except RpcError as refusal:
                call.finish(refusal.code, refusal.message)
                return IGNORED_STREAM
            return open_(call)

        return opened


def _token_of(metadata: Mapping[str, str]) -> str | None:
    token = metadata.get("token")
    if token is None:
        token = metadata.get("authorization")
    return None if token is None else token.removeprefix(_BEARER)


class _Nobody:
    """Ignores further messages of a refused stream."""

    def message_received(self, message: bytes) -> None:
        pass

    def half_closed(self) -> None:
        pass

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        pass


IGNORED_STREAM: Final = _Nobody()
_MESSAGES_HELD_MAX: Final = 64


class _UnknownCaller:
    """Holds a stream's messages until this member knows the client's token."""

    def __init__(
        self,
        call: StreamCall,
        access: AccessControl,
        open_: Callable[[StreamCall], StreamHandler],
    ) -> None:
        self._call = call
        self._open = open_
        self._held: list[bytes] = []
        self._is_half_closed = False
        self._handler: StreamHandler | None = None
        self._is_closed = False
        access.when_known(self._known)

    def message_received(self, message: bytes) -> None:
        if self._handler is not None:
            self._handler.message_received(message)
        elif len(self._held) < _MESSAGES_HELD_MAX:
            self._held.append(message)
        else:
            self._refuse(InvalidAuthToken())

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
