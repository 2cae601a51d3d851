"""The JSON gateway over WebSockets, with aiohttp as the client."""

import json
from collections.abc import AsyncIterator, Iterator
from typing import Any

import aiohttp
import pytest

from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

pytestmark = pytest.mark.slow

ALLOWED = "http://allowed.example:80"
CREATE = {"create_request": {"key": "YQ=="}}


async def post(session: aiohttp.ClientSession, path: str, **request: object) -> Any:
    async with session.post(f"/v3/{path}", json=request) as response:
        assert response.status == 200, await response.text()
        return await response.json()


async def result(socket: aiohttp.ClientWebSocketResponse) -> Any:
    """Return the next response, without its header."""
    found = json.loads(await socket.receive_str())["result"]
    del found["header"]
    return found


async def conversation(endpoint: str) -> list[object]:
    seen: list[object] = []
    async with aiohttp.ClientSession(f"http://{endpoint}") as session:
        async with session.ws_connect("/v3/watch", autoping=False) as watch:
            await watch.send_json(CREATE)
            seen.append(await result(watch))
            await post(session, "kv/put", key="YQ==", value="QUJD" * 10_000)
            seen.append(await result(watch))
            await watch.ping(b"hello")
            seen.append((await watch.receive())[:2])
            await watch.send_bytes(b'{"progress_request":{}}')
            seen.append(await result(watch))
            await watch.send_json({"cancel_request": {"watch_id": 0}})
            seen.append(await result(watch))
        seen.append(watch.close_code)
        await post(session, "lease/grant", ID=5, TTL=600)
        async with session.ws_connect("/v3beta/lease/keepalive") as leases:
            await leases.send_str('{"ID":5} {"ID":6}')
            seen += [await result(leases), await result(leases)]
    return seen


@pytest.mark.etcd
async def test_watches_and_keep_alives_match_etcd(
    reference_etcd: Program, candidate: Program
) -> None:
    seen = []
    for program in (reference_etcd, candidate):
        with ClusterProcess(program) as cluster:
            seen.append(await conversation(cluster.endpoints[0]))
    assert seen[1] == seen[0]


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    flags = ["--bcrypt-cost=4", f"--cors={ALLOWED}", "--host-whitelist=127.0.0.1"]
    with ClusterProcess(KVSTORED, flags=flags) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
async def session(endpoint: str) -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(f"http://{endpoint}") as session:
        yield session


async def test_cors_and_the_host_whitelist_apply(
    session: aiohttp.ClientSession, endpoint: str
) -> None:
    async def status(**headers: str) -> int:
        try:
            async with session.ws_connect("/v3/watch", headers=headers):
                return 101
        except aiohttp.WSServerHandshakeError as refusal:
            return refusal.status

    for origin in (ALLOWED, f"http://{endpoint}"):
        assert await status(origin=origin) == 101
    for origin in ("http://other.example", "null"):
        assert await status(origin=origin) == 403
    assert await status(host="other.example") == 421


async def test_a_route_with_one_request_responds_and_closes(session: aiohttp.ClientSession) -> None:
    await post(session, "kv/put", key="Yg==", value="QUJD" * 100_000)
    async with session.ws_connect("/v3/kv/range") as socket:
        await socket.send_json({"key": "Yg=="})
        assert await socket.receive_json() == await post(session, "kv/range", key="Yg==")
        assert (await socket.receive())[:2] == (aiohttp.WSMsgType.CLOSE, 1000)


async def test_an_election_can_be_observed(session: aiohttp.ClientSession) -> None:
    async with session.ws_connect("/v3/election/observe") as socket:
        await socket.send_json({"name": "ZQ=="})
        await post(session, "election/campaign", name="ZQ==", value="bWU=")
        assert (await result(socket))["kv"]["value"] == "bWU="


async def test_bad_json_ends_the_stream_with_an_error(session: aiohttp.ClientSession) -> None:
    async with session.ws_connect("/v3/watch") as socket:
        await socket.send_str("nonsense")
        assert (await socket.receive_json())["error"]["code"] == 3
        assert (await socket.receive()).type is aiohttp.WSMsgType.CLOSE


async def test_a_token_comes_as_subprotocol_cookie_or_header(
    session: aiohttp.ClientSession,
) -> None:
    async def refusal(**options: Any) -> str:
        async with session.ws_connect("/v3/watch", **options) as socket:
            assert socket.protocol == ("Bearer" if "protocols" in options else None)
            await socket.send_json(CREATE)
            return str((await result(socket)).get("cancel_reason", ""))

    await post(session, "auth/role/add", name="root")
    await post(session, "auth/user/add", name="root", password="p")
    await post(session, "auth/user/grant", user="root", role="root")
    await post(session, "auth/enable")
    token = (await post(session, "auth/authenticate", name="root", password="p"))["token"]
    try:
        assert "user name is empty" in await refusal()
        assert "invalid auth token" in await refusal(protocols=["Bearer", "nonsense"])
        assert await refusal(protocols=["Bearer", token]) == ""
        assert await refusal(headers={"cookie": f"a=b; token={token}"}) == ""
        assert await refusal(headers={"authorization": token}) == ""
    finally:
        session.headers["authorization"] = token
        await post(session, "auth/disable")
