"""Sends a client's writes with request IDs: again after a failure, and sometimes twice at once.

All copies are recorded as one operation, so the usual checks find a write that is applied twice, or
a copy whose response is not that of the first.
"""

from collections.abc import Callable

from kvstore.base.errors import Code, UnknownRequestId
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import request_ids_pb2
from kvstore.wire.request_id import TAG, TICKET_METHOD
from tests.simulation.members.calls import CallResult, Status, UnaryRequest

_COPIES_MAX = 3
_TIMEOUT_S = 3.0


class Resender:
    """The ticket and the one slot of a sequential client."""

    def __init__(self, name: str, recorder) -> None:
        self._slot = name.encode().ljust(12)
        self._recorder = recorder
        self._ticket = b""
        self._sequence = 0

    def has_ticket(self, machine: Machine) -> bool:
        """Whether `send` can be used. If not, ask for a ticket for a later write."""

        def received(result: CallResult) -> None:
            if isinstance(result, bytes):
                self._ticket = request_ids_pb2.TicketResponse.FromString(result).ticket

        if not self._ticket:
            wire = self._recorder.wire
            UnaryRequest(wire, machine, TICKET_METHOD, b"", received, timeout_s=_TIMEOUT_S)
        return bool(self._ticket)

    def send(
        self, machine: Machine, path: str, message: bytes, done: Callable[[CallResult], None]
    ) -> None:
        """Send a write, first to `machine`. `done` is called once."""
        self._sequence += 1
        message = TAG + self._ticket + self._slot + self._sequence.to_bytes(8) + message
        cluster, sim = self._recorder.cluster, self._recorder.sim
        copies, is_done = 0, False

        def send_copy() -> None:
            nonlocal copies
            target = cluster.machines[cluster.any_member()] if copies else machine
            copies += 1
            UnaryRequest(self._recorder.wire, target, path, message, ended, timeout_s=_TIMEOUT_S)

        def ended(result: CallResult) -> None:
            nonlocal is_done
            if is_done:
                return
            if isinstance(result, Status):
                if result.text == UnknownRequestId.message:
                    self._ticket = b""
                if result.is_ambiguous and copies < _COPIES_MAX:
                    send_copy()
                    return
                if copies > 1:
                    result = Status(Code.UNAVAILABLE, f"a copy: {result.text}")
            elif copies > 1:
                cluster.oracle.record("write resent")
            is_done = True
            done(result)

        send_copy()
        if sim.rng.random() < 0.2:
            send_copy()
