"""A report of the benchmark, for tests that do not ask on which machine it ran."""

from pathlib import Path

from kvstore_bench.machine import Machine
from kvstore_bench.report import Report

_MACHINE = Machine(
    commit="0",
    kernel="",
    cpu="",
    cpus=1,
    python="",
    file_system="",
    fdatasync_p50_us=0,
    fdatasync_p99_us=0,
)


def report_in(directory: Path) -> Report:
    """Return an empty report whose file will lie in `directory`."""
    return Report(_MACHINE, "etcd 0.0.0", "test", directory)
