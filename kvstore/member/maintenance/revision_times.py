"""Bounded time series that record which revision was current when.

The leader takes the samples and proposes them as `kvstorepb.NotedTimes`, so they are replicated and
included in snapshots and backups. `apply.stored_times` stores them.

There are three series, with at most one sample per second, minute and hour. Each is a ring of
parts: a new sample rewrites the newest part, and a new part replaces the oldest. This bounds the
total to 2 MiB, and a sample to a few hundred bytes of log.

Within a part, times and revisions increase. A clock that steps back starts a new part, and where
parts overlap, the newer one wins.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from kvstore.apply.stored_times import FIRST_ID, PARTS_MAX
from kvstore.wire.pb import raft_pb2

Load = Callable[[int], bytes | None]
"""Returns the value stored under an ID, or None."""


class Sample(NamedTuple):
    """The revision that was current at a Unix time in milliseconds."""

    unix_ms: int
    revision: int


class SeriesLayout(NamedTuple):
    """The resolution and capacity of a series."""

    spacing_ms: int
    """The minimum time between two samples."""
    first_id: int
    """The parts are stored under consecutive IDs, starting with this one."""
    parts_max: int
    samples_max: int
    """The number of samples in a full part."""


SECONDS: Final = SeriesLayout(900, FIRST_ID, 1440, 60)
"""Covers a day of continuous writes. The spacing allows for a timer that fires early."""
MINUTES: Final = SeriesLayout(60_000, FIRST_ID + 1440, 186, 240)
"""Covers a month."""
HOURS: Final = SeriesLayout(3_600_000, FIRST_ID + 1626, PARTS_MAX - 1626, 240)
"""Covers ten years."""


class _Part(NamedTuple):
    number: int
    moments: list[int]
    revisions: list[int]

    def encode(self) -> bytes:
        return raft_pb2.NotedTimes(
            part=self.number,
            unix_ms=_distances(self.moments),
            revisions=_distances(self.revisions),
        ).SerializeToString()


class Series:
    """One stored series. Caches the first sample of each part, which never changes."""

    def __init__(self, layout: SeriesLayout, load: Load) -> None:
        self._layout = layout
        self._load = load
        self._next_number = 0
        self._moments: list[int] = []
        """The first time of each part, oldest part first."""
        self._revisions: list[int] = []
        """The first revision of each part."""
        self._lowest: list[int] = []
        """The earliest time in each part and all newer ones. It is sorted, for binary search."""
        self._decoded: _Part | None = None
        """The part decoded last: the lookups of one request usually hit the same part."""

    def catch_up(self) -> None:
        """Load the parts that were stored since the last call."""
        self._decoded = None
        if self._moments and self._part(self._next_number - 1) is None:
            self._moments, self._revisions = [], []  # all cached parts have been replaced
        if not self._moments:
            self._next_number = self._oldest_number()
        known = self._next_number
        while (part := self._part(self._next_number)) is not None:
            self._moments.append(part.moments[0])
            self._revisions.append(part.revisions[0])
            self._next_number += 1
        gone = len(self._moments) - self._layout.parts_max
        if gone > 0:
            del self._moments[:gone], self._revisions[:gone]
        if self._next_number != known:
            self._lowest = list(accumulate(reversed(self._moments), min))[::-1]

    @property
    def newest(self) -> Sample | None:
        """The most recent sample."""
        if not self._moments:
            return None
        part = self._known_part(len(self._moments) - 1)
        return Sample(part.moments[-1], part.revisions[-1])

    def with_sample(self, sample: Sample) -> tuple[int, bytes] | None:
        """Return the ID and content of the part with `sample` added; None if it is too soon."""
        newest = self.newest
        number = self._next_number
        if newest is None or sample.unix_ms < newest.unix_ms:
            part = _Part(number, [sample.unix_ms], [sample.revision])
        elif sample.unix_ms < newest.unix_ms + self._layout.spacing_ms:
            return None
        else:
            part = self._known_part(len(self._moments) - 1)
            if len(part.moments) >= self._layout.samples_max:
                part = _Part(number, [], [])
            part.moments.append(sample.unix_ms)
            part.revisions.append(sample.revision)
        return self._id(part.number), part.encode()

    def at(self, moment: int) -> Sample | None:
        """Return the last sample at or before `moment`; None if none is retained."""
        index = bisect_right(self._lowest, moment) - 1
        if index < 0:
            return None
        part = self._known_part(index)
        position = bisect_right(part.moments, moment) - 1
        return Sample(part.moments[position], part.revisions[position])

    def since(self, revision: int) -> Sample | None:
        """Return the first sample with a revision of at least `revision`.

        Returns None if there is none yet, or if an earlier one may have been overwritten.
        """
        index = bisect_left(self._revisions, revision) - 1
        if index < 0:
            return None
        part = self._known_part(index)
        position = bisect_left(part.revisions, revision)
        if position < len(part.revisions):
            return Sample(part.moments[position], part.revisions[position])
        if index + 1 < len(self._revisions):
            return Sample(self._moments[index + 1], self._revisions[index + 1])
        return None

    @property
    def oldest(self) -> Sample | None:
        """The oldest retained sample."""
        return Sample(self._moments[0], self._revisions[0]) if self._moments else None

    def _oldest_number(self) -> int:
        numbers = [
            raft_pb2.NotedTimes.FromString(stored).part
            for place in range(self._layout.parts_max)
            if (stored := self._load(self._layout.first_id + place))
        ]
        return min(numbers, default=0)

    def _known_part(self, index: int) -> _Part:
        number = self._next_number - len(self._moments) + index
        if self._decoded is None or self._decoded.number != number:
            self._decoded = self._part(number)
        assert self._decoded is not None
        return self._decoded

    def _part(self, number: int) -> _Part | None:
        """Load a part; None if it is not yet written, or has been overwritten."""
        stored = self._load(self._id(number))
        if not stored:
            return None
        noted = raft_pb2.NotedTimes.FromString(stored)
        if noted.part != number:
            return None
        return _Part(number, list(accumulate(noted.unix_ms)), list(accumulate(noted.revisions)))

    def _id(self, number: int) -> int:
        return self._layout.first_id + number % self._layout.parts_max


def _distances(numbers: list[int]) -> list[int]:
    return numbers[:1] + [later - earlier for earlier, later in pairwise(numbers)]
