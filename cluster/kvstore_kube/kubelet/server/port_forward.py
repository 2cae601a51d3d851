"""`kubectl port-forward`: proxies connections to a pod's ports."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from kvstore_kube.kubelet.sandbox.pod_networks import connect_inside
from kvstore_kube.kubelet.server.remote_command import ChannelSocket, Inbox
from kvstore_kube.kubelet.server.spdy_connection import SpdyConnection, Stream
from kvstore_kube.streaming.takeover import BUFFER_BYTES

_DIAL_TIMEOUT_S = 10.0
_PORT_MAX = 65535
Write = Callable[[bytes], Awaitable[None]]
Read = Callable[[], Awaitable[bytes]]


class CannotConnect(Exception):
    """Connecting to a pod's port failed. The message matches the upstream kubelet's."""


@dataclass(frozen=True, slots=True)
class Destination:
    """The pod to whose ports a client connects."""

    pod: str
    address: str
    namespace: Path | None = None
    """The path of the pod's network namespace, if any, which makes its loopback reachable."""

    async def connect(self, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to one of the pod's ports.

        Raises:
            CannotConnect: the connection failed or timed out.
        """
        try:
            async with asyncio.timeout(_DIAL_TIMEOUT_S):
                if self.namespace is not None:
                    with suppress(ConnectionRefusedError):  # it may listen only on the pod IP
                        inside = await connect_inside(self.namespace, port)
                        return await asyncio.open_connection(sock=inside, limit=BUFFER_BYTES)
                return await asyncio.open_connection(self.address, port, limit=BUFFER_BYTES)
        except (OSError, TimeoutError) as error:
            text = f"error forwarding port {port} to pod {self.pod}: {error!r}"
            raise CannotConnect(text) from error


async def carry(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, read: Read, write: Write
) -> None:
    """Copy data in both directions until the pod closes its connection."""

    async def to_pod() -> None:
        with suppress(ConnectionError):
            while data := await read():
                writer.write(data)
                await writer.drain()
            if writer.can_write_eof():
                writer.write_eof()

    sending = asyncio.ensure_future(to_pod())
    try:
        with suppress(ConnectionError):
            while data := await reader.read(BUFFER_BYTES):
                await write(data)
    finally:
        sending.cancel()
        await asyncio.gather(sending, return_exceptions=True)
        writer.close()


async def forward_streams(connection: SpdyConnection, destination: Destination) -> None:
    """Serve pairs of SPDY streams until the client disconnects."""
    waiting: dict[str, dict[str, Stream]] = {}

    async def accept(tasks: asyncio.TaskGroup) -> None:
        while True:
            stream = await connection.opened.get()
            pair = waiting.setdefault(stream.headers.get("requestid", ""), {})
            pair[stream.headers.get("streamtype", "")] = stream
            if {"data", "error"} <= set(pair):
                del waiting[stream.headers.get("requestid", "")]
                tasks.create_task(_forward(pair["data"], pair["error"], destination))

    async with asyncio.TaskGroup() as tasks:
        accepting = tasks.create_task(accept(tasks))
        await connection.run()
        accepting.cancel()


async def _forward(data: Stream, error: Stream, destination: Destination) -> None:
    try:
        with suppress(ConnectionError):  # the client has disconnected
            try:
                reader, writer = await destination.connect(_port(data))
            except CannotConnect as failure:
                await error.write(str(failure).encode())
            else:
                await carry(reader, writer, data.read, data.write)
            await error.finish()
            await data.finish()
    finally:
        with suppress(ConnectionError):
            await data.reset()
            await error.reset()


def _port(data: Stream) -> int:
    text = data.headers.get("port", "")
    if not text.isdecimal() or not 0 < int(text) <= _PORT_MAX:
        raise CannotConnect(f"error forwarding port {text!r}: invalid port number")
    return int(text)


class WebSocketForwarder:
    """Port forwarding over a WebSocket with two channels per port, as the Python client uses."""

    def __init__(self, socket: ChannelSocket, ports: list[int], destination: Destination) -> None:
        self._socket = socket
        self._ports = ports
        self._destination = destination
        self._inboxes = [Inbox() for _ in ports]

    async def run(self) -> None:
        """Serve until every port's connection has closed, or the client disconnects."""
        serving = asyncio.ensure_future(self._serve_all())
        receiving = asyncio.ensure_future(self._receive())
        try:
            await asyncio.wait([serving, receiving], return_when=asyncio.FIRST_COMPLETED)
        finally:
            serving.cancel()
            receiving.cancel()
            await asyncio.gather(serving, receiving, return_exceptions=True)
            await self._socket.close()

    async def _serve_all(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for index, port in enumerate(self._ports):
                tasks.create_task(self._serve(index, port))

    async def _serve(self, index: int, port: int) -> None:
        data, error = 2 * index, 2 * index + 1
        for channel in (data, error):  # each channel starts with its port number
            await self._socket.send(channel, port.to_bytes(2, "little"))
        try:
            reader, writer = await self._destination.connect(port)
        except CannotConnect as failure:
            await self._socket.send(error, str(failure).encode())
            return
        await carry(reader, writer, self._inboxes[index].read, partial(self._socket.send, data))

    async def _receive(self) -> None:
        async for channel, content in self._socket.messages():
            index, is_error = divmod(channel, 2)
            if content and not is_error and index < len(self._inboxes):
                await self._inboxes[index].put(content)
        for inbox in self._inboxes:
            await inbox.put(b"")
