"""Calls every RPC with a valid request, and compares the content of each response with etcd's.

The scenario runs on one initially empty member. Responses are compared field by field, except for
ids, addresses, sizes, versions and tokens.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from kvstore.wire.pb import auth_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from tests.support.clients.any_rpc import METHODS, AnyRpc, CallResult
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

pytestmark = [pytest.mark.slow, pytest.mark.etcd]

RANGE_STREAM = "/etcdserverpb.KV/RangeStream"
"""New in etcd 3.7; compared with Range."""
NEW_MEMBER = "http://127.0.0.1:1"
MASKED = frozenset(
    (
        *("cluster_id", "member_id", "raft_term", "ID", "id", "peerURLs", "clientURLs", "name"),
        *("version", "dbSize", "dbSizeInUse", "raftIndex", "raftAppliedIndex", "raftTerm"),
        *("leader_id", "leader", "token", "blob", "memberID", "TTL"),
    )
)
SINCE_3_6 = frozenset(("dbSizeQuota", "storageVersion", "downgradeInfo", "hash_revision"))
OF_SNAPSHOTS = frozenset(("remaining_bytes", "version"))
LEFT_OUT = {
    "/etcdserverpb.Maintenance/Hash": frozenset(("hash",)),
    "/etcdserverpb.Maintenance/Snapshot": OF_SNAPSHOTS,
}
"""Per-RPC fields to ignore; both depend on the storage engine."""


@dataclass(slots=True)
class Context:
    """Values from earlier responses that later requests need."""

    member: int = 0
    own: rpc_pb2.Member = field(default_factory=rpc_pb2.Member)
    """The member under test."""
    leader: v3election_pb2.LeaderKey = field(default_factory=v3election_pb2.LeaderKey)
    lock: bytes = b""


Step = tuple[str, Message | Callable[[Context], Message]]


def op_put(key: bytes) -> rpc_pb2.RequestOp:
    return rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=b"v"))


TXN = rpc_pb2.TxnRequest(
    compare=[
        rpc_pb2.Compare(
            key=b"a", target=rpc_pb2.Compare.VERSION, result=rpc_pb2.Compare.EQUAL, version=1
        )
    ],
    success=[
        op_put(b"b"),
        rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"a", range_end=b"z")),
        rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=b"a", prev_kv=True)),
    ],
)
PERMISSION = auth_pb2.Permission(permType=auth_pb2.Permission.READ, key=b"a", range_end=b"b")


def service(name: str, **requests: Message | Callable[[Context], Message]) -> list[Step]:
    return [(f"/{name}/{method}", request) for method, request in requests.items()]


SETTLED = service("etcdserverpb.KV", Put=rpc_pb2.PutRequest(key=b"a", value=b"2"))
"""A write between two membership changes.

