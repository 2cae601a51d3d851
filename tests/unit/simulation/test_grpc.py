"""Stubs of grpcio and grpc.aio reach the simulated members, and nothing else."""

import asyncio
import contextlib
import queue
import select
import socket
import time

import grpc
import pytest

from kvstore.simulation import Fault, NotSimulated, simulate
from kvstore.wire.pb import rpc_pb2

PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
CREATE = rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"k"))


def stub(channel, path, kind="unary_unary"):
    response = getattr(rpc_pb2, f"{path.partition('/')[2]}Response")
    return getattr(channel, kind)(
        f"/etcdserverpb.{path}", lambda request: request.SerializeToString(), response.FromString
    )


def passes(test, plan=0):
    run = simulate(test, plan, members=1, detect_real_clocks=True)
    if run.error is not None:
        raise run.error
    assert simulate(test, plan, members=1).digest == run.digest
    return run


def test_blocking_stubs():
    def test(world):
        with grpc.insecure_channel(world.endpoints[0]) as channel:
            grpc.channel_ready_future(channel).result(5)
            requests, done = queue.Queue(), queue.Queue()
            watch = stub(channel, "Watch/Watch", "stream_stream")(iter(requests.get, None))
            requests.put(CREATE)
            assert next(watch).created
            stub(channel, "KV/Put").future(PUT).add_done_callback(done.put)
            assert done.get().result().header.revision == 2
            assert next(watch).events[0].kv.value == b"v"

            lease = stub(channel, "Lease/LeaseGrant")(rpc_pb2.LeaseGrantRequest(TTL=9)).ID
            renewals = iter([rpc_pb2.LeaseKeepAliveRequest(ID=lease)] * 2)
            keep_alive = stub(channel, "Lease/LeaseKeepAlive", "stream_stream")
            assert [each.TTL for each in keep_alive(renewals)] == [9, 9]

            with pytest.raises(grpc.RpcError) as raised:
                stub(channel, "KV/Put")(rpc_pb2.PutRequest())
            assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
            assert raised.value.details() == "etcdserver: key is not provided"
        assert watch.code() is grpc.StatusCode.CANCELLED
        with pytest.raises(ValueError, match="closed channel"):
            stub(channel, "KV/Put")(PUT)

    passes(test)


@pytest.mark.parametrize("has_own_loop", [False, True])
def test_asyncio_stubs(has_own_loop):
    async def use(world):
        async with grpc.aio.insecure_channel(world.endpoints[0]) as channel:
            await channel.channel_ready()
            watch = stub(channel, "Watch/Watch", "stream_stream")()
            await watch.write(CREATE)
            assert (await watch.read()).created
            assert (await stub(channel, "KV/Put")(PUT)).header.revision == 2
            assert (await anext(watch)).events[0].kv.value == b"v"
            renewal = rpc_pb2.LeaseKeepAliveRequest(ID=1)
            keep_alive = stub(channel, "Lease/LeaseKeepAlive", "stream_stream")
            assert [each.TTL async for each in keep_alive([renewal])] == [0]
            with pytest.raises(grpc.aio.AioRpcError, match="key is not provided"):
                await stub(channel, "KV/Put")(rpc_pb2.PutRequest())
        assert await watch.code() is grpc.StatusCode.CANCELLED

    run = passes((lambda world: asyncio.run(use(world))) if has_own_loop else use)
    sites = [str(entry.site) for entry in run.timeline if entry.text in {"Watch", "Put"}]
    assert len({site for site in sites if " at test_grpc.py:" in site}) == 3


@pytest.mark.parametrize(
    ("fault", "code", "is_applied"),
    [
        ("lose_response@1.1/1", "UNAVAILABLE", True),
        ("lose_request@1.1/9", "DEADLINE_EXCEEDED", False),
        ("delay_request@1.1/1", "UNAVAILABLE", True),
        ("disconnect_worker@1.1/9", "DEADLINE_EXCEEDED", True),
    ],
)
def test_a_call_suffers_faults(fault, code, is_applied):
    def test(world):
        def job():
            put = stub(grpc.insecure_channel(world.endpoints[0]), "KV/Put")
            return put.future(PUT, timeout=5).code().name

        assert world.run(job) == [code]
        assert bool(world.contents()) == is_applied

    (trigger,) = passes(test, f"0 {fault}").triggers
    assert str(trigger.entry.site).startswith("Put at test_grpc.py:")


def test_a_call_fails_fast_unless_it_waits_for_the_member():
    def test(world):
        put = stub(grpc.insecure_channel(world.endpoints[0]), "KV/Put")
        world.inject(Fault.KILL_MEMBER, duration=5)
        assert put.future(PUT).code() is grpc.StatusCode.UNAVAILABLE
        waiting = put.future(PUT, wait_for_ready=True)
        time.sleep(4)
        assert waiting.running()
        assert waiting.result().header.revision == 2

    passes(test)


