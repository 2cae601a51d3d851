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
from kvstore.auth import AuthStore, Identity
from kvstore.auth.passwords import PasswordTooLong, VerifiedPasswords, encode_hash, hashed, matches
from kvstore.auth.simple_tokens import digest_of
from kvstore.base.errors import (
    AuthenticationFailed,
    AuthRevisionOld,
    PasswordRefused,
    RpcError,
    TooManyRequests,
)
from kvstore.member.fair_worker import FairWorker
from kvstore.member.interfaces import Worker
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Context, Service
from kvstore.rpc.steps import after_read, fail_call, resume_call, run_step
from kvstore.rpc.throttle.methods import Throttle
from kvstore.rpc.tokens import TokenProvider
from kvstore.wire.origin import Client
from kvstore.wire.pb import raft_pb2, rpc_pb2
from kvstore.wire.protobuf import bytes_field

PASSWORDS_PENDING_MAX = 100
"""How many passwords one connection may queue for the hashing thread: a few seconds of work."""
_TOKEN_FIELD = 2

_Result = TypeVar("_Result")


class AuthService(Service):
    """The handlers of `/etcdserverpb.Auth/*`."""

    def __init__(
        self, context: Context, tokens: TokenProvider, throttle: Throttle, worker: Worker, cost: int
    ) -> None:
        """`cost` is bcrypt's."""
        super().__init__(context)
        self._tokens = tokens
        self._throttle = throttle
        self._worker = FairWorker(worker)
        self._bcrypt_cost = cost
        self._proven = VerifiedPasswords()

    # --- changes; those without a password are proposed unchanged

    def on_user_add(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.AuthUserAddRequest, raw)
        if request.options.no_password:
            request.ClearField("password")
            request.ClearField("hashedPassword")
            self._propose(call, OperationKind.AUTH_USER_ADD, request.SerializeToString())
        else:
            self._propose_hashed(call, OperationKind.AUTH_USER_ADD, request)

    def on_user_change_password(self, call: UnaryCall, raw: bytes) -> None:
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
                self._propose(call, kind, request.SerializeToString())

        self._off_loop(call, partial(hashed, password, cost=self._bcrypt_cost), done)

    # --- tokens

    def on_authenticate(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.AuthenticateRequest, raw)

        def check() -> None:
            name, password = request.name, request.password
            call.origin.last_login = call.origin.anonymous
            try:
                stored = self._access.store.password_hash(name)
            except RpcError as refusal:
                self._access.refusals.login(call.origin, name, refusal)
                raise
            issue = partial(self._check_password, call, name, password)
            if self._proven.has(password, stored):
                call.origin.last_login = Client(name, call.origin.host)
                self._throttle.admit_login(name, call, issue)
            else:  # or anybody could use up a user's logins
                issue()

        after_read(self._member, call, self._queue.paid_by(call, check))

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
            elif isinstance(token, BaseException):
                raise token
            else:
                self._proven.add(password, stored)
                call.origin.last_login = Client(name, call.origin.host)
                if prefix:
                    self._assign(call, checked, password, prefix)
                else:
                    self._finish_login(call, checked, password, self._signed_reply(token))

        self._off_loop(call, verify, done)

    def _signed_reply(self, token: str) -> Reply:
        return Reply(self._member.keyspace.revision, bytes_field(_TOKEN_FIELD, token.encode()))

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

        self._member.propose_each(
            OperationKind.AUTH_ASSIGN_TOKEN,
            [request.SerializeToString()],
            lambda _, outcomes: assigned(outcomes[0]),
            payer=lambda _, seconds: call.charge(seconds[0]),
        )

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
        else:
            resume_call(call, partial(self._check_password, call, checked.name, password), None)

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

        clock, worked_s = self._member.clock.monotonic, 0.0

        def timed() -> _Result:
            nonlocal worked_s
            started, result = clock(), work()
            worked_s = clock() - started
            return result

        def finished(result: _Result | BaseException) -> None:
            call.charge(worked_s)
            run_step(partial(done, result), partial(fail_call, call))

        worker.submit(requester, timed, finished)

    # --- reads

    def _read(
        self,
        call: UnaryCall,
        build: Callable[[AuthStore], Message],
        is_own: Callable[[str], bool] = lambda _: False,
    ) -> None:
        """Respond after a ReadIndex round: to root, or to a user for whom `is_own` holds."""

        def reply() -> None:
            store = self._access.store
            if store.is_enabled and not is_own((caller := self._access.identity(call)).name):
                store.check_root(caller)
            self._reply(call, build(store))

        after_read(self._member, call, reply)

    def on_auth_status(self, call: UnaryCall, raw: bytes) -> None:
        """Requires no permission: a client that cannot log in must be able to find out why."""
        decoded(rpc_pb2.AuthStatusRequest, raw)

        def status(store: AuthStore) -> Message:
            return rpc_pb2.AuthStatusResponse(enabled=store.is_enabled, authRevision=store.revision)

        self._read(call, status, is_own=lambda _: True)

    def on_user_get(self, call: UnaryCall, raw: bytes) -> None:
        name = decoded(rpc_pb2.AuthUserGetRequest, raw).name
        self._read(
            call,
            lambda store: rpc_pb2.AuthUserGetResponse(roles=store.roles_of(name)),
            is_own=lambda user: user == name,
        )

    def on_user_list(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rpc_pb2.AuthUserListRequest, raw)
        self._read(call, lambda store: rpc_pb2.AuthUserListResponse(users=store.users()))

    def on_role_get(self, call: UnaryCall, raw: bytes) -> None:
        role = decoded(rpc_pb2.AuthRoleGetRequest, raw).role
        self._read(
            call,
            lambda store: rpc_pb2.AuthRoleGetResponse(perm=store.permissions_of(role)),
            is_own=lambda user: self._access.store.has_role(user, role),
        )

    def on_role_list(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rpc_pb2.AuthRoleListRequest, raw)
        self._read(call, lambda store: rpc_pb2.AuthRoleListResponse(roles=store.roles()))