If etcd has not quite finished the first, it drops the second without responding.
"""
STORY: list[Step] = [
    *service("etcdserverpb.Lease", LeaseGrant=rpc_pb2.LeaseGrantRequest(TTL=100, ID=77)),
    *service(
        "etcdserverpb.KV",
        Put=rpc_pb2.PutRequest(key=b"a", value=b"1", lease=77, prev_kv=True),
        Range=rpc_pb2.RangeRequest(key=b"a", range_end=b"z", limit=5),
        RangeStream=rpc_pb2.RangeRequest(key=b"a", range_end=b"z"),
        Txn=TXN,
        DeleteRange=rpc_pb2.DeleteRangeRequest(key=b"b", prev_kv=True),
    ),
    *service(
        "etcdserverpb.Watch",
        Watch=rpc_pb2.WatchRequest(
            create_request=rpc_pb2.WatchCreateRequest(key=b"a", start_revision=1, watch_id=5)
        ),
    ),
    *service(
        "etcdserverpb.Lease",
        LeaseKeepAlive=rpc_pb2.LeaseKeepAliveRequest(ID=77),
        LeaseTimeToLive=rpc_pb2.LeaseTimeToLiveRequest(ID=77, keys=True),
        LeaseLeases=rpc_pb2.LeaseLeasesRequest(),
        LeaseRevoke=rpc_pb2.LeaseRevokeRequest(ID=77),
    ),
    *service("etcdserverpb.Lease", LeaseGrant=rpc_pb2.LeaseGrantRequest(TTL=100, ID=88)),
    *service(
        "v3lockpb.Lock",
        Lock=v3lock_pb2.LockRequest(name=b"lock", lease=88),
        Unlock=lambda context: v3lock_pb2.UnlockRequest(key=context.lock),
    ),
    *service(
        "v3electionpb.Election",
        Campaign=v3election_pb2.CampaignRequest(name=b"e", lease=88, value=b"1"),
        Proclaim=lambda context: v3election_pb2.ProclaimRequest(leader=context.leader, value=b"2"),
        Leader=v3election_pb2.LeaderRequest(name=b"e"),
        Observe=v3election_pb2.LeaderRequest(name=b"e"),
        Resign=lambda context: v3election_pb2.ResignRequest(leader=context.leader),
    ),
    *service(
        "etcdserverpb.Cluster",
        MemberAdd=rpc_pb2.MemberAddRequest(peerURLs=[NEW_MEMBER], isLearner=True),
        MemberList=rpc_pb2.MemberListRequest(linearizable=True),
    ),
    *SETTLED,
    *service(
        "etcdserverpb.Cluster",
        MemberUpdate=lambda context: rpc_pb2.MemberUpdateRequest(
            ID=context.own.ID, peerURLs=context.own.peerURLs
        ),
        MemberPromote=lambda context: rpc_pb2.MemberPromoteRequest(ID=context.member),
    ),
    *SETTLED,
    *service(
        "etcdserverpb.Cluster",
        MemberRemove=lambda context: rpc_pb2.MemberRemoveRequest(ID=context.member),
    ),
    *service(
        "etcdserverpb.Maintenance",
        Status=rpc_pb2.StatusRequest(),
        Alarm=rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.ACTIVATE, alarm=rpc_pb2.NOSPACE),
        Hash=rpc_pb2.HashRequest(),
        HashKV=rpc_pb2.HashKVRequest(),
        Snapshot=rpc_pb2.SnapshotRequest(),
        Defragment=rpc_pb2.DefragmentRequest(),
        MoveLeader=rpc_pb2.MoveLeaderRequest(targetID=1),
        Downgrade=rpc_pb2.DowngradeRequest(version="1.0"),
    ),
    *service(
        "etcdserverpb.Maintenance",
        Alarm=rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.DEACTIVATE, alarm=rpc_pb2.NOSPACE),
    ),
    *service("etcdserverpb.KV", Compact=rpc_pb2.CompactionRequest(revision=3, physical=True)),
    *service("etcdserverpb.Maintenance", HashKV=rpc_pb2.HashKVRequest()),
    *service(
        "etcdserverpb.Auth",
        AuthStatus=rpc_pb2.AuthStatusRequest(),
        UserAdd=rpc_pb2.AuthUserAddRequest(name="root", password="pw"),
        UserGet=rpc_pb2.AuthUserGetRequest(name="root"),
        UserList=rpc_pb2.AuthUserListRequest(),
        UserChangePassword=rpc_pb2.AuthUserChangePasswordRequest(name="root", password="new"),
        RoleAdd=rpc_pb2.AuthRoleAddRequest(name="root"),
        RoleList=rpc_pb2.AuthRoleListRequest(),
        UserGrantRole=rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"),
        AuthEnable=rpc_pb2.AuthEnableRequest(),
        Authenticate=rpc_pb2.AuthenticateRequest(name="root", password="new"),
    ),
]
"""The remaining steps run as root."""
AS_ROOT: list[Step] = [
    *service("etcdserverpb.Auth", RoleAdd=rpc_pb2.AuthRoleAddRequest(name="r")),
    *service(
        "etcdserverpb.Auth",
        RoleGrantPermission=rpc_pb2.AuthRoleGrantPermissionRequest(name="r", perm=PERMISSION),
        RoleGet=rpc_pb2.AuthRoleGetRequest(role="r"),
        RoleRevokePermission=rpc_pb2.AuthRoleRevokePermissionRequest(
            role="r", key=b"a", range_end=b"b"
        ),
        UserAdd=rpc_pb2.AuthUserAddRequest(name="u", password="u"),
        UserGrantRole=rpc_pb2.AuthUserGrantRoleRequest(user="u", role="r"),
        UserRevokeRole=rpc_pb2.AuthUserRevokeRoleRequest(name="u", role="r"),
        UserDelete=rpc_pb2.AuthUserDeleteRequest(name="u"),
        RoleDelete=rpc_pb2.AuthRoleDeleteRequest(role="r"),
        AuthDisable=rpc_pb2.AuthDisableRequest(),
    ),
]


def run_scenario(endpoint: str) -> Iterator[tuple[str, object]]:
    """Run the scenario on one server; yield each RPC with its masked response."""
    rpc = AnyRpc(endpoint)
    known = Context()
    token = ""
    try:
        for steps, is_root in ((STORY, False), (AS_ROOT, True)):
            for path, step in steps:
                request = step if isinstance(step, Message) else step(known)
                metadata = (("token", token),) if is_root else ()
                response = rpc.call(path, request, metadata)
                token = _learn(known, response) or token
                yield path, shown(path, response)
    finally:
        rpc.close()


def _learn(known: Context, response: CallResult) -> str:
    """Record the values that later steps need; return the token, if there is one."""
    match response.message:
        case rpc_pb2.MemberAddResponse():
            known.member = response.message.member.ID
            known.own.CopyFrom(next(member for member in response.message.members if member.name))
        case v3lock_pb2.LockResponse():
            known.lock = response.message.key
        case v3election_pb2.CampaignResponse():
            known.leader.CopyFrom(response.message.leader)
        case rpc_pb2.AuthenticateResponse():
            return response.message.token
        case _:
            pass
    return ""


def shown(path: str, response: CallResult) -> object:
    if response.message is None:
        return response.decision
    found = MessageToDict(response.message, preserving_proto_field_name=True)
    found = _masked(found, SINCE_3_6 | LEFT_OUT.get(path, frozenset()))
    if "members" in found:
        found["members"].sort(key=str)  # they are ordered by id
    return found


def _masked(value: Any, left_out: frozenset[str]) -> Any:
    if isinstance(value, dict):
        return {
            key: "masked" if key in MASKED else _masked(item, left_out)
            for key, item in value.items()
            if key not in left_out
        }
    if isinstance(value, list):
        return [_masked(item, left_out) for item in value]
    return value


def test_the_scenario_calls_every_rpc() -> None:
    assert {path for path, _ in (*STORY, *AS_ROOT)} == METHODS.keys()


def test_every_response_matches_etcd(candidate: Program, reference_etcd: Program) -> None:
    with ClusterProcess(candidate, 1) as ours, ClusterProcess(reference_etcd, 1) as theirs:
        found = list(run_scenario(ours.endpoints[0]))
        expected = list(run_scenario(theirs.endpoints[0]))
    differing = [
        (path, mine, etcds)
        for (path, mine), (_, etcds) in zip(found, expected, strict=True)
        if path != RANGE_STREAM and mine != etcds
    ]
    assert differing == []


def test_range_stream_returns_the_same_as_range() -> None:
    with ClusterProcess(KVSTORED, 1) as ours:
        rpc = AnyRpc(ours.endpoints[0])
        for number in range(3):
            rpc.call("/etcdserverpb.KV/Put", rpc_pb2.PutRequest(key=b"k%d" % number, value=b"v"))
        request = rpc_pb2.RangeRequest(key=b"k", range_end=b"l")
        streamed = rpc.call(RANGE_STREAM, request).message
        whole = rpc.call("/etcdserverpb.KV/Range", request).message
        rpc.close()
    assert isinstance(streamed, rpc_pb2.RangeStreamResponse)
    assert streamed.range_response == whole