def call_at(address):
    stub(grpc.insecure_channel(address), "KV/Put")(PUT, timeout=1)


async def call_asynchronously_at(address):
    await stub(grpc.aio.insecure_channel(address), "KV/Put")(PUT, timeout=1)


@pytest.mark.parametrize(
    ("action", "cause"),
    [
        (lambda address, _: call_at(address), "nothing in the simulation listens"),
        (lambda address, _: asyncio.run(call_asynchronously_at(address)), "nothing in the sim"),
        (lambda _, earlier: stub(earlier, "KV/Put")(PUT, timeout=1), "opened before the run"),
        (lambda *_: grpc.server(None), "a gRPC server"),
        (lambda *_: grpc.aio.server(), "a gRPC server"),
    ],
)
def test_nothing_reaches_a_real_server(action, cause):
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as earlier:

            def test(world):
                with contextlib.suppress(Exception):
                    action(address, earlier)

            error = simulate(test, members=1).error
        assert not select.select([server], [], [], 0)[0]
    assert isinstance(error, NotSimulated)
    assert cause in str(error)
    assert f"called at {__file__}:" in str(error)


def failing_requests(error):
    yield CREATE
    raise error


def test_blocking_calls_that_are_abandoned_fail_as_in_grpcio():
    def test(world):
        channel = grpc.insecure_channel(world.endpoints[0])
        watch = stub(channel, "Watch/Watch", "stream_stream")
        with pytest.raises(grpc.RpcError) as raised:
            list(watch(failing_requests(KeyError())))
        assert raised.value.code() is grpc.StatusCode.UNKNOWN
        put = stub(channel, "KV/Put").future(PUT)
        with pytest.raises(grpc.FutureTimeoutError):
            put.result(timeout=0)
        put.cancel()
        with pytest.raises(grpc.FutureCancelledError):
            put.result()

    passes(test)


def test_asyncio_calls_that_are_abandoned_fail_as_in_grpcio():
    async def test(world):
        async with grpc.aio.insecure_channel(world.endpoints[0]) as channel:
            watch = stub(channel, "Watch/Watch", "stream_stream")
            with pytest.raises(asyncio.CancelledError):
                await watch(failing_requests(KeyError())).read()
            idle = watch()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(idle.read(), 1)
            assert idle.cancelled()
            with pytest.raises(asyncio.InvalidStateError):
                await idle.write(CREATE)
        with pytest.raises(grpc.aio.UsageError):
            watch()
        with pytest.raises(grpc.aio.UsageError):
            await channel.channel_ready()

    passes(test)


@pytest.mark.parametrize("grpc_api", [grpc, grpc.aio], ids=["blocking", "asyncio"])
def test_an_assertion_among_the_requests_fails_the_run(grpc_api):
    async def test(world):
        watch = stub(grpc_api.insecure_channel(world.endpoints[0]), "Watch/Watch", "stream_stream")
        call = watch(failing_requests(AssertionError("unexpected")))
        await asyncio.sleep(1)
        call.cancel()

    assert repr(simulate(test, members=1).error) == "AssertionError('unexpected')"


def test_a_deserializer_that_raises_fails_the_run():
    def test(world):
        channel = grpc.insecure_channel(world.endpoints[0])
        channel.unary_unary("/etcdserverpb.KV/Put", None, {}.__getitem__)(PUT.SerializeToString())

    assert isinstance(simulate(test, members=1).error, KeyError)


def test_a_malformed_request_is_shown_as_such():
    def test(world):
        def job():
            read = grpc.insecure_channel(world.endpoints[0]).unary_unary("/etcdserverpb.KV/Range")
            assert read.future(b"\xff").code() is not grpc.StatusCode.OK

        world.run(job)

    run = passes(test)
    assert any("Range (malformed)" in str(entry) for entry in run.timeline)
    assert not any(trigger.is_serializable for trigger in run.triggers)


@pytest.mark.slow
def test_a_response_has_the_size_limit_of_grpcio():
    def code_of_a_large_read(world, *options):
        with grpc.insecure_channel(world.endpoints[0], options) as channel:
            return (
                stub(channel, "KV/Range")
                .future(rpc_pb2.RangeRequest(key=b"a", range_end=b"z"))
                .code()
            )

    def test(world):
        for key in "abcd":
            world.blocking_client().put(key, bytes(2**20))
        assert code_of_a_large_read(world) is grpc.StatusCode.RESOURCE_EXHAUSTED
        unlimited = "grpc.max_receive_message_length", -1
        assert code_of_a_large_read(world, unlimited) is grpc.StatusCode.OK

    assert simulate(test, members=1).error is None
