"""Reading a run's results, and publishing them in the documents."""

import json
from pathlib import Path

import pytest

from bench.publishing import BEGIN, END, PERFORMANCE, README_ROWS, publish
from kvstore_bench.latencies import counted
from kvstore_bench.results import OURS, load_results
from kvstore_bench.workload import load_workloads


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


def documents(root: Path) -> tuple[Path, Path]:
    (root / PERFORMANCE).parent.mkdir(parents=True)
    readme, performance = root / "README.md", root / PERFORMANCE
    for document in (readme, performance):
        document.write_text(f"before\n{BEGIN}\nold\n{END}\nafter\n")
    return readme, performance


def test_published_tables_replace_those_before(tmp_path: Path) -> None:
    readme, performance = documents(tmp_path)
    results = load_results(results_file(tmp_path))
    publish(results, tmp_path)
    once = readme.read_text()
    publish(results, tmp_path)

    assert readme.read_text() == once
    assert once.startswith("before\n")
    assert once.endswith("after\n")
    assert "old" not in once
    row = "| Puts to random keys, half of them new; 256 in flight | 1,000/s | 3,500/s | 3.5x |"
    assert once.splitlines()[2:5:2] == ["| workload | etcd | kvstore | ratio |", row]
    assert "etcd 9.8.7" not in once
    assert "etcd 9.8.7 on 2 x a processor" in performance.read_text()
    details = "  | 1.5 ms | 3.0 ms | 90 µs | 30 µs | 900 MiB | 300 MiB | `put` |"
    assert row + details in performance.read_text()


def test_a_restart_is_published_as_a_time(tmp_path: Path) -> None:
    _, performance = documents(tmp_path)
    file = results_file(tmp_path, "restart")
    file.write_text(file.read_text().replace("1000.0", "0.25").replace("3500.0", "2.0"))
    publish(load_results(file), tmp_path)
    assert "| 4.0 s | 500 ms | 8.0x |" in performance.read_text()


def test_the_readme_has_only_the_selected_rows(tmp_path: Path) -> None:
    readme, performance = documents(tmp_path)
    file = results_file(tmp_path)
    file.write_text(f"{file.read_text()}\n{file.read_text().replace('put', 'delete')}")
    publish(load_results(file), tmp_path)
    assert "Delete" not in readme.read_text()
    assert "| `delete` |" in performance.read_text()


def test_a_ratio_limited_by_the_load_generator_is_a_lower_bound(tmp_path: Path) -> None:
    readme, _ = documents(tmp_path)
    file = results_file(tmp_path)
    file.write_text(file.read_text().replace('"driver_cpu_us": 10', '"driver_cpu_us": 270'))
    publish(load_results(file), tmp_path)
    assert "at least 3.5x" in readme.read_text()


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
    (tmp_path / "README.md").write_text("nothing")
    with pytest.raises(ValueError, match="benchmark"):
        publish(load_results(results_file(tmp_path)), tmp_path)


def test_every_workload_loads_and_generates_requests() -> None:
    for workload in load_workloads().values():
        assert workload.title
        assert workload.request(0).SerializeToString()
        assert set(workload.goals) <= set(workload.levels)
        assert set(workload.default_levels) <= set(workload.levels)


def test_the_default_run_measures_every_row_of_the_readme() -> None:
    workloads = load_workloads()
    for name, level in README_ROWS:
        assert level in workloads[name].default_levels
