"""Measures the CPU time and memory of the machine and of containers."""

import errno
import os
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from kvstore_kube.kubelet.runtime.interface import Usage

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


class _Process(NamedTuple):
    parent: int
    own_ticks: int
    reaped_ticks: int
    """The CPU time of the children that it has waited for."""
    resident_pages: int


class ProcessTable:
    """A snapshot of the machine's processes. Cost: one small file for each."""

    def __init__(self) -> None:
        self._processes: dict[int, _Process] = {}
        self._children: dict[int, list[int]] = defaultdict(list)
        for directory in Path("/proc").glob("[0-9]*"):
            try:
                fields = (directory / "stat").read_bytes().rpartition(b")")[2].split()
            except (FileNotFoundError, ProcessLookupError, PermissionError):
                continue  # it has just exited, or is another user's
            own, reaped = sum(map(int, fields[11:13])), sum(map(int, fields[13:15]))
            pid, parent = int(directory.name), int(fields[1])
            self._processes[pid] = _Process(parent, own, reaped, int(fields[21]))
            self._children[parent].append(pid)

    def usage(self, pid: int) -> Usage | None:
        """Return the usage of the container whose main process is `pid`; None if it has exited.

        That is all descendants of its shim, which adopts the container's orphans.
        """
        main = self._processes.get(pid)
        if main is None or main.parent not in self._processes:
            return None
        ticks, pages = self._processes[main.parent].reaped_ticks, 0
        waiting = list(self._children[main.parent])
        while waiting:
            process = self._processes[child := waiting.pop()]
            ticks += process.own_ticks + process.reaped_ticks
            pages += process.resident_pages
            waiting += self._children[child]
        return Usage(ticks / _TICKS_PER_S, pages * _PAGE_BYTES)


def cgroup_usage(cpu: Path, memory: Path) -> Usage | None:
    """Return the usage of a cgroup, which has two directories in v1; None if it is gone."""
    try:
        counters = _counters(memory / "memory.stat")
        if (cpu / "cpuacct.usage").exists():
            cpu_s = int((cpu / "cpuacct.usage").read_text()) / 1e9
            used = int((memory / "memory.usage_in_bytes").read_text())
        else:
            cpu_s = _counters(cpu / "cpu.stat")["usage_usec"] / 1e6
            used = int((memory / "memory.current").read_text())
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENODEV):
            raise
        return None
    return Usage(cpu_s, max(used - counters["inactive_file"], 0))


def machine_usage() -> Usage:
    """Return the usage of the whole machine since it booted."""
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    kib = _counters(Path("/proc/meminfo"))
    used = kib["MemTotal:"] - kib["MemFree:"] - kib["Inactive(file):"]
    return Usage((user + nice + system + irq + softirq) / _TICKS_PER_S, used << 10)


def _counters(file: Path) -> dict[str, int]:
    return {name: int(value) for name, value, *_ in map(str.split, file.read_text().splitlines())}
