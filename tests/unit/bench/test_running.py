"""A run's file has the rates as they were measured."""

from pathlib import Path

import pytest

from kvstore.bench.drivers import Load
from kvstore.bench.machine import Machine
from kvstore.bench.measuring import Measurement
from kvstore.bench.report import Report
from kvstore.bench.results import OURS, REFERENCE, load_results
from kvstore.bench.workload import load_workloads

MACHINE = Machine(
    commit="0",
    kernel="",
    cpu="",
    cpus=1,
    python="",
    file_system="",
    fdatasync_p50_us=0,
    fdatasync_p99_us=0,
)


def measurement(rate: float, p99_ms: float) -> Measurement:
    load = Load.of(
        [round(1000 * p99_ms)], seconds=1 / rate, driver="own", driver_cpu_s=0, status_check=""
    )
    return Measurement(load=load, server_cpu_us=1, server_cores=1, anonymous_mib=1, disk_bytes=0)


def test_what_takes_seconds_is_compared_exactly(tmp_path: Path) -> None:
    report, restart = Report(MACHINE, "etcd 0.0.0", "test", tmp_path), load_workloads()["restart"]
    for server, seconds in ((REFERENCE, 6.5), (OURS, 0.68)):
        report.add(restart, 1, server, measurement(1 / seconds, 1000 * seconds), 0)
    assert load_results(report.file).ratio(("restart", 1)) == pytest.approx(6.5 / 0.68)
