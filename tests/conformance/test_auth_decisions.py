"""With authentication enabled, every RPC is authorized for every caller as in etcd."""

import json
import os
from pathlib import Path

import pytest
from google.protobuf.message import Message

from kvstore.wire.pb import auth_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from tests.conformance.auth_world import (
    LEASE_FREE,
    LEASE_OF_K,
    LEASE_OF_X,
    PASSWORD,
    READ,
    build,
    enable,
    token,
)
from tests.support.clients.any_rpc import METHODS, AnyRpc, Metadata
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

Decision = tuple[str, str]
Table = dict[tuple[str, str, str], Decision]
"""Maps (caller, RPC, case) to (code, message)."""

RECORDED = Path(__file__).parent / "recorded" / "auth_decisions_3_7_4.json"
"""The recorded decisions of etcd 3.7.4; `make interop` verifies them."""
IDENTITIES = ("nothing", "bad token", "nobody", "reader", "writer", "stranger", "both", "root")

_put = rpc_pb2.PutRequest
_range = rpc_pb2.RangeRequest
_delete = rpc_pb2.DeleteRangeRequest
_op = rpc_pb2.RequestOp


def _compare(key: bytes) -> rpc_pb2.Compare:
    return rpc_pb2.Compare(target=rpc_pb2.Compare.VERSION, version=99, key=key)


def _txn(*success: rpc_pb2.RequestOp, compare: bytes = b"k1") -> rpc_pb2.TxnRequest:
    """Build a transaction whose compare fails; its unused branch needs permission all the same."""
    return rpc_pb2.TxnRequest(compare=[_compare(compare)], success=success)


_READ_K = _op(request_range=_range(key=b"k1"))
_READ_X = _op(request_range=_range(key=b"x1"))
_PUT_K = _op(request_put=_put(key=b"k3", value=b"n"))

