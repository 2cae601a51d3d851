"""A connection that is accepted just as a listener stops is closed with it."""

import asyncio
import socket

import pytest
import uvloop

from kvstore.server.net.sockets import listening_sockets
from kvstore.transport.callers import noting_callers
from tests.support.ports import free_base_port
from tests.unit.transport.test_transport import Member


async def call(caller, port, iterations):
    caller.connect(("127.0.0.1", port))
    caller.setblocking(False)
    for _ in range(iterations):
        await asyncio.sleep(0)


async def stop_a_member(caller, port, iterations):
    member, ready = Member(1, port), asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(member.transport.run([member.url], listening_sockets, ready=ready))
        await ready.wait()
        await call(caller, port, iterations)
        task.cancel()


async def stop_noting_callers(caller, port, iterations):
    async with noting_callers([f"http://127.0.0.1:{port}"], listening_sockets, None, print):
        await call(caller, port, iterations)


@pytest.mark.parametrize("stop", [stop_a_member, stop_noting_callers])
@pytest.mark.parametrize("iterations", range(4))
def test_no_connection_outlives_its_listener(stop, iterations):
    async def is_closed(caller):
        await stop(caller, free_base_port(1), iterations)
        try:
            async with asyncio.timeout(4):  # less than the listener's own timeout
                return await asyncio.get_running_loop().sock_recv(caller, 1) == b""
        except ConnectionResetError:
            return True

    with socket.socket() as caller:
        assert uvloop.run(is_closed(caller))
