"""Per-method call counters for metrics, at the cost of a few additions per call.

A batch of calls is counted in one addition. A call counts as successful when its response is sent,
or as canceled if the client had disconnected by then.
"""

from collections import Counter
from collections.abc import Callable, Iterator

from kvstore.base.errors import Code
from kvstore.base.histogram import RPC_BOUNDS_S, Histogram

VERSIONS_MAX = 100
"""Limits label cardinality: clients choose their version string, so the rest share one label."""
_OTHER = "other"
UNKNOWN = "unknown"


class Tally:
    """The counters of one method for one client version."""

    __slots__ = (
        "clock",
        "ended",
        "is_stream",
        "received",
        "seconds",
        "sent",
        "started",
    )

    def __init__(
        self,
        *,
        is_stream: bool = False,
        clock: Callable[[], float] | None = None,
    ) -> None:
        """`clock` returns seconds; without it, latency is not measured."""
        self.is_stream = is_stream
        self.clock = clock
        self.started = 0
        self.received = 0
        """Messages received."""
        self.sent = 0
        self.ended: Counter[int] = Counter()
        """Completed calls by status code; successful unary calls are counted in `sent` instead."""
        self.seconds = Histogram(RPC_BOUNDS_S)

    def by_code(self) -> Iterator[tuple[int, int]]:
        """Yield (status code, number of calls) for the completed calls."""
        if not self.is_stream and self.sent:
            yield Code.OK, self.sent
        yield from sorted(self.ended.items())


UNCOUNTED = Tally()
"""A throwaway tally for calls of unknown methods."""


class Tallies:
    """All call counters of a server, by method path and client version."""

    def __init__(self, *, clock: Callable[[], float] | None = None) -> None:
        """`clock` returns seconds; without it, latency is not measured."""
        self._clock = clock
        self._tallies: dict[tuple[str, str], Tally] = {}
        self._versions: set[str] = set()

    def of(self, path: str, version: str, *, is_stream: bool) -> Tally:
        """Return the tally of a known method, creating it on first use."""
        if version not in self._versions:
            if len(self._versions) >= VERSIONS_MAX:
                version = _OTHER
            self._versions.add(version)
        tally = self._tallies.get((path, version))
        if tally is None:
            tally = Tally(is_stream=is_stream, clock=self._clock)
            self._tallies[path, version] = tally
        return tally

    def items(self) -> Iterator[tuple[str, str, Tally]]:
        """Yield path, version and tally of every method that was called."""
        for (path, version), tally in sorted(self._tallies.items(), key=lambda item: item[0]):
            yield path, version, tally
