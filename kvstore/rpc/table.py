"""One row for each RPC. The gate, the gateway and the accounting read nothing else about it."""

from collections.abc import Callable
from enum import Enum
from importlib import import_module
from typing import Final, NamedTuple

from google.protobuf.descriptor import MethodDescriptor

from kvstore.apply.command import OperationKind as Op
from kvstore.rpc import kv_checks
from kvstore.rpc.access import Need
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.pool import POOL


class Servers(Enum):
    """The members that serve an RPC."""

    ALL = "learners too"
    FULL = "voters and read replicas"
    PRIMARY = "the same, but a standby serves only its migration"


class Scope(Enum):
    """What the response depends on, and so what `readiness` does with a call."""

    PROBE = "nothing: it passes every check, even during a recovery"
    MEMBER = "this particular member, so its client is never sent to another"
    LOCAL = "any member's keyspace"
    QUORUM = "a quorum"
    RESUMED = "a quorum, and etcd's Go client opens this stream again if it fails"


class Limit(Enum):
    """How a user's rate limit treats a call."""

    COUNTED = "it waits, and may be refused"
    RELEASE = "it frees what others wait for, so it may wait, but is never refused"
    DELETE = "a release if it only deletes one leased key, as a client's lock does; else counted"
    LOGIN = "its handler counts it, once the password has shown whose it is"
    EXEMPT = "it is not counted"


class Row(NamedTuple):
    """No column has a default: each is a decision about a new RPC."""

    route: str
    """The gateway's path below `/v3/`; empty for none."""
    need: Need
    servers: Servers
    scope: Scope | Callable[[bytes], bool]
    """A function says whether a request is `LOCAL`, and not `QUORUM`."""
    limit: Limit
    operation: Op | None
    """What its handler proposes. That has a row too, with quota cost, audit name and version."""
    keys: str
    """The fields that hold keys. `top` and the request log name the first one that is set."""


NOTHING, IDENTITY, ROOT, VARIES = Need.NOTHING, Need.IDENTITY, Need.ROOT, Need.VARIES
ALL, FULL, PRIMARY = Servers.ALL, Servers.FULL, Servers.PRIMARY
PROBE, MEMBER, LOCAL, QUORUM = Scope.PROBE, Scope.MEMBER, Scope.LOCAL, Scope.QUORUM
COUNTED, RELEASE, DELETE, EXEMPT = Limit.COUNTED, Limit.RELEASE, Limit.DELETE, Limit.EXEMPT


def descriptor_of(path: str) -> MethodDescriptor:
    """Return the definition of an RPC."""
    _, service, name = path.split("/")
    method: MethodDescriptor = POOL.FindServiceByName(service).methods_by_name[name]
    return method


def _service(file: str, service: str, **rows: Row) -> dict[str, Row]:
    import_module(f"kvstore.wire.pb.{file}_pb2")
    unmatched = set(POOL.FindServiceByName(service).methods_by_name) ^ set(rows)
    assert not unmatched, f"{service}: {unmatched} must be both in {file}.proto and in RPCS"
    return {f"/{service}/{name}": row for name, row in rows.items()}


def _is_local_range(raw: bytes) -> bool:
    return rpc_pb2.RangeRequest.FromString(raw).serializable


def _is_local_txn(raw: bytes) -> bool:
    request = rpc_pb2.TxnRequest.FromString(raw)
    return kv_checks.is_read_only(request) and kv_checks.is_serializable(request)


def _is_local_list(raw: bytes) -> bool:
    return not rpc_pb2.MemberListRequest.FromString(raw).linearizable


def _auth_change(route: str, operation: Op) -> Row:
    return Row(route, VARIES, PRIMARY, QUORUM, COUNTED, operation, "")


_PROBE: Final = Row("", NOTHING, ALL, PROBE, EXEMPT, None, "")
_BRANCH: Final = "{0}.request_put.key {0}.request_range.key {0}.request_delete_range.key"
_TXN_KEYS: Final = f"{_BRANCH.format('success')} compare.key {_BRANCH.format('failure')}"

