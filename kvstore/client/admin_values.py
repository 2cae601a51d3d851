"""Result types of the administrative methods. All are immutable."""

from dataclasses import dataclass
from typing import Literal

from kvstore.base.key_range import KeyRange
from kvstore.client.values import ClusterMember, Header

Access = Literal["read", "write", "readwrite"]


@dataclass(frozen=True, slots=True)
class Membership:
    """The members of the cluster after a change."""

    header: Header
    members: tuple[ClusterMember, ...]
    added: ClusterMember | None = None
    """The new member, after `member_add`."""


@dataclass(frozen=True, slots=True)
class AuthStatus:
    """Whether authentication is enabled. `revision` counts the changes to users and roles."""

    is_enabled: bool
    revision: int


@dataclass(frozen=True, slots=True)
class Permission:
    """A role's access to one key or to a range of keys."""

    keys: bytes | KeyRange
    access: Access


@dataclass(frozen=True, slots=True)
class Role:
    """A role and its permissions. The role `root` needs none: it may do everything."""

    name: str
    permissions: tuple[Permission, ...]


@dataclass(frozen=True, slots=True)
class User:
    """A user and the names of its roles."""

    name: str
    roles: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RateLimit:
    """What a user may use of each member. A rate of 0 is unlimited."""

    user: str
    requests_per_s: int
    bytes_per_s: int


@dataclass(frozen=True, slots=True)
class UserCap:
    """The most leases and watchers that a user may have, and those in use. 0 is no maximum."""

    user: str
    leases_max: int
    watchers_max: int
    leases: int
    watchers: int
    """On the member that responded."""


@dataclass(frozen=True, slots=True)
class PrefixCap:
    """The most live keys and bytes that a prefix may have, and those in use. 0 is no maximum."""

    prefix: bytes
    keys_max: int
    bytes_max: int
    keys: int
    size_bytes: int
    is_counting: bool
    """Whether the prefix is still being counted, so that it may hold more."""
