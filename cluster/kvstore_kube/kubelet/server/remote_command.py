"""The remote command protocol of exec and attach, and its WebSocket transport."""

import asyncio
import base64
import binascii
import json
from collections.abc import AsyncIterator, Callable
from typing import Protocol

from aiohttp import WSMsgType, web

from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from kvstore_kube.kubelet.runtime.interface import Channel, Session, Size

MESSAGE_PROTOCOLS = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io")
"""The channel subprotocols that port forwarding also uses."""
_FIRST_PROTOCOLS = ("channel.k8s.io", "base64.channel.k8s.io")
"""The v1 subprotocols, which report a failure as text, and success only by closing."""
PROTOCOLS = ("v5.channel.k8s.io", *MESSAGE_PROTOCOLS, *_FIRST_PROTOCOLS)
_PENDING_MAX = 16
"""Back-pressure: reading from the client pauses while this many messages are queued."""


class Channels(Protocol):
    """The streams between a client and a container."""

    resized: Callable[[Size], None]

    async def read(self) -> bytes:
        """Return the next chunk of stdin; empty at EOF."""
        ...

    async def write(self, channel: Channel, data: bytes) -> None:
        """Send output, or drop it if the client did not request this channel."""
        ...

    async def finish(self, status: JsonObject) -> None:
        """Send the final Status, and close."""
        ...

    async def gone(self) -> None:
        """Wait until the client disconnects."""
        ...


class Inbox:
    """A bounded queue of input chunks, terminated by EOF."""

    def __init__(self) -> None:
        self._pending: asyncio.Queue[bytes] = asyncio.Queue(_PENDING_MAX)
        self._is_over = False

    async def put(self, data: bytes) -> None:
        """Queue a chunk, waiting while the queue is full. An empty chunk means EOF."""
        if not self._is_over:
            self._is_over = not data
            await self._pending.put(data)

    async def read(self) -> bytes:
        """Return the next chunk; empty at EOF."""
        return await self._pending.get()


def size_of(message: bytes) -> Size | None:
    """Parse a message on the resize channel; None if it is invalid."""
    try:
        found = json.loads(message)
        return Size(integer_at(found, "Width"), integer_at(found, "Height"))
    except (ValueError, TypeError, AttributeError):
        return None


class ChannelSocket:
    """A WebSocket whose messages are prefixed with a channel number.

    The prefix is one byte. In the base64 subprotocols it is an ASCII digit, and the payload is
    base64.
    """

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket
        self.protocol = socket.ws_protocol or ""
        self._is_text = "base64" in self.protocol

    async def messages(self) -> AsyncIterator[tuple[int, bytes]]:
        """Yield the channel and payload of each message until the client disconnects."""
        async for message in self._socket:
            if message.type not in (WSMsgType.BINARY, WSMsgType.TEXT) or not message.data:
                continue
            data = message.data.encode() if isinstance(message.data, str) else message.data
            if not self._is_text:
                yield data[0], data[1:]
                continue
            try:
                yield (data[0] - ord("0")) % 256, base64.b64decode(data[1:], validate=True)
            except binascii.Error:
                continue  # as real kubelets do

    async def send(self, channel: int, data: bytes) -> None:
        """Send a message."""
        if self._is_text:
            await self._socket.send_str(f"{channel}{base64.b64encode(data).decode()}")
        else:
            await self._socket.send_bytes(bytes([channel]) + data)

    async def close(self) -> None:
        """Close the WebSocket."""
        await self._socket.close()


class WebSocketChannels:
    """Exec and attach over a WebSocket. In v5, clients can close stdin."""

    def __init__(self, socket: ChannelSocket) -> None:
        self._socket = socket
        self._input = Inbox()
        self.resized: Callable[[Size], None] = lambda _: None

    async def gone(self) -> None:
        """Dispatch incoming messages until the client disconnects."""
        async for channel, content in self._socket.messages():
            await self._take(channel, content)
        await self._input.put(b"")

    async def _take(self, channel: int, content: bytes) -> None:
        if channel == Channel.STDIN and content:
            await self._input.put(content)
        elif channel == Channel.CLOSE and content[:1] == bytes([Channel.STDIN]):
            await self._input.put(b"")
        elif channel == Channel.RESIZE:
            size = size_of(content)
            if size is not None:
                self.resized(size)

    async def read(self) -> bytes:
        """Return the next chunk of stdin; empty at EOF."""
        return await self._input.read()

    async def write(self, channel: Channel, data: bytes) -> None:
        """Send output."""
        await self._socket.send(channel, data)

    async def finish(self, status: JsonObject) -> None:
        """Send the final Status, and close."""
        if self._socket.protocol not in ("", *_FIRST_PROTOCOLS):
            await self.write(Channel.ERROR, json.dumps(status).encode())
        elif failure := string_at(status, "message"):
            await self.write(Channel.ERROR, failure.encode())
        await self._socket.close()


def outcome(code: int) -> JsonObject:
    """Return the Status for a command's exit code."""
    if code == 0:
        return {"metadata": {}, "status": "Success"}
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with exit code {code}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }


async def run_session(channels: Channels, process: Session, *, stdin: bool) -> None:
    """Connect a client to a session until the process exits or the client disconnects.

    A client without `stdin` leaves that of a container open; a command has none then.
    """
    channels.resized = process.resize

    async def listen() -> None:
        if stdin:
            while data := await channels.read():
                await process.write(data)
            await process.end_input()

    async def talk() -> int:
        await process.copy_output(channels.write)
        return await process.ended()

    listening, talking, leaving = (
        asyncio.ensure_future(listen()),
        asyncio.ensure_future(talk()),
        asyncio.ensure_future(channels.gone()),
    )
    try:
        await asyncio.wait([talking, leaving], return_when=asyncio.FIRST_COMPLETED)
        if talking.done() and talking.exception() is None:
            await channels.finish(outcome(talking.result()))
        else:
            process.hang_up()
    except ConnectionError:
        process.hang_up()
    finally:
        for task in (listening, talking, leaving):
            task.cancel()
        await asyncio.gather(listening, talking, leaving, return_exceptions=True)
