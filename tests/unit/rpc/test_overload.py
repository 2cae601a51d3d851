"""At a limit, a request waits or gets an error that clients retry. Later ones are served."""

from types import SimpleNamespace

import pytest
from google.protobuf.empty_pb2 import Empty

from kvstore.base.errors import RateLimited, Stopped, TooManyRequests
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.member.keyspace import CLIENT_READERS_MAX
from kvstore.rpc.call import StreamMethod
from kvstore.rpc.step_queue import QUEUED_MAX
from kvstore.rpc.throttle.budget import HELD_BYTES_MAX, WAIT_S_MAX
from kvstore.rpc.throttle.methods import SIDE_RATE_MIN
from kvstore.wire.meters import Meter
from kvstore.wire.origin import Origin
from kvstore.wire.pb import rate_limits_pb2, rpc_pb2, v3lock_pb2, versions_pb2
from tests.support.fast_paths import needs_fast_paths
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import MemberLab
from tests.unit.rpc.test_logins import SETUP

pytestmark = pytest.mark.slow

OK, REFUSED = (0, ""), (TooManyRequests.code, TooManyRequests.message)
FLOODER, POLITE = Origin("127.0.0.1", 1), Origin("127.0.0.1", 2)
LIST = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", serializable=True)
READS = {
    "Range": LIST,
    "Txn": rpc_pb2.TxnRequest(success=[{"request_range": LIST}]),
    "RangeStream": LIST,
}


def send(machine, origin, rpc, request):
    method, raw = machine.methods[f"/etcdserverpb.KV/{rpc}"], request.SerializeToString()
    call = FakeStreamCall() if isinstance(method, StreamMethod) else FakeUnaryCall()
    call.origin = origin
    if isinstance(method, StreamMethod):
        method.open(call).message_received(raw)
    else:
        method.handle(call, raw)
    return call


def test_a_full_step_queue_refuses_only_the_connection_that_filled_it():
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"v")
    flood = [send(machine, FLOODER, "Range", LIST) for _ in range(QUEUED_MAX + 100)]
    queued = [call for call in flood if call.status is None]
    assert (len(queued), flood[-1].status) == (QUEUED_MAX, REFUSED)

    for rpc, request in READS.items():
        assert send(machine, FLOODER, rpc, request).status == REFUSED, rpc
    polite = send(machine, POLITE, "Range", LIST)
    for call in queued[:-1]:
        call.is_open = False  # canceled, which makes the test faster
    while polite.status is None:
        lab.elapse(0.001)
    assert (polite.status, queued[-1].status) == (OK, None)

    while queued[-1].status is None:
        lab.elapse(0.1)
    again = [send(machine, FLOODER, rpc, request) for rpc, request in READS.items()]
    lab.elapse(0.1)
    assert {call.status for call in [queued[-1], *again]} == {OK}
    assert machine.node.member.keyspace.readers == 0


def test_range_streams_beyond_a_share_of_the_reader_slots_wait_for_one():
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"v")
    keyspace, share = machine.node.member.keyspace, CLIENT_READERS_MAX // 2
    calls, handlers = [FakeStreamCall() for _ in range(share + 2)], []
    for call in calls:
        call.origin, call.unsent_bytes = FLOODER, 8 * MIB  # a slow reader keeps its view
        handlers.append(machine.methods["/etcdserverpb.KV/RangeStream"].open(call))
        handlers[-1].message_received(LIST.SerializeToString())
    *holders, canceled, waiting = calls
    waiting.unsent_bytes = 0
    polite = send(machine, POLITE, "RangeStream", LIST)
    lab.elapse(0.05)
    assert (keyspace.readers, waiting.status, polite.status) == (share, None, OK)

    handlers[-2].closed()
    for call in holders:
        call.unsent_bytes = 0
    lab.elapse(0.2)

    assert {(call.status, len(call.messages)) for call in [*holders, waiting]} == {(OK, 1)}
    assert (keyspace.readers, canceled.messages) == (0, [])


