"""A stream ends with the right that opened it."""

import pytest
from google.protobuf.empty_pb2 import Empty

from kvstore.auth import Identity
from kvstore.base.errors import Code, PermissionDenied
from kvstore.base.limits import MIB, Limits
from kvstore.wire.pb import rpc_pb2, v3election_pb2, v3lock_pb2
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import MemberLab

pytestmark = pytest.mark.slow

DENIED = (PermissionDenied.code, PermissionDenied.message)


class Cluster:
    """The user `app` has the roles `a` and `b`, each for the keys that start with its name."""

    def __init__(self, members=1, limits=None):
        self.lab, self.root = MemberLab(members, limits), ""
        self.machine = self.lab.follower() if members > 1 else self.lab.leader()
        for role, end in ("ab", "bc"):
            self.change("RoleAdd", name=role)
            keys = {"permType": "READWRITE", "key": role.encode(), "range_end": end.encode()}
            self.change("RoleGrantPermission", name=role, perm=keys)
        for user, roles in (("root", ["root"]), ("app", "ab")):
            self.change("UserAdd", name=user, password="p")
            for role in roles:
                self.change("UserGrantRole", user=user, role=role)
        self.metadata = {}
        self.anonymous = self.watch(b"a")
        self.call("Auth/AuthEnable", Empty())
        self.root, self.metadata = self.login("root"), {"token": self.login("app")}

    def call(self, path, request, response=Empty):
        result = self.lab.call(self.lab.leader(), path, request, response, token=self.root)
        assert isinstance(result, response), result
        return result

    def change(self, rpc, **fields):
        self.call(f"Auth/{rpc}", getattr(rpc_pb2, f"Auth{rpc}Request")(**fields))

    def login(self, user):
        request = rpc_pb2.AuthenticateRequest(name=user, password="p")
        return self.call("Auth/Authenticate", request, rpc_pb2.AuthenticateResponse).token

    def put(self, *keys):
        for key in keys:
            self.call("KV/Put", rpc_pb2.PutRequest(key=key, value=b"secret"))
        self.lab.elapse(0.2)

    def open(self, path, *requests, unsent_bytes=0):
        call = FakeStreamCall(self.metadata)
        call.unsent_bytes = unsent_bytes
        self.handler = self.machine.methods[path].open(call)
        for request in requests:
            self.handler.message_received(request.SerializeToString())
        self.lab.elapse(0.2)
        assert call.status is None
        return call

    def watch(self, *keys):
        requests = [rpc_pb2.WatchRequest(create_request={"key": key}) for key in keys]
        return self.open("/etcdserverpb.Watch/Watch", *requests)


def seen(call):
    """Return the keys of a stream's events, and the IDs of the watchers that were denied."""
    responses = list(map(rpc_pb2.WatchResponse.FromString, call.messages))
    denied = [each.watch_id for each in responses if DENIED[1] in each.cancel_reason]
    return [event.kv.key for each in responses for event in each.events], denied


@pytest.mark.parametrize(
    ("rpc", "fields"),
    [
        ("UserRevokeRole", {"name": "app", "role": "a"}),
        ("RoleDelete", {"role": "a"}),
        ("RoleRevokePermission", {"role": "a", "key": b"a", "range_end": b"b"}),
        (
            "RoleGrantPermission",
            {"name": "a", "perm": {"permType": "WRITE", "key": b"a", "range_end": b"b"}},
        ),
    ],
)
def test_only_the_watcher_that_lost_its_permission_is_canceled(rpc, fields):
    cluster = Cluster()
    call = cluster.watch(b"a", b"b")
    cluster.change(rpc, **fields)
    cluster.put(b"a", b"b")
    assert (seen(call), call.status) == (([b"b"], [0]), None)


def test_new_credentials_end_a_watch_with_a_code_that_clients_retry():
    cluster = Cluster()
    call = cluster.watch(b"a")
    cluster.change("UserChangePassword", name="app", password="new")
    cluster.put(b"a")
    for ended in (call, cluster.anonymous):
        assert (seen(ended), ended.status[0]) == (([], []), Code.UNAVAILABLE)


