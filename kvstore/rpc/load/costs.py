"""What some calls have cost, and on which methods and keys the loop time was spent."""

from typing import Final

from kvstore.rpc.load.prefixes import Weights, add_weight

_BYTE_S: Final = 1e-9
_REQUEST_S: Final = 1e-6


class Costs:
    """Sums over some period, or rates per second."""

    def __init__(self) -> None:
        self.requests = 0.0
        self.received_bytes = 0.0
        self.sent_bytes = 0.0
        self.loop_s = 0.0
        self.slowed = 0.0
        self.refused = 0.0
        self.methods: dict[str, float] = {}
        self.prefixes: Weights = {}

    @property
    def weight(self) -> float:
        """What clients are ranked by: loop time, and a little for work outside the loop."""
        transferred_bytes = self.received_bytes + self.sent_bytes
        return self.loop_s + transferred_bytes * _BYTE_S + self.requests * _REQUEST_S

    def add(self, other: "Costs", factor: float = 1.0) -> None:
        """Add a multiple of `other`."""
        self.requests += other.requests * factor
        self.received_bytes += other.received_bytes * factor
        self.sent_bytes += other.sent_bytes * factor
        self.loop_s += other.loop_s * factor
        self.slowed += other.slowed * factor
        self.refused += other.refused * factor
        for method, seconds in other.methods.items():
            self.methods[method] = self.methods.get(method, 0.0) + seconds * factor
        for key, seconds in other.prefixes.items():
            add_weight(self.prefixes, key, seconds * factor)


class Load:
    """The load of a connection or a client, as it is reported."""

    def __init__(self) -> None:
        self.rates = Costs()
        self.total = Costs()
        self.watchers = 0

    def rank(self) -> tuple[float, float]:
        """Return the sort key. Idle watchers cost memory, and count like a request a second."""
        return self.rates.weight + self.watchers * _REQUEST_S, self.total.weight

    def add(self, other: "Load") -> None:
        """Add `other`."""
        self.rates.add(other.rates)
        self.total.add(other.total)
        self.watchers += other.watchers
