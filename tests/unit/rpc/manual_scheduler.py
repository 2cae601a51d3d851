"""A scheduler whose loop iterations are run by the test."""

from collections.abc import Callable


class ManualScheduler:
    """A `Scheduler` without a clock, for code that sets no timers."""

    def __init__(self) -> None:
        self._due: list[Callable[[], None]] = []

    def soon(self, action: Callable[[], None]) -> None:
        self._due.append(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        raise AssertionError("this scheduler has no clock")

    def iterate(self) -> bool:
        """Run one iteration; return whether anything was due."""
        due, self._due = self._due, []
        for action in due:
            action()
        return bool(due)

    def settle(self) -> None:
        """Run iterations until nothing is due."""
        while self.iterate():
            pass
