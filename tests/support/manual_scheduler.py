"""A scheduler whose loop iterations a test runs by hand."""

from collections.abc import Callable


class ManualScheduler:
    """`Scheduler` without a clock: it serves code that never waits for a time."""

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
