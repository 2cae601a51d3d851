"""The core of the deterministic simulation: one event queue, virtual time, and one seed."""

import heapq
from collections.abc import Callable
from random import Random

START = 1000.0
"""The initial virtual time; not 0, so that a timestamp cannot pass for a duration."""


class Simulator:
    """Runs events in order of time, then of scheduling, so that a seed determines the run."""

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        self.rng = Random(seed)
        self.now = START
        self.events_run = 0
        self.trace: list[str] | None = [] if is_traced else None
        self._heap: list[tuple[float, int, Callable[..., None], tuple[object, ...]]] = []
        self._scheduled = 0

    def at(self, instant: float, action: Callable[..., None], *arguments: object) -> None:
        """Run `action` at `instant`."""
        self._scheduled += 1
        heapq.heappush(self._heap, (instant, self._scheduled, action, arguments))

    def after(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Run `action` in `delay_s`."""
        self._scheduled += 1
        heapq.heappush(self._heap, (self.now + delay_s, self._scheduled, action, arguments))

    def run(self, until: float) -> None:
        """Run all events up to the time `until`."""
        heap, pop = self._heap, heapq.heappop
        while heap and heap[0][0] <= until:
            instant, _, action, arguments = pop(heap)
            if instant > self.now:  # noqa: PLR1730  # calling max for each event is slow
                self.now = instant
            self.events_run += 1
            action(*arguments)
        self.now = max(self.now, until)

    def step(self) -> None:
        """Advance to the next event, and run all events of that instant."""
        self.run(self._heap[0][0])

    def clear(self) -> None:
        """Drop all events."""
        self._heap.clear()

    def log(self, *words: object) -> None:
        """Add a line to the trace, if tracing is enabled."""
        if self.trace is not None:
            self.trace.append(f"{self.now - START:9.4f} {' '.join(map(str, words))}")


class DriftingClock:
    """A node's `Clock`, with an arbitrary origin and a rate that may drift."""

    def __init__(self, sim: Simulator, *, rate: float = 1.0) -> None:
        self._sim = sim
        self._rate = rate

    def monotonic(self) -> float:
        return self._sim.now * self._rate

    def unix(self) -> float:
        return 1_700_000_000 + self._sim.now * self._rate


class SeededEntropy:
    """A seeded `Entropy`."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng

    def fraction(self) -> float:
        return self._rng.random()

    def bits(self, count: int) -> int:
        return self._rng.getrandbits(count)
