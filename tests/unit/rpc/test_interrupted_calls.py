"""A call whose client leaves, or whose member stops or is cut off, ends and leaves nothing."""

import pytest

from kvstore.base.errors import Code, MemberFailed, Stopped, TransferTimedOut
from kvstore.base.limits import MIB
from kvstore.wire.pb import rpc_pb2, v3election_pb2, v3lock_pb2
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import MemberLab

pytestmark = pytest.mark.slow

ALL = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0")
STALE_READ = rpc_pb2.RangeRequest(key=b"k", serializable=True)
STREAMS = {"KV/RangeStream": ALL, "Maintenance/Snapshot": rpc_pb2.SnapshotRequest()}
RECIPES = {
    "/v3lockpb.Lock/Lock": v3lock_pb2.LockRequest(name=b"n", lease=7),
    "/v3electionpb.Election/Campaign": v3election_pb2.CampaignRequest(name=b"n", lease=7),
}


def begin(machine, path, request):
    call = FakeUnaryCall()
    machine.methods[path].handle(call, request.SerializeToString())
    return call


def open_stream(server, rpc, request):
    call = FakeStreamCall()
    handler = server.methods[f"/etcdserverpb.{rpc}"].open(call)
    handler.message_received(request.SerializeToString())
    return call, handler


def keys(lab):
    return [kv.key for kv in lab.call(lab.leader(), "KV/Range", ALL, rpc_pb2.RangeResponse).kvs]


@pytest.fixture
def lab():
    lab = MemberLab()
    lab.grant(lab.leader(), 7, 600)
    return lab


@pytest.mark.parametrize("rpc", STREAMS)
@pytest.mark.parametrize("has_begun", [False, True])
def test_a_canceled_stream_holds_no_view(lab, rpc, has_begun):
    keyspace = lab.leader().node.member.keyspace
    call, handler = open_stream(lab.leader(), rpc, STREAMS[rpc])
    call.unsent_bytes = 8 * MIB
    if has_begun:
        lab.elapse(0.1)
    assert keyspace.readers == has_begun

    handler.closed()
    lab.elapse(0.1)

    assert (keyspace.readers, call.messages, call.status) == (0, [], None)


@pytest.mark.parametrize(("rpc", "request_"), [*STREAMS.items(), ("KV/RangeStream", STALE_READ)])
def test_a_member_that_has_stopped_streams_nothing(run, rpc, request_):
    async def test(leader):
        leader.member.stop(MemberFailed("the disk has failed"))
        call, _ = open_stream(leader.services, rpc, request_)

        assert (call.messages, call.status) == ([], (Stopped.code, Stopped.message))
        assert leader.member.keyspace.readers == 0

    run(test)


@pytest.mark.parametrize("path", RECIPES)
def test_a_client_that_leaves_before_it_wins_blocks_nobody(lab, path):
    begin(lab.leader(), path, RECIPES[path]).is_open = False
    lab.elapse(0.5)

    assert lab.leader().node.member.keyspace.revision == 3, "its key was put and deleted"
    assert keys(lab) == []


def test_a_campaign_whose_key_is_deleted_before_its_new_value_does_not_win(lab):
    leader, path = lab.leader(), "/v3electionpb.Election/Campaign"
    lab.put(leader, b"n/7", b"former", lease=7)

    call = begin(leader, path, RECIPES[path])
    begin(leader, "/etcdserverpb.KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"n/7"))
    lab.elapse(0.5)

    assert (call.status, keys(lab)) == ((Code.UNKNOWN, "election: not leader"), [])


def test_a_member_without_a_quorum_makes_up_no_answer(lab):
    requests = {
        "KV/Range": rpc_pb2.RangeRequest(key=b"k"),
        "Lease/LeaseTimeToLive": rpc_pb2.LeaseTimeToLiveRequest(ID=7),
        "Maintenance/Alarm": rpc_pb2.AlarmRequest(),
        "Maintenance/Downgrade": rpc_pb2.DowngradeRequest(action="CANCEL"),
    }
    alone = lab.follower()
    lab.value(alone, b"k")
    lab.isolate(alone)

    calls = {rpc: begin(alone, f"/etcdserverpb.{rpc}", requests[rpc]) for rpc in requests}
    lab.elapse(2 * alone.node.member.config.request_timeout_s)

    assert {rpc: call.status[0] for rpc, call in calls.items()} == dict.fromkeys(
        requests, Code.UNAVAILABLE
    )


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_transfer_fails_unless_its_target_leads(lab, is_replaced):
    leader, target = lab.leader(), lab.follower()
    (third,) = set(lab.machines) - {leader, target}
    lab.elapse(0.2)
    lab.isolate(target)

    request = rpc_pb2.MoveLeaderRequest(targetID=target.id)
    call = begin(leader, "/etcdserverpb.Maintenance/MoveLeader", request)
    if is_replaced:
        leader.node.member.consensus.transfer_leadership(third.id)
    lab.elapse(5.0)

    assert lab.leader() is (third if is_replaced else leader)
    assert call.status == (TransferTimedOut.code, TransferTimedOut.message)
