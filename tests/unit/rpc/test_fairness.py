"""Two programs on one host take turns, however many requests one of them keeps open.

Time is the member's work: its clock advances with the records that it reads.
"""

import asyncio
from functools import partial

import pytest

from kvstore.base.errors import Stopped, TooManyRequests
from kvstore.base.fair_queue import Requester
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.member.fair_worker import FairWorker
from kvstore.rpc import large_writes, reader_slots
from kvstore.wire.grpc.turns import MESSAGES_PER_TURN
from kvstore.wire.origin import Origin
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.rpc.metered_member import MeteredMember

FLOODER, POLITE = Origin("10.0.0.1", 1), Origin("10.0.0.1", 2)
LARGE = rpc_pb2.RangeRequest(key=b"large/", range_end=b"large0")
SMALL = rpc_pb2.RangeRequest(key=b"small/", range_end=b"small0")
IN_TXN = rpc_pb2.TxnRequest(success=[{"request_put": {"key": b"k"}}, {"request_range": LARGE}])
LARGE_PUT = rpc_pb2.PutRequest(key=b"flood", value=bytes(256 * KIB))
SMALL_PUT = rpc_pb2.PutRequest(key=b"polite")


def send(member, origin, method, request):
    found, raw = member.services.methods[f"/etcdserverpb.KV/{method}"], request.SerializeToString()
    call = FakeStreamCall() if method == "RangeStream" else FakeUnaryCall()
    call.origin = origin
    if method == "RangeStream":
        found.open(call).message_received(raw)
    else:
        found.handle(call, raw)
    return call


async def until(member, condition):
    for _ in range(100_000):
        if condition():
            return
        member.scheduler.end_round()
        await asyncio.sleep(0)
    raise AssertionError("it never came")


async def finished(member, *calls):
    await until(member, lambda: all(call.status for call in calls))


def revision_of(call):
    return rpc_pb2.PutResponse.FromString(call.message).header.revision


def run(directory, test, limits=None):
    async def main():
        member = MeteredMember(directory, limits=limits)
        await member.start()
        try:
            await test(member)
        finally:
            await member.close()

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "flood"),
    [("Range", LARGE), ("Txn", IN_TXN), ("RangeStream", LARGE)],
    ids=["", "txn", "stream"],
)
def test_a_list_is_not_behind_sixteen_longer_ones(tmp_path, method, flood):
    async def list_s(member):
        started = member.clock.monotonic()
        call = send(member, POLITE, "Range", SMALL)
        await finished(member, call)
        assert rpc_pb2.RangeResponse.FromString(call.message).count == 1000
        return member.clock.monotonic() - started

    async def test(member):
        keys = [b"large/%d" % n for n in range(4000)] + [b"small/%d" % n for n in range(1000)]
        puts = [rpc_pb2.PutRequest(key=key, value=bytes(200)).SerializeToString() for key in keys]
        await member.calls("/etcdserverpb.KV/Put", puts)
        alone_s = await list_s(member)

        calls = [send(member, FLOODER, method, flood) for _ in range(16)]
        await until(member, lambda: member.member.keyspace.readers > 0)

        assert await list_s(member) < 3 * alone_s
        assert not any(call.status for call in calls)
        await finished(member, *calls)
        assert {call.status for call in calls} == {(0, "")}
        assert member.member.keyspace.readers == 0

    run(tmp_path, test)


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/kvstorepb.Usage/Largest", "/etcdserverpb.Maintenance/Hash"])
def test_reads_of_the_whole_keyspace_take_turns_and_are_charged(tmp_path, path):
    async def flooded_list_s(member, jobs):
        calls, charged_s = [FakeUnaryCall() for _ in range(jobs)], []
        for call in calls:
            call.origin, call.charge = FLOODER, charged_s.append
            member.services.methods[path].handle(call, b"")
        await until(member, lambda: member.member.keyspace.readers > 0)
        started = member.clock.monotonic()
        await finished(member, send(member, POLITE, "Range", SMALL))
        seconds = member.clock.monotonic() - started
        await finished(member, *calls)
        assert {call.status for call in calls} == {(0, "")}
        assert member.member.keyspace.readers == 0
        return seconds, sum(charged_s)

    async def test(member):
        keys = [b"large/%d" % n for n in range(2000)] + [b"small/%d" % n for n in range(1000)]
        puts = [rpc_pb2.PutRequest(key=key, value=bytes(200)).SerializeToString() for key in keys]
        await member.calls("/etcdserverpb.KV/Put", puts)

        beside_one_s, _ = await flooded_list_s(member, 1)
        beside_many_s, charged_s = await flooded_list_s(member, 16)

        assert beside_many_s < 2 * beside_one_s
        assert charged_s > 0

    run(tmp_path, test)