def long_txn(*keys):
    puts = [{"request_put": {"key": key, "value": bytes(20)}} for key in keys]
    return rpc_pb2.TxnRequest(success=puts)


def test_transactions_in_validation_are_bounded_and_neither_outcome_leaks_their_bytes():
    keys = [b"%04d" % number for number in range(1000)]
    lab = MemberLab(1, Limits(forwarded_bytes_max=80 * KIB, txn_ops_max=2000))
    machine = lab.leader()
    lab.put(machine, b"k", b"v")
    valid, invalid = long_txn(*keys), long_txn(*keys, keys[0])
    admitted = 80 * KIB // valid.ByteSize() + 1

    for request, text in ((invalid, "duplicate key"), (valid, ""), (invalid, "duplicate key")):
        before = machine.node.member.keyspace.revision
        calls = [send(machine, FLOODER, "Txn", request) for _ in range(admitted + 1)]
        short = send(machine, FLOODER, "Txn", long_txn(b"k"))
        assert [call.status for call in calls] == [None] * admitted + [REFUSED]
        lab.elapse(1.0)

        assert short.status == OK
        assert all(text in call.status[1] for call in calls[:-1])
        written = sum(call.status == OK for call in calls)
        assert written == (0 if text else admitted)
        assert machine.node.member.keyspace.revision == before + written + 1


