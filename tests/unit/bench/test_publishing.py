"""Reading a run's results, and publishing them in the documents."""

import json
import re
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from bench import __main__ as command
from bench.publishing import PERFORMANCE, PRODUCTION, README, WORKLOADS, publish
from kvstore_bench.cli import PRODUCTION_RESULTS
from kvstore_bench.commands import RESULTS
from kvstore_bench.latencies import counted
from kvstore_bench.production.rows import ROWS
from kvstore_bench.results import OURS, Cell, load_results
from kvstore_bench.workload import load_workloads
from tests.support.readme import ROOT

PRODUCTION_CELLS = {cell for row in ROWS.values() for cell in row.cells}


def results_file(directory: Path, workload: str = "put") -> Path:
    lines = [
        {
            "workload": workload,
            "in_flight": 256 if workload == "put" else 1,
            "server": server,
            "rate": rate,
            "p99_ms": p99,
            "server_cpu_us": cpu,
            "anonymous_mib": 10 * cpu,
            "driver_cpu_us": 10,
            "reference": "etcd 9.8.7",
            "commit": "abc",
            "cpus": 2,
            "cpu": "a processor",
            "file_system": "ext4",
            "python": "3.11",
        }
        for server, rate, p99, cpu in (("etcd", 1000.0, 1.5, 90.0), ("kvstore", 3500.0, 3.0, 30.0))
    ]
    file = directory / "run.jsonl"
    file.write_text("\n".join(json.dumps(line) for line in lines))
    return file


def run_of(directory: Path, cells: set[Cell], name: str = "1", **changes: object) -> Path:
    """Write two rounds, in which kvstore's rate is 3.5 and 4.5 times etcd's."""
    directory.mkdir(parents=True, exist_ok=True)
    file = results_file(directory).rename(directory / f"{name}.jsonl")
    theirs, ours = map(json.loads, file.read_text().splitlines())
    common = {"seconds": 30.1, "objects": 20_000, "is_profiled": False}
    common |= dict.fromkeys(("p50_ms", "p999_ms", "data_mib", "quota_bytes"), 5)
    lines = [
        line | common | {"workload": workload, "level": level} | changes
        for line in (theirs, ours, theirs, ours | {"rate": 4500})
        for workload, level in sorted(cells)
    ]
    file.write_text("\n".join(map(json.dumps, lines)))
    return file


def documents(root: Path) -> tuple[Path, Path]:
    (root / PERFORMANCE).parent.mkdir(parents=True)
    for document in (README, PERFORMANCE):
        shutil.copy(ROOT / document, root / document)
    return root / README, root / PERFORMANCE


def split(document: Path, markers: tuple[str, str]) -> tuple[str, str]:
    """Return the text between the markers, and the rest."""
    before, table, after = re.split("|".join(markers), document.read_text())
    return table.strip(), before + after


def test_the_production_load_replaces_the_first_table_and_that_of_the_readme(
    tmp_path: Path,
) -> None:
    both = documents(tmp_path)
    publish(load_results(run_of(tmp_path, PRODUCTION_CELLS)), tmp_path)
    short, full = (split(one, PRODUCTION)[0] for one in both)
    row = "| throughput with users | 1,000/s | 4,000/s | 4.00x | 3.50x to 4.50x |"
    assert short.splitlines()[3] == row
    assert short.splitlines()[2].startswith("| throughput without users |")
    assert len(short.splitlines()) == 2 + 6
    assert "| p99.9 at 200/s | 5.00 ms | 5.00 ms | 1.00x |" in short
    assert f"{row} ≥ 3x | met | `throughput` |" in full
    assert re.findall("`(.*)`", full) == list(ROWS)
    for one in (README, PERFORMANCE):
        assert split(tmp_path / one, PRODUCTION)[1] == split(ROOT / one, PRODUCTION)[1]


def test_the_readme_marks_a_row_whose_rate_was_not_served(tmp_path: Path) -> None:
    readme, _ = documents(tmp_path)
    publish(load_results(run_of(tmp_path, PRODUCTION_CELLS, rate=500)), tmp_path)
    assert "| CPU per request at 1,000/s (overloaded) |" in readme.read_text()


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"seconds": 5}, "shorter than 30 s"),
        ({"objects": 1000}, "20,000 objects"),
        ({"is_profiled": True}, "profiler"),
        ({"is_stand_in": True}, "etcd with itself"),
        ({"server": OURS}, "lacks rows"),
    ],
)
def test_an_experiment_is_refused(tmp_path: Path, changes: dict[str, object], why: str) -> None:
    with pytest.raises(ValueError, match=why):
        publish(load_results(run_of(tmp_path, PRODUCTION_CELLS, **changes)), tmp_path)


def test_an_interrupted_run_is_refused(tmp_path: Path) -> None:
    file = run_of(tmp_path, PRODUCTION_CELLS)
    file.write_text(file.read_text().rpartition("\n")[0])
    with pytest.raises(ValueError, match="incomplete"):
        publish(load_results(file), tmp_path)


