"""A clock that advances only when a test moves it."""


class ManualClock:
    """Both the monotonic and the wall clock return `now`."""

    def __init__(self, now: float = 0.0) -> None:
        self.now = now

    def monotonic(self) -> float:
        return self.now

    def unix(self) -> float:
        return self.now

    def advance(self, seconds: float) -> None:
        self.now += seconds
