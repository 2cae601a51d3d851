"""The Auth service (rpc.proto Auth): users, roles, permissions and password logins.

Changes go through the log; reads wait for a ReadIndex round. Passwords are hashed and verified on a
worker thread, and never reach the Raft log or a log message. Verified passwords are cached, so
clients that log in for every command are cheap.
"""

from collections.abc import Callable
from functools import partial
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.auth import Identity
from kvstore.auth.passwords import (
    PasswordTooLong,
    VerifiedPasswords,
    encode_hash,
    hashed,
    matches,
)
from kvstore.auth.simple_tokens import digest_of
from kvstore.base.errors import (
    AuthenticationFailed,
    AuthRevisionOld,
    PasswordRefused,
    RpcError,
    TooManyRequests,
)
from kvstore.member import Member
from kvstore.member.fair_worker import FairWorker
from kvstore.member.interfaces import Worker
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import Method, UnaryCall
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.list_reply import fail_call
from kvstore.rpc.pipeline import Pipeline, decoded
from kvstore.rpc.steps import run_step
from kvstore.rpc.tokens import TokenProvider
from kvstore.wire.pb import raft_pb2, rpc_pb2
from kvstore.wire.protobuf import bytes_field

PASSWORDS_PENDING_MAX = 100
"""How many passwords one connection may queue for the hashing thread: a few seconds of work."""
_TOKEN_FIELD = 2

_Result = TypeVar("_Result")
_Request = TypeVar("_Request", bound=Message)

_CHANGES: dict[str, tuple[OperationKind, type[Message]]] = {
    "AuthEnable": (OperationKind.AUTH_ENABLE, rpc_pb2.AuthEnableRequest),
    "AuthDisable": (OperationKind.AUTH_DISABLE, rpc_pb2.AuthDisableRequest),
    "UserDelete": (OperationKind.AUTH_USER_DELETE, rpc_pb2.AuthUserDeleteRequest),
    "UserGrantRole": (OperationKind.AUTH_USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest),
    "UserRevokeRole": (OperationKind.AUTH_USER_REVOKE_ROLE, rpc_pb2.AuthUserRevokeRoleRequest),
    "RoleAdd": (OperationKind.AUTH_ROLE_ADD, rpc_pb2.AuthRoleAddRequest),
    "RoleDelete": (OperationKind.AUTH_ROLE_DELETE, rpc_pb2.AuthRoleDeleteRequest),
    "RoleGrantPermission": (
        OperationKind.AUTH_ROLE_GRANT_PERMISSION,
        rpc_pb2.AuthRoleGrantPermissionRequest,
    ),
    "RoleRevokePermission": (
        OperationKind.AUTH_ROLE_REVOKE_PERMISSION,
        rpc_pb2.AuthRoleRevokePermissionRequest,
    ),
}
"""Requests that are proposed unchanged."""


