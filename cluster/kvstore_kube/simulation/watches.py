"""The workers' open watches, and the faults that hold back or drop their events."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any
from zlib import crc32

from kvstore.simulation import Fault, Worker
from kvstore.simulation.cluster import Undo
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.sockets import SimSocket
from kvstore.simulation.injector import Injector
from kvstore.simulation.timeline import Entry
from kvstore_kube.apiserver.endpoints.event_stream import chunk_of
from kvstore_kube.apiserver.filters.disturbances import GONE_LINE
from kvstore_kube.simulation import wording

_GONE = chunk_of(GONE_LINE) + b"0\r\n\r\n"


@dataclass(frozen=True, slots=True)
class _Stall:
    process: Process
    resource: str
    """Empty for all of the process's watches."""

    def covers(self, watch: "_Watch") -> bool:
        return watch.socket.peer.process is self.process and self.resource in {"", watch.resource}


@dataclass(slots=True, eq=False)
class _Watch:
    socket: SimSocket
    resource: str
    entry: Entry
    held: bytes = b""
    """Whole HTTP chunks that the client has not been sent."""
    is_streaming: bool | None = None
    """Whether the response is a stream of events; None before its head."""


class Watches:
    """Stands between the API server and the clients of its watches, across its restarts."""

    def __init__(self, injector: Injector) -> None:
        self._injector = injector
        self._open: list[_Watch] = []
        self._stalls: list[_Stall] = []
        self._read: set[tuple[Process, str]] = set()
        injector.hits[Fault.STALL_WATCH] = partial(self._stall, expires=False)
        injector.hits[Fault.EXPIRE_WATCH] = partial(self._stall, expires=True)

    def note_reader(self, process: Process, resource: str) -> None:
        """Record that a process lists or watches a resource, and so may have a cache of it."""
        self._read.add((process, resource))

    @contextmanager
    def tapped(self, socket: SimSocket, resource: str, entry: Entry) -> Iterator[None]:
        """Pass on what the server writes during the block, unless a fault holds it back."""
        watch = _Watch(socket, resource, entry)
        before, socket.tap = socket.tap, partial(self._written, watch)
        self._open.append(watch)
        try:
            yield
        finally:
            self._open.remove(watch)
            socket.tap = before
            if watch.held:
                socket.close()  # the client watches again from the last event that it got

    def _written(self, watch: _Watch, data: bytes) -> None:
        watch.entry.checksum = crc32(data, watch.entry.checksum)
        if watch.is_streaming is None:
            head, end, data = data.partition(b"\r\n\r\n")
            watch.is_streaming = head.startswith(b"HTTP/1.1 200")
            watch.socket.send(head + end)
        if data:
            watch.held += data
            self._flush(watch)

    def _flush(self, watch: _Watch) -> None:
        if not (watch.is_streaming and any(stall.covers(watch) for stall in self._stalls)):
            self._deliver(watch)

    def _deliver(self, watch: _Watch) -> None:
        data, watch.held = watch.held, b""
        if not data or watch.socket.is_closing():
            return
        watch.socket.send(data)
        for line in data.splitlines():
            if line.startswith(b"{") and (text := wording.event_text(watch.resource, line)):
                self._injector.log(watch.socket.peer.process.name, text)

    def _stall(
        self, worker: Worker[Any] | None, resource: str, *, expires: bool
    ) -> tuple[str, str, Undo]:
        assert worker is not None
        stall = _Stall(worker.process, resource if (worker.process, resource) in self._read else "")
        self._stalls.append(stall)

        def end() -> None:
            self._stalls.remove(stall)
            for watch in filter(stall.covers, self._open):
                if expires and watch.is_streaming:
                    watch.held = _GONE
                    self._deliver(watch)
                    watch.socket.close()
                else:
                    self._flush(watch)

        events = f"the events of {stall.resource or 'all its watches'}"
        text = f"gets 410 Gone after missing {events}" if expires else f"has {events} held back"
        return worker.name, text, end
