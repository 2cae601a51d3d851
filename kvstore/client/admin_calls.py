"""The calls that administer members, users and roles, with their decoders. No I/O."""

from collections.abc import Callable, Sequence
from typing import Final, Protocol, TypeVar

from google.protobuf.message import Message

from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange
from kvstore.client import decoding
from kvstore.client.admin_values import (
    Access,
    AuthStatus,
    Membership,
    Permission,
    PrefixCap,
    RateLimit,
    Role,
    User,
    UserCap,
)
from kvstore.client.calls import Call, Effect
from kvstore.client.endpoints import split_endpoints
from kvstore.client.keys import Keys, encoded
from kvstore.client.values import Header
from kvstore.wire.pb import auth_pb2, rate_limits_pb2, replicas_pb2, rpc_pb2, versions_pb2

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")

_PERMISSION_TYPES: Final[dict[Access, auth_pb2.Permission.Type.ValueType]] = {
    "read": auth_pb2.Permission.READ,
    "write": auth_pb2.Permission.WRITE,
    "readwrite": auth_pb2.Permission.READWRITE,
}
_ACCESS: Final = {number: access for access, number in _PERMISSION_TYPES.items()}
_FIRST_KEY: Final = b"\x00"


class _HasHeader(Protocol):
    @property
    def header(self) -> rpc_pb2.ResponseHeader: ...


def _header(reply: _HasHeader) -> Header:
    return decoding.header(reply.header)


def _read(
    method: str, request: Message, reply_type: type[Reply], decode: Callable[[Reply], Result]
) -> Call[Reply, Result]:
    return Call(f"/etcdserverpb.{method}", request, reply_type, decode)


def _write(
    method: str, request: Message, reply_type: type[Reply], decode: Callable[[Reply], Result]
) -> Call[Reply, Result]:
    return Call(f"/etcdserverpb.{method}", request, reply_type, decode, Effect.ONCE)


# --- members ---


def member_add(
    peer_urls: str | Sequence[str], *, is_learner: bool
) -> Call[rpc_pb2.MemberAddResponse, Membership]:
    request = rpc_pb2.MemberAddRequest(peerURLs=split_endpoints(peer_urls), isLearner=is_learner)
    return _write("Cluster/MemberAdd", request, rpc_pb2.MemberAddResponse, _with_added)


def read_replica_add(peer_urls: str | Sequence[str]) -> Call[rpc_pb2.MemberAddResponse, Membership]:
    request = replicas_pb2.ReadReplicaAddRequest(peerURLs=split_endpoints(peer_urls))
    path = "/kvstorepb.ReadReplicas/Add"
    return Call(path, request, rpc_pb2.MemberAddResponse, _with_added, Effect.ONCE)


def member_demote(member_id: int) -> Call[rpc_pb2.MemberListResponse, Membership]:
    request = replicas_pb2.DemoteRequest(ID=member_id)
    path = "/kvstorepb.ReadReplicas/Demote"
    return Call(path, request, rpc_pb2.MemberListResponse, _membership, Effect.ONCE)


def member_remove(member_id: int) -> Call[rpc_pb2.MemberRemoveResponse, Membership]:
    request = rpc_pb2.MemberRemoveRequest(ID=member_id)
    return _write("Cluster/MemberRemove", request, rpc_pb2.MemberRemoveResponse, _membership)


def member_update(
    member_id: int, peer_urls: str | Sequence[str]
) -> Call[rpc_pb2.MemberUpdateResponse, Membership]:
    request = rpc_pb2.MemberUpdateRequest(ID=member_id, peerURLs=split_endpoints(peer_urls))
    return _write("Cluster/MemberUpdate", request, rpc_pb2.MemberUpdateResponse, _membership)


def member_promote(member_id: int) -> Call[rpc_pb2.MemberPromoteResponse, Membership]:
    request = rpc_pb2.MemberPromoteRequest(ID=member_id)
    return _write("Cluster/MemberPromote", request, rpc_pb2.MemberPromoteResponse, _membership)


def _with_added(reply: rpc_pb2.MemberAddResponse) -> Membership:
    members = tuple(map(decoding.member, reply.members))
    return Membership(_header(reply), members, decoding.member(reply.member))


def _membership(
    reply: rpc_pb2.MemberListResponse
    | rpc_pb2.MemberRemoveResponse
    | rpc_pb2.MemberUpdateResponse
    | rpc_pb2.MemberPromoteResponse,
) -> Membership:
    return Membership(_header(reply), tuple(map(decoding.member, reply.members)))


# --- maintenance ---


def move_leader(member_id: int) -> Call[rpc_pb2.MoveLeaderResponse, None]:
    request = rpc_pb2.MoveLeaderRequest(targetID=member_id)
    return _write("Maintenance/MoveLeader", request, rpc_pb2.MoveLeaderResponse, lambda _: None)


def defragment() -> Call[rpc_pb2.DefragmentResponse, None]:
    request = rpc_pb2.DefragmentRequest()
    return _write("Maintenance/Defragment", request, rpc_pb2.DefragmentResponse, lambda _: None)


