"""Lifecycle hooks and their failures."""

import asyncio

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.pods.hooks import run_hook
from kvstore_kube.kubelet.pods.probes import NetworkProber


async def outcome(hook: JsonObject, *, code: int = 0, port: int = 0) -> str | None:
    async def execute(command: list[str], timeout_s: float) -> tuple[int, str]:
        return code, " ".join(command) if code else ""

    container = {"ports": [{"name": "web", "containerPort": port}]}
    return await run_hook(hook, NetworkProber("127.0.0.1", container, execute), execute)


async def test_a_failed_exec_hook_reports_why() -> None:
    hook = {"exec": {"command": ["warm", "up"]}}
    assert await outcome(hook) is None
    assert await outcome(hook, code=3) == "warm up"


@pytest.mark.parametrize(
    ("response", "is_fine"),
    [(b"HTTP/1.1 500 Oh\r\nContent-Length: 0\r\n\r\n", True), (b"", False)],
    ids=["any response succeeds", "closed without one"],
)
async def test_an_http_hook_resolves_a_named_port(response: bytes, is_fine: bool) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        why = await outcome({"httpGet": {"port": "web"}}, port=port)
    assert (why is None) is is_fine


async def test_an_unknown_port_name_fails_the_hook() -> None:
    assert await outcome({"httpGet": {"port": "admin"}}) == "couldn't find port admin"
