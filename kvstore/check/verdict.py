"""The result of a check: a verdict with its reasons."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import StrEnum

from kvstore.base.clock import Clock


class Verdict(StrEnum):
    """Whether a correct store could have produced the history."""

    HOLDS = "holds"
    VIOLATED = "violated"
    UNKNOWN = "unknown"
    """Undecided; the summary gives the reason."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result of checking one guarantee."""

    guarantee: str
    verdict: Verdict
    summary: str
    """One sentence."""
    operations: tuple[int, ...] = ()
    """Indexes of the operations that show the violation, in the order of their invocation."""
    watch: str = ""
    """The watch that shows the violation."""
    steps: tuple[str, ...] = ()
    """The explanation, one line per step."""

    def unproven(self, reason: str) -> "Finding":
        """Return this finding, except that a violation becomes undecided for `reason`."""
        if self.verdict is not Verdict.VIOLATED:
            return self
        summary = f"{self.summary}, but that proves nothing: {reason}"
        return replace(self, verdict=Verdict.UNKNOWN, summary=summary, operations=(), steps=())


class Budget:
    """Limits a search to `steps` steps, and optionally to `seconds` on `clock`.

    Checks that share a budget consume it in sequence.
    """

    _CLOCK_STRIDE = 1024
    """The number of steps between clock reads; a step takes microseconds."""
    _RESERVE_DIVISOR = 100

    def __init__(
        self,
        steps: int = 1_000_000,
        *,
        seconds: float | None = None,
        clock: Clock | None = None,
    ) -> None:
        assert seconds is None or clock is not None, "seconds are counted on a clock"
        self.steps_left = steps
        self._until_clock = self._CLOCK_STRIDE
        self._clock = clock
        self._deadline = clock.monotonic() + seconds if clock and seconds is not None else None

    @property
    def is_spent(self) -> bool:
        """Whether the steps or the time have run out."""
        if self.steps_left <= 0:
            return True
        return (
            self._deadline is not None
            and self._clock is not None
            and self._clock.monotonic() >= self._deadline
        )

    def spend(self, steps: int = 1) -> bool:
        """Consume steps; return False if the budget is spent."""
        self.steps_left -= steps
        self._until_clock -= steps
        if self._until_clock > 0:
            return self.steps_left > 0
        is_spent = self.is_spent
        self._until_clock = 0 if is_spent else self._CLOCK_STRIDE
        return not is_spent

    @contextmanager
    def reserved_for(self, later_checks: int) -> Iterator[None]:
        """Withhold a few steps during the block, so that later checks can find plain violations."""
        reserve = max(self.steps_left, 0) * later_checks // self._RESERVE_DIVISOR
        self.steps_left -= reserve
        try:
            yield
        finally:
            self.steps_left = max(self.steps_left, 0) + reserve

    def part(self, steps: int) -> "Budget":
        """Return a budget of at most `steps` with the same deadline; nothing is deducted here."""
        part = Budget(min(steps, self.steps_left))
        part._clock, part._deadline = self._clock, self._deadline
        return part
