"""The multi-host tests pass only on positive evidence."""

from typing import Any

import pytest

from tests.interop.peers.hosts import robustness, table
from tests.interop.peers.hosts.outcome import Outcome
from tests.interop.peers.hosts.scenarios import SCENARIOS

PASSED = {
    "verdicts": {"linearization": "Success", "watch": "Success"},
    "controls": {"stale read": True},
    "ended": [],
    "succeeded": 1000,
}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, []),
        ({"verdicts": {"watch": ""}}, ["watch: not validated"]),
        ({"verdicts": {"linearization": "Timeout"}}, ["linearization: Timeout"]),
        ({"controls": {"stale read": False}}, ["an injected stale read was missed"]),
        ({"ended": ["m2"]}, ["m2 ended by itself"]),
        ({"succeeded": 3}, ["too few requests succeeded"]),
    ],
)
def test_a_round_passes_only_if_every_validation_ran_and_succeeded(
    change: dict[str, Any], expected: list[str]
) -> None:
    assert robustness.problems(PASSED | change) == expected


@pytest.mark.parametrize("failing", [range(10), range(5, 14), range(11, 20)])
def test_an_outage_counts_at_the_start_in_the_middle_and_at_the_end(failing: range) -> None:
    puts = [
        {"start": second, "end": second, "error": "timeout" if second in failing else ""}
        for second in range(20)
    ]
    probe = {"puts": puts, "reads": [], "events": 10, "watch_gaps": 0}
    outcome = Outcome.of(probe, elections=0, problems=[])
    assert outcome.outage_s >= 9
    assert outcome.failed_puts == len(failing)
    assert table.problems(SCENARIOS["kill-leader"], outcome) == ["writes stopped", "no new leader"]
