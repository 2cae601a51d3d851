"""Which failures of a target a command waits out, on virtual time."""

from threading import Event

import pytest

from kvstore.backup.errors import TargetFailed, TargetUnavailable
from kvstore.backup.retrying_target import RetryingTarget
from tests.support.simulated.backup_lab import MemoryTarget


class Outage(MemoryTarget, Event):
    """A target that is unavailable until a time, and the clock that waiting advances."""

    def __init__(self) -> None:
        MemoryTarget.__init__(self)
        Event.__init__(self)
        self.now = self.until = 0.0
        self.reports: list[str] = []
        self.retrying = RetryingTarget(self, self, self.reports.append, self)

    def monotonic(self) -> float:
        return self.now

    def unix(self) -> float:
        return self.now

    def wait(self, timeout: float | None = None) -> bool:
        self.now += 0 if self.is_set() else timeout or 0
        return self.is_set()

    def get(self, name: str) -> bytes | None:
        if self.now < self.until:
            raise TargetUnavailable("SlowDown")
        return super().get(name)


@pytest.fixture
def outage() -> Outage:
    outage = Outage()
    outage.retrying.put("piece", b"content")
    return outage


def test_a_read_outlasts_a_minute_of_throttling(outage: Outage) -> None:
    outage.until = 60
    assert outage.retrying.get("piece") == b"content"
    assert 1 <= len(outage.reports) <= 4


def test_a_longer_outage_ends_the_command(outage: Outage) -> None:
    outage.until = 1000
    with pytest.raises(TargetUnavailable, match=r"SlowDown .* Run the command again"):
        outage.retrying.get("piece")
    assert outage.now < 100


def test_a_target_that_never_responded_fails_at_once() -> None:
    outage = Outage()
    outage.until = 1
    with pytest.raises(TargetUnavailable):
        outage.retrying.get("piece")


def test_a_lasting_failure_is_not_retried(outage: Outage) -> None:
    outage.fault = "down"
    with pytest.raises(TargetFailed):
        outage.retrying.get("piece")
    assert outage.now == 0


def test_the_end_of_the_command_ends_the_retries(outage: Outage) -> None:
    outage.until = 1
    outage.set()
    with pytest.raises(TargetUnavailable):
        outage.retrying.get("piece")
