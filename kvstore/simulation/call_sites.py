"""Finds the line of the user's code that sent a request.

A request arrives long after it was sent, so the sender's stack is noted on the way out: for each
message of kvstore's own clients, which share connections, and for each write to a socket otherwise.
"""

import contextvars
import sys
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from kvstore.client import async_channel, socket_channel
from kvstore.simulation.fakes.frames import outward
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.sockets import NetworkLoop, SimSocket

Stack = tuple[tuple[str, int], ...]
"""The files and lines of the user's frames, innermost first."""

TRANSPORTS = frozenset(
    {"kvstore", "kvstore_kube", "aiohttp", "grpc", "httpcore", "httpx", "requests", "urllib3"}
)
"""The packages that carry requests."""
_STREAMS = (async_channel.AsyncStream, socket_channel._Stream)  # noqa: SLF001
_FRAMES_MAX = 12
"""So that recursion does not make ever new call sites."""
_MESSAGES_MAX = 64
_CONTROL_BYTES_MAX = 40
"""A write as short as this is a ping or a cancellation, not a request."""

_creator: contextvars.ContextVar[Stack] = contextvars.ContextVar("creator", default=())


@dataclass(frozen=True, slots=True, order=True)
class CallSite:
    """A kind of request, and where it comes from. A recipe sends several kinds from one line."""

    stack: Stack = ()
    method: str = ""

    def __str__(self) -> str:
        """Return the method and the innermost line outside of installed packages."""
        own = [frame for frame in self.stack if "-packages" not in frame[0]] or self.stack
        return f"{self.method} at {Path(own[0][0]).name}:{own[0][1]}" if own else self.method


class CallSites:
    """Notes the stacks of one run."""

    def __init__(self, loop: NetworkLoop) -> None:
        self._loop = loop
        self._messages: dict[Process, deque[tuple[bytes, Stack]]] = defaultdict(
            lambda: deque(maxlen=_MESSAGES_MAX)
        )
        self._written: dict[SimSocket, Stack] = {}
        self._delivered: dict[Process, Stack] = {}

    def install(self, undo: ExitStack) -> None:
        """Begin to note stacks, until `undo` is closed."""
        self._loop.on_write, self._loop.on_delivery = self._on_write, self._on_delivery
        self._loop.annotated = _with_creator
        for stream in _STREAMS:
            undo.callback(setattr, stream, "send", stream.send)
            stream.send = self._noting(stream.send)  # type: ignore[method-assign]

    def of(self, sender: Process, method: str, request: bytes | None) -> CallSite:
        """Return the call site of a request that is arriving now."""
        messages = self._messages[sender]
        for noted in reversed(messages):
            if noted[0] == request:
                messages.remove(noted)
                return CallSite(noted[1], method)
        return CallSite(self._delivered.get(sender, ()), method)

    def of_data(self, socket: SimSocket, data: bytes) -> Stack:
        """Return where the request in some recently written data comes from, if there is one."""
        for message, stack in reversed(self._messages[socket.process]):
            if message and message in data:
                return stack
        return self._written.get(socket, ()) if len(data) > _CONTROL_BYTES_MAX else ()

    def _noting(self, send: Callable[..., None]) -> Callable[..., None]:
        def noting(stream: object, message: bytes, **options: Any) -> None:
            self._messages[self._loop.current_process].append((message, current_stack()))
            send(stream, message, **options)

        return noting

    def _on_write(self, socket: SimSocket) -> None:
        # A write from a callback, such as a flush, belongs to whatever wrote before it.
        if socket.process.is_user_code and (stack := current_stack()):
            self._written[socket] = stack

    def _on_delivery(self, socket: SimSocket) -> None:
        self._delivered[socket.process] = self._written.get(socket, ())


def _with_creator(context: contextvars.Context) -> contextvars.Context:
    """Let a task or thread that runs only library code stand for the line that created it."""
    context.run(_creator.set, current_stack())
    return context


def current_stack() -> Stack:
    """Return the user's frames of the caller, or else those that created its task or thread."""
    frames = [
        (frame.f_code.co_filename, frame.f_lineno)
        for frame in outward(sys._getframe(1))  # noqa: SLF001  # documented
        if _is_users(frame.f_globals.get("__name__", ""))
    ]
    return tuple(frames[:_FRAMES_MAX]) or _creator.get()


@cache
def _is_users(module: str) -> bool:
    package = module.partition(".")[0]
    return package not in TRANSPORTS and package not in sys.stdlib_module_names