def raise_cluster_version(version: int) -> Call[versions_pb2.ClusterVersionResponse, int]:
    return Call(
        "/kvstorepb.ClusterVersion/Raise",
        versions_pb2.ClusterVersionRaiseRequest(version=version),
        versions_pb2.ClusterVersionResponse,
        lambda reply: reply.version,
    )


def downgrade(
    action: rpc_pb2.DowngradeRequest.DowngradeAction.ValueType, version: str
) -> Call[rpc_pb2.DowngradeResponse, str]:
    request = rpc_pb2.DowngradeRequest(action=action, version=version)
    return _write(
        "Maintenance/Downgrade", request, rpc_pb2.DowngradeResponse, lambda reply: reply.version
    )


# --- authentication ---


def auth_enable() -> Call[rpc_pb2.AuthEnableResponse, Header]:
    request = rpc_pb2.AuthEnableRequest()
    return _write("Auth/AuthEnable", request, rpc_pb2.AuthEnableResponse, _header)


def auth_disable() -> Call[rpc_pb2.AuthDisableResponse, Header]:
    request = rpc_pb2.AuthDisableRequest()
    return _write("Auth/AuthDisable", request, rpc_pb2.AuthDisableResponse, _header)


def auth_status() -> Call[rpc_pb2.AuthStatusResponse, AuthStatus]:
    return _read(
        "Auth/AuthStatus",
        rpc_pb2.AuthStatusRequest(),
        rpc_pb2.AuthStatusResponse,
        lambda reply: AuthStatus(reply.enabled, reply.authRevision),
    )


# --- users ---


def user_add(name: str, password: str | None) -> Call[rpc_pb2.AuthUserAddResponse, Header]:
    request = rpc_pb2.AuthUserAddRequest(name=name, password=password or "")
    request.options.no_password = password is None
    return _write("Auth/UserAdd", request, rpc_pb2.AuthUserAddResponse, _header)


def user_delete(name: str) -> Call[rpc_pb2.AuthUserDeleteResponse, Header]:
    request = rpc_pb2.AuthUserDeleteRequest(name=name)
    return _write("Auth/UserDelete", request, rpc_pb2.AuthUserDeleteResponse, _header)


def user_change_password(
    name: str, password: str
) -> Call[rpc_pb2.AuthUserChangePasswordResponse, Header]:
    if not isinstance(password, str):  # protobuf would send None as the empty password
        raise TypeError(f"a password is a str, not {type(password).__name__}")
    request = rpc_pb2.AuthUserChangePasswordRequest(name=name, password=password)
    return _write(
        "Auth/UserChangePassword", request, rpc_pb2.AuthUserChangePasswordResponse, _header
    )


def user_grant_role(name: str, role: str) -> Call[rpc_pb2.AuthUserGrantRoleResponse, Header]:
    request = rpc_pb2.AuthUserGrantRoleRequest(user=name, role=role)
    return _write("Auth/UserGrantRole", request, rpc_pb2.AuthUserGrantRoleResponse, _header)


def user_revoke_role(name: str, role: str) -> Call[rpc_pb2.AuthUserRevokeRoleResponse, Header]:
    request = rpc_pb2.AuthUserRevokeRoleRequest(name=name, role=role)
    return _write("Auth/UserRevokeRole", request, rpc_pb2.AuthUserRevokeRoleResponse, _header)


def user_get(name: str) -> Call[rpc_pb2.AuthUserGetResponse, User]:
    return _read(
        "Auth/UserGet",
        rpc_pb2.AuthUserGetRequest(name=name),
        rpc_pb2.AuthUserGetResponse,
        lambda reply: User(name, tuple(reply.roles)),
    )


def user_list() -> Call[rpc_pb2.AuthUserListResponse, tuple[str, ...]]:
    request = rpc_pb2.AuthUserListRequest()
    return _read(
        "Auth/UserList", request, rpc_pb2.AuthUserListResponse, lambda reply: tuple(reply.users)
    )


# --- rate limits ---


def rate_limit_set(limit: RateLimit) -> Call[rate_limits_pb2.RateLimitSetResponse, Header]:
    request = rate_limits_pb2.RateLimit(
        user=limit.user,
        requests_per_second=limit.requests_per_s,
        bytes_per_second=limit.bytes_per_s,
    )
    path = "/kvstorepb.RateLimits/Set"
    return Call(path, request, rate_limits_pb2.RateLimitSetResponse, _header, Effect.ONCE)


def rate_limit_list() -> Call[rate_limits_pb2.RateLimitListResponse, tuple[RateLimit, ...]]:
    return Call(
        "/kvstorepb.RateLimits/List",
        rate_limits_pb2.RateLimitListRequest(),
        rate_limits_pb2.RateLimitListResponse,
        lambda reply: tuple(
            RateLimit(limit.user, limit.requests_per_second, limit.bytes_per_second)
            for limit in reply.limits
        ),
    )