QUESTIONS: dict[str, dict[str, Message]] = {
    "KV/Range": {
        "k1": _range(key=b"k1"),
        "x1": _range(key=b"x1"),
        "k to l": _range(key=b"k", range_end=b"l"),
        "k4 to k6": _range(key=b"k4", range_end=b"k6", serializable=True),
        "k to m": _range(key=b"k", range_end=b"m"),
        "from k": _range(key=b"k", range_end=b"\0"),
        "from z": _range(key=b"z", range_end=b"\0"),
        "everything": _range(key=b"\0", range_end=b"\0"),
        "upside down": _range(key=b"k8", range_end=b"k2"),
        "upside down, from k8 to a": _range(key=b"k8", range_end=b"a"),
        "nothing, from x": _range(key=b"x", range_end=b"x"),
        "k1, from local state": _range(key=b"k1", serializable=True),
        "no key": _range(),
    },
    "KV/RangeStream": {"k1": _range(key=b"k1")},
    "KV/Put": {
        "k1": _put(key=b"k1", value=b"w"),
        "k1 and what was there": _put(key=b"k1", value=b"w", prev_kv=True),
        "x1": _put(key=b"x1", value=b"w"),
        "k2 on a lease of k": _put(key=b"k2", value=b"w", lease=LEASE_OF_K),
        "k2 on a lease of x": _put(key=b"k2", value=b"w", lease=LEASE_OF_X),
        "k3 on a free lease": _put(key=b"k3", value=b"w", lease=LEASE_FREE),
        "k2 on a lease that is not there": _put(key=b"k2", lease=99),
        "no key": _put(),
    },
    "KV/DeleteRange": {
        "k9": _delete(key=b"k9"),
        "k9 and what was there": _delete(key=b"k9", prev_kv=True),
        "k7 to l": _delete(key=b"k7", range_end=b"l"),
        "k7 to m": _delete(key=b"k7", range_end=b"m"),
        "x9": _delete(key=b"x9"),
    },
    "KV/Txn": {
        "reads of k": _txn(_READ_K),
        "reads of k and x": _txn(_READ_K, _READ_X),
        "reads of k, compared with x": _txn(_READ_K, compare=b"x1"),
        "reads of x in the branch not taken": rpc_pb2.TxnRequest(
            success=[_READ_K], failure=[_READ_X]
        ),
        "a put of k": _txn(_PUT_K),
        "a put of k in either branch": rpc_pb2.TxnRequest(success=[_PUT_K], failure=[_PUT_K]),
        "a put and a read of k": _txn(_PUT_K, _READ_K),
        "nested": _txn(_op(request_txn=_txn(_PUT_K, _READ_K))),
        "nested, compared with x": _txn(_op(request_txn=_txn(_PUT_K, compare=b"x1"))),
        "empty": rpc_pb2.TxnRequest(),
        "a delete of k": _txn(_op(request_delete_range=_delete(key=b"k7"))),
        "a delete of k with what was there": _txn(
            _op(request_delete_range=_delete(key=b"k7", prev_kv=True))
        ),
        "a put on a lease of x": _txn(
            _op(request_put=_put(key=b"k3", value=b"n", lease=LEASE_OF_X))
        ),
    },
    "KV/Compact": {"revision 2": rpc_pb2.CompactionRequest(revision=2)},
    "Watch/Watch": {
        "k1": rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"k1")),
        "k to l": rpc_pb2.WatchRequest(
            create_request=rpc_pb2.WatchCreateRequest(key=b"k", range_end=b"l")
        ),
        "upside down, from k8 to a": rpc_pb2.WatchRequest(
            create_request=rpc_pb2.WatchCreateRequest(key=b"k8", range_end=b"a")
        ),
        "nothing, from x": rpc_pb2.WatchRequest(
            create_request=rpc_pb2.WatchCreateRequest(key=b"x", range_end=b"x")
        ),
        "x1": rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"x1")),
        "from z": rpc_pb2.WatchRequest(
            create_request=rpc_pb2.WatchCreateRequest(key=b"z", range_end=b"\0")
        ),
    },
    "Lease/LeaseGrant": {"one": rpc_pb2.LeaseGrantRequest(TTL=1000)},
    "Lease/LeaseKeepAlive": {
        "free": rpc_pb2.LeaseKeepAliveRequest(ID=LEASE_FREE),
        "of k": rpc_pb2.LeaseKeepAliveRequest(ID=LEASE_OF_K),
        "not there": rpc_pb2.LeaseKeepAliveRequest(ID=99),
    },
    "Lease/LeaseTimeToLive": {
        "of k": rpc_pb2.LeaseTimeToLiveRequest(ID=LEASE_OF_K),
        "of k, with keys": rpc_pb2.LeaseTimeToLiveRequest(ID=LEASE_OF_K, keys=True),
        "of x, with keys": rpc_pb2.LeaseTimeToLiveRequest(ID=LEASE_OF_X, keys=True),
        "not there": rpc_pb2.LeaseTimeToLiveRequest(ID=99, keys=True),
    },
    "Lease/LeaseLeases": {"": rpc_pb2.LeaseLeasesRequest()},
    "Lease/LeaseRevoke": {
        "of x": rpc_pb2.LeaseRevokeRequest(ID=LEASE_OF_X),
        "not there": rpc_pb2.LeaseRevokeRequest(ID=99),
    },
    "Cluster/MemberList": {"": rpc_pb2.MemberListRequest(linearizable=True)},
    "Cluster/MemberAdd": {"bad URL": rpc_pb2.MemberAddRequest(peerURLs=["x"])},
    "Cluster/MemberRemove": {"unknown": rpc_pb2.MemberRemoveRequest(ID=1)},
    "Cluster/MemberUpdate": {
        "unknown": rpc_pb2.MemberUpdateRequest(ID=1, peerURLs=["http://127.0.0.1:1"])
    },
    "Cluster/MemberPromote": {"unknown": rpc_pb2.MemberPromoteRequest(ID=1)},
    "Maintenance/Alarm": {
        "get": rpc_pb2.AlarmRequest(),
        "disarm": rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=1, alarm=rpc_pb2.NOSPACE
        ),
    },
    "Maintenance/Status": {"": rpc_pb2.StatusRequest()},
    "Maintenance/Defragment": {"": rpc_pb2.DefragmentRequest()},
    "Maintenance/Hash": {"": rpc_pb2.HashRequest()},
    "Maintenance/HashKV": {"": rpc_pb2.HashKVRequest()},
    "Maintenance/Snapshot": {"": rpc_pb2.SnapshotRequest()},
    "Maintenance/MoveLeader": {"to nobody": rpc_pb2.MoveLeaderRequest(targetID=1)},
    "Maintenance/Downgrade": {"no version": rpc_pb2.DowngradeRequest()},
    "Auth/AuthStatus": {"": rpc_pb2.AuthStatusRequest()},
    "Auth/Authenticate": {
        "right": rpc_pb2.AuthenticateRequest(name="nobody", password=PASSWORD),
        "wrong password": rpc_pb2.AuthenticateRequest(name="nobody", password="x"),
        "unknown": rpc_pb2.AuthenticateRequest(name="no such user", password="x"),
    },
    "Auth/UserGet": {
        "reader": rpc_pb2.AuthUserGetRequest(name="reader"),
        "root": rpc_pb2.AuthUserGetRequest(name="root"),
        "unknown": rpc_pb2.AuthUserGetRequest(name="no such user"),
    },
    "Auth/UserList": {"": rpc_pb2.AuthUserListRequest()},
    "Auth/RoleGet": {
        "reads_k": rpc_pb2.AuthRoleGetRequest(role="reads_k"),
        "unknown": rpc_pb2.AuthRoleGetRequest(role="no such role"),
    },
    "Auth/RoleList": {"": rpc_pb2.AuthRoleListRequest()},
    "Auth/UserAdd": {
        "existing": rpc_pb2.AuthUserAddRequest(name="reader", password="x"),
        "no name": rpc_pb2.AuthUserAddRequest(password="x"),
    },
    "Auth/UserDelete": {
        "root": rpc_pb2.AuthUserDeleteRequest(name="root"),
        "unknown": rpc_pb2.AuthUserDeleteRequest(name="no such user"),
    },
    "Auth/UserChangePassword": {
        "unknown": rpc_pb2.AuthUserChangePasswordRequest(name="no such user", password="x")
    },
    "Auth/UserGrantRole": {
        "granted already": rpc_pb2.AuthUserGrantRoleRequest(user="reader", role="reads_k"),
        "unknown role": rpc_pb2.AuthUserGrantRoleRequest(user="reader", role="no such role"),
    },
    "Auth/UserRevokeRole": {
        "root of root": rpc_pb2.AuthUserRevokeRoleRequest(name="root", role="root"),
        "not granted": rpc_pb2.AuthUserRevokeRoleRequest(name="reader", role="other"),
    },
    "Auth/RoleAdd": {"existing": rpc_pb2.AuthRoleAddRequest(name="other")},
    "Auth/RoleDelete": {
        "root": rpc_pb2.AuthRoleDeleteRequest(role="root"),
        "unknown": rpc_pb2.AuthRoleDeleteRequest(role="no such role"),
    },
    "Auth/RoleGrantPermission": {
        "nothing": rpc_pb2.AuthRoleGrantPermissionRequest(name="other"),
        "unknown role": rpc_pb2.AuthRoleGrantPermissionRequest(
            name="no such role", perm=auth_pb2.Permission(permType=READ, key=b"a")
        ),
    },
    "Auth/RoleRevokePermission": {
        "not granted": rpc_pb2.AuthRoleRevokePermissionRequest(role="other", key=b"q")
    },
    "Auth/AuthEnable": {"again": rpc_pb2.AuthEnableRequest()},
}
LAST = {"Auth/AuthDisable": {"": rpc_pb2.AuthDisableRequest()}}
"""These run last, and root runs them after all other callers."""
LOCKS: dict[str, dict[str, Message]] = {
    "v3lockpb.Lock/Lock": {
        "k": v3lock_pb2.LockRequest(name=b"k", lease=LEASE_OF_K),
        "x": v3lock_pb2.LockRequest(name=b"x", lease=LEASE_OF_X),
    },
    "v3lockpb.Lock/Unlock": {
        "k": v3lock_pb2.UnlockRequest(key=b"k/1"),
        "x": v3lock_pb2.UnlockRequest(key=b"x/1"),
    },
    "v3electionpb.Election/Campaign": {
        "x": v3election_pb2.CampaignRequest(name=b"x", lease=LEASE_OF_X, value=b"v"),
    },
    "v3electionpb.Election/Observe": {
        "x": v3election_pb2.LeaderRequest(name=b"x"),
    },
    "v3electionpb.Election/Leader": {"k": v3election_pb2.LeaderRequest(name=b"k9")},
    "v3electionpb.Election/Proclaim": {
        "k": v3election_pb2.ProclaimRequest(
            leader=v3election_pb2.LeaderKey(name=b"k", key=b"k/1", rev=1, lease=1)
        )
    },
    "v3electionpb.Election/Resign": {
        "k": v3election_pb2.ResignRequest(
            leader=v3election_pb2.LeaderKey(name=b"k", key=b"k/1", rev=1, lease=1)
        )
    },
}


