"""The users, roles and permissions of a cluster, stored in the tree AUTH.

    "u" name      -> authpb.User       "U" SHA-256(name) if the name is too long for a tree key
    "r" name      -> authpb.Role       "R" SHA-256(name)
    "l" user      -> kvstorepb.RateLimit, from cluster version 4 on     "L" SHA-256(user)
    "=enabled"    -> one byte, 1 if authentication is on
    "=revision"   -> the auth revision (u64, big endian)

The in-memory copy always equals the tree as the apply transaction sees it.
"""

from collections.abc import Iterable
from hashlib import sha256
from struct import Struct

from kvstore.auth.identity import ROOT_ROLE, ROOT_USER, Identity
from kvstore.auth.passwords import stamp_of
from kvstore.auth.permissions import Access, UserPermissions, is_valid_range
from kvstore.auth.simple_tokens import SimpleTokens
from kvstore.backend.backend import KEY_BYTES_MAX, Reader, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.errors import (
    AuthenticationFailed,
    AuthNotEnabled,
    AuthRevisionOld,
    InvalidAuthManagement,
    NoPasswordUser,
    PermissionDenied,
    PermissionNotGiven,
    PermissionNotGranted,
    RoleExists,
    RoleNameEmpty,
    RoleNotFound,
    RoleNotGranted,
    RootNotLimited,
    RootRoleMissing,
    RootUserMissing,
    UserExists,
    UserNameEmpty,
    UserNotFound,
)
from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange
from kvstore.wire.pb import auth_pb2, rate_limits_pb2

_USER, _LONG_USER = b"u", b"U"
_ROLE, _LONG_ROLE = b"r", b"R"
_LIMIT, _LONG_LIMIT = b"l", b"L"
_ENABLED = b"=enabled"
_REVISION = b"=revision"
_REVISION_STRUCT = Struct(">Q")
_WHOLE_KEYSPACE = auth_pb2.Permission(
    permType=auth_pb2.Permission.READWRITE, key=b"", range_end=ALL_KEYS_FROM
)


