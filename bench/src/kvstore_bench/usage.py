"""Reads what processes and their directories use: CPU time, memory, disk space and files."""

import contextlib
import os
import time
from pathlib import Path

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
CPU_RESOLUTION_S = 0.5 / _TICKS_PER_S
"""Half a clock tick, which stands in for a CPU time too short to be counted."""
_BLOCK_BYTES = 512


def written_bytes(pids: list[int]) -> int:
    """Return the bytes that the processes have written to disk."""
    return sum(_proc_field(pid, "io", "write_bytes") for pid in pids)


def passed_bytes(pids: list[int]) -> int:
    """Return the bytes that the processes have passed to write calls, on files and sockets."""
    return sum(_proc_field(pid, "io", "wchar") for pid in pids)


def cpu_since(before: float, pids: list[int]) -> float:
    """Return the CPU time used since `before`, at least half a clock tick."""
    return max(cpu_time_s(pids) - before, CPU_RESOLUTION_S)


def cpu_time_s(pids: list[int]) -> float:
    """Return the CPU time used since the processes started."""
    ticks = 0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / _TICKS_PER_S


def exact_cpu_time_s(pid: int) -> float:
    """Return the CPU time of all threads, ended ones too, in the scheduler's resolution."""
    return time.clock_gettime(~pid << 3 | 2)  # the clock that clock_getcpuclockid(3) names


def mapped_mib(pid: int) -> float:
    """Return the resident pages of the files that a process has mapped."""
    return _proc_field(pid, "status", "RssFile") / 1024


def anonymous_mib(pid: int) -> float:
    """Return the anonymous memory of a process, which excludes the page cache."""
    return _proc_field(pid, "status", "RssAnon") / 1024


def descriptors(pid: int) -> int:
    """Return the number of files and sockets that a process has open."""
    return sum(1 for _ in Path(f"/proc/{pid}/fd").iterdir())


def file_sizes(directory: Path) -> list[int]:
    """Return the disk space of each file below `directory`: with preallocation, without holes."""
    sizes = []
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # a running member removes files
                sizes.append(Path(folder, name).stat().st_blocks * _BLOCK_BYTES)
    return sizes


def _proc_field(pid: int, file: str, name: str) -> int:
    for line in Path(f"/proc/{pid}/{file}").read_text().splitlines():
        if line.startswith(f"{name}:"):
            return int(line.split()[1])
    raise KeyError(name)
