"""The production benchmark's schedule, table and soak verdict, and how it reports failures.

tests/interop/test_bench_production.py runs its load generator, which needs Go.
"""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore_bench import usage
from kvstore_bench.cli import bench
from kvstore_bench.drivers import LoadFailed, go_client
from kvstore_bench.drivers.go_client import Access, Plan, Tick
from kvstore_bench.measurement import Measurement
from kvstore_bench.production import rounds, soak
from kvstore_bench.production.cluster import KVSTORE, Sample, measurement_of
from kvstore_bench.production.profiler import Profiler
from kvstore_bench.production.rows import ROWS, missed_goals, table
from kvstore_bench.results import OURS, REFERENCE, Cell, Results, load_results
from tests.support.features import needs_proc
from tests.support.tools.bench_reports import report_in


def sample(*, cpu_s: float = 0, mib: float = 1, requests: int = 1, is_last: bool = False) -> Sample:
    return Sample(
        tick=Tick(took_us=[1000] * requests, seconds=1, is_last=is_last),
        cpu_s=cpu_s,
        written_bytes=0,
        anonymous_mib=mib,
        data_mib=2 * mib,
        files=1,
        descriptors=1,
    )


def measured(rate: int, cpu_us: float = 1) -> Measurement:
    found = measurement_of([sample(), sample(requests=rate)])
    return replace(found, server_cpu_us=cpu_us, quota_bytes=1)


Rounds = Sequence[tuple[Measurement, Measurement]]
"""The measurements of etcd and of kvstore, by round."""


def results_of(directory: Path, cells: dict[Cell, Rounds]) -> Results:
    report = report_in(directory)
    for cell, pairs in cells.items():
        for round_index, (theirs, ours) in enumerate(pairs):
            report.write(cell, REFERENCE, theirs, round_index)
            report.write(cell, OURS, ours, round_index)
    return load_results(report.file)


def test_a_row_has_the_median_and_the_range_of_the_rounds_ratios(tmp_path: Path) -> None:
    pairs = [(measured(a), measured(b)) for a, b in ((100, 400), (200, 700), (50, 300))]
    line = table(results_of(tmp_path, {rounds.MIX: pairs}), [ROWS["throughput"]]).splitlines()[1]
    assert " ".join(line.split()).endswith("100/s 400/s 4.00x 3.50x to 6.00x ≥ 3x met")


@pytest.mark.parametrize(
    ("ours", "verdict"),
    [
        ([(200, 40), (200, 50)], "met"),
        ([(200, 40), (200, 55)], "unclear"),
        ([(200, 60), (200, 55)], "missed"),
        ([(200, 40), (150, 10)], "overloaded"),
    ],
)
def test_a_goal_is_met_only_in_all_rounds_and_at_the_full_rate(
    tmp_path: Path, ours: list[tuple[int, float]], verdict: str
) -> None:
    pairs = [(measured(200, 100), measured(*figures)) for figures in ours]
    results, row = results_of(tmp_path, {rounds.MIX_200: pairs}), ROWS["cpu-200"]
    assert row.verdict(results) == verdict
    assert bool(missed_goals(results, [row])) == (verdict != "met")


def test_the_cost_of_users_is_judged_against_the_same_store_without_them(tmp_path: Path) -> None:
    cells: dict[Cell, Rounds] = {
        rounds.WITH_USERS: [(measured(1, 600), measured(1, 150))],
        rounds.WITHOUT_USERS: [(measured(1, 300), measured(1, 100))],
    }
    results = results_of(tmp_path, cells)
    assert ROWS["users"].ratios(results) == [0.75]
    assert ROWS["users"].verdict(results) == "missed"


def test_the_schedule_measures_all_that_the_rows_need(tmp_path: Path) -> None:
    needed = {cell for row in ROWS.values() for cell in row.cells}
    cells = [cell for _, _, shared in rounds.schedule([KVSTORE], needed, 1) for cell in shared]
    assert sorted(cells) == sorted(needed)
    results = results_of(tmp_path, {cell: [(measured(1), measured(1))] for cell in cells})
    assert table(results, list(ROWS.values())).count("1.00x  one round") == len(ROWS)


def test_stores_and_the_halves_of_a_round_swap_places() -> None:
    stores = [replace(KVSTORE, name=REFERENCE), KVSTORE]
    halves = [rounds.WITH_USERS, rounds.WITHOUT_USERS]
    assert [(store.name, cells) for _, store, cells in rounds.schedule(stores, halves, 2)] == [
        (REFERENCE, halves),
        (OURS, halves),
        (OURS, halves[::-1]),
        (REFERENCE, halves[::-1]),
    ]


