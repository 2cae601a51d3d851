"""Dialing a name with several addresses, some of which drop packets."""

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
import uvloop

from kvstore.transport.address import PeerAddress
from kvstore.transport.dialing import connect
from tests.support.features import needs_loopback_range

LIVE, DEAD, REFUSING = "127.0.0.1", "127.0.0.2", "127.0.0.3"


@pytest.fixture
def port() -> Iterator[int]:
    """A port that accepts at `LIVE`. At `DEAD` its backlog is full, so the kernel drops SYNs."""
    with ExitStack() as sockets:
        live = sockets.enter_context(socket.create_server((LIVE, 0)))
        number = live.getsockname()[1]
        sockets.enter_context(socket.create_server((DEAD, number), backlog=0))
        sockets.enter_context(socket.create_connection((DEAD, number)))
        yield number


Dial = Callable[[list[list[str]]], str]


@pytest.fixture(params=[asyncio.SelectorEventLoop, uvloop.Loop])
def dial(request: pytest.FixtureRequest, port: int) -> Dial:
    """Dial a name whose successive lookups return these results; return the address used."""

    def run(results: list[list[str]]) -> str:
        async def getaddrinfo(*_: object, **__: object) -> list[tuple[object, ...]]:
            ips = results.pop(0) if len(results) > 1 else results[0]
            if not ips:
                raise socket.gaierror(socket.EAI_AGAIN, "temporary failure")
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port)) for ip in ips]

        async def connected() -> str:
            async with asyncio.timeout(10):
                address = PeerAddress("peer.test", port, is_tls=False)
                transport = await connect(address, None, asyncio.Protocol())
            ip: str = transport.get_extra_info("peername")[0]
            transport.abort()
            assert asyncio.all_tasks() == {asyncio.current_task()}, "no attempt is left over"
            return ip

        loop_class = type("Loop", (request.param,), {"getaddrinfo": getaddrinfo})
        with asyncio.Runner(loop_factory=loop_class) as runner:
            return runner.run(connected())

    return run


@pytest.mark.parametrize("first", [DEAD, REFUSING])
@needs_loopback_range
def test_a_bad_first_address_does_not_hide_a_good_one(dial: Dial, first: str) -> None:
    assert dial([[first, LIVE]]) == LIVE


@needs_loopback_range
def test_a_new_address_is_tried_while_the_attempt_at_the_old_one_hangs(dial: Dial) -> None:
    assert dial([[DEAD], [LIVE]]) == LIVE


@needs_loopback_range
def test_if_all_addresses_refuse_the_error_says_so(dial: Dial) -> None:
    with pytest.raises(ConnectionRefusedError):
        dial([[REFUSING, "127.0.0.4"]])


@pytest.mark.slow
@needs_loopback_range
def test_a_failed_lookup_does_not_end_the_attempts(dial: Dial) -> None:
    assert dial([[DEAD], [], [LIVE]]) == LIVE
