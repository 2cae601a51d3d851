"""The client's side of exec and attach: input, output and result, over a WebSocket."""

import asyncio
import base64
import binascii
import json
from collections.abc import AsyncIterator, Callable
from typing import Protocol

from aiohttp import WSMsgType, web

from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from kvstore_kube.kubelet.runtime.interface import Channel, Conversation, Size

MESSAGE_PROTOCOLS = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io")
"""Those that carry messages of channels, for any purpose."""
_FIRST_PROTOCOLS = ("channel.k8s.io", "base64.channel.k8s.io")
"""They tell of a failure in plain text, and of success by the end alone."""
PROTOCOLS = ("v5.channel.k8s.io", *MESSAGE_PROTOCOLS, *_FIRST_PROTOCOLS)
_PENDING_MAX = 16
"""If this many messages of input wait, no more is read from the client."""


class Channels(Protocol):
    """The streams between a client and a container."""

    resized: Callable[[Size], None]

    async def read(self) -> bytes:
        """Return the next input; nothing at its end."""
        ...

    async def write(self, channel: Channel, data: bytes) -> None:
        """Send output; drop it if the client did not ask for this channel."""
        ...

    async def finish(self, status: JsonObject) -> None:
        """Send the result, and close."""
        ...

    async def gone(self) -> None:
        """Wait until the client has hung up."""
        ...


class Inbox:
    """Pieces of input, in order, and their end."""

    def __init__(self) -> None:
        self._pending: asyncio.Queue[bytes] = asyncio.Queue(_PENDING_MAX)
        self._is_over = False

    async def put(self, data: bytes) -> None:
        """Add a piece; an empty one is the end. Waits while too many are pending."""
        if not self._is_over:
            self._is_over = not data
            await self._pending.put(data)

    async def read(self) -> bytes:
        """Return the next piece; nothing at the end."""
        return await self._pending.get()


def size_of(message: bytes) -> Size | None:
    """Read a message of the resize channel; None if it is invalid."""
    try:
        found = json.loads(message)
        return Size(integer_at(found, "Width"), integer_at(found, "Height"))
    except (ValueError, TypeError, AttributeError):
        return None


class ChannelSocket:
    """A WebSocket each of whose messages begins with its channel.

    That is a byte; in the protocols for base64, a digit, and text stands for the content.
    """

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket
        self.protocol = socket.ws_protocol or ""
        self._is_text = "base64" in self.protocol

    async def messages(self) -> AsyncIterator[tuple[int, bytes]]:
        """Yield channel and content of the client's messages, until it hangs up."""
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
        """Hang up."""
        await self._socket.close()


class WebSocketChannels:
    """Exec and attach over a WebSocket; in v5, clients can end their input."""

    def __init__(self, socket: ChannelSocket) -> None:
        self._socket = socket
        self._input = Inbox()
        self.resized: Callable[[Size], None] = lambda _: None

    async def gone(self) -> None:
        """Take messages until the client hangs up."""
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
        """Return the next input."""
        return await self._input.read()

    async def write(self, channel: Channel, data: bytes) -> None:
        """Send output."""
        await self._socket.send(channel, data)

    async def finish(self, status: JsonObject) -> None:
        """Send the outcome and close."""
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


async def converse(channels: Channels, process: Conversation, *, hears: bool) -> None:
    """Connect a client with processes until these have ended, or the client has hung up.

    `hears`: whether the client sends input; if not, the processes' input ends at once.
    """
    channels.resized = process.resize

    async def listen() -> None:
        while hears and (data := await channels.read()):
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
