"""What the users of a cluster may do, in a form that can be compared with another cluster."""

from collections.abc import Iterable, Mapping
from itertools import islice
from typing import NamedTuple

from kvstore.auth.identity import ROOT_ROLE
from kvstore.client import AsyncClient, admin_calls
from kvstore.migration.destination import together
from kvstore.wire.pb import auth_pb2

Grants = dict[tuple[bytes, bytes], "auth_pb2.Permission.Type.ValueType"]
"""The access to each range, by its key and range end."""
_Permission = auth_pb2.Permission
_CONCURRENT_READS = 64


class Rights(NamedTuple):
    """All that decides what each user may do."""

    users: Mapping[str, frozenset[str]]
    """The roles of each."""
    roles: Mapping[str, Grants]

    def difference(self, other: "Rights") -> str:
        """Name a user or role that is not the same in both; "" if there is none."""
        for name in sorted({*self.users, *other.users}):
            if self.users.get(name) != other.users.get(name):
                return f'the user "{name}"'
        for name in sorted({*self.roles, *other.roles}):
            if self.roles.get(name) != other.roles.get(name):
                return f'the role "{name}"'
        return ""


def effective_grants(permissions: Iterable[auth_pb2.Permission]) -> Grants:
    """Merge the permissions on each range: etcd can keep several, and allows their union."""
    grants: Grants = {}
    for permission in permissions:
        keys, access = (permission.key, permission.range_end), permission.permType
        if access in {_Permission.READ, _Permission.WRITE, _Permission.READWRITE}:
            grants[keys] = access if grants.get(keys, access) == access else _Permission.READWRITE
    return grants


async def grants_of(client: AsyncClient, role: str) -> Grants:
    """Read the permissions of a role, with keys and range ends exactly as they are stored."""
    if role == ROOT_ROLE:
        return {}  # its permissions have no effect
    return effective_grants((await client.exchange(admin_calls.role_get(role))).perm)


async def rights_of(client: AsyncClient) -> Rights:
    """Read all users and roles. They are consistent only if the auth revision stays the same.

    Raises:
        UserNotFound, RoleNotFound: one was deleted meanwhile.
    """
    users: dict[str, frozenset[str]] = {}
    roles: dict[str, Grants] = {}
    names = iter(await client.user_list())
    while batch := [*islice(names, _CONCURRENT_READS)]:
        fetched = await together(map(client.user_get, batch))
        users |= {user.name: frozenset(user.roles) for user in fetched}
    names = iter(await client.role_list())
    while batch := [*islice(names, _CONCURRENT_READS)]:
        grants = await together(grants_of(client, name) for name in batch)
        roles.update(zip(batch, grants, strict=True))
    return Rights(users, roles)
