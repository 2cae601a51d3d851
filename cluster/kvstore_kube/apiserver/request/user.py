"""Users, well-known groups, and the user names of service accounts."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from kvstore_kube.kube_api.objects import JsonObject

ANONYMOUS = "system:anonymous"
UNAUTHENTICATED = "system:unauthenticated"
AUTHENTICATED = "system:authenticated"
MASTERS = "system:masters"
NODES = "system:nodes"
NODE_PREFIX = "system:node:"
SERVICE_ACCOUNTS = "system:serviceaccounts"
SERVICE_ACCOUNT_PREFIX = "system:serviceaccount:"


@dataclass(frozen=True, slots=True)
class User:
    """An authenticated identity."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def to_json(self) -> JsonObject:
        """Return the UserInfo, without empty fields, as Go does."""
        info: JsonObject = {
            "username": self.name,
            "uid": self.uid,
            "groups": list(self.groups),
            "extra": {key: list(values) for key, values in self.extra.items()},
        }
        return {key: value for key, value in info.items() if value}


ANONYMOUS_USER = User(ANONYMOUS, (UNAUTHENTICATED,))
LOOPBACK_USER = User("system:apiserver", (MASTERS, AUTHENTICATED))
"""The identity of the API server when it writes on its own behalf."""


def node_of(user: User) -> str | None:
    """Return the name of the node whose kubelet the user is; None for other users."""
    is_node = NODES in user.groups and user.name.startswith(NODE_PREFIX)
    return user.name.removeprefix(NODE_PREFIX) if is_node else None


def service_account_name(namespace: str, name: str) -> str:
    """Return the user name of a service account."""
    return f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}"


def service_account_of(user: str) -> tuple[str, str] | None:
    """Return the namespace and name in a service account's user name; None for other users."""
    namespace, _, name = user.removeprefix(SERVICE_ACCOUNT_PREFIX).partition(":")
    is_account = user.startswith(SERVICE_ACCOUNT_PREFIX) and namespace and name and ":" not in name
    return (namespace, name) if is_account else None


def service_account_groups(namespace: str) -> tuple[str, ...]:
    """Return the groups that every service account of a namespace is in."""
    return (SERVICE_ACCOUNTS, f"{SERVICE_ACCOUNTS}:{namespace}")