def test_cpu_time_covers_the_whole_measurement_and_sizes_its_last_third() -> None:
    sizes = (900, 900, 900, 900, 10, 30)
    found = measurement_of([sample(cpu_s=7 + n, mib=mib) for n, mib in enumerate(sizes)])
    assert (found.load.operations, found.server_cpu_us) == (5, 1e6)
    assert (found.anonymous_mib, found.data_mib) == (20, 40)


def test_a_hole_in_a_file_takes_no_disk_space(tmp_path: Path) -> None:
    (tmp_path / "wal").mkdir()
    (tmp_path / "wal" / "sparse").touch()
    os.truncate(tmp_path / "wal" / "sparse", 1 << 30)
    (size,) = usage.file_sizes(tmp_path)
    assert size < 1 << 20


@pytest.mark.parametrize("name", soak.GROWTH_MAX)
def test_a_soak_reports_steady_growth_but_not_a_warm_up_or_a_spike(name: str) -> None:
    def growing(values: list[int]) -> list[str]:
        figures = [dict.fromkeys(soak.GROWTH_MAX, 1.0) | {name: value} for value in values]
        return [trend.name for trend in soak.trends(figures) if not trend.is_flat]

    assert growing(list(range(1, 13))) == [name]
    assert growing([1, 3, 5, 9, 9, 9, 9, 9, 9, 9, 90, 9]) == []


def test_the_intervals_of_a_soak_cover_every_tick_once() -> None:
    samples = [sample(cpu_s=number, is_last=number == 5) for number in range(6)]
    found = [[sample.cpu_s for sample in interval] for interval in soak.intervals(samples, 2)]
    assert found == [[0, 1, 2], [2, 3, 4], [4, 5]]
    assert [soak.interval_s(seconds) for seconds in (6, 60, 1500, 3600)] == [1, 10, 20, 60]


def test_a_check_that_fails_after_the_last_tick_fails_the_load(tmp_path: Path) -> None:
    program = tmp_path / "driver"
    program.write_text("#!/bin/sh\necho {}; printf '{\"took'; echo a write is lost >&2; exit 1\n")
    program.chmod(0o700)
    access = Access(endpoints=[], ca="", certificate="", key="", user="", password="")
    ticks = go_client.ticks(program, access, Plan(keys=[b"/a"], values=[b"v"]))
    assert next(ticks) == Tick()
    with pytest.raises(LoadFailed, match=r"^a write is lost$"):
        next(ticks)


def test_a_profiler_gets_its_placeholders_replaced_and_keeps_other_braces() -> None:
    profiler = Profiler("true {leader} {follower} -p={pids} '{name} {other}' {seconds}")
    words = profiler.command([7, 8, 9], "mix", 7.5)
    assert words == ["true", "7", "9", "-p=7,8,9", "mix {other}", "8"]


@pytest.mark.parametrize(
    ("words", "status", "message"),
    [
        ("production --only kvstore", 1, "Install Go 1.26 or newer"),
        ("soak", 1, "Install Go 1.26 or newer"),
        ("production nonsense", 2, "unknown row nonsense; available: no-users, "),
        ("production --only etcd --check-goals", 2, "omit --only"),
        ("production --etcd /nowhere/etcd", 1, "no etcd at /nowhere/etcd"),
        ("production get --etcd .", 1, "etcdctl not found"),
        ("shapes --etcd /bin/false", 1, "/bin/false is not an etcd server"),
        ("soak --profiler perf", 2, "no such program: 'perf'"),
    ],
)
@needs_proc
def test_what_is_wrong_or_missing_is_reported_before_anything_starts(
    words: str, status: int, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "etcd").write_text("#!/bin/sh\necho etcd Version: 3.7.4\n")
    (tmp_path / "etcd").chmod(0o755)
    result = CliRunner().invoke(bench, words.replace(" .", f" {tmp_path}").split())
    assert (result.exit_code, message in result.output) == (status, True), result.output


def test_the_help_names_every_row() -> None:
    assert ", ".join(ROWS) in (bench.commands["production"].epilog or "")


def test_a_partial_run_can_be_compared(tmp_path: Path) -> None:
    results_of(tmp_path, {rounds.MIX_200: [(measured(200), measured(200))]})
    (file,) = map(str, tmp_path.glob("*.jsonl"))
    assert rounds.AT_A_RATE in CliRunner().invoke(bench, ["compare", file, file]).output