def test_each_table_comes_from_its_latest_complete_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def output() -> str:
        return CliRunner().invoke(command.bench, ["publish"]).output

    _, performance = documents(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(command, "ROOT", tmp_path)
    assert "run `make bench` first" in output()

    for name, seconds in (("1", 30), ("2", 30), ("3", 5)):
        run_of(PRODUCTION_RESULTS, PRODUCTION_CELLS, name, seconds=seconds, cpu=f"CPU {name}")
    run_of(RESULTS, {("put", 256)}, "5")
    assert output().count("skipped") == 2
    assert "CPU 2" in split(performance, PRODUCTION)[0]
    assert split(performance, WORKLOADS)[0] == split(ROOT / PERFORMANCE, WORKLOADS)[0]

    main = {(name, at) for name, one in load_workloads().items() for at in one.default_levels}
    run_of(RESULTS, main, "4", cpu="CPU 4")
    assert output().count("written") == 3
    assert "CPU 4" in split(performance, WORKLOADS)[0]


def test_workloads_replace_only_their_own_table(tmp_path: Path) -> None:
    _, performance = documents(tmp_path)
    assert publish(load_results(results_file(tmp_path)), tmp_path) == [performance]
    table, rest = split(performance, WORKLOADS)
    assert rest == split(ROOT / PERFORMANCE, WORKLOADS)[1]
    assert "`restart`" not in table
    row = "| Puts to random keys, half of them new; 256 in flight | 1,000/s | 3,500/s | 3.5x |"
    assert "etcd 9.8.7 on 2 x a processor" in performance.read_text()
    details = "  | 1.5 ms | 3.0 ms | 90 µs | 30 µs | 900 MiB | 300 MiB | `put` |"
    assert row + details in performance.read_text()


def test_a_restart_is_published_as_a_time(tmp_path: Path) -> None:
    _, performance = documents(tmp_path)
    file = results_file(tmp_path, "restart")
    file.write_text(file.read_text().replace("1000.0", "0.25").replace("3500.0", "2.0"))
    publish(load_results(file), tmp_path)
    assert "| 4.0 s | 500 ms | 8.0x |" in performance.read_text()


def test_a_ratio_limited_by_the_load_generator_is_a_lower_bound(tmp_path: Path) -> None:
    _, performance = documents(tmp_path)
    file = results_file(tmp_path)
    file.write_text(file.read_text().replace('"driver_cpu_us": 10', '"driver_cpu_us": 270'))
    publish(load_results(file), tmp_path)
    assert "at least 3.5x" in performance.read_text()


def test_p99_is_computed_over_all_rounds(tmp_path: Path) -> None:
    file = results_file(tmp_path)
    rounds = [counted([1000] * 950 + [1_000_000] * slow) for slow in (50, 0, 0)]
    lines = [json.loads(line) for line in file.read_text().splitlines()]
    text = [json.dumps(line | {"latencies": one}) for one in rounds for line in lines]
    file.write_text("\n".join(text))
    cell, results = ("put", 256), load_results(file)
    assert results.of(cell, OURS)["p99_ms"] == pytest.approx(1000, rel=0.02)
    file.write_text("\n".join(text[2:]))
    assert load_results(file).of(cell, OURS)["p99_ms"] == pytest.approx(1, rel=0.02)


def test_a_ratio_is_the_median_of_the_ratios_of_the_rounds(tmp_path: Path) -> None:
    file = results_file(tmp_path)
    slow_minute = file.read_text().replace("1000.0", "100.0").replace("3500.0", "400.0")
    file.write_text("\n".join([file.read_text(), slow_minute, slow_minute]))
    assert load_results(file).ratio(("put", 256)) == 4.0


def test_results_of_two_commits_name_both(tmp_path: Path) -> None:
    file = results_file(tmp_path)
    later = file.read_text().replace('"abc"', '"def"').replace('"put"', '"txn"')
    file.write_text("\n".join([file.read_text(), later]))
    assert load_results(file).commit == "abc and def"


def test_a_missed_memory_goal_is_reported(tmp_path: Path) -> None:
    results = load_results(results_file(tmp_path, "restart"))
    assert results.missed_goals() == [
        "restart at 1: rate 3.50x, goal 8.0x",
        "restart at 1: memory 3.00x, goal 8.0x",
    ]


def test_a_document_without_markers_is_refused(tmp_path: Path) -> None:
    readme, performance = documents(tmp_path)
    performance.write_text("nothing")
    with pytest.raises(ValueError, match="has no <!-- benchmark"):
        publish(load_results(run_of(tmp_path, PRODUCTION_CELLS)), tmp_path)
    assert readme.read_text() == (ROOT / README).read_text()


def test_every_workload_loads_and_generates_requests() -> None:
    for workload in load_workloads().values():
        assert workload.title
        assert workload.request(0).SerializeToString()
        assert set(workload.goals) <= set(workload.levels)
        assert set(workload.default_levels) <= set(workload.levels)
