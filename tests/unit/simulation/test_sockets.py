"""Servers and connections behave the same in the simulation and on asyncio's own loop."""

import asyncio

import pytest

from kvstore.simulation import simulate


async def hang_up(reader, writer):
    writer.close()


async def connect(server):
    return await asyncio.open_connection(*server.sockets[0].getsockname())


async def writing_to_a_closed_peer_fails():
    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        _, writer = await connect(server)

        async def write_forever():
            while True:
                writer.write(b"x")
                await writer.drain()
                await asyncio.sleep(0.01)

        with pytest.raises(ConnectionError):
            await write_forever()
        with pytest.raises(ConnectionError):
            await writer.wait_closed()


async def writing_after_the_end_fails():
    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        reader, writer = await connect(server)
        writer.write_eof()
        with pytest.raises(RuntimeError, match="after write_eof"):
            writer.write(b"x")
        await reader.read()
        writer.close()
        await writer.wait_closed()


async def serving_and_the_server_end_together():
    for end in (lambda server, task: server.close(), lambda server, task: task.cancel()):
        server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
        task = asyncio.create_task(server.serve_forever())
        await asyncio.sleep(0)
        end(server, task)
        await asyncio.wait([task])
        assert task.cancelled()
        assert not server.is_serving()


@pytest.mark.parametrize(
    "program",
    [
        writing_to_a_closed_peer_fails,
        writing_after_the_end_fails,
        serving_and_the_server_end_together,
    ],
)
def test_both_loops_agree(program):
    asyncio.run(program())
    assert simulate(lambda world: program(), members=1, time_limit=10).error is None


def test_an_exception_in_a_connections_handler_fails_the_run():
    async def crash(reader, writer):
        writer.close()
        raise KeyError("lost")

    async def test(world):
        reader, writer = await connect(await asyncio.start_server(crash, "127.0.0.1", 0))
        await reader.read()
        writer.close()

    assert isinstance(simulate(test, members=1).error, KeyError)
