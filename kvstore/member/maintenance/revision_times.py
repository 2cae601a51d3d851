"""Moments at which revisions were current: series of notes, within bounds that last for years.

The leader makes the notes, and publishes them as `kvstorepb.NotedTimes` in the place of members'
attributes. So they are replicated, and part of every snapshot and backup; members that know nothing
of them keep them all the same.

There are three series: with a note a second, a minute and an hour at most. Each is cut into parts
of some notes. A new note writes the newest part again, and a new part takes the place of the oldest
one. That bounds all of it to 2 MiB, and a note to some hundred bytes of the log.

Within a part, moments and revisions grow. A clock that is set back begins a new part; where parts
contradict each other, the newer one is right.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from itertools import accumulate, pairwise
from struct import Struct
from typing import Final, NamedTuple

from kvstore.wire.pb import raft_pb2

Load = Callable[[int], bytes | None]
"""Returns what is stored under an id, or None."""


class Sample(NamedTuple):
    """A revision that was current at a moment, in milliseconds since 1970."""

    unix_ms: int
    revision: int


class SeriesLayout(NamedTuple):
    """The measures of a series."""

    spacing_ms: int
    """The least time between two notes."""
    first_id: int
    """Its parts are stored under this id and those that follow."""
    parts_max: int
    samples_max: int
    """Notes in a part."""


FIRST_ID: Final = 0x74696D65 << 32
"""The ids of members are hashes of 64 bits: that one is among these is as likely as that two of
them are the same."""
SECONDS: Final = SeriesLayout(900, FIRST_ID, 1440, 60)
"""Last for a day, if something is written in every second. The leader's timer may be early."""
MINUTES: Final = SeriesLayout(60_000, FIRST_ID + 1440, 186, 240)
"""Last for a month."""
HOURS: Final = SeriesLayout(3_600_000, FIRST_ID + 1626, 366, 240)
"""Last for ten years."""
_LAST_ID: Final = HOURS.first_id + HOURS.parts_max - 1
_KEY: Final = Struct("<Q")


def stored_key(id_: int) -> bytes:
    """Return the key of a part among the attributes of members."""
    return _KEY.pack(id_)


def holds_times(key: bytes) -> bool:
    """Whether a part stands at this key, and not a member's attributes."""
    id_: int = _KEY.unpack(key)[0]
    return FIRST_ID <= id_ <= _LAST_ID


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
    """One series as it is stored. Remembers where parts begin: those never change."""

    def __init__(self, layout: SeriesLayout, load: Load) -> None:
        self._layout = layout
        self._load = load
        self._next_number = 0
        self._moments: list[int] = []
        """The first moment of each part, from the oldest on."""
        self._revisions: list[int] = []
        """The first revision of each."""
        self._lowest: list[int] = []
        """The earliest moment in each part and all newer ones; it grows from part to part."""
        self._decoded: _Part | None = None
        """The part that was read last: most questions that come together are about one."""

    def catch_up(self) -> None:
        """Learn of notes that were stored since the last call."""
        self._decoded = None
        if self._moments and self._part(self._next_number - 1) is None:
            self._moments, self._revisions = [], []  # all have been replaced meanwhile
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
        """The last note."""
        if not self._moments:
            return None
        part = self._known_part(len(self._moments) - 1)
        return Sample(part.moments[-1], part.revisions[-1])

    def with_sample(self, sample: Sample) -> tuple[int, bytes] | None:
        """Return the id and the content of the part that takes `sample`; None: it is too early."""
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
        """Return the last note of `moment` or before; None if there is none any more."""
        index = bisect_right(self._lowest, moment) - 1
        if index < 0:
            return None
        part = self._known_part(index)
        position = bisect_right(part.moments, moment) - 1
        return Sample(part.moments[position], part.revisions[position])

    def since(self, revision: int) -> Sample | None:
        """Return the first note of `revision` or a later one.

        None: there is none yet, or an earlier one may be gone.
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
        """The first note that is left."""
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
        """Return a part; None if it is not there yet, or not any more."""
        stored = self._load(self._id(number))
        if not stored:
            return None
        found = raft_pb2.NotedTimes.FromString(stored)
        if found.part != number:
            return None
        return _Part(number, list(accumulate(found.unix_ms)), list(accumulate(found.revisions)))

    def _id(self, number: int) -> int:
        return self._layout.first_id + number % self._layout.parts_max


def _distances(numbers: list[int]) -> list[int]:
    return numbers[:1] + [later - earlier for earlier, later in pairwise(numbers)]
