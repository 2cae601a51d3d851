"""Maps the JSON gateway's HTTP paths to gRPC methods, as etcd does."""

from typing import NamedTuple

from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.wire.pb import (
    client_load_pb2,
    rate_limits_pb2,
    replicas_pb2,
    revisions_pb2,
    rpc_pb2,
    usage_pb2,
    v3election_pb2,
    v3lock_pb2,
    versions_pb2,
)

_PATHS = {
    "etcdserverpb.KV": {
        "Range": "kv/range",
        "Put": "kv/put",
        "DeleteRange": "kv/deleterange",
        "Txn": "kv/txn",
        "Compact": "kv/compaction",
    },
    "etcdserverpb.Watch": {"Watch": "watch"},
    "etcdserverpb.Lease": {
        "LeaseGrant": "lease/grant",
        "LeaseRevoke": "lease/revoke",
        "LeaseKeepAlive": "lease/keepalive",
        "LeaseTimeToLive": "lease/timetolive",
        "LeaseLeases": "lease/leases",
    },
    "etcdserverpb.Cluster": {
        "MemberAdd": "cluster/member/add",
        "MemberRemove": "cluster/member/remove",
        "MemberUpdate": "cluster/member/update",
        "MemberList": "cluster/member/list",
        "MemberPromote": "cluster/member/promote",
    },
    "etcdserverpb.Maintenance": {
        "Alarm": "maintenance/alarm",
        "Status": "maintenance/status",
        "Defragment": "maintenance/defragment",
        "Hash": "maintenance/hash",
        "HashKV": "maintenance/hashkv",
        "Snapshot": "maintenance/snapshot",
        "MoveLeader": "maintenance/transfer-leadership",
        "Downgrade": "maintenance/downgrade",
    },
    "etcdserverpb.Auth": {
        "AuthEnable": "auth/enable",
        "AuthDisable": "auth/disable",
        "AuthStatus": "auth/status",
        "Authenticate": "auth/authenticate",
        "UserAdd": "auth/user/add",
        "UserGet": "auth/user/get",
        "UserList": "auth/user/list",
        "UserDelete": "auth/user/delete",
        "UserChangePassword": "auth/user/changepw",
        "UserGrantRole": "auth/user/grant",
        "UserRevokeRole": "auth/user/revoke",
        "RoleAdd": "auth/role/add",
        "RoleGet": "auth/role/get",
        "RoleList": "auth/role/list",
        "RoleDelete": "auth/role/delete",
        "RoleGrantPermission": "auth/role/grant",
        "RoleRevokePermission": "auth/role/revoke",
    },
    "kvstorepb.ClientLoad": {"Top": "kvstore/clients"},
    "kvstorepb.ClusterVersion": {
        "Status": "kvstore/version/status",
        "Raise": "kvstore/version/raise",
    },
    "kvstorepb.RateLimits": {"Set": "kvstore/limit/set", "List": "kvstore/limit/list"},
    "kvstorepb.ReadReplicas": {"Add": "kvstore/replica/add", "Demote": "kvstore/replica/demote"},
    "kvstorepb.Usage": {"Largest": "kvstore/usage"},
    "kvstorepb.Revisions": {"Times": "kvstore/times", "Authors": "kvstore/authors"},
    "v3lockpb.Lock": {"Lock": "lock/lock", "Unlock": "lock/unlock"},
    "v3electionpb.Election": {
        "Campaign": "election/campaign",
        "Proclaim": "election/proclaim",
        "Leader": "election/leader",
        "Observe": "election/observe",
        "Resign": "election/resign",
    },
}
_OLD_PATHS = {
    f"/v3/kv/lease/{name}": f"/v3/lease/{name}" for name in ("revoke", "timetolive", "leases")
}
"""Deprecated aliases that old clients still use."""


class GatewayRoute(NamedTuple):
    """The RPC that an HTTP path maps to."""

    method: str
    """The gRPC path."""
    request: type[Message]
    reply: type[Message]
    is_stream: bool
    has_request_stream: bool
    """Whether the client may send more than one request."""


def _routes() -> dict[str, GatewayRoute]:
    services = {
        service.full_name: service
        for module in (
            rpc_pb2,
            client_load_pb2,
            rate_limits_pb2,
            replicas_pb2,
            revisions_pb2,
            usage_pb2,
            versions_pb2,
            v3lock_pb2,
            v3election_pb2,
        )
        for service in module.DESCRIPTOR.services_by_name.values()
    }
    routes = {}
    for name, paths in _PATHS.items():
        methods = services[name].methods_by_name
        for method_name, path in paths.items():
            routes[f"/v3/{path}"] = _route(name, methods[method_name])
    routes |= {old: routes[new] for old, new in _OLD_PATHS.items()}
    return routes


def _route(service: str, method: MethodDescriptor) -> GatewayRoute:
    return GatewayRoute(
        f"/{service}/{method.name}",
        GetMessageClass(method.input_type),
        GetMessageClass(method.output_type),
        method.server_streaming,
        method.client_streaming,
    )


ROUTES = _routes()
