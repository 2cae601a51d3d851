"""The client side of simulated RPCs: messages take time, and the server may die meanwhile."""

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from kvstore.base.errors import Code
from kvstore.rpc.call import BufferedBody, StreamMethod, UnaryMethod
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.simulation.machine import Machine
from kvstore.wire.http import Body, BodyEvents
from kvstore.wire.origin import NO_CONNECTION

REFUSED_CONNECTION = "connection refused"
LOST_CONNECTION = "connection lost"
CLIENT_DEADLINE = "client deadline"
ROOT = "root"
"""The common name in every client's certificate. A token takes precedence."""
_DETECTION_S = 0.01
_AMBIGUOUS = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED)


@dataclass(frozen=True, slots=True)
class Status:
    """The status of a call that ended without a response message."""

    code: Code
    text: str

    @property
    def is_ambiguous(self) -> bool:
        """Whether the request may have taken effect, or still may."""
        return self.code in _AMBIGUOUS and self.text != REFUSED_CONNECTION


class Wire:
    """Delays between clients and members."""

    def __init__(self, sim: Simulator, delay_s: tuple[float, float]) -> None:
        self.sim = sim
        self._delay_s = delay_s

    def later(self, action: Callable[..., None], *arguments: object) -> None:
        self.sim.after(self.sim.rng.uniform(*self._delay_s), action, *arguments)


CallResult = bytes | Status


class UnaryRequest:
    """One unary RPC. `done` is called once."""

    def __init__(  # noqa: PLR0913
        self,
        wire: Wire,
        machine: Machine,
        path: str,
        message: bytes,
        done: Callable[[CallResult], None],
        *,
        timeout_s: float,
        token: str = "",
    ) -> None:
        self.metadata: Mapping[str, str] = {"token": token} if token else {}
        self.client_name = ROOT
        self.origin = NO_CONNECTION
        self.is_open = True
        self.timeout_s = timeout_s
        self._wire = wire
        self._machine = machine
        self._done = done
        wire.later(self._arrive, path, message)
        wire.sim.after(timeout_s, self._finish, Status(Code.DEADLINE_EXCEEDED, CLIENT_DEADLINE))

    # --- the server's side (kvstore.rpc UnaryCall)

    def charge(self, seconds: float) -> None:
        pass

    def reply(self, message: bytes) -> None:
        self._respond(message)

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        return BufferedBody(self.reply)

    def fail(self, code: int, text: str) -> None:
        self._respond(Status(Code(code), text))

    # --- internals

    def _arrive(self, path: str, message: bytes) -> None:
        machine = self._machine
        if not self.is_open:
            return
        if not machine.is_alive:
            self._wire.later(self._finish, Status(Code.UNAVAILABLE, REFUSED_CONNECTION))
            return
        method = machine.methods[path]
        assert isinstance(method, UnaryMethod)
        machine.connections[self] = self._lost
        machine.post(0.0, method.handle, self, message)

    def _respond(self, result: CallResult) -> None:
        self._machine.connections.pop(self, None)
        self._wire.later(self._finish, result)

    def _lost(self) -> None:
        lost = Status(Code.UNAVAILABLE, LOST_CONNECTION)
        self._wire.sim.after(_DETECTION_S, self._finish, lost)

    def _finish(self, result: CallResult) -> None:
        if self.is_open:
            self.is_open = False
            self._machine.connections.pop(self, None)
            self._done(result)


class StreamReader(Protocol):
    """The application that consumes a stream."""

    def received(self, message: bytes, sent_state: int) -> None:
        """Handle a message. `sent_state` is the value of `state` when it was sent."""
        ...

    def ended(self, status: Status) -> None:
        """Handle the end of the stream."""
        ...


class StreamRequest:
    """One streaming RPC. Messages arrive in order, at the reader's pace."""

    def __init__(  # noqa: PLR0913
        self,
        wire: Wire,
        machine: Machine,
        path: str,
        reader: StreamReader,
        *,
        message_s: float,
        state: Callable[[], int] = lambda: 0,
    ) -> None:
        self.metadata: Mapping[str, str] = {"hasleader": "true"}
        self.client_name = ROOT
        self.origin = NO_CONNECTION
        self.is_open = True
        self.unsent_bytes = 0
        self._wire = wire
        self._machine = machine
        self._reader = reader
        self._message_s = message_s
        self._state = state
        self._queue: deque[tuple[bytes, int]] = deque()
        self._end: Status | None = None
        self._requests: deque[bytes] = deque()
        self._is_accepted = False
        self._is_reading = False
        wire.later(self._arrive, path)

    # --- the client's side

    def request(self, message: bytes) -> None:
        self._requests.append(message)
        if self._is_accepted:
            self._wire.later(self._deliver)

    def cancel(self) -> None:
        """Close the stream without a status."""
        if self.is_open:
            self._close()
            if self._is_accepted:
                self._machine.post(0.0, self._handler.closed)

    # --- the server's side (kvstore.rpc StreamCall)

    def charge(self, seconds: float) -> None:
        pass

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        for head in heads:
            self.unsent_bytes += len(head + body)
            self._queue.append((head + body, self._state()))
        self._read_on()

    def finish(self, code: int = 0, text: str = "") -> None:
        self._end = Status(Code(code), text)
        self._read_on()

    # --- internals

    def pause_reading(self) -> None:
        """Do nothing: a simulated client sends less than one flow-control window."""

    def resume_reading(self) -> None:
        """Do nothing, as `pause_reading`."""

    def _arrive(self, path: str) -> None:
        machine = self._machine
        if not self.is_open:
            return
        if not machine.is_alive:
            self._wire.later(self._ended, Status(Code.UNAVAILABLE, REFUSED_CONNECTION))
            return
        method = machine.methods[path]
        assert isinstance(method, StreamMethod)
        machine.connections[self] = self._lost
        machine.post(0.0, self._accept, method)

    def _accept(self, method: StreamMethod) -> None:
        self._handler = method.open(self)
        self._is_accepted = True
        for _ in range(len(self._requests)):
            self._deliver()

    def _deliver(self) -> None:
        if self.is_open and self._requests:
            message = self._requests.popleft()
            self._machine.post(0.0, self._handler.message_received, message)

    def _read_on(self) -> None:
        if not self._is_reading:
            self._is_reading = True
            self._wire.sim.after(self._message_s, self._read)

    def _read(self) -> None:
        self._is_reading = False
        if not self.is_open:
            return
        if self._queue:
            message, state = self._queue.popleft()
            self.unsent_bytes -= len(message)
            self._reader.received(message, state)
            if not self.is_open:
                return
            if not self._queue and self._machine.is_alive and self._end is None:
                self._machine.post(0.0, self._handler.drained)
        elif self._end is not None:
            self._ended(self._end)
            return
        if self._queue or self._end is not None:
            self._read_on()

    def _lost(self) -> None:
        lost = Status(Code.UNAVAILABLE, LOST_CONNECTION)
        self._wire.sim.after(_DETECTION_S, self._ended, lost)

    def _ended(self, status: Status) -> None:
        if self.is_open:
            self._close()
            self._reader.ended(status)

    def _close(self) -> None:
        self.is_open = False
        self._machine.connections.pop(self, None)
