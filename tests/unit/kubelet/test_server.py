"""Whom the kubelet's API serves if it has no certificates."""

from pathlib import Path

import aiohttp
import pytest

from kvstore_kube.kubelet.server.server import KubeletServer
from tests.support.ports import free_ports
from tests.unit.kubelet.kubelet_machine import Machine

ROUTES = ("pods", "metrics", "metrics/resource", "containerLogs/n/p/c", "portForward/n/p")
SESSIONS = ("exec/n/p/c", "attach/n/p/c")


async def get(directory: Path, path: str, **how: bool) -> tuple[int, str]:
    machine, (port,) = Machine(directory), free_ports(1)
    parts = machine.kubelet(), machine.runtime, machine.clock
    server = KubeletServer(
        *parts, api=machine.api, node="n1", address="127.0.0.1", port=port, files=None, **how
    )
    await server.start()
    try:
        async with aiohttp.request("GET", f"http://127.0.0.1:{port}/{path}") as response:
            return response.status, await response.text()
    finally:
        await server.stop()


@pytest.mark.parametrize("path", [*ROUTES, *SESSIONS])
async def test_an_anonymous_client_is_refused_and_told_why(tmp_path: Path, path: str) -> None:
    status, text = await get(tmp_path, path)
    assert status == 401
    assert "--client-ca-file" in text


async def test_health_needs_no_authentication(tmp_path: Path) -> None:
    assert await get(tmp_path, "healthz") == (200, "ok")


async def test_anonymous_clients_can_be_allowed(tmp_path: Path) -> None:
    assert "PodList" in (await get(tmp_path, "pods", allows_anonymous=True))[1]