def table(endpoint: str) -> Table:
    """Run every case against one member, in a store set up for it."""
    rpc = AnyRpc(endpoint)
    try:
        build(rpc)
        enable(rpc)
        who = {identity: _metadata(rpc, identity) for identity in IDENTITIES}
        found: Table = {}
        for questions in (LOCKS, QUESTIONS, LAST):
            for identity, metadata in who.items():
                for name, requests in questions.items():
                    for what, request in requests.items():
                        response = rpc.call(_path(name), request, metadata)
                        found[identity, name, what] = response.decision
        return found
    finally:
        rpc.close()


def _path(name: str) -> str:
    return f"/{name}" if "." in name else f"/etcdserverpb.{name}"


def _metadata(rpc: AnyRpc, identity: str) -> Metadata:
    if identity == "nothing":
        return ()
    if identity == "bad token":
        return (("token", "aaaaaaaaaaaaaaaa.1"),)
    return token(rpc, identity)


def test_every_rpc_of_the_reference_is_covered() -> None:
    assert {_path(name) for name in (*QUESTIONS, *LOCKS, *LAST)} == METHODS.keys()


def test_authorization_matches_etcd_3_7(candidate: Program) -> None:
    recorded = load(RECORDED)
    ours = decided_by(candidate)

    assert ours.keys() == recorded.keys(), f"record the new questions: {__name__}.record"
    differing = {
        question: {"etcd": decision, "ours": ours[question]}
        for question, decision in recorded.items()
        if ours[question] != decision
    }
    assert not differing