RPCS: Final[dict[str, Row]] = {
    **_service("rpc", "etcdserverpb.KV",
        Range=Row("kv/range", VARIES, ALL, _is_local_range, COUNTED, None, "key"),
        RangeStream=Row("", VARIES, FULL, _is_local_range, COUNTED, None, "key"),
        Put=Row("kv/put", VARIES, PRIMARY, QUORUM, COUNTED, Op.PUT, "key"),
        DeleteRange=Row("kv/deleterange", VARIES, PRIMARY, QUORUM, DELETE, Op.DELETE_RANGE, "key"),
        Txn=Row("kv/txn", VARIES, PRIMARY, _is_local_txn, DELETE, Op.TXN, _TXN_KEYS),
        Compact=Row("kv/compaction", ROOT, PRIMARY, QUORUM, COUNTED, Op.COMPACT, "")),
    **_service("rpc", "etcdserverpb.Watch",
        Watch=Row(
            "watch", VARIES, FULL, Scope.RESUMED, COUNTED, None, "events.kv.key create_request.key"
        )),
    **_service("rpc", "etcdserverpb.Lease",
        LeaseGrant=Row("lease/grant", VARIES, PRIMARY, QUORUM, COUNTED, Op.LEASE_GRANT, ""),
        LeaseRevoke=Row("lease/revoke", IDENTITY, PRIMARY, QUORUM, RELEASE, Op.LEASE_REVOKE, ""),
        LeaseKeepAlive=Row("lease/keepalive", VARIES, PRIMARY, Scope.RESUMED, EXEMPT, None, ""),
        LeaseTimeToLive=Row("lease/timetolive", IDENTITY, FULL, QUORUM, COUNTED, None, ""),
        LeaseLeases=Row("lease/leases", VARIES, FULL, LOCAL, COUNTED, None, "")),
    **_service("rpc", "etcdserverpb.Cluster",
        MemberAdd=Row("cluster/member/add", VARIES, FULL, QUORUM, COUNTED, None, ""),
        MemberRemove=Row("cluster/member/remove", ROOT, FULL, QUORUM, COUNTED, None, ""),
        MemberUpdate=Row("cluster/member/update", ROOT, FULL, QUORUM, COUNTED, None, ""),
        MemberList=Row("cluster/member/list", IDENTITY, FULL, _is_local_list, EXEMPT, None, ""),
        MemberPromote=Row("cluster/member/promote", ROOT, FULL, QUORUM, COUNTED, None, "")),
    **_service("rpc", "etcdserverpb.Maintenance",
        Alarm=Row("maintenance/alarm", VARIES, FULL, QUORUM, COUNTED, Op.ALARM, ""),
        Status=Row("maintenance/status", IDENTITY, ALL, MEMBER, EXEMPT, None, ""),
        Defragment=Row("maintenance/defragment", ROOT, FULL, MEMBER, COUNTED, None, ""),
        Hash=Row("maintenance/hash", ROOT, FULL, MEMBER, COUNTED, None, ""),
        HashKV=Row("maintenance/hashkv", ROOT, FULL, MEMBER, COUNTED, None, ""),
        Snapshot=Row("maintenance/snapshot", ROOT, ALL, MEMBER, EXEMPT, None, ""),
        MoveLeader=Row("maintenance/transfer-leadership", ROOT, FULL, MEMBER, COUNTED, None, ""),
        Downgrade=Row("maintenance/downgrade", ROOT, FULL, QUORUM, COUNTED, None, "")),
    **_service("rpc", "etcdserverpb.Auth",
        AuthEnable=_auth_change("auth/enable", Op.AUTH_ENABLE),
        AuthDisable=_auth_change("auth/disable", Op.AUTH_DISABLE),
        AuthStatus=Row("auth/status", NOTHING, FULL, QUORUM, COUNTED, None, ""),
        Authenticate=Row(
            "auth/authenticate", NOTHING, FULL, QUORUM, Limit.LOGIN, Op.AUTH_ASSIGN_TOKEN, ""),
        UserAdd=_auth_change("auth/user/add", Op.AUTH_USER_ADD),
        UserGet=Row("auth/user/get", VARIES, FULL, QUORUM, COUNTED, None, ""),
        UserList=Row("auth/user/list", VARIES, FULL, QUORUM, COUNTED, None, ""),
        UserDelete=_auth_change("auth/user/delete", Op.AUTH_USER_DELETE),
        UserChangePassword=_auth_change("auth/user/changepw", Op.AUTH_USER_CHANGE_PASSWORD),
        UserGrantRole=_auth_change("auth/user/grant", Op.AUTH_USER_GRANT_ROLE),
        UserRevokeRole=_auth_change("auth/user/revoke", Op.AUTH_USER_REVOKE_ROLE),
        RoleAdd=_auth_change("auth/role/add", Op.AUTH_ROLE_ADD),
        RoleGet=Row("auth/role/get", VARIES, FULL, QUORUM, COUNTED, None, ""),
        RoleList=Row("auth/role/list", VARIES, FULL, QUORUM, COUNTED, None, ""),
        RoleDelete=_auth_change("auth/role/delete", Op.AUTH_ROLE_DELETE),
        RoleGrantPermission=_auth_change("auth/role/grant", Op.AUTH_ROLE_GRANT_PERMISSION),
        RoleRevokePermission=_auth_change("auth/role/revoke", Op.AUTH_ROLE_REVOKE_PERMISSION)),
    # Locks and elections write through local calls, to which the rows above apply.
    **_service("v3lock", "v3lockpb.Lock",
        Lock=Row("lock/lock", VARIES, FULL, QUORUM, COUNTED, None, "name"),
        Unlock=Row("lock/unlock", VARIES, FULL, QUORUM, RELEASE, None, "key")),
    **_service("v3election", "v3electionpb.Election",
        Campaign=Row("election/campaign", VARIES, FULL, QUORUM, COUNTED, None, "name"),
        Proclaim=Row("election/proclaim", VARIES, FULL, QUORUM, COUNTED, None, "leader.name"),
        Leader=Row("election/leader", VARIES, FULL, QUORUM, COUNTED, None, "name"),
        Observe=Row("election/observe", VARIES, FULL, QUORUM, COUNTED, None, "name"),
        Resign=Row("election/resign", VARIES, FULL, QUORUM, RELEASE, None, "leader.name")),
    **_service("client_load", "kvstorepb.ClientLoad",
        Top=Row("kvstore/clients", ROOT, ALL, LOCAL, COUNTED, None, "")),
    **_service("versions", "kvstorepb.ClusterVersion",
        Status=Row("kvstore/version/status", IDENTITY, ALL, MEMBER, COUNTED, None, ""),
        Raise=Row("kvstore/version/raise", ROOT, FULL, MEMBER, COUNTED, None, "")),
    **_service("rate_limits", "kvstorepb.RateLimits",
        Set=Row("kvstore/limit/set", ROOT, FULL, QUORUM, COUNTED, Op.AUTH_RATE_LIMIT, ""),
        SetCap=Row("kvstore/limit/cap", ROOT, FULL, QUORUM, COUNTED, Op.CAP_SET, ""),
        List=Row("kvstore/limit/list", ROOT, FULL, QUORUM, COUNTED, None, "")),
    **_service("replicas", "kvstorepb.ReadReplicas",
        Add=Row("kvstore/replica/add", ROOT, FULL, QUORUM, COUNTED, None, ""),
        Demote=Row("kvstore/replica/demote", ROOT, FULL, QUORUM, COUNTED, None, "")),
    **_service("request_ids", "kvstorepb.RequestIds",
        Ticket=Row("", IDENTITY, FULL, QUORUM, COUNTED, Op.REQUEST_EPOCH, "")),
    **_service("revisions", "kvstorepb.Revisions",
        Times=Row("kvstore/times", IDENTITY, ALL, LOCAL, COUNTED, None, ""),
        Authors=Row("kvstore/authors", IDENTITY, ALL, LOCAL, COUNTED, None, "changes.key")),
    **_service("usage", "kvstorepb.Usage",
        Largest=Row("kvstore/usage", ROOT, FULL, QUORUM, COUNTED, None, "prefix")),
    **_service("health", "grpc.health.v1.Health", Check=_PROBE, List=_PROBE, Watch=_PROBE),
    # grpcurl probes by reflection, whose messages are loaded only then.
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": _PROBE,
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": _PROBE,
}  # fmt: skip
