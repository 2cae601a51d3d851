"""A benchmark report with a fixed machine description, for tests."""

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
    """Return an empty report that writes to `directory`."""
    return Report(_MACHINE, "etcd 0.0.0", "test", directory)