def test_a_watch_outlasts_its_token_and_changes_to_others_which_rebuild_nothing():
    cluster = Cluster()
    call, store = cluster.watch(b"a"), cluster.machine.access.store
    merged = store.restrictions(Identity("app", store.revision))
    store.tokens.invalidate("app")
    cluster.change("RoleAdd", name="other")
    cluster.change("UserAdd", name="other", password="p")
    cluster.put(b"a")
    assert (seen(call), call.status) == (([b"a"], []), None)
    assert store.restrictions(Identity("app", store.revision)) is merged


@pytest.mark.parametrize("by_snapshot", [False, True])
def test_a_member_that_catches_up_sends_a_deleted_user_nothing(by_snapshot):
    trimming = Limits(snapshot_entries=2, retained_entries=1, checkpoint_interval_s=0.2)
    cluster = Cluster(3, trimming if by_snapshot else None)
    call = cluster.watch(b"a")
    cluster.lab.isolate(cluster.machine)
    cluster.change("UserDelete", name="app")
    for _ in range(20):
        cluster.put(b"a")
    cluster.lab.heal()
    cluster.lab.elapse(3.0)
    assert bool(cluster.machine.node.member.metrics.snapshots_received.seconds) == by_snapshot
    assert (seen(call), call.status) == (([], []), DENIED)


def test_the_other_kinds_of_stream_end_too():
    cluster = Cluster()
    cluster.call("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=1, TTL=60))
    cluster.call("KV/Put", rpc_pb2.PutRequest(key=b"z", lease=1))
    cluster.change("UserGrantRole", user="app", role="root")
    keys, renewal = rpc_pb2.RangeRequest(key=b"z"), rpc_pb2.LeaseKeepAliveRequest(ID=1)
    calls = [
        cluster.open("/v3electionpb.Election/Observe", v3election_pb2.LeaderRequest(name=b"z")),
        cluster.open("/etcdserverpb.KV/RangeStream", keys, unsent_bytes=8 * MIB),
        cluster.open("/etcdserverpb.Maintenance/Snapshot", Empty(), unsent_bytes=8 * MIB),
        cluster.open("/etcdserverpb.Lease/LeaseKeepAlive"),
    ]
    cluster.change("UserRevokeRole", name="app", role="root")
    cluster.handler.message_received(renewal.SerializeToString())
    cluster.put(b"z/1")
    assert [call.status for call in calls] == [(Code.OK, ""), DENIED, DENIED, DENIED]
    assert not any(call.messages for call in calls)
    assert cluster.machine.node.member.keyspace.readers == 0


@pytest.mark.parametrize("path", ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"])
@pytest.mark.parametrize(
    ("rpc", "fields", "code"),
    [
        ("UserChangePassword", {"password": "new"}, Code.UNAVAILABLE),
        ("UserRevokeRole", {"role": "a"}, Code.UNKNOWN),
        ("UserDelete", {}, Code.UNKNOWN),
    ],
)
def test_a_waiter_that_loses_its_right_leaves_the_queue(path, rpc, fields, code):
    cluster = Cluster()
    cluster.put(b"a/holder")
    call, request = FakeUnaryCall(cluster.metadata), v3lock_pb2.LockRequest(name=b"a")
    queue = ("KV/Range", rpc_pb2.RangeRequest(key=b"a/", range_end=b"a0"), rpc_pb2.RangeResponse)
    cluster.machine.methods[path].handle(call, request.SerializeToString())
    cluster.lab.elapse(0.2)
    assert cluster.call(*queue).count == 2

    cluster.change(rpc, name="app", **fields)
    cluster.lab.elapse(0.2)

    assert ([kv.key for kv in cluster.call(*queue).kvs], call.status[0]) == ([b"a/holder"], code)