class LimitedUser:
    """A member, and the token of a user who may send one request a second."""

    def __init__(self, **limits):
        self.lab = lab = MemberLab(1, limits=Limits(wal_segment_bytes=16 * KIB, **limits))
        self.machine = machine = lab.leader()
        lab.publish()
        everything = {"permType": "READWRITE", "key": b"\0", "range_end": b"\0"}
        for path, request in [
            ("/kvstorepb.ClusterVersion/Raise", versions_pb2.ClusterVersionRaiseRequest()),
            ("Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="all")),
            (
                "Auth/RoleGrantPermission",
                rpc_pb2.AuthRoleGrantPermissionRequest(name="all", perm=everything),
            ),
            ("Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name="u", password="p")),
            ("Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="u", role="all")),
            (
                "/kvstorepb.RateLimits/Set",
                rate_limits_pb2.RateLimit(user="u", requests_per_second=1),
            ),
            *[(f"Auth/{rpc}", request) for rpc, request, _ in SETUP],
        ]:
            result = lab.call(machine, path, request, Empty)
            assert isinstance(result, Empty), (path, result)
        login = rpc_pb2.AuthenticateRequest(name="u", password="p")
        response = lab.call(machine, "Auth/Authenticate", login, rpc_pb2.AuthenticateResponse)
        self.metadata = {"token": response.token}
        lab.elapse(1.0)

    def watch(self, *keys):
        call = FakeStreamCall(self.metadata)
        handler = self.machine.methods["/etcdserverpb.Watch/Watch"].open(call)
        for key in keys:
            request = rpc_pb2.WatchRequest(create_request={"key": key})
            handler.message_received(request.SerializeToString())
        return call, handler


def test_a_stream_that_holds_too_much_is_refused_and_frees_it_like_one_that_closes():
    user = LimitedUser()
    fitting = [bytes(MIB)] * (1 + HELD_BYTES_MAX // MIB)  # the first does not wait

    refused, _ = user.watch(*fitting, b"k")
    assert refused.status == (RateLimited.code, RateLimited.message)
    user.lab.elapse(2.0)
    canceled, handler = user.watch(*fitting)
    assert canceled.status is None
    handler.closed()
    user.lab.elapse(2.0)
    served, _ = user.watch(*fitting)
    user.lab.elapse(len(fitting))

    responses = map(rpc_pb2.WatchResponse.FromString, served.messages)
    assert [response.watch_id for response in responses] == list(range(len(fitting)))
    assert served.status is None


def test_a_full_queue_of_releases_lets_the_oldest_pass_and_refuses_none():
    user = LimitedUser()
    unlock = v3lock_pb2.UnlockRequest(key=bytes(8000)).SerializeToString()
    calls = [FakeUnaryCall(user.metadata) for _ in range(HELD_BYTES_MAX // len(unlock))]
    for call in calls:
        user.machine.methods["/v3lockpb.Lock/Unlock"].handle(call, unlock)
    user.lab.elapse(WAIT_S_MAX + 1.0)

    served = [call.status for call in calls if call.status is not None]
    assert 400 < len(served) < 600, "the others still wait"
    assert set(served) == {OK}


@pytest.mark.parametrize(("timeout_s", "status"), [(2.0, OK), (5.0, None)])
def test_a_release_overtakes_other_requests_only_if_it_could_time_out(timeout_s, status):
    user = LimitedUser()
    read = rpc_pb2.RangeRequest(key=b"k").SerializeToString()
    for _ in range(9):
        user.machine.methods["/etcdserverpb.KV/Range"].handle(FakeUnaryCall(user.metadata), read)
    call = FakeUnaryCall(user.metadata)
    call.timeout_s = timeout_s
    unlock = v3lock_pb2.UnlockRequest(key=b"k").SerializeToString()
    user.machine.methods["/v3lockpb.Lock/Unlock"].handle(call, unlock)
    user.lab.elapse(1.0)
    assert call.status == status
    user.lab.elapse(timeout_s - 1.0)
    assert call.status == OK


def test_a_limit_that_bounds_time_also_bounds_logins():
    user = LimitedUser(rate_limits_bound_time=True)
    login = rpc_pb2.AuthenticateRequest(name="u", password="p").SerializeToString()
    calls = [FakeUnaryCall() for _ in range(5 * SIDE_RATE_MIN)]
    for call in calls:
        user.machine.methods["/etcdserverpb.Auth/Authenticate"].handle(call, login)
    user.lab.elapse(WAIT_S_MAX + 1.0)

    assert [call.status for call in calls].count(OK) == pytest.approx(4 * SIDE_RATE_MIN, abs=5)


@needs_fast_paths
def test_a_batch_is_limited_like_single_calls_and_what_waits_ends_with_the_member():
    user = LimitedUser()
    calls = [FakeUnaryCall(user.metadata) for _ in range(3)]
    batch = SimpleNamespace(
        one=calls.__getitem__, metadata=user.metadata, origin=calls[0].origin, client_name=""
    )
    put = rpc_pb2.PutRequest(key=b"k", value=b"v").SerializeToString()

    user.machine.methods["/etcdserverpb.KV/Put"].handle_each(batch, [put] * 3)
    stream, _ = user.watch(b"k")
    user.lab.elapse(0.5)
    user.machine._services.stop()

    stopped = (Stopped.code, Stopped.message)
    assert [call.status for call in [*calls, stream]] == [OK, stopped, stopped, stopped]


def spend_much_time(user):
    meters = user.machine._services.meters
    meter = Meter(meters, "/etcdserverpb.KV/Txn", FLOODER, user.metadata)
    meter.charge(1000.0, b"")
    meters.collect()
    return meter


def test_time_is_not_limited_by_default():
    user = LimitedUser()
    call = FakeUnaryCall(user.metadata)
    user.machine.methods[spend_much_time(user).path].handle(call, b"")
    user.lab.elapse(5.0)
    assert call.status == OK


def test_measured_time_is_a_debt_that_also_keeps_long_bodies_from_being_parsed():
    user = LimitedUser(rate_limits_bound_time=True)
    meter = spend_much_time(user)

    with pytest.raises(RateLimited):
        user.machine._services.body_limits.admit(meter)
    for status in ((RateLimited.code, RateLimited.message), OK):
        call = FakeUnaryCall(user.metadata)
        user.machine.methods[meter.path].handle(call, b"")
        user.lab.elapse(60.0)
        assert call.status == status
