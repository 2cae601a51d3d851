"""Sends input to processes and reads their output: by pipes, a terminal, or a witness."""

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
_LEFT_BEHIND_S = 0.2
"""When a command has ended, its output counts as over after this silence: other processes may
hold it open for ever."""
_FRAME = struct.Struct(">BI")


def _exit_code(process: asyncio.subprocess.Process) -> int:
    code = process.returncode or 0
    return code if code >= 0 else 128 - code


def _kill(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        try:
            os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError:
            return  # it ended just now


async def _copy(
    channel: Channel, reader: asyncio.StreamReader, sink: Sink, ending: asyncio.Task[int]
) -> None:
    """Pass on output until its end, or until the command has ended and nothing more comes."""
    while True:
        reading = asyncio.ensure_future(reader.read(_CHUNK_BYTES))
        await asyncio.wait([reading, ending], return_when=asyncio.FIRST_COMPLETED)
        try:
            data = await asyncio.wait_for(reading, _LEFT_BEHIND_S if ending.done() else None)
        except (TimeoutError, OSError):  # a terminal fails when no process has it open
            return
        if not data:
            return
        await sink(channel, data)


@dataclass(frozen=True, slots=True)
class Ends:
    """Our ends of a command's input and output; they are closed with the command."""

    outputs: Mapping[Channel, int]
    input: int | None = None
    is_terminal: bool = False


class Command:
    """A command with pipes, or with a terminal of its own."""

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
        """Use `ends`, and close them at the end."""
        loop = asyncio.get_running_loop()
        readers: dict[Channel, asyncio.StreamReader] = {}
        transports: list[asyncio.BaseTransport] = []
        for channel, descriptor in ends.outputs.items():
            reader = readers[channel] = asyncio.StreamReader(limit=_CHUNK_BYTES)
            protocol = asyncio.StreamReaderProtocol(reader)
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
        """Pass on its output."""
        await asyncio.gather(*(_copy(*pair, sink, self._ending) for pair in self._readers.items()))

    async def write(self, data: bytes) -> None:
        """Send input."""
        if self._writer is not None:
            try:
                self._writer.write(data)
                await self._writer.drain()
            except ConnectionError:
                return  # it has closed its input

    async def end_input(self) -> None:
        """Close its input; at a terminal, only typing Ctrl-D ends the input."""
        if self._writer is not None and not self._ends.is_terminal:
            self._writer.close()

    def resize(self, size: Size) -> None:
        """Set the size of the terminal, which signals its processes."""
        if self._ends.is_terminal and not self._transports[0].is_closing():
            window = struct.pack("HHHH", size.height, size.width, 0, 0)
            fcntl.ioctl(self._ends.outputs[Channel.STDOUT], termios.TIOCSWINSZ, window)

    async def ended(self) -> int:
        """Wait for its end."""
        await self._ending
        self._close()
        return _exit_code(self._process)

    def hang_up(self) -> None:
        """End the command: its client has gone."""
        _kill(self._process)
        self._close()

    def _close(self) -> None:
        for transport in self._transports:
            transport.close()


class Attachment:
    """Input and output of a container itself, through its witness."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def copy_output(self, sink: Sink) -> None:
        """Pass on the container's output until its end."""
        try:
            while True:
                head = await self._reader.readexactly(_FRAME.size)
                channel, size = _FRAME.unpack(head)
                await sink(Channel(channel), await self._reader.readexactly(size))
        except (asyncio.IncompleteReadError, ConnectionError):
            return  # the container has ended

    async def write(self, data: bytes) -> None:
        """Send input."""
        await self._send(Channel.STDIN, data)

    async def end_input(self) -> None:
        """End the input."""
        await self._send(Channel.CLOSE, b"")

    def resize(self, size: Size) -> None:
        """Set the size of the container's terminal, if it has one."""
        window = struct.pack("HHHH", size.height, size.width, 0, 0)
        self._writer.write(_FRAME.pack(Channel.RESIZE, len(window)) + window)

    async def ended(self) -> int:
        """Detach; the pod's status shows how the container ended."""
        self._writer.close()
        return 0

    def hang_up(self) -> None:
        """Detach; the container goes on."""
        self._writer.close()

    async def _send(self, channel: Channel, data: bytes) -> None:
        try:
            self._writer.write(_FRAME.pack(channel, len(data)) + data)
            await self._writer.drain()
        except ConnectionError:
            return  # the container has ended
