"""Measures what calls cost, at a few additions and two clock readings per batch.

A meter counts the calls of one method with the same metadata on one connection. It does not know
the user. `kvstore.rpc.load` collects the meters that were used, finds their clients, and clears
them.
"""

from collections.abc import Callable, Mapping
from typing import Final

from kvstore.wire.origin import Client, Origin

ACTIVE_MAX: Final = 256
"""This many used meters are collected at once, which bounds their memory and the pause."""
SAMPLE_INTERVAL_S: Final = 0.002
"""A meter keeps one message per this much loop time, so costly requests are always sampled."""
_KEPT_BYTES_MAX: Final = 2048
_CHUNKED: Final = ("/etcdserverpb.KV/RangeStream", "/etcdserverpb.Maintenance/Snapshot")
NEVER: Final = 1e18


def _zero() -> float:
    return 0.0


def _ignore(_meter: "Meter", _request: bytes, _sent_bytes: int, _seconds: float) -> None:
    pass


class Meters:
    """What the meters of one server share. With the defaults, their counts are discarded."""

    def __init__(
        self,
        clock: Callable[[], float] = _zero,
        shared_s: Callable[[], float] = _zero,
        book: Callable[[list["Meter"]], None] | None = None,
    ) -> None:
        """`shared_s` returns the loop time spent so far on work for all clients, such as apply.

        A handler may trigger that work, but is not charged for it. `book` gets the meters of each
        collection, which may happen in the middle of any response.
        """
        self.clock = clock
        self._shared_s = shared_s
        self._book = book
        self._active: list[Meter] = []
        self.slow_s = NEVER
        self.large_bytes = 1 << 60
        self.report: Callable[[Meter, bytes, int, float], None] = _ignore
        """Gets the request, the response's size and the latency of each slow or large call."""
        self.received_at = 0.0
        """When the input that is being handled arrived."""
        self.charged_s = 0.0
        self._mark = 0.0

    def begin(self, now: float) -> None:
        """Start the first lap, before a client's input is parsed."""
        self.received_at = now
        self._mark = now - self._shared_s() - self.charged_s

    def lap_s(self) -> float:
        """Return the loop time since `begin` for which no client has been charged yet."""
        return max(self.clock() - self._shared_s() - self.charged_s - self._mark, 0.0)

    def activate(self, meter: "Meter") -> None:
        """Include a meter in the next collection."""
        if len(self._active) >= ACTIVE_MAX:
            self.collect()
        meter.is_active = True
        self._active.append(meter)

    def collect(self) -> None:
        """Hand over and clear the meters that were used since the last collection."""
        active, self._active = self._active, []
        for meter in active:
            meter.sample()
        if self._book is not None:
            self._book(active)
        for meter in active:
            meter.clear()


class Meter:
    """The counts since the last collection. It has the attributes that identify a caller."""

    def __init__(
        self,
        meters: Meters,
        path: str,
        origin: Origin,
        metadata: Mapping[str, str],
        client_name: str = "",
    ) -> None:
        self.meters = meters
        self.path = path
        self.origin = origin
        self.metadata = metadata
        self.client_name = client_name
        self.client: Client | None = None
        """Set by the collector once there is a user, since a stream may outlive its token."""
        self.is_active = False
        self.requests = 0
        self.received_bytes = 0
        self.sent_bytes = 0
        self.loop_s = 0.0
        self.samples: list[tuple[bytes, float]] = []
        """Starts of messages, each with the loop time that it stands for."""
        self._message = b""
        self._unsampled_s = 0.0

    def handled(self, requests: int, received_bytes: int, message: bytes) -> None:
        """Count requests whose handlers have just returned; `message` is one of them."""
        self.charge(self.meters.lap_s(), message)
        self.requests += requests
        self.received_bytes += received_bytes

    def charge(self, seconds: float, message: bytes) -> None:
        """Count loop time that was spent on the request `message`, if that is known."""
        if not self.is_active:
            self.meters.activate(self)
        self.meters.charged_s += seconds
        self.loop_s += seconds
        self._unsampled_s += seconds
        if message:
            self._message = message[:_KEPT_BYTES_MAX]
            if self._unsampled_s >= SAMPLE_INTERVAL_S:
                self.sample()

    def run(self, action: Callable[[], None]) -> None:
        """Run `action` in laps of its own, and charge what it has not charged itself."""
        meters = self.meters
        meters.begin(meters.clock())
        action()
        self.charge(meters.lap_s(), b"")

    def streamed(self, sent_bytes: int, events: bytes = b"") -> None:
        """Count sent bytes. The `events` of a watch response show which keys cause them."""
        if not self.is_active:
            self.meters.activate(self)
        self.sent_bytes += sent_bytes
        if events:
            self._message = start_of(events)

    def responded(self, request: bytes, sent_bytes: int, started_at: float) -> None:
        """Count the response to a unary call, and report the call if it was slow or large."""
        meters = self.meters
        if not self.is_active:
            meters.activate(self)
        self.sent_bytes += sent_bytes
        seconds = meters.clock() - started_at
        large_bytes = meters.large_bytes
        if seconds > meters.slow_s or sent_bytes >= large_bytes or len(request) >= large_bytes:
            meters.report(self, request, sent_bytes, seconds)

    def responded_each(
        self, requests: list[bytes], first: int, responses: list[bytes], started_at: float
    ) -> None:
        """Like `responded`, for consecutive calls of a batch, whose requests are never large."""
        meters = self.meters
        sent_bytes = sum(map(len, responses))
        if meters.clock() - started_at <= meters.slow_s and sent_bytes < meters.large_bytes:
            self.streamed(sent_bytes)
            return
        for index, response in enumerate(responses):
            self.responded(requests[first + index], len(response), started_at)

    def stream_ended(self, request: bytes, sent_bytes: int, started_at: float) -> None:
        """Report a stream that carried one large response in chunks."""
        meters = self.meters
        if sent_bytes >= meters.large_bytes and self.path in _CHUNKED:
            meters.report(self, request, sent_bytes, meters.clock() - started_at)

    def sample(self) -> None:
        """Let the latest message stand for the loop time since the previous sample."""
        if self._message:
            self.samples.append((self._message, self._unsampled_s))
            self._message, self._unsampled_s = b"", 0.0

    def clear(self) -> None:
        """Start counting anew."""
        self.is_active = False
        self.requests = self.received_bytes = self.sent_bytes = 0
        self.loop_s = self._unsampled_s = 0.0
        self.samples = []


def start_of(message: bytes) -> bytes:
    """Return as much of a message as includes its first key, to keep instead of the whole."""
    return message[:_KEPT_BYTES_MAX]
