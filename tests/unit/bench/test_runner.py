"""A run adds rounds when a result is inconclusive, and records what it measured."""

from collections.abc import Iterable
from dataclasses import replace
from itertools import chain, repeat
from pathlib import Path
from typing import cast

import pytest

from kvstore_bench.drivers import Load
from kvstore_bench.measurement import Measurement, Server
from kvstore_bench.results import OURS, REFERENCE, Results, load_results
from kvstore_bench.runner import DEFAULT, Profile, Progress, measure_in_rounds
from kvstore_bench.workload import Workload, load_workloads
from tests.support.tools.bench_reports import report_in


def measurement(rate: float, p99_ms: float) -> Measurement:
    load = Load.of(
        [round(1000 * p99_ms)], seconds=1 / rate, driver="own", driver_cpu_s=0, status_check=""
    )
    return Measurement(load=load, server_cpu_us=1, server_cores=1, anonymous_mib=1, disk_bytes=0)


class FakeServer:
    """Returns scripted throughput and p99, one pair per round, and then repeats the last pair."""

    def __init__(self, name: str, rounds: list[tuple[float, float]]) -> None:
        self.name = name
        self._rounds = chain(rounds, repeat(rounds[-1]))

    def prepare(self, workload: Workload) -> None:
        pass

    def compact_if_large(self) -> None:
        pass

    def measure(self, workload: Workload, **_: float) -> Measurement:
        return measurement(*next(self._rounds))


PUTS = ("put", 256)
"""A cell whose goals are three times etcd's throughput, and at most etcd's p99."""


def run_of(
    directory: Path,
    rates: Iterable[float],
    p99s: Iterable[float] = (0.5,),
    profile: Profile = DEFAULT,
) -> Results:
    """Run `PUTS` against an etcd whose throughput and p99 are always 1."""
    report = report_in(directory)
    ours = [(rate, p99) for rate in rates for p99 in p99s]
    servers = cast("list[Server]", [FakeServer(REFERENCE, [(1, 1)]), FakeServer(OURS, ours)])
    puts = replace(load_workloads()["put"], levels=(256,))
    measure_in_rounds(report, profile, [puts], servers, Progress(2 * profile.rounds))
    return load_results(report.file)


@pytest.mark.parametrize(
    ("rates", "rounds", "is_missed"),
    [
        pytest.param([3.1, 6, 4, 5, 1], 4, False, id="all reach the goal"),
        pytest.param([2.9, 1, 2, 2, 9], 4, True, id="all miss it"),
        pytest.param([2, 2, 4, 2, 4], 15, False, id="a miss by chance"),
        pytest.param([4, 4, 2, 4, 2], 15, True, id="a success by chance"),
        pytest.param([2, 2, 4, 2, *[4] * 6, 2], 15, True, id="the first rounds count, too"),
    ],
)
def test_rounds_that_disagree_about_a_goal_are_followed_by_more(
    tmp_path: Path, rates: list[float], rounds: int, *, is_missed: bool
) -> None:
    results = run_of(tmp_path, rates)
    assert results.round_count(PUTS) == rounds
    assert bool(results.missed_goals()) == is_missed


def test_rounds_that_disagree_about_the_p99_are_followed_by_more(tmp_path: Path) -> None:
    assert run_of(tmp_path, [4], p99s=[0.5, 2, 0.5]).round_count(PUTS) == 15


def test_a_profile_without_further_rounds_has_none(tmp_path: Path) -> None:
    profile = replace(DEFAULT, further_rounds=0)
    assert run_of(tmp_path, [2, 4], profile=profile).round_count(PUTS) == 4


def test_rates_below_one_per_second_keep_their_precision(tmp_path: Path) -> None:
    report, restart = report_in(tmp_path), load_workloads()["restart"]
    for server, seconds in ((REFERENCE, 6.5), (OURS, 0.68)):
        report.add(restart, 1, server, measurement(1 / seconds, 1000 * seconds), 0)
    assert load_results(report.file).ratio(("restart", 1)) == pytest.approx(6.5 / 0.68)