@pytest.mark.skipif("KVSTORE_FULL" not in os.environ, reason="half a minute; KVSTORE_FULL=1")
def test_the_recorded_decisions_are_those_of_the_real_etcd(reference_etcd: Program) -> None:
    assert decided_by(reference_etcd) == load(RECORDED)


def decided_by(program: Program) -> Table:
    """Start a fresh server and return its decisions."""
    with ClusterProcess(program, flags=["--bcrypt-cost=4"]) as cluster:
        return table(cluster.endpoints[0])


def load(file: Path) -> Table:
    """Read a recorded table."""
    rows = json.loads(file.read_text())
    return {
        (who, rpc, what): (code, text)
        for rpc, questions in rows.items()
        for what, responses in questions.items()
        for who, (code, text) in responses.items()
    }


def record(program: Program, file: Path) -> None:
    """Record the decisions of a real etcd."""
    rows: dict[str, dict[str, dict[str, Decision]]] = {}
    for (who, rpc, what), decision in decided_by(program).items():
        rows.setdefault(rpc, {}).setdefault(what, {})[who] = decision
    lines = [
        f'"{rpc}": {{\n'
        + ",\n".join(
            f" {json.dumps(what)}: {{\n"
            + ",\n".join(
                f"  {json.dumps(who)}: {json.dumps(found)}" for who, found in responses.items()
            )
            + "}"
            for what, responses in questions.items()
        )
        + "}"
        for rpc, questions in rows.items()
    ]
    file.write_text("{\n" + ",\n".join(lines) + "\n}\n")