def cap_user(
    user: str, leases: int, watchers: int
) -> Call[rate_limits_pb2.RateLimitSetResponse, Header]:
    return _cap_set(rate_limits_pb2.Cap(user=user, leases=leases, watchers=watchers))


def cap_prefix(
    prefix: bytes, keys: int, size_bytes: int
) -> Call[rate_limits_pb2.RateLimitSetResponse, Header]:
    return _cap_set(rate_limits_pb2.Cap(prefix=prefix, keys=keys, size_bytes=size_bytes))


def _cap_set(cap: rate_limits_pb2.Cap) -> Call[rate_limits_pb2.RateLimitSetResponse, Header]:
    path = "/kvstorepb.RateLimits/SetCap"
    return Call(path, cap, rate_limits_pb2.RateLimitSetResponse, _header, Effect.ONCE)


def cap_list(
    namespace: bytes,
) -> Call[rate_limits_pb2.RateLimitListResponse, tuple[UserCap | PrefixCap, ...]]:
    return Call(
        "/kvstorepb.RateLimits/List",
        rate_limits_pb2.RateLimitListRequest(),
        rate_limits_pb2.RateLimitListResponse,
        lambda reply: tuple(
            _cap(usage, namespace)
            for usage in reply.caps
            if usage.cap.user or usage.cap.prefix.startswith(namespace)
        ),
    )


def _cap(usage: rate_limits_pb2.CapUsage, namespace: bytes) -> UserCap | PrefixCap:
    cap = usage.cap
    if cap.user:
        return UserCap(cap.user, cap.leases, cap.watchers, usage.leases, usage.watchers)
    prefix = cap.prefix.removeprefix(namespace)
    return PrefixCap(
        prefix, cap.keys, cap.size_bytes, usage.keys, usage.size_bytes, usage.is_counting
    )


# --- roles ---


def role_add(name: str) -> Call[rpc_pb2.AuthRoleAddResponse, Header]:
    request = rpc_pb2.AuthRoleAddRequest(name=name)
    return _write("Auth/RoleAdd", request, rpc_pb2.AuthRoleAddResponse, _header)


def role_delete(name: str) -> Call[rpc_pb2.AuthRoleDeleteResponse, Header]:
    request = rpc_pb2.AuthRoleDeleteRequest(role=name)
    return _write("Auth/RoleDelete", request, rpc_pb2.AuthRoleDeleteResponse, _header)


def role_get(name: str) -> Call[rpc_pb2.AuthRoleGetResponse, Role]:
    return _read(
        "Auth/RoleGet",
        rpc_pb2.AuthRoleGetRequest(role=name),
        rpc_pb2.AuthRoleGetResponse,
        lambda reply: Role(name, tuple(map(_permission, reply.perm))),
    )


def role_list() -> Call[rpc_pb2.AuthRoleListResponse, tuple[str, ...]]:
    request = rpc_pb2.AuthRoleListRequest()
    return _read(
        "Auth/RoleList", request, rpc_pb2.AuthRoleListResponse, lambda reply: tuple(reply.roles)
    )


def role_grant_permission(
    name: str, keys: Keys, access: Access
) -> Call[rpc_pb2.AuthRoleGrantPermissionResponse, Header]:
    if access not in _PERMISSION_TYPES:
        raise ValueError(f'access is "read", "write" or "readwrite", not {access!r}')
    key, range_end = permission_on_the_wire(keys)
    granted = auth_pb2.Permission(permType=_PERMISSION_TYPES[access], key=key, range_end=range_end)
    request = rpc_pb2.AuthRoleGrantPermissionRequest(name=name, perm=granted)
    return _write(
        "Auth/RoleGrantPermission", request, rpc_pb2.AuthRoleGrantPermissionResponse, _header
    )


def role_revoke_permission(
    name: str, keys: Keys
) -> Call[rpc_pb2.AuthRoleRevokePermissionResponse, Header]:
    key, range_end = permission_on_the_wire(keys)
    request = rpc_pb2.AuthRoleRevokePermissionRequest(role=name, key=key, range_end=range_end)
    return _write(
        "Auth/RoleRevokePermission", request, rpc_pb2.AuthRoleRevokePermissionResponse, _header
    )


def permission_on_the_wire(keys: Keys) -> tuple[bytes, bytes]:
    """Return a permission's `key` and `range_end`.

    Servers identify a permission by these fields, so a range of one key stays a range.

    Raises:
        ValueError: the range is empty.
    """
    if not isinstance(keys, KeyRange):
        return encoded(keys), b""
    if keys.end in {b"", ALL_KEYS_FROM}:  # as `range_end`, these would grant more than the range
        raise ValueError(f"the range from {keys.start!r} to {keys.end!r} is empty")
    return keys.start or _FIRST_KEY, ALL_KEYS_FROM if keys.end is None else keys.end


def _permission(message: auth_pb2.Permission) -> Permission:
    access = _ACCESS[message.permType]
    if not message.range_end:
        return Permission(message.key, access)
    start = b"" if message.key == _FIRST_KEY else message.key
    return Permission(KeyRange.of(start, message.range_end), access)
