"""The I/O of exec and attach sessions, over pipes, a terminal or the shim's socket."""

import asyncio
import fcntl
import os
import signal
import struct
import termios
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Self

from kvstore_kube.kubelet.runtime.interface import Channel, Sink, Size

_CHUNK_BYTES = 32 * 1024
_DRAIN_IDLE_S = 0.2
"""How long to wait for more output after a command exits; its children may keep the pipes open."""
_FRAME = struct.Struct(">BI")


def _exit_code(process: asyncio.subprocess.Process) -> int:
    code = process.returncode or 0
    return code if code >= 0 else 128 - code


def kill_command(process: asyncio.subprocess.Process) -> None:
    """Kill a command and its process group, unless it has exited."""
    if process.returncode is None:
        try:
            os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError:
            return  # it has just exited


class _OutputProtocol(asyncio.StreamReaderProtocol):
    def connection_lost(self, _error: Exception | None) -> None:
        # A terminal ends with EIO, and a reader that is given an error drops its unread data.
        super().connection_lost(None)


async def _copy(
    channel: Channel, reader: asyncio.StreamReader, sink: Sink, ending: asyncio.Task[int]
) -> None:
    """Copy output until EOF, or until the command has exited and the stream is idle."""
    while True:
        reading = asyncio.ensure_future(reader.read(_CHUNK_BYTES))
        await asyncio.wait([reading, ending], return_when=asyncio.FIRST_COMPLETED)
        try:
            data = await asyncio.wait_for(reading, _DRAIN_IDLE_S if ending.done() else None)
        except TimeoutError:
            return
        if not data:
            return
        await sink(channel, data)


@dataclass(frozen=True, slots=True)
class Ends:
    """The kubelet's file descriptors for a command's stdio; they are closed with the command."""

    outputs: Mapping[Channel, int]
    input: int | None = None
    is_terminal: bool = False


class Command:
    """An exec session: a command connected through pipes or its own terminal."""

    def __init__(
        self,
        process: asyncio.subprocess.Process,
        ends: Ends,
        readers: Mapping[Channel, asyncio.StreamReader],
        transports: list[asyncio.BaseTransport],
        writer: asyncio.StreamWriter | None,
    ) -> None:
        self._process = process
        self._ending = asyncio.ensure_future(process.wait())
        self._ends = ends
        self._readers = readers
        self._transports = transports
        self._writer = writer

    @classmethod
    async def over(cls, process: asyncio.subprocess.Process, ends: Ends) -> Self:
        """Create a session that takes ownership of `ends`."""
        loop = asyncio.get_running_loop()
        readers: dict[Channel, asyncio.StreamReader] = {}
        transports: list[asyncio.BaseTransport] = []
        for channel, descriptor in ends.outputs.items():
            reader = readers[channel] = asyncio.StreamReader(limit=_CHUNK_BYTES)
            protocol = _OutputProtocol(reader)
            pipe = os.fdopen(descriptor, "rb", 0)
            transports.append((await loop.connect_read_pipe(lambda p=protocol: p, pipe))[0])  # type: ignore[misc]
        writer = None
        if ends.input is not None:
            flow = asyncio.StreamReaderProtocol(asyncio.StreamReader())
            out = os.fdopen(ends.input, "wb", 0)
            transport, _ = await loop.connect_write_pipe(lambda: flow, out)
            writer = asyncio.StreamWriter(transport, flow, None, loop)
            transports.append(transport)
        return cls(process, ends, readers, transports, writer)

    async def copy_output(self, sink: Sink) -> None:
        """Copy the command's output to `sink`."""
        await asyncio.gather(*(_copy(*pair, sink, self._ending) for pair in self._readers.items()))

    async def write(self, data: bytes) -> None:
        """Write to the command's stdin."""
        if self._writer is not None:
            try:
                self._writer.write(data)
                await self._writer.drain()
            except ConnectionError:
                return  # the command closed its stdin

    async def end_input(self) -> None:
        """Close stdin, unless it is a terminal, where only Ctrl-D signals EOF."""
        if self._writer is not None and not self._ends.is_terminal:
            self._writer.close()

    def resize(self, size: Size) -> None:
        """Resize the terminal, which sends SIGWINCH to its processes."""
        if self._ends.is_terminal and not self._transports[0].is_closing():
            window = struct.pack("HHHH", size.height, size.width, 0, 0)
            fcntl.ioctl(self._ends.outputs[Channel.STDOUT], termios.TIOCSWINSZ, window)

    async def ended(self) -> int:
        """Wait for the command to exit, and return its exit code."""
        await self._ending
        self._close()
        return _exit_code(self._process)

    def hang_up(self) -> None:
        """Kill the command because its client has disconnected."""
        kill_command(self._process)
        self._close()

    def _close(self) -> None:
        for transport in self._transports:
            transport.close()


class Attachment:
    """An attach session: a container's own stdio, reached through its shim."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def copy_output(self, sink: Sink) -> None:
        """Copy the container's output to `sink` until EOF."""
        try:
            while True:
                head = await self._reader.readexactly(_FRAME.size)
                channel, size = _FRAME.unpack(head)
                await sink(Channel(channel), await self._reader.readexactly(size))
        except (asyncio.IncompleteReadError, ConnectionError):
            return  # the container has exited

    async def write(self, data: bytes) -> None:
        """Write to the container's stdin."""
        await self._send(Channel.STDIN, data)

    async def end_input(self) -> None:
        """Close the container's stdin if it has `stdinOnce`, and otherwise detach."""
        await self._send(Channel.CLOSE, b"")

    def resize(self, size: Size) -> None:
        """Set the size of the container's terminal, if it has one."""
        window = struct.pack("HHHH", size.height, size.width, 0, 0)
        self._writer.write(_FRAME.pack(Channel.RESIZE, len(window)) + window)

    async def ended(self) -> int:
        """Detach and return 0; the pod's status reports the container's exit code."""
        self._writer.close()
        return 0

    def hang_up(self) -> None:
        """Detach, leaving the container running."""
        self._writer.close()

    async def _send(self, channel: Channel, data: bytes) -> None:
        try:
            self._writer.write(_FRAME.pack(channel, len(data)) + data)
            await self._writer.drain()
        except ConnectionError:
            return  # the container has exited