class AuthStore:
    """The users and roles, and their permissions.

    Methods that change them take the apply transaction, and raise before they write anything.
    """

    def __init__(self) -> None:
        self.is_enabled = False
        """Whether authentication is on."""
        self.revision = 1
        self.tokens = SimpleTokens()
        self.rate_limits: dict[str, rate_limits_pb2.RateLimit] = {}
        """By user. Each has at least one rate."""
        self._users: dict[str, auth_pb2.User] = {}
        self._roles: dict[str, auth_pb2.Role] = {}
        self._permissions: dict[str, UserPermissions | None] = {}
        """Each user's `restrictions`, looked up on first use after a change."""
        self._merged: dict[frozenset[str], UserPermissions] = {}
        """The same objects by their roles. Each lasts until one of these roles changes."""
        self._stamps: dict[str, str] = {}

    @classmethod
    def load(cls, stored: Reader) -> "AuthStore":
        """Load the stored users and roles. Tokens are not stored, so there are none."""
        store = cls()
        for address, value in stored.scan(Tree.AUTH):
            if address == _ENABLED:
                store.is_enabled = value == b"\x01"
            elif address == _REVISION:
                (store.revision,) = _REVISION_STRUCT.unpack(value)
            elif address[:1] in (_USER, _LONG_USER):
                user = auth_pb2.User.FromString(value)
                store._users[user.name.decode()] = user
            elif address[:1] in (_LIMIT, _LONG_LIMIT):
                limit = rate_limits_pb2.RateLimit.FromString(value)
                store.rate_limits[limit.user] = limit
            else:
                role = auth_pb2.Role.FromString(value)
                store._roles[role.name.decode()] = role
        return store

    # --- queries

    def check_root(self, identity: Identity) -> None:
        """Raise unless the caller has the root role.

        Raises:
            UserNameEmpty, UserNotFound, PermissionDenied: in this order.
        """
        if not self.is_enabled:
            return
        if not identity.name:
            raise UserNameEmpty
        if identity.name not in self._users:
            raise UserNotFound
        if not self.has_role(identity.name, ROOT_ROLE):
            raise PermissionDenied

    def is_root(self, identity: Identity) -> bool:
        """Whether `identity` has the root role; always True while authentication is off."""
        return not self.is_enabled or self.has_role(identity.name, ROOT_ROLE)

    def check(self, identity: Identity, access: Access, keys: KeyRange) -> None:
        """Raise unless the caller has `access` to all of `keys`.

        Raises:
            UserNameEmpty, AuthRevisionOld, PermissionDenied: in this order.
        """
        granted = self.restrictions(identity)
        if granted is not None and not granted.allow(access, keys):
            raise PermissionDenied

    def restrictions(self, identity: Identity) -> UserPermissions | None:
        """Return the permissions that the caller is limited to; None if it may use every key.

        Raises:
            UserNameEmpty, AuthRevisionOld, PermissionDenied: it may use no key; in this order.
        """
        if not self.is_enabled:
            return None
        if identity.revision == 0:
            raise UserNameEmpty
        if identity.revision < self.revision:
            raise AuthRevisionOld
        name = identity.name
        if name not in self._permissions:
            self._permissions[name] = self._restrictions_of(name)
        return self._permissions[name]

    def has_user(self, name: str) -> bool:
        """Whether the user exists."""
        return name in self._users

    def has_role(self, user: str, role: str) -> bool:
        """Whether the user exists and has this role."""
        account = self._users.get(user)
        return account is not None and role in account.roles

    def users(self) -> list[str]:
        """Return the names of all users, sorted bytewise."""
        return sorted(self._users, key=str.encode)

    def roles(self) -> list[str]:
        """Return the names of all roles, sorted bytewise."""
        return sorted(self._roles, key=str.encode)

    def roles_of(self, user: str) -> list[str]:
        """Return the roles of a user, sorted.

        Raises:
            UserNotFound: the user does not exist.
        """
        return list(self._user(user).roles)

    def permissions_of(self, role: str) -> list[auth_pb2.Permission]:
        """Return the permissions of a role; the root role has the whole keyspace.

        Raises:
            RoleNotFound: the role does not exist.
        """
        record = self._role(role)
        return [_WHOLE_KEYSPACE] if role == ROOT_ROLE else list(record.keyPermission)

    def password_hash(self, user: str) -> bytes:
        """Return the hash of a user's password.

        Raises:
            AuthNotEnabled, AuthenticationFailed, NoPasswordUser: in this order.
        """
        if not self.is_enabled:
            raise AuthNotEnabled
        account = self._users.get(user)
        if account is None:
            raise AuthenticationFailed
        if account.options.no_password:
            raise NoPasswordUser
        return account.password

    def password_stamp(self, user: str) -> str | None:
        """Return the stamp of a user's current password; None if there is no such user."""
        stamp = self._stamps.get(user)
        if stamp is None and user in self._users:
            stamp = self._stamps[user] = stamp_of(self._users[user].password)
        return stamp

    def rate_limit_in_force(self, user: str) -> rate_limits_pb2.RateLimit | None:
        """Return a user's limit, unless authentication is off or the user has the root role."""
        limit = self.rate_limits.get(user)
        if limit is None or not self.is_enabled or self.has_role(user, ROOT_ROLE):
            return None
        return limit

    def records(self) -> tuple[list[auth_pb2.User], list[auth_pb2.Role]]:
        """Return the users and the roles as `adopt` takes them, sorted by name."""
        users = [self._users[name] for name in self.users()]
        return users, [self._roles[name] for name in self.roles()]

    # --- changes: called by apply, identically on every member

    def enable(self, txn: WriteTxn) -> None:
        """Turn authentication on; do nothing if it is already on.

        Raises:
            RootUserMissing, RootRoleMissing: the cluster would have no administrator.
        """
        if self.is_enabled:
            return
        if ROOT_USER not in self._users:
            raise RootUserMissing
        if not self.has_role(ROOT_USER, ROOT_ROLE):
            raise RootRoleMissing
        self.is_enabled = True
        txn.put(Tree.AUTH, _ENABLED, b"\x01")

    def disable(self, txn: WriteTxn) -> None:
        """Turn authentication off, and invalidate all tokens."""
        if not self.is_enabled:
            return
        self.is_enabled = False
        txn.put(Tree.AUTH, _ENABLED, b"\x00")
        self._changed(txn)
        self.tokens.clear()

    def adopt(
        self,
        txn: WriteTxn,
        users: Iterable[auth_pb2.User],
        roles: Iterable[auth_pb2.Role],
        *,
        revision: int,
        is_enabled: bool,
    ) -> None:
        """Import the users and roles of another cluster into this store, which must be empty.

        Raises:
            UnicodeDecodeError: a name is not UTF-8.
        """
        assert not self._users
        assert not self._roles
        for role in roles:
            self._put_role(txn, role.name.decode(), role.keyPermission)
        for user in users:
            self._put_user(txn, user.name.decode(), user)
        self.revision = revision - 1
        self._changed(txn)
        if is_enabled:
            self.enable(txn)

    def assign_token(self, user: str, digest: bytes, index: int, *, checked_revision: int) -> None:
        """Assign a simple token to `user`, whose password was verified at `checked_revision`.

        Raises:
            AuthNotEnabled, AuthenticationFailed: the verification is no longer valid.
            AuthRevisionOld: users or roles have changed since; verify the password again.
        """
        self.password_hash(user)
        if checked_revision != self.revision:
            raise AuthRevisionOld
        self.tokens.assign(digest, index, user)

    def add_user(
        self, txn: WriteTxn, name: str, password_hash: bytes, *, no_password: bool
    ) -> None:
        """Add a user without roles.

        Raises:
            UserNameEmpty, UserExists: in this order.
        """
        if not name:
            raise UserNameEmpty
        if name in self._users:
            raise UserExists
        options = auth_pb2.UserAddOptions(no_password=no_password)
        user = auth_pb2.User(name=name.encode(), password=password_hash, options=options)
        self._put_user(txn, name, user)
        self._changed(txn)

    def delete_user(self, txn: WriteTxn, name: str) -> None:
        """Delete a user with its rate limit, and invalidate the user's tokens.

        Raises:
            InvalidAuthManagement, UserNotFound: in this order.
        """
        if self.is_enabled and name == ROOT_USER:
            raise InvalidAuthManagement
        self._user(name)
        del self._users[name]
        self._stamps.pop(name, None)
        txn.delete(Tree.AUTH, _address(_USER, _LONG_USER, name))
        self._remove_rate_limit(txn, name)
        self.tokens.invalidate(name)
        self._changed(txn)

    def change_password(self, txn: WriteTxn, name: str, password_hash: bytes) -> None:
        """Change a user's password, and invalidate the user's tokens.

        Raises:
            UserNotFound: the user does not exist.
        """
        user = auth_pb2.User()
        user.CopyFrom(self._user(name))
        user.password = b"" if user.options.no_password else password_hash
        self._put_user(txn, name, user)
        self.tokens.invalidate(name)
        self._changed(txn)

    def grant_role(self, txn: WriteTxn, user: str, role: str) -> None:
        """Grant a role to a user; do nothing if the user already has it.

        Raises:
            UserNotFound, RoleNotFound: in this order.
        """
        account = self._user(user)
        if role != ROOT_ROLE:
            self._role(role)
        if role in account.roles:
            return
        self._put_roles(txn, user, [*account.roles, role])
        self._changed(txn)

    def revoke_role(self, txn: WriteTxn, user: str, role: str) -> None:
        """Revoke a role from a user.

        Raises:
            InvalidAuthManagement, UserNotFound, RoleNotGranted: in this order.
        """
        if self.is_enabled and user == ROOT_USER and role == ROOT_ROLE:
            raise InvalidAuthManagement
        account = self._user(user)
        if role not in account.roles:
            raise RoleNotGranted
        self._put_roles(txn, user, [other for other in account.roles if other != role])
        self._changed(txn)

    def add_role(self, txn: WriteTxn, name: str) -> None:
        """Add a role without permissions.

        Raises:
            RoleNameEmpty, RoleExists: in this order.
        """
        if not name:
            raise RoleNameEmpty
        if name in self._roles:
            raise RoleExists
        self._put_role(txn, name, ())
        self._changed(txn)

    def delete_role(self, txn: WriteTxn, name: str) -> None:
        """Delete a role, and revoke it from every user who has it.

        Raises:
            InvalidAuthManagement, RoleNotFound: in this order.
        """
        if self.is_enabled and name == ROOT_ROLE:
            raise InvalidAuthManagement
        self._role(name)
        del self._roles[name]
        self._forget_merged(name)
        txn.delete(Tree.AUTH, _address(_ROLE, _LONG_ROLE, name))
        for user in [user for user in self._users if self.has_role(user, name)]:
            rest = [role for role in self._users[user].roles if role != name]
            self._put_roles(txn, user, rest)
        self._changed(txn)

    def grant_permission(
        self, txn: WriteTxn, role: str, permission: auth_pb2.Permission | None
    ) -> None:
        """Grant a permission to a role, replacing any permission on the same range.

        Raises:
            PermissionNotGiven, InvalidAuthManagement, RoleNotFound: in this order.
        """
        if permission is None:
            raise PermissionNotGiven
        if not is_valid_range(permission.key, permission.range_end):
            raise InvalidAuthManagement
        record = self._role(role)
        others = [other for other in record.keyPermission if not _is_same_range(other, permission)]
        self._put_role(txn, role, sorted([*others, permission], key=_permission_order))
        self._changed(txn)

    def revoke_permission(self, txn: WriteTxn, role: str, key: bytes, range_end: bytes) -> None:
        """Revoke the role's permission on exactly this range.

        Raises:
            RoleNotFound, PermissionNotGranted: in this order.
        """
        record = self._role(role)
        revoked = auth_pb2.Permission(key=key, range_end=range_end)
        rest = [other for other in record.keyPermission if not _is_same_range(other, revoked)]
        if len(rest) == len(record.keyPermission):
            raise PermissionNotGranted
        self._put_role(txn, role, rest)
        self._changed(txn)

    def set_rate_limit(self, txn: WriteTxn, limit: rate_limits_pb2.RateLimit) -> None:
        """Replace a user's limit, or remove it if `limit` has no rates.

        The auth revision stays, because a new one would make every holder of a JWT log in again.

        Raises:
            UserNotFound, RootNotLimited: in this order.
        """
        self._user(limit.user)
        if not limit.requests_per_second and not limit.bytes_per_second:
            self._remove_rate_limit(txn, limit.user)
            return
        if self.has_role(limit.user, ROOT_ROLE):
            raise RootNotLimited
        limit.DiscardUnknownFields()
        self.rate_limits[limit.user] = limit
        address = _address(_LIMIT, _LONG_LIMIT, limit.user)
        txn.put(Tree.AUTH, address, limit.SerializeToString(deterministic=True))

    # --- internals

    def _remove_rate_limit(self, txn: WriteTxn, user: str) -> None:
        if self.rate_limits.pop(user, None) is not None:
            txn.delete(Tree.AUTH, _address(_LIMIT, _LONG_LIMIT, user))

    def _user(self, name: str) -> auth_pb2.User:
        user = self._users.get(name)
        if user is None:
            raise UserNotFound
        return user

    def _role(self, name: str) -> auth_pb2.Role:
        role = self._roles.get(name)
        if role is None:
            raise RoleNotFound
        return role

    def _restrictions_of(self, user: str) -> UserPermissions | None:
        if user not in self._users:
            raise PermissionDenied
        if self.has_role(user, ROOT_ROLE):
            return None
        names = frozenset(self._users[user].roles)
        if names not in self._merged:
            roles = [self._roles[name] for name in sorted(names) if name in self._roles]
            permissions = [granted for role in roles for granted in role.keyPermission]
            self._merged[names] = UserPermissions(permissions)
        return self._merged[names]

    def _forget_merged(self, role: str) -> None:
        self._merged = {roles: self._merged[roles] for roles in self._merged if role not in roles}

    def _put_roles(self, txn: WriteTxn, name: str, roles: Iterable[str]) -> None:
        user = auth_pb2.User()
        user.CopyFrom(self._users[name])
        user.roles[:] = sorted(roles, key=str.encode)
        self._put_user(txn, name, user)

    def _put_user(self, txn: WriteTxn, name: str, user: auth_pb2.User) -> None:
        self._users[name] = user
        self._stamps.pop(name, None)
        address = _address(_USER, _LONG_USER, name)
        txn.put(Tree.AUTH, address, user.SerializeToString(deterministic=True))

    def _put_role(
        self, txn: WriteTxn, name: str, permissions: Iterable[auth_pb2.Permission]
    ) -> None:
        role = auth_pb2.Role(name=name.encode(), keyPermission=permissions)
        self._roles[name] = role
        self._forget_merged(name)
        address = _address(_ROLE, _LONG_ROLE, name)
        txn.put(Tree.AUTH, address, role.SerializeToString(deterministic=True))

    def _changed(self, txn: WriteTxn) -> None:
        self.revision += 1
        self._permissions.clear()
        if len(self._merged) > 2 * len(self._users):
            held = {frozenset(user.roles) for user in self._users.values()}
            self._merged = {roles: self._merged[roles] for roles in self._merged if roles in held}
        txn.put(Tree.AUTH, _REVISION, _REVISION_STRUCT.pack(self.revision))


def _address(short: bytes, long: bytes, name: str) -> bytes:
    encoded = name.encode()
    if len(encoded) < KEY_BYTES_MAX:
        return short + encoded
    return long + sha256(encoded).digest()


def _is_same_range(grant: auth_pb2.Permission, other: auth_pb2.Permission) -> bool:
    return grant.key == other.key and grant.range_end == other.range_end


def _permission_order(permission: auth_pb2.Permission) -> tuple[bytes, bytes]:
    return permission.key, permission.range_end
