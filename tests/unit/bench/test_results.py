"""Reading a run's results."""

import json
from pathlib import Path

import pytest

from kvstore_bench.latencies import counted
from kvstore_bench.results import OURS, load_results, result_text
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


def test_a_restart_is_shown_as_a_time() -> None:
    assert [result_text(("restart", 1), rate) for rate in (0.25, 2.0)] == ["4.0 s", "500 ms"]


def test_a_saturated_load_generator_is_noticed(tmp_path: Path) -> None:
    file = results_file(tmp_path)
    assert not load_results(file).is_client_bound(("put", 256))
    file.write_text(file.read_text().replace('"driver_cpu_us": 10', '"driver_cpu_us": 270'))
    assert load_results(file).is_client_bound(("put", 256))


def test_p99_is_computed_over_all_rounds(tmp_path: Path) -> None:
    file = results_file(tmp_path)
    rounds = [counted([1000] * 950 + [1_000_000] * slow) for slow in (50, 0, 0)]
    lines = [json.loads(line) for line in file.read_text().splitlines()]
    text = [json.dumps(line | {"latencies": latencies}) for latencies in rounds for line in lines]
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


def test_every_workload_loads_and_generates_requests() -> None:
    for workload in load_workloads().values():
        assert workload.title
        assert workload.request(0).SerializeToString()
        assert set(workload.goals) <= set(workload.levels)
        assert set(workload.default_levels) <= set(workload.levels)
