"""Caps through the services, in virtual time."""

import asyncio

import pytest
from google.protobuf.empty_pb2 import Empty

from kvstore.apply.prefix_caps import STEP_KEYS
from kvstore.base.cluster_version import CAPS
from kvstore.base.errors import Code, PermissionDenied, RootNotLimited, SpaceExceeded, UserNotFound
from kvstore.base.limits import MIB, Limits
from kvstore.client import CapExceeded, PrefixCap, UserCap, admin_calls
from kvstore.wire.pb import rpc_pb2, v3election_pb2, v3lock_pb2
from kvstore.wire.pb.rate_limits_pb2 import Cap, RateLimit
from tests.support.rpc.fake_calls import FakeStreamCall
from tests.support.simulated.virtual_store import simulate
from tests.unit.member.test_failover import cluster
from tests.unit.rpc.test_overload import LimitedUser
from tests.unit.rpc.test_rate_limits import PATIENT, with_users

pytestmark = pytest.mark.slow

SET_CAP = "/kvstorepb.RateLimits/SetCap"


@with_users
async def test_a_lease_counts_until_it_expires_and_a_cap_ends_with_its_user(root, noisy, polite):
    await root.cap_user("noisy", leases=2)
    await noisy.grant(3)
    await noisy.grant(600)
    with pytest.raises(CapExceeded, match="user 'noisy' may have 2 leases"):
        await noisy.grant(600)
    await polite.grant(600)
    await asyncio.sleep(5)
    assert await root.cap_list() == (UserCap("noisy", 2, 0, 1, 0),)
    await noisy.grant(600)
    await root.user_grant_role("noisy", "root")
    await noisy.grant(600)

    await root.user_delete("noisy")
    assert await root.cap_list() == ()


@with_users
async def test_only_root_sets_caps_and_only_on_others(root, noisy, polite):
    for client, user, error in [
        (noisy, "polite", PermissionDenied),
        (root, "root", RootNotLimited),
        (root, "nobody", UserNotFound),
    ]:
        with pytest.raises(error):
            await client.cap_user(user, leases=1)


@with_users
async def test_a_small_prefix_is_counted_at_once_and_binds_root_too(root, noisy, polite):
    await noisy.put("app/a/1", "value")
    await root.cap_prefix("other/", keys=1)
    await root.namespace("app/").cap_prefix("a/", keys=1)
    with pytest.raises(CapExceeded, match="prefix 'app/a/' may have 1 keys"):
        await root.put("app/a/2", "value")
    assert await root.namespace("app/").cap_list() == (PrefixCap(b"a/", 1, 0, 1, 12, False),)


@with_users
async def test_a_queue_whose_items_are_capped_can_be_drained(root, noisy, polite):
    await root.cap_prefix("q/items/", keys=1)
    await noisy.queue("q").put("first")
    with pytest.raises(CapExceeded):
        await noisy.queue("q").put("second")
    job = await polite.queue("q").get(5)
    await job.ack()
    await noisy.queue("q").put("third")
    assert job.value == b"first"


def test_a_new_watch_above_the_cap_fails_but_one_that_resumes_waits_for_room():
    async def scenario(store):
        root, user = (
            store.client(user=name, password="p", timing=PATIENT) for name in ("root", "u")
        )
        anybody = store.client()
        await anybody.exchange(admin_calls.raise_cluster_version(0))
        await anybody.role_add("u")
        await anybody.role_grant_permission("u", "k", "read")
        for name in ("root", "u"):
            await anybody.user_add(name, "p")
            await anybody.user_grant_role(name, name)
        await anybody.auth_enable()
        async with user.watch("k") as first, user.watch("k") as second:
            await root.cap_user("u", watchers=1)
            with pytest.raises(CapExceeded, match="1 watchers"):
                await user.watch("k").__aenter__()
            store.reset_connections(user)
            await store.settle()
            batches = [asyncio.ensure_future(watch.next_batch(60)) for watch in (first, second)]
            await root.put("k", "v")
            done, _ = await asyncio.wait(batches, timeout=10)
            assert len(done) == 1
            await root.cap_user("u", watchers=2)
            assert [len(batch.events) for batch in await asyncio.gather(*batches)] == [1, 1]

    simulate(scenario)


def capped_user(*caps):
    user = LimitedUser()
    user.lab.call(user.machine, "/kvstorepb.RateLimits/Set", RateLimit(user="u"), Empty)
    for cap in caps:
        assert isinstance(user.lab.call(user.machine, SET_CAP, cap, Empty), Empty)
    user.lab.elapse(1.0)
    return user


