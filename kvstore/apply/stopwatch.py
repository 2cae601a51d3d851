"""Measures how long each request of this member's own clients takes to apply.

Nothing that is replicated depends on it.
"""

from collections.abc import Callable
from typing import Final

_REQUEST_BYTES: Final = 64
"""Requests that are applied together share their time by size, and each counts this much more."""

Charge = Callable[[int, list[float]], None]
"""Gets the sequence number of a batch, and seconds for each of its leading requests."""


class Stopwatch:
    """Times one apply transaction after another, without the pauses between its slices."""

    def __init__(self, clock: Callable[[], float], charge: Charge) -> None:
        self._clock = clock
        self._charge = charge
        self._batches: dict[int, list[float]] = {}
        self._prepaid: dict[tuple[int, int], float] = {}
        """What has been charged in pauses, by sequence number and position."""
        self._sequence = -1
        self._mark = 0.0

    def begin_batch(self, sequence: int) -> None:
        """Start timing one of this member's batches; -1 stands for one of another member."""
        self._sequence = sequence
        if sequence >= 0:
            self._batches[sequence], self._mark = [], self._clock()

    def finished(self, requests: list[bytes]) -> None:
        """Note that the batch's next requests have been applied."""
        if self._sequence < 0:
            return
        started, self._mark = self._mark, self._clock()
        if len(requests) == 1:
            self._batches[self._sequence] += [self._mark - started]
            return
        byte_s = (self._mark - started) / sum(map(len, requests), _REQUEST_BYTES * len(requests))
        shares = [(size + _REQUEST_BYTES) * byte_s for size in map(len, requests)]
        self._batches[self._sequence] += shares

    def pause(self, now: float) -> None:
        """Charge the request that is under way, so that it shows while it holds up all others."""
        if self._sequence >= 0:
            position, seconds = len(self._batches[self._sequence]), now - self._mark
            place = (self._sequence, position)
            self._prepaid[place] = self._prepaid.get(place, 0.0) + seconds
            self._charge(self._sequence, [0.0] * position + [seconds])

    def resume(self, now: float) -> None:
        """End a pause."""
        self._mark = now

    def settle(self, overhead: float) -> None:
        """Charge the rest. `overhead` is the time of the commit, relative to that before it."""
        batches, prepaid = self._batches, self._prepaid
        self._batches, self._prepaid, self._sequence = {}, {}, -1
        for sequence in batches:
            owed = [seconds * (1 + overhead) for seconds in batches[sequence]]
            for place in prepaid:
                if place[0] == sequence and place[1] < len(owed):
                    owed[place[1]] += prepaid[place] * overhead
            self._charge(sequence, owed)
