"""The loop busy-polls only while ReadIndex rounds follow each other closely."""

import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from kvstore.server.busy_poll import ROUNDS_IN_A_ROW, BusyPoller, has_processor_to_spare
from tests.support.simulated.manual_clock import ManualClock

DURATION_S = 0.0005
POLL_S = 0.00001


class Machine(ManualClock):
    """A fake clock and event loop. Each iteration takes `POLL_S`."""

    def __init__(self) -> None:
        super().__init__()
        self.others_take_s = 0.0
        """How long other processes keep the CPU when it is yielded."""
        self.due: list[Callable[[], None]] = []
        self.poller = BusyPoller(DURATION_S, clock=self, scheduler=self, yield_cpu=self._offer)

    def soon(self, action: Callable[[], None]) -> None:
        self.due.append(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        raise AssertionError("a timer would let the loop sleep")

    def rounds(self, count: int, *, apart_s: float) -> float:
        """Confirm rounds with a pause after each; return the time spent polling."""
        polled_s = 0.0
        for _ in range(count):
            self.poller.round_confirmed()
            end = self.now + apart_s
            while self.due and self.now < end:
                assert len(self.due) == 1
                self.due.pop()()
                self.now += POLL_S
                polled_s += POLL_S
            self.now = max(self.now, end)
        return polled_s

    def _offer(self) -> None:
        self.now += self.others_take_s


def test_the_loop_polls_between_consecutive_rounds() -> None:
    machine = Machine()
    assert machine.rounds(ROUNDS_IN_A_ROW - 1, apart_s=0.0002) == 0
    assert machine.rounds(100, apart_s=0.0002) == pytest.approx(0.02, rel=0.1)


def test_polling_stops_soon_after_the_last_round() -> None:
    machine = Machine()
    machine.rounds(100, apart_s=0.0002)
    assert machine.rounds(1, apart_s=1.0) == pytest.approx(DURATION_S, rel=0.1)
    assert not machine.due


def test_rounds_with_pauses_between_them_cost_nothing() -> None:
    machine = Machine()
    assert machine.rounds(100, apart_s=0.0006) == 0
    for _ in range(100):
        assert machine.rounds(ROUNDS_IN_A_ROW - 2, apart_s=0.0001) == 0
        assert machine.rounds(1, apart_s=0.001) == 0


def test_polling_costs_a_busy_machine_little_time() -> None:
    machine = Machine()
    machine.others_take_s = 0.003
    machine.rounds(10_000, apart_s=0.0002)
    assert machine.now < 1.06 * 10_000 * 0.0002


def test_an_occasional_short_stall_causes_no_backoff() -> None:
    machine = Machine()
    for _ in range(3):
        machine.rounds(1000, apart_s=0.0002)
        machine.others_take_s = 0.003
        machine.rounds(1, apart_s=0.0002)
        machine.others_take_s = 0.0
        machine.rounds(ROUNDS_IN_A_ROW, apart_s=0.0002)
        assert machine.rounds(100, apart_s=0.0002) == pytest.approx(0.02, rel=0.1)


@pytest.mark.parametrize("yielded_s", [0.02, 3600.0])
def test_polling_resumes_when_the_machine_is_no_longer_busy(yielded_s: float) -> None:
    machine = Machine()
    machine.others_take_s = yielded_s
    machine.rounds(ROUNDS_IN_A_ROW, apart_s=0.0002)
    machine.others_take_s = 0.0
    assert machine.rounds(100, apart_s=0.0002) == 0
    machine.rounds(5000, apart_s=0.0002)
    assert machine.rounds(100, apart_s=0.0002) == pytest.approx(0.02, rel=0.1)


@pytest.mark.parametrize(
    ("processors", "limit", "has_one"),
    [
        (2, None, True),
        (1, None, False),
        (8, "max 100000\n", True),
        (8, "200000 100000\n", True),
        (8, "150000 100000\n", False),
        (1, "400000 100000\n", False),
    ],
)
def test_polling_needs_two_cpus_also_in_a_container(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    processors: int,
    limit: str | None,
    has_one: bool,
) -> None:
    file = tmp_path / "cpu.max"
    if limit is not None:
        file.write_text(limit)
    monkeypatch.setattr("kvstore.server.busy_poll._CONTAINER_LIMIT", file)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(processors)), raising=False)
    assert has_processor_to_spare() is (has_one and sys.platform == "linux")
