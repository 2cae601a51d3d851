"""Applies changes to users and roles (rpc.proto Auth), limits and caps in the apply transaction.

Passwords and tokens are hashed before they are proposed (docs/internals/security.md).
"""

from collections.abc import Callable

from kvstore.apply.caps import Caps
from kvstore.apply.command import OperationKind
from kvstore.apply.reply import Reply
from kvstore.auth import AuthStore
from kvstore.auth.passwords import decode_hash
from kvstore.auth.simple_tokens import digest_of
from kvstore.backend.backend import WriteTxn
from kvstore.wire.pb import raft_pb2, rate_limits_pb2, rpc_pb2


class AuthOperations:
    """Applies auth operations to `store`; `current` returns (store revision, entry index)."""

    def __init__(
        self, txn: WriteTxn, store: AuthStore, caps: Caps, current: Callable[[], tuple[int, int]]
    ) -> None:
        self._txn = txn
        self._store = store
        self._caps = caps
        self._current = current

    def methods(self) -> dict[int, Callable[[bytes], Reply]]:
        """Return the handler for each kind of operation."""
        return {
            OperationKind.AUTH_ENABLE: self._enable,
            OperationKind.AUTH_DISABLE: self._disable,
            OperationKind.AUTH_ASSIGN_TOKEN: self._assign_token,
            OperationKind.AUTH_USER_ADD: self._add_user,
            OperationKind.AUTH_USER_DELETE: self._delete_user,
            OperationKind.AUTH_USER_CHANGE_PASSWORD: self._change_password,
            OperationKind.AUTH_USER_GRANT_ROLE: self._grant_role,
            OperationKind.AUTH_USER_REVOKE_ROLE: self._revoke_role,
            OperationKind.AUTH_ROLE_ADD: self._add_role,
            OperationKind.AUTH_ROLE_DELETE: self._delete_role,
            OperationKind.AUTH_ROLE_GRANT_PERMISSION: self._grant_permission,
            OperationKind.AUTH_ROLE_REVOKE_PERMISSION: self._revoke_permission,
            OperationKind.AUTH_RATE_LIMIT: self._set_rate_limit,
            OperationKind.CAP_SET: self._set_cap,
        }

    def _done(self) -> Reply:
        revision, _ = self._current()
        return Reply(revision, b"")

    def _enable(self, _: bytes) -> Reply:
        self._store.enable(self._txn)
        return self._done()

    def _disable(self, _: bytes) -> Reply:
        self._store.disable(self._txn)
        return self._done()

    def _assign_token(self, payload: bytes) -> Reply:
        """The reply's body is the index in decimal, with which the proposer completes the token."""
        request = raft_pb2.AssignToken.FromString(payload)
        token = request.hashed
        if not request.HasField("hashed"):
            token = raft_pb2.HashedToken(
                user=request.user,
                digest=digest_of(request.prefix),
                auth_revision=request.auth_revision,
            )
        revision, index = self._current()
        self._store.assign_token(
            token.user, token.digest, index, checked_revision=token.auth_revision
        )
        return Reply(revision, b"%d" % index)

    def _add_user(self, payload: bytes) -> Reply:
        request = rpc_pb2.AuthUserAddRequest.FromString(payload)
        password = decode_hash(request.hashedPassword)
        self._store.add_user(
            self._txn, request.name, password, no_password=request.options.no_password
        )
        return self._done()

    def _delete_user(self, payload: bytes) -> Reply:
        name = rpc_pb2.AuthUserDeleteRequest.FromString(payload).name
        self._store.delete_user(self._txn, name)
        self._caps.remove_user(self._txn, name)
        return self._done()

    def _change_password(self, payload: bytes) -> Reply:
        request = rpc_pb2.AuthUserChangePasswordRequest.FromString(payload)
        self._store.change_password(self._txn, request.name, decode_hash(request.hashedPassword))
        return self._done()

    def _grant_role(self, payload: bytes) -> Reply:
        request = rpc_pb2.AuthUserGrantRoleRequest.FromString(payload)
        self._store.grant_role(self._txn, request.user, request.role)
        return self._done()

    def _revoke_role(self, payload: bytes) -> Reply:
        request = rpc_pb2.AuthUserRevokeRoleRequest.FromString(payload)
        self._store.revoke_role(self._txn, request.name, request.role)
        return self._done()

    def _add_role(self, payload: bytes) -> Reply:
        self._store.add_role(self._txn, rpc_pb2.AuthRoleAddRequest.FromString(payload).name)
        return self._done()

    def _delete_role(self, payload: bytes) -> Reply:
        self._store.delete_role(self._txn, rpc_pb2.AuthRoleDeleteRequest.FromString(payload).role)
        return self._done()

    def _grant_permission(self, payload: bytes) -> Reply:
        request = rpc_pb2.AuthRoleGrantPermissionRequest.FromString(payload)
        permission = request.perm if request.HasField("perm") else None
        self._store.grant_permission(self._txn, request.name, permission)
        return self._done()

    def _revoke_permission(self, payload: bytes) -> Reply:
        request = rpc_pb2.AuthRoleRevokePermissionRequest.FromString(payload)
        self._store.revoke_permission(self._txn, request.role, request.key, request.range_end)
        return self._done()

    def _set_rate_limit(self, payload: bytes) -> Reply:
        self._store.set_rate_limit(self._txn, rate_limits_pb2.RateLimit.FromString(payload))
        return self._done()

    def _set_cap(self, payload: bytes) -> Reply:
        self._caps.replace(self._txn, rate_limits_pb2.Cap.FromString(payload))
        return self._done()
