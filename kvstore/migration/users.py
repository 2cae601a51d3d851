"""Copies changes of users and roles to the standby, and verifies the result.

etcd's API does not return password hashes, so after a change they are read from a new snapshot.
"""

import asyncio
import secrets
import tempfile
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

from kvstore.auth.identity import ROOT_ROLE
from kvstore.base.errors import RoleNotFound, UserNotFound
from kvstore.client import AsyncClient, AuthStatus, admin_calls
from kvstore.migration.destination import START_OVER, Destination, MigrationFailed, together
from kvstore.migration.rights import effective_grants, grants_of, rights_of
from kvstore.server.restore.auth_reader import auth_of
from kvstore.wire.pb import auth_pb2, rpc_pb2

_SCRATCH_ROLE_PREFIX = "kvstore-migrate-"
_CONCURRENT_CHANGES = 128


class UserCopier:
    """Makes the standby's users, roles and auth state equal to the source's."""

    def __init__(self, source: AsyncClient, destination: Destination) -> None:
        self._source = source
        self._destination = destination
        self.copied: AuthStatus | None = None
        """The source's status when the two were last equal."""
        self._verified: tuple[AuthStatus, AuthStatus] | None = None
        """The status of the source and of the standby when they were last compared."""
        self._credentials: dict[str, tuple[bytes, bool]] = {}
        """The hash and `no_password` of each user that this command has copied."""

    async def is_current(self) -> bool:
        """Whether the source is unchanged since the last copy."""
        return await self._source.auth_status() == self.copied

    async def is_verified(self) -> bool:
        """Whether both clusters are unchanged since `verify` found them equal."""
        return await self._statuses() == self._verified

    async def verify(self) -> str:
        """Compare what both clusters report, and return what was found equal.

        Return "" if the source has changed since the last copy.

        Raises:
            MigrationFailed: they differ.
        """
        wanted, held = statuses = await self._statuses()
        try:
            original, copy = await together(map(rights_of, (self._source, self._destination)))
        except (UserNotFound, RoleNotFound):
            if await self._statuses() == statuses:
                raise
            return ""
        if wanted != self.copied or await self._statuses() != statuses:
            return ""
        if held.is_enabled != wanted.is_enabled or held.revision < wanted.revision:
            difference = f"the auth status ({wanted} and {held})"
        else:
            difference = original.difference(copy)
        if difference:
            raise MigrationFailed(
                f"{difference} differs between the source and the standby. Run the command again,"
                f" which copies users and roles anew. If it still fails: {START_OVER}"
            )
        self._verified = statuses
        return (
            f"{len(original.users)} users and {len(original.roles)} roles, at the source's auth"
            f" revision {wanted.revision}"
        )

    async def copy(self) -> None:
        """Apply the differences. After an interruption, it can be called again."""
        destination = self._destination
        status, users, roles = await self._download()
        if not status.is_enabled:
            await destination.auth_disable()
        # First, so that the standby never has a changed password and accepts an older token.
        await self._raise_revision(status.revision)
        held_roles, held_users = await destination.role_list(), await destination.user_list()
        for name, role in roles.items():
            if name not in held_roles:
                await destination.role_add(name)
            if name != ROOT_ROLE:  # its permissions have no effect
                await self._copy_permissions(name, role)
        for name, user in users.items():
            await self._copy_user(name, user, exists=name in held_users)
        for name in sorted(set(held_users) - users.keys()):
            await destination.user_delete(name)
        for name in sorted(set(held_roles) - roles.keys()):
            await destination.role_delete(name)
        if status.is_enabled:
            await destination.auth_enable()
        self.copied = status

    async def _statuses(self) -> tuple[AuthStatus, AuthStatus]:
        source, standby = await together(
            [self._source.auth_status(), self._destination.auth_status()]
        )
        return source, standby

    async def _download(
        self,
    ) -> tuple[AuthStatus, dict[str, auth_pb2.User], dict[str, auth_pb2.Role]]:
        status = await self._source.auth_status()
        if not (await self._source.user_list() or await self._source.role_list()):
            return status, {}, {}
        with tempfile.NamedTemporaryFile(prefix="kvstore-migrate-") as file:
            async for blob, _ in self._source.snapshot():
                file.write(blob)
            file.flush()
            store = await asyncio.to_thread(auth_of, Path(file.name))
        users, roles = store.records()
        # The snapshot's own status, because the member that sent it may lag behind.
        return (
            AuthStatus(store.is_enabled, store.revision),
            {user.name.decode(): user for user in users},
            {role.name.decode(): role for role in roles},
        )

    async def _raise_revision(self, revision: int) -> None:
        """Reach an auth revision: a JWT is valid until the revision has passed the token's.

        Only a change raises it, so this changes a role that nobody has. If that is left behind,
        the next copy deletes it.
        """
        destination, role = self._destination, _SCRATCH_ROLE_PREFIX + secrets.token_hex(8)
        missing = revision - (await destination.auth_status()).revision
        if missing <= 0:
            return
        await destination.role_add(role)
        for left in range(missing - 2, 0, -_CONCURRENT_CHANGES):  # adding and deleting count, too
            await together(
                destination.exchange(admin_calls.role_grant_permission(role, role, "read"))
                for _ in range(min(left, _CONCURRENT_CHANGES))
            )
        await destination.role_delete(role)

    async def _copy_permissions(self, name: str, role: auth_pb2.Role) -> None:
        # The requests are built here, so that keys and range ends stay exactly as they are stored.
        send = self._destination.exchange
        held, wanted = (
            await grants_of(self._destination, name),
            effective_grants(role.keyPermission),
        )
        for key, range_end in sorted(held.keys() - wanted.keys()):
            revoke = rpc_pb2.AuthRoleRevokePermissionRequest(
                role=name, key=key, range_end=range_end
            )
            await send(replace(admin_calls.role_revoke_permission(name, ""), request=revoke))
        for (key, range_end), access in sorted(wanted.items() - held.items()):
            permission = auth_pb2.Permission(permType=access, key=key, range_end=range_end)
            grant = rpc_pb2.AuthRoleGrantPermissionRequest(name=name, perm=permission)
            await send(replace(admin_calls.role_grant_permission(name, "", "read"), request=grant))

    async def _copy_user(self, name: str, user: auth_pb2.User, *, exists: bool) -> None:
        destination, credentials = self._destination, (user.password, user.options.no_password)
        is_changed = not exists or self._credentials.get(name) != credentials
        held = (await destination.user_get(name)).roles if exists else ()
        if exists and is_changed and ROOT_ROLE not in held:
            await destination.user_delete(name)  # `no_password` can be neither read nor changed
            exists, held = False, ()
        if not exists:
            await destination.user_add(
                name, None if user.options.no_password else secrets.token_hex()
            )
        for role in sorted(set(user.roles) - set(held)):
            await destination.user_grant_role(name, role)
        for role in sorted(set(held) - set(user.roles)):
            await destination.user_revoke_role(name, role)
        if is_changed:
            call = admin_calls.user_change_password(name, "")
            request = rpc_pb2.AuthUserChangePasswordRequest(
                name=name, hashedPassword=b64encode(user.password).decode()
            )
            await destination.exchange(replace(call, request=request))
            self._credentials[name] = credentials