def test_a_client_cannot_take_all_reader_slots(tmp_path, monkeypatch):
    monkeypatch.setattr(reader_slots, "CLIENT_READERS_MAX", 30)

    async def test(member):
        slots, views = reader_slots.ReaderSlots(member.member.keyspace), []

        def take_all(requester):
            try:
                while True:
                    views.append((requester, slots.open(requester)))
            except TooManyRequests:
                return slots.held_by(requester)

        assert [take_all(Requester("flood", n)) for n in range(3)] == [15, 5, 0]
        assert take_all(Requester("polite", 3)) == 5
        for requester, view in views:
            slots.close(requester, view)
        assert member.member.keyspace.readers == slots.held_by(Requester("flood", 0)) == 0

    run(tmp_path, test)


def test_a_job_is_not_behind_all_jobs_of_another_client():
    class Worker:
        def submit(self, work, done):
            submitted.append((work, done))

    submitted, results = [], []
    worker = FairWorker(Worker())
    for name in ["flood"] * 16 + ["polite"]:
        worker.submit(Requester("host", name), partial(str, name), results.append)
    for work, done in submitted:
        done(work())

    assert results.index("polite") <= 3
    assert (len(results), worker.pending) == (17, 0)


async def contend(member):
    """Let the polite client be active while a large write is known."""
    await finished(member, send(member, FLOODER, "Put", LARGE_PUT))
    await finished(member, send(member, POLITE, "Put", SMALL_PUT))


def test_a_put_overtakes_large_ones_which_keep_their_order(tmp_path):
    async def test(member):
        await contend(member)
        flood = [send(member, FLOODER, "Put", put) for put in [LARGE_PUT, SMALL_PUT] * 8]
        polite = send(member, POLITE, "Put", SMALL_PUT)
        await finished(member, polite, *flood)

        revisions = list(map(revision_of, flood))
        assert revisions == sorted(revisions)
        assert revision_of(polite) < revisions[2]

    run(tmp_path, test)


def test_large_puts_that_are_alone_share_an_entry(tmp_path):
    async def test(member):
        before = member.member.keyspace.applied_index
        await finished(member, *[send(member, FLOODER, "Put", LARGE_PUT) for _ in range(8)])
        assert member.member.keyspace.applied_index == before + 1

    run(tmp_path, test)


def test_held_writes_are_bounded_in_memory_and_end_with_the_member(tmp_path):
    async def test(member):
        await contend(member)
        calls = [send(member, FLOODER, "Put", LARGE_PUT) for _ in range(6)]
        member.services.stop()
        await finished(member, *calls)

        texts = [call.status[1] for call in calls]
        assert texts == ["", *[Stopped.message] * 3, *[TooManyRequests.message] * 2]

    run(tmp_path, test, Limits(forwarded_bytes_max=MIB))


def test_a_held_write_does_not_wait_for_the_timeout_of_those_before_it(tmp_path):
    async def test(member):
        await contend(member)
        send_to_peer, member.peers.send = member.peers.send, lambda *_: True
        for _ in range(3):
            send(member, FLOODER, "Put", LARGE_PUT)
        member.clock.advance(large_writes.HELD_S_MAX)
        send(member, POLITE, "Put", SMALL_PUT)
        member.services.tick()
        await until(member, lambda: member.member._proposals.outstanding == 4)
        member.peers.send = send_to_peer

    run(tmp_path, test)


@pytest.mark.slow
@pytest.mark.parametrize("is_long", [False, True])
def test_apply_is_charged_to_its_cause_even_before_it_ends(tmp_path, is_long):
    puts = [{"request_put": {"key": b"large/%d" % n}} for n in range(100)]
    compare = {"key": b"large/", "range_end": b"large0", "target": "MOD", "result": "GREATER"}
    costly = rpc_pb2.TxnRequest(compare=[compare] * 50 * is_long, success=puts)
    cheap = rpc_pb2.TxnRequest(success=[{"request_put": SMALL_PUT}])

    async def test(member):
        await finished(member, send(member, FLOODER, "Txn", rpc_pb2.TxnRequest(success=puts)))
        before_s = member.member.metrics.apply_s
        calls = [send(member, POLITE, "Txn", request) for request in (cheap, costly, cheap)]
        charges = [[] for _ in calls]
        for call, charged in zip(calls, charges, strict=True):
            call.charge = charged.append
        await until(member, lambda: sum(charges[1]) > 0)
        assert (calls[1].status is None) == is_long
        await finished(member, *calls)

        first_s, costly_s, last_s = map(sum, charges)
        assert costly_s > 5 * (first_s + last_s)
        spent_s = member.member.metrics.apply_s - before_s
        assert first_s + costly_s + last_s == pytest.approx(spent_s, rel=0.1)

    run(tmp_path, test)


@pytest.mark.slow
def test_a_burst_of_stream_messages_is_spread_over_iterations(tmp_path):
    create = rpc_pb2.WatchRequest(create_request={"key": b"k"}).SerializeToString()

    async def test(member):
        count = MESSAGES_PER_TURN + 10
        member.connection.data_received(
            member.requests("/etcdserverpb.Watch/Watch", [create] * count)
        )
        assert (member.node.hub.watcher_count, member.socket.is_paused) == (MESSAGES_PER_TURN, True)
        await asyncio.sleep(0)
        assert (member.node.hub.watcher_count, member.socket.is_paused) == (count, False)
        member.connection.abort()

    run(tmp_path, test)