class AuthService:
    """The handlers of `/etcdserverpb.Auth/*`."""

    def __init__(  # noqa: PLR0913  # injected dependencies
        self,
        member: Member,
        headers: ResponseHeaders,
        pipeline: Pipeline,
        access: AccessControl,
        tokens: TokenProvider,
        *,
        worker: Worker,
        bcrypt_cost: int,
    ) -> None:
        self._member = member
        self._headers = headers
        self._pipeline = pipeline
        self._access = access
        self._tokens = tokens
        self._worker = FairWorker(worker)
        self._bcrypt_cost = bcrypt_cost
        self._proven = VerifiedPasswords()

    def methods(self) -> dict[str, Method]:
        """Return the routes of this service."""
        unary = self._pipeline.unary
        handlers: dict[str, Callable[[UnaryCall, bytes], None]] = {
            name: partial(self._change, kind, request) for name, (kind, request) in _CHANGES.items()
        }
        handlers |= {
            "Authenticate": self._authenticate,
            "AuthStatus": self._reader(rpc_pb2.AuthStatusRequest, self._status),
            "UserAdd": self._user_add,
            "UserChangePassword": self._change_password,
            "UserGet": self._reader(rpc_pb2.AuthUserGetRequest, self._user_get),
            "UserList": self._reader(rpc_pb2.AuthUserListRequest, self._user_list),
            "RoleGet": self._reader(rpc_pb2.AuthRoleGetRequest, self._role_get),
            "RoleList": self._reader(rpc_pb2.AuthRoleListRequest, self._role_list),
        }
        return {f"/etcdserverpb.Auth/{name}": unary(handle) for name, handle in handlers.items()}

    # --- changes

    def _change(
        self, kind: OperationKind, request: type[Message], call: UnaryCall, raw: bytes
    ) -> None:
        decoded(request, raw)
        self._propose(call, kind, raw)

    def _user_add(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.AuthUserAddRequest, raw)
        if request.options.no_password:
            request.ClearField("password")
            request.ClearField("hashedPassword")
            self._propose(call, OperationKind.AUTH_USER_ADD, request.SerializeToString())
        else:
            self._propose_hashed(call, OperationKind.AUTH_USER_ADD, request)

    def _change_password(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.AuthUserChangePasswordRequest, raw)
        if request.password:
            self._propose_hashed(call, OperationKind.AUTH_USER_CHANGE_PASSWORD, request)
        else:
            self._propose(call, OperationKind.AUTH_USER_CHANGE_PASSWORD, raw)

    def _propose_hashed(
        self,
        call: UnaryCall,
        kind: OperationKind,
        request: "rpc_pb2.AuthUserAddRequest | rpc_pb2.AuthUserChangePasswordRequest",
    ) -> None:
        """Propose `request` with a hash in place of its password."""
        password = request.password
        request.ClearField("password")

        def done(result: bytes | BaseException) -> None:
            if isinstance(result, PasswordTooLong):
                fail_call(call, PasswordRefused(str(result)))
            elif isinstance(result, BaseException):
                raise result
            else:
                request.hashedPassword = encode_hash(result)
                try:
                    self._propose(call, kind, request.SerializeToString())
                except RpcError as refusal:
                    fail_call(call, refusal)

        self._off_loop(call, partial(hashed, password, cost=self._bcrypt_cost), done)

    def _propose(self, call: UnaryCall, kind: OperationKind, payload: bytes) -> None:
        self._access.check_size(call, payload)
        self._access.propose(call, kind, payload, partial(self._finish, call))

    def _finish(self, call: UnaryCall, outcome: Outcome) -> None:
        if isinstance(outcome, Reply):
            header = self._headers.field(outcome.revision, self._member.consensus.term)
            call.reply(header + outcome.body)
        else:
            fail_call(call, outcome)

    # --- tokens

    def _authenticate(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.AuthenticateRequest, raw)

        def confirmed(error: RpcError | None) -> None:
            if error is not None:
                fail_call(call, error)
                return
            try:
                self._check_password(call, request.name, request.password)
            except RpcError as refusal:
                self._access.refusals.login(call.origin, request.name, refusal)
                fail_call(call, refusal)

        self._member.read(confirmed)

    def _check_password(self, call: UnaryCall, name: str, password: str) -> None:
        store = self._access.store
        stored = store.password_hash(name)
        checked = Identity(name, store.revision)
        prefix = self._tokens.draw_prefix()
        is_proven = self._proven.has(password, stored)
        if is_proven and prefix:
            self._assign(call, checked, password, prefix)
            return

        def verify() -> str | None:
            if not is_proven and not matches(password, stored):
                return None
            return "" if prefix else self._tokens.signed(checked, stored)

        def done(token: str | BaseException | None) -> None:
            if not call.is_open:
                return
            if token is None:
                self._access.refusals.login(call.origin, name, AuthenticationFailed())
                fail_call(call, AuthenticationFailed())
            elif isinstance(token, RpcError):
                fail_call(call, token)
            elif isinstance(token, BaseException):
                raise token
            else:
                self._proven.add(password, stored)
                if prefix:
                    self._assign(call, checked, password, prefix)
                else:
                    self._finish_login(call, checked, password, self._signed_reply(token))

        self._off_loop(call, verify, done)

    def _signed_reply(self, token: str) -> Reply:
        return Reply(self._revision, bytes_field(_TOKEN_FIELD, token.encode()))

    def _assign(self, call: UnaryCall, checked: Identity, password: str, prefix: str) -> None:
        user, revision = checked
        if self._can_hash_tokens():
            token = raft_pb2.HashedToken(
                user=user, digest=digest_of(prefix), auth_revision=revision
            )
            request = raft_pb2.AssignToken(hashed=token)
        else:
            request = raft_pb2.AssignToken(user=user, prefix=prefix, auth_revision=revision)

        def assigned(outcome: Outcome) -> None:
            if isinstance(outcome, Reply):
                token = b"%b.%b" % (prefix.encode(), outcome.body)
                outcome = Reply(outcome.revision, bytes_field(_TOKEN_FIELD, token))
            self._finish_login(call, checked, password, outcome)

        self._member.propose(OperationKind.AUTH_ASSIGN_TOKEN, request.SerializeToString(), assigned)

    def _can_hash_tokens(self) -> bool:
        """Whether no member is known to run a release that needs the token itself.

        One that is downgraded, or has not started yet, misses the tokens that are assigned until it
        has published its attributes. Its clients log in again, as after any restart.
        """
        published = self._member.keyspace.tables.attributes
        return all(
            member not in published or published[member].knows_hashed_tokens
            for member in self._member.cluster.applied.members
        )

    def _finish_login(
        self, call: UnaryCall, checked: Identity, password: str, outcome: Outcome
    ) -> None:
        """Respond, or verify the password again if users or roles changed in the meantime."""
        is_stale = isinstance(outcome, Reply) and self._access.store.revision != checked.revision
        if not is_stale and not isinstance(outcome, AuthRevisionOld):
            self._finish(call, outcome)
            return
        try:
            self._check_password(call, checked.name, password)
        except RpcError as refusal:
            fail_call(call, refusal)

    def _off_loop(
        self,
        call: UnaryCall,
        work: Callable[[], _Result],
        done: Callable[[_Result | BaseException], None],
    ) -> None:
        """Run `work` on the password thread, then `done`; an error in `done` fails the call.

        Raises:
            TooManyRequests: the thread's queue is full.
        """
        worker, requester = self._worker, self._access.requester(call)
        # The second half of the queue is for those who have nothing in it.
        queued_max = PASSWORDS_PENDING_MAX * (1 if worker.has_waiting(requester) else 2)
        if worker.pending >= queued_max:
            raise TooManyRequests

        def finished(result: _Result | BaseException) -> None:
            run_step(partial(done, result), partial(fail_call, call))

        worker.submit(requester, work, finished)

    # --- reads

    @property
    def _revision(self) -> int:
        return self._member.keyspace.revision

    def _reader(
        self, request: type[_Request], build: Callable[[Identity, _Request], Message]
    ) -> Callable[[UnaryCall, bytes], None]:
        """Return the handler of a read, which calls `build` after a ReadIndex round."""

        def handle(call: UnaryCall, raw: bytes) -> None:
            self._member.read(partial(confirmed, call, decoded(request, raw)))

        def confirmed(call: UnaryCall, parsed: _Request, error: RpcError | None) -> None:
            try:
                if error is not None:
                    raise error
                identity = self._access.identity(call) if self._access.is_on else _NO_IDENTITY
                body = build(identity, parsed)
            except RpcError as refusal:
                fail_call(call, refusal)
                return
            header = self._headers.field(self._revision, self._member.consensus.term)
            call.reply(header + body.SerializeToString())

        return handle

    def _status(self, _: Identity, __: rpc_pb2.AuthStatusRequest) -> rpc_pb2.AuthStatusResponse:
        """Requires no permission: a client that cannot log in must be able to find out why."""
        store = self._access.store
        return rpc_pb2.AuthStatusResponse(enabled=store.is_enabled, authRevision=store.revision)

    def _user_get(
        self, caller: Identity, request: rpc_pb2.AuthUserGetRequest
    ) -> rpc_pb2.AuthUserGetResponse:
        store = self._access.store
        if request.name != caller.name:
            store.check_root(caller)
        return rpc_pb2.AuthUserGetResponse(roles=store.roles_of(request.name))

    def _user_list(
        self, caller: Identity, _: rpc_pb2.AuthUserListRequest
    ) -> rpc_pb2.AuthUserListResponse:
        self._access.store.check_root(caller)
        return rpc_pb2.AuthUserListResponse(users=self._access.store.users())

    def _role_get(
        self, caller: Identity, request: rpc_pb2.AuthRoleGetRequest
    ) -> rpc_pb2.AuthRoleGetResponse:
        store = self._access.store
        if not store.has_role(caller.name, request.role):
            store.check_root(caller)
        return rpc_pb2.AuthRoleGetResponse(perm=store.permissions_of(request.role))

    def _role_list(
        self, caller: Identity, _: rpc_pb2.AuthRoleListRequest
    ) -> rpc_pb2.AuthRoleListResponse:
        self._access.store.check_root(caller)
        return rpc_pb2.AuthRoleListResponse(roles=self._access.store.roles())


_NO_IDENTITY = Identity("", 0)
"""The identity used for reads while authentication is disabled."""
