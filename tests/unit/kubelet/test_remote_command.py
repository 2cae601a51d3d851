"""Exec over a WebSocket, in every supported subprotocol."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator

import aiohttp
import pytest
from aiohttp import web

from kvstore_kube.kubelet.runtime.interface import Channel, Sink, Size
from kvstore_kube.kubelet.server.streaming_server import read_stream_options, serve_session

FAILURE = "command terminated with exit code 3"


class EchoCommand:
    """A fake command that echoes its stdin after EOF, then fails."""

    def __init__(self) -> None:
        self._input = b""
        self._is_over = asyncio.Event()

    async def copy_output(self, sink: Sink) -> None:
        await self._is_over.wait()
        await sink(Channel.STDOUT, self._input)

    async def write(self, data: bytes) -> None:
        self._input += data
        if self._input.endswith(b"\n"):
            self._is_over.set()

    async def end_input(self) -> None:
        self._is_over.set()

    def resize(self, size: Size) -> None: ...

    async def ended(self) -> int:
        return 3

    def hang_up(self) -> None: ...


async def _serve(request: web.Request) -> web.StreamResponse:
    return await serve_session(request, read_stream_options(request), EchoCommand())


@pytest.fixture
async def url() -> AsyncIterator[str]:
    application = web.Application()
    application.router.add_get("/exec", _serve)
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    yield f"http://127.0.0.1:{runner.addresses[0][1]}/exec?input=1&output=1"
    await runner.cleanup()


@pytest.mark.parametrize(
    "protocol",
    [
        *("", "channel.k8s.io", "base64.channel.k8s.io"),
        *("v4.channel.k8s.io", "v4.base64.channel.k8s.io", "v5.channel.k8s.io"),
    ],
)
async def test_stdin_and_output_work_in_every_subprotocol(url: str, protocol: str) -> None:
    offered = [protocol] if protocol else []
    async with aiohttp.ClientSession() as http, http.ws_connect(url, protocols=offered) as socket:
        assert socket.protocol == (protocol or None)
        if "base64" in protocol:
            await socket.send_str(".")  # an unknown channel
            await socket.send_str("0" + base64.b64encode(b"\xff said\n").decode())
        else:
            await socket.send_bytes(b"\x00\xff said\n")
        received = [message.data async for message in socket]
    if "base64" in protocol:
        stdout, status = ((int(message[0]), base64.b64decode(message[1:])) for message in received)
    else:
        stdout, status = ((message[0], message[1:]) for message in received)
    assert stdout == (Channel.STDOUT, b"\xff said\n")
    assert status[0] == Channel.ERROR
    if protocol.startswith("v"):
        assert json.loads(status[1])["message"] == FAILURE
    else:
        assert status[1].decode() == FAILURE


async def test_a_client_without_stdin_does_not_end_the_input(url, monkeypatch):
    async def report(command, sink):
        await asyncio.sleep(0)
        await sink(Channel.STDOUT, b"closed" if command._is_over.is_set() else b"open")

    monkeypatch.setattr(EchoCommand, "copy_output", report)
    async with (
        aiohttp.ClientSession() as http,
        http.ws_connect(url.replace("input=1&", "")) as socket,
    ):
        assert await socket.receive_bytes() == b"\x01open"


async def test_an_unsupported_subprotocol_is_rejected(url: str) -> None:
    async with aiohttp.ClientSession() as http:
        with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
            await http.ws_connect(url, protocols=["v6.channel.k8s.io"])
    assert refused.value.status == 403
