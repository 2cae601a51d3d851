"""Lets a connection propose only one window of large writes at a time, while others are active.

The log is one queue, so whatever is proposed delays all later writes and reads. The rest of a
connection's writes wait here instead, in order. A connection that is alone is not held back.
"""

from collections import deque
from functools import partial
from typing import Final, NamedTuple

from kvstore.base.errors import RpcError, TooManyRequests
from kvstore.base.limits import KIB
from kvstore.member import Member
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.metered_calls import MeteredCall
from kvstore.rpc.pipeline import Handler
from kvstore.rpc.steps import fail_call, run_step
from kvstore.wire.origin import Origin

LARGE_BYTES: Final = 32 * KIB
WINDOW_BYTES: Final = 256 * KIB
HELD_S_MAX: Final = 1.0
"""Without a quorum, each window would otherwise wait for the timeout of the one before."""
_CONTENDED_S: Final = 1.0
"""How long after another connection's request the window still applies."""
_HELD_OVERHEAD_BYTES: Final = KIB


class _Write(NamedTuple):
    handle: Handler
    call: UnaryCall
    raw: bytes
    deadline: float


class _Window:
    """The large writes of one connection that have no response yet, and the writes behind them."""

    def __init__(self) -> None:
        self.in_flight: dict[UnaryCall, int] = {}
        self.in_flight_bytes = 0
        self.held: deque[_Write] = deque()

    def remove(self, call: UnaryCall) -> None:
        self.in_flight_bytes -= self.in_flight.pop(call, 0)


class LargeWrites:
    """The windows of the connections that have large writes."""

    def __init__(self, member: Member) -> None:
        self._scheduler = member.scheduler
        self._monotonic = member.clock.monotonic
        self._held_bytes_max = member.config.limits.forwarded_bytes_max
        self._held_bytes = 0
        self.windows: dict[Origin, _Window] = {}
        self._last_origin: Origin | None = None
        self._contended_until = 0.0

    def tick(self) -> None:
        """Release the writes that have waited long enough, or only for canceled ones."""
        for origin, window in list(self.windows.items()):
            for call in [call for call in window.in_flight if not call.is_open]:
                window.remove(call)
            self._release(window)
            if not window.in_flight and not window.held:
                del self.windows[origin]

    def fail_held(self, error: RpcError) -> None:
        """Fail the writes that have not been proposed."""
        for window in self.windows.values():
            while window.held:
                fail_call(self._take(window).call, error)

    def note(self, origin: Origin) -> bool:
        """Count a request for keys as activity; return whether writes of its connection wait."""
        if origin is not self._last_origin:
            self._last_origin = origin
            self._contended_until = self._monotonic() + _CONTENDED_S
        window = self.windows.get(origin)
        return window is not None and len(window.held) > 0

    def add(self, handle: Handler, call: UnaryCall, raw: bytes) -> None:
        """Pass a write to `handle` when its connection's window has room."""
        window = self.windows.get(call.origin)
        if window is None:
            window = self.windows[call.origin] = _Window()
            self._last_origin = call.origin
        window.held.append(_Write(handle, call, raw, self._monotonic() + HELD_S_MAX))
        self._held_bytes += len(raw) + _HELD_OVERHEAD_BYTES
        self._release(window)
        if window.held and self._held_bytes > self._held_bytes_max:
            window.held.pop()
            self._held_bytes -= len(raw) + _HELD_OVERHEAD_BYTES
            fail_call(call, TooManyRequests())

    def _release(self, window: _Window) -> None:
        now = self._monotonic()
        while window.held:
            first = window.held[0]
            is_large = len(first.raw) >= LARGE_BYTES
            is_full = window.in_flight_bytes >= WINDOW_BYTES
            if is_large and is_full and now < min(self._contended_until, first.deadline):
                return
            handle, call, raw, _ = self._take(window)
            if not call.is_open:
                continue
            if is_large:
                window.in_flight[call] = len(raw)
                window.in_flight_bytes += len(raw)
                call = MeteredCall(call, partial(self._responded, window, call))
            run_step(partial(handle, call, raw), partial(fail_call, call))

    def _take(self, window: _Window) -> _Write:
        write = window.held.popleft()
        self._held_bytes -= len(write.raw) + _HELD_OVERHEAD_BYTES
        return write

    def _responded(self, window: _Window, call: UnaryCall, _size_bytes: int) -> None:
        window.remove(call)
        if window.held:
            # Not from here: the member is in the middle of applying an entry.
            self._scheduler.soon(partial(self._release, window))
