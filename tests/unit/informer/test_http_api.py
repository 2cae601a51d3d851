"""Watches, leases and other requests do not block each other."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from aiohttp import web

from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import CONFIG_MAPS, LEASES, resource

pytestmark = pytest.mark.slow

MANY = 120
TIMEOUT_S = 30


class Server:
    """Responds for leases and the config map `there`; all other requests hang."""

    def __init__(self) -> None:
        self.waiting = 0
        self.is_full = asyncio.Event()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if "leases" in request.path or request.path.endswith("there"):
            return web.json_response({"kind": "Answer"})
        response = web.StreamResponse()
        if "watch" in request.query:
            await response.prepare(request)
        self.waiting += 1
        if self.waiting == MANY:
            self.is_full.set()
        await asyncio.Event().wait()
        return response


@pytest.fixture
async def server() -> AsyncIterator[tuple[Server, str]]:
    waits = Server()
    application = web.Application()
    application.router.add_route("*", "/{path:.*}", waits.handle)
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    yield waits, f"http://127.0.0.1:{runner.addresses[0][1]}"
    await runner.cleanup()


async def test_any_number_of_watches_does_not_block_requests(server: tuple[Server, str]) -> None:
    waits, url = server
    async with HttpApi(Connection(url), field_manager="test") as api, asyncio.timeout(TIMEOUT_S):

        async def follow() -> None:
            async for _ in api.watch(CONFIG_MAPS, resource_version="1"):
                pass

        watches = [asyncio.create_task(follow()) for _ in range(MANY)]
        await waits.is_full.wait()
        assert await api.get(Ref(CONFIG_MAPS, "default", "there")) == {"kind": "Answer"}
        for watch in watches:
            watch.cancel()
        await asyncio.gather(*watches, return_exceptions=True)


async def test_a_lease_is_renewed_though_all_requests_wait(server: tuple[Server, str]) -> None:
    _, url = server
    async with HttpApi(Connection(url), field_manager="test") as api, asyncio.timeout(TIMEOUT_S):
        ref = Ref(CONFIG_MAPS, "default", "slow")
        requests = [asyncio.create_task(api.get(ref)) for _ in range(MANY)]
        await asyncio.sleep(0)
        assert await api.get(Ref(LEASES, "kube-system", "manager")) == {"kind": "Answer"}
        for request in requests:
            request.cancel()
        await asyncio.gather(*requests, return_exceptions=True)


def test_an_unknown_resource_is_explained() -> None:
    with pytest.raises(KeyError, match="no built-in resource ConfigMap: give the plural"):
        resource("v1", "ConfigMap")