def test_watchers_count_across_streams_until_they_end():
    user = capped_user(Cap(user="u", watchers=2))

    def refusal():
        return rpc_pb2.WatchResponse.FromString(user.watch(b"k")[0].messages[0]).cancel_reason

    _, handler = user.watch(b"a", b"b")
    assert "user 'u' may have 2 watchers on each member" in refusal()
    handler.message_received(rpc_pb2.WatchRequest(cancel_request={}).SerializeToString())
    assert [bool(refusal()) for _ in range(2)] == [False, True]
    handler.closed()
    assert [bool(refusal()) for _ in range(2)] == [False, True]
    user.machine.node.hub.fail(PermissionDenied())
    assert user.machine.node.hub.watchers_of("u") == 0


@pytest.mark.parametrize(
    "cap", [Cap(user="u", watchers=1), Cap(user="u", leases=1), Cap(prefix=b"x/", keys=1)]
)
@pytest.mark.parametrize("path", ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"])
def test_a_waiter_above_a_cap_is_told_so_and_leaves_no_key_or_lease(path, cap):
    user = capped_user(cap)
    user.watch(b"k")
    request, token = v3lock_pb2.LockRequest(name=b"x"), user.metadata["token"]

    held, refused = (user.lab.call(user.machine, path, request, Empty, token=token) for _ in "12")

    assert (type(held), refused.code) == (Empty, Code.RESOURCE_EXHAUSTED)
    assert refused.text.startswith(CapExceeded.message)
    queue = rpc_pb2.RangeRequest(key=b"x/", range_end=b"x0")
    assert user.lab.call(user.machine, "KV/Range", queue, rpc_pb2.RangeResponse).count == 1
    assert len(user.machine.node.member.keyspace.tables.lessor.leases()) == 1


def test_an_observer_above_the_cap_is_told_so():
    user = capped_user(Cap(user="u", watchers=1))
    user.watch(b"k")
    call = FakeStreamCall(user.metadata)
    handler = user.machine.methods["/v3electionpb.Election/Observe"].open(call)
    handler.message_received(v3election_pb2.LeaderRequest(name=b"x").SerializeToString())
    user.lab.elapse(1.0)
    assert call.status[0] == Code.RESOURCE_EXHAUSTED


def test_caps_wait_for_their_cluster_version():
    lab, _, follower = cluster(version=CAPS - 1)
    refusal = lab.call(follower, SET_CAP, Cap(prefix=b"k", keys=1), Empty)
    assert f"needs cluster version {CAPS}" in refusal.text


@pytest.mark.parametrize("key", [b"capped", b"other"])
def test_a_write_that_exceeds_the_quota_raises_the_alarm_unless_it_exceeds_a_cap_too(key):
    lab, leader, _ = cluster(version=CAPS, limits=Limits(quota_bytes=MIB))
    lab.call(leader, SET_CAP, Cap(prefix=b"capped", size_bytes=100), Empty)
    put = rpc_pb2.PutRequest(key=key, value=bytes(MIB))
    txn = rpc_pb2.TxnRequest(success=[{"request_put": put}])
    nested = rpc_pb2.TxnRequest(failure=[{"request_txn": txn}])
    for path, request in (("KV/Put", put), ("KV/Txn", txn), ("KV/Txn", nested)):
        assert lab.call(leader, path, request, Empty).text == SpaceExceeded.message
    lab.elapse(0.5)
    assert leader.node.member.keyspace.tables.alarms.any_raised == (key == b"other")


def test_the_next_leader_finishes_a_count():
    count = 3 * STEP_KEYS
    lab, leader, follower = cluster(version=CAPS, limits=Limits(txn_ops_max=count))
    puts = [{"request_put": {"key": b"k%04d" % number}} for number in range(count)]
    lab.call(leader, "KV/Txn", rpc_pb2.TxnRequest(success=puts), Empty)
    results = []
    lab.submit(follower, SET_CAP, Cap(prefix=b"k", keys=count), results)
    while not results:
        lab.elapse(0.001)
    leader.kill()
    cap = follower.node.member.keyspace.tables.caps.prefixes.by_prefix[b"k"]
    assert cap.cursor is not None

    lab.elapse(3.0)

    assert (cap.cursor, cap.keys, cap.size_bytes) == (None, count, 5 * count)
