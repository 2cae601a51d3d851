"""A slow election observer gets back-pressure and misses nothing."""

import asyncio
from collections.abc import Awaitable, Callable

from kvstore.wire.grpc.calls import StreamRoute
from kvstore.wire.pb import rpc_pb2, v3election_pb2
from tests.support.rpc.fake_calls import FakeStreamCall
from tests.support.rpc.hot_path import HotPath


def test_an_observer_that_is_behind_gets_every_value_once_it_reads_again(
    run: Callable[[Callable[[HotPath], Awaitable[None]]], None],
) -> None:
    async def test(member: HotPath) -> None:
        call = FakeStreamCall()

        async def proclaim(value: bytes) -> None:
            put = rpc_pb2.PutRequest(key=b"e/1", value=value)
            await member.calls("/etcdserverpb.KV/Put", [put.SerializeToString()])

        async def observed() -> list[bytes]:
            for _ in range(50):
                await asyncio.sleep(0)
            return [
                v3election_pb2.LeaderResponse.FromString(message).kv.value
                for message in call.messages
            ]

        await proclaim(b"a")
        route = member.listener.routes._methods["/v3electionpb.Election/Observe"]
        assert isinstance(route, StreamRoute)
        handler = route.open(call)  # type: ignore[arg-type]
        handler.message_received(v3election_pb2.LeaderRequest(name=b"e").SerializeToString())
        assert await observed() == [b"a"]

        call.unsent_bytes = 5 << 20
        await proclaim(b"b")
        await proclaim(b"c")
        assert (await observed(), call.status) == ([b"a"], None)

        call.unsent_bytes = 0
        handler.drained()
        assert (await observed(), call.status) == ([b"a", b"b", b"c"], None)

    run(test)
