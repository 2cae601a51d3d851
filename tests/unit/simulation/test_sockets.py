"""Servers and connections behave the same in the simulation and on asyncio's own loop."""

import asyncio
import errno
import select
import socket
import sys
import threading
import time

import pytest

from kvstore.simulation import Fault, simulate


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


async def a_port_has_one_server():
    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        with pytest.raises(OSError, match="ddress already in use") as raised:
            await asyncio.start_server(hang_up, *server.sockets[0].getsockname())
        assert raised.value.errno == errno.EADDRINUSE


async def the_loop_works_on_socket_objects():
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        server.settimeout(0)
        client.settimeout(0)
        await loop.sock_connect(client, server.getsockname())
        with (await loop.sock_accept(server))[0] as accepted:
            await loop.sock_sendall(accepted, b"abc")
        assert await loop.sock_recv(client, 1) == b"a"
        reader, writer = await asyncio.open_connection(sock=client)
        assert writer.get_extra_info("socket").getpeername() == server.getsockname()
        assert await reader.read() == b"bc"
        writer.close()
        await writer.wait_closed()


async def a_server_takes_a_bound_socket():
    sock = socket.create_server(("127.0.0.1", 0))
    async with await asyncio.start_server(hang_up, sock=sock) as server:
        reader, writer = await connect(server)
        assert await reader.read() == b""
        writer.close()
        await writer.wait_closed()


async def a_reader_is_called_while_there_is_data():
    loop, received = asyncio.get_running_loop(), asyncio.Queue()
    first, second = socket.socketpair()
    with first, second:
        loop.add_reader(second, lambda: received.put_nowait(second.recv(1)))
        first.send(b"ab")
        assert await received.get() + await received.get() == b"ab"
        assert [loop.remove_reader(second), loop.remove_reader(second)] == [True, False]


@pytest.mark.parametrize(
    "program",
    [
        the_loop_works_on_socket_objects,
        a_server_takes_a_bound_socket,
        a_reader_is_called_while_there_is_data,
        writing_to_a_closed_peer_fails,
        writing_after_the_end_fails,
        a_port_has_one_server,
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


def outcome_of(action):
    try:
        return action()
    except (OSError, ValueError, RuntimeError) as error:
        return type(error), getattr(error, "errno", None)


def misuse_sockets():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        address = server.getsockname()
        actions = {
            "negative timeout": lambda: client.settimeout(-1),
            "recv": lambda: client.recv(1),
            "getpeername": client.getpeername,
            "send": lambda: client.send(b"x"),
            "connect": lambda: client.connect_ex(address),
            "connect again": lambda: client.connect_ex(address),
            "accept": lambda: client.shutdown(socket.SHUT_RD) or client.accept(),
            "select closed": lambda: client.close() or select.select([client], [], [], 0),
        }
        outcomes = {name: outcome_of(action) for name, action in actions.items()}
    with socket.socket() as idle:
        idle.bind(("127.0.0.1", 0))
        return outcomes | {"accept without listen": outcome_of(idle.accept)}


def misuse_threads():
    outcomes = [outcome_of(lambda: time.sleep(-1))]
    thread = threading.Thread(target=lambda: outcomes.append(outcome_of(thread.join)))
    thread.start()
    thread.join()
    return [*outcomes, outcome_of(thread.start)]


@pytest.mark.skipif(sys.platform != "linux", reason="the simulation has Linux's error numbers")
@pytest.mark.parametrize("program", [misuse_sockets, misuse_threads])
def test_blocking_calls_fail_as_they_do_outside(program):
    outcomes = []
    assert simulate(lambda _: outcomes.append(program()), members=1, time_limit=60).error is None
    assert outcomes == [program()]


def keep_alive(sock):
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(
        socket.IPPROTO_TCP, vars(socket).get("TCP_KEEPIDLE") or socket.TCP_KEEPALIVE, 20
    )


@pytest.mark.parametrize(
    ("prepare", "outcome"),
    [
        (lambda sock: None, (TimeoutError, 30)),
        (lambda sock: time.sleep(5) or sock.send(b"x"), (ConnectionResetError, 5)),
        (keep_alive, (ConnectionResetError, 21)),
    ],
)
def test_a_dropped_connection_is_noticed_only_by_sending_or_by_a_keepalive(prepare, outcome):
    def job():
        began = time.monotonic()
        with socket.create_connection(("m1", 2379), timeout=30) as sock:
            prepare(sock)
            return outcome_of(lambda: sock.recv(1))[0], round(time.monotonic() - began)

    async def test(world):
        worker = world.start(job)
        await asyncio.sleep(1)
        world.inject(Fault.DROP_CONNECTIONS, worker=worker)
        await world.heal()
        assert await worker == outcome

    assert simulate(test, members=1).error is None


def test_the_watch_of_the_client_outlives_a_dropped_connection():
    async def follow(client):
        async with client.watch("k") as watch:
            return (await anext(aiter(watch))).kv.value

    async def test(world):
        worker = world.start(follow(world.client()))
        await asyncio.sleep(2)
        await world.client().put("k", "v")
        assert await worker == b"v"

    run = simulate(test, "0 drop_connections@1.1+1", members=1)
    assert (run.error, len(run.plan.faults)) == (None, 1)
    assert run.virtual_s > 5
