"""The gaps of a work queue: runs of numbers that have no item, and will get none. No I/O.

An item that stays claimed holds the queue's floor down. The gaps let consumers skip the deleted
keys of the items that were finished since.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

DIGITS: Final = 20
END: Final = 10**20 - 1
"""Above every item number."""
_GAPS_MAX: Final = 16
"""Each gap adds two operations to a consumer's read."""

Span = tuple[int, int]
"""The numbers [start, end)."""


def padded(number: int) -> bytes:
    """Return a number as text that sorts in numeric order."""
    return b"%0*d" % (DIGITS, number)


def outside(gaps: Sequence[Span], start: int, end: int) -> Iterator[Span]:
    """Yield the parts of [start, end) that are in none of the ordered `gaps`."""
    for gap_start, gap_end in (*gaps, (END, END)):
        if start < min(gap_start, end):
            yield start, min(gap_start, end)
        start = max(start, gap_end)


@dataclass(frozen=True, slots=True)
class Gaps:
    """The value of the key `gaps`."""

    start: int = END
    """Every producer with a number from here on respects the gaps, so none may begin earlier."""
    spans: tuple[Span, ...] = ()

    @classmethod
    def decoded(cls, value: bytes) -> "Gaps":
        _, start, *bounds = map(int, value.split())
        return cls(start, tuple(zip(bounds[::2], bounds[1::2], strict=True)))

    def encoded(self) -> bytes:
        """Return the value. It starts with `end`, so that producers can compare their numbers."""
        bounds = (b"%d" % bound for span in self.spans for bound in span)
        return b" ".join([padded(self.end), b"%d" % self.start, *bounds])

    @property
    def end(self) -> int:
        return self.spans[-1][1] if self.spans else 0

    def cover(self, spans: Sequence[Span], *, floor: int) -> bool:
        """Whether all numbers of `spans`, from `floor` on, are in gaps."""
        return not any(any(outside(self.spans, max(start, floor), end)) for start, end in spans)

    def widened(self, numbers: Sequence[int], *, lag: int) -> "Gaps | None":
        """Return the longest gaps between the queue's first items, up to `lag` before the last.

        Returns None unless they skip more than `lag` further numbers.
        """
        between = (
            (max(low + 1, self.start), min(high, numbers[-1] - lag))
            for low, high in pairwise(numbers)
        )
        longest = sorted((span for span in between if _length(span) > lag), key=_length)
        spans = tuple(sorted(longest[-_GAPS_MAX:]))
        skipped = sum(_length(span) for span in self.spans if span[0] > numbers[0])
        return Gaps(self.start, spans) if sum(map(_length, spans)) > skipped + lag else None


def _length(span: Span) -> int:
    return span[1] - span[0]
