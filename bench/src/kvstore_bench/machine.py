"""Describes the machine of a run: only results from the same machine are comparable."""

import os
import platform
import statistics
import subprocess
import tempfile
import time
from dataclasses import asdict, dataclass
from importlib import metadata
from pathlib import Path

from kvstore.base import system_calls
from kvstore.base.version import is_compiled
from kvstore.testing.program import Program

MEMORY_FILE_SYSTEMS = frozenset({"tmpfs", "ramfs"})
SYNCS = 200


class UnfitDirectory(Exception):
    """The data directory would give misleading results."""


@dataclass(frozen=True, slots=True)
class Machine:
    """The environment, which is recorded with every result."""

    commit: str
    kernel: str
    cpu: str
    cpus: int
    python: str
    file_system: str
    fdatasync_p50_us: float
    fdatasync_p99_us: float

    def fields(self) -> dict[str, str | float]:
        """Return the fields for a JSON line."""
        return asdict(self)


def machine(directory: Path) -> Machine:
    """Describe this machine; `directory` is where the servers will store their data.

    Raises:
        UnfitDirectory: the directory is on an in-memory file system.
    """
    file_system = file_system_of(directory)
    if file_system.split()[0] in MEMORY_FILE_SYSTEMS:
        raise UnfitDirectory(f"{directory} is {file_system}: fsync is a no-op there")
    p50, p99 = measured_fdatasync_us(directory)
    return Machine(
        commit=_commit(),
        kernel=platform.release(),
        cpu=_cpu(),
        cpus=os.cpu_count() or 0,
        python=platform.python_version() + (" compiled by mypyc" if is_compiled() else ""),
        file_system=file_system,
        fdatasync_p50_us=p50,
        fdatasync_p99_us=p99,
    )


def file_system_of(directory: Path) -> str:
    """Return the file system's type and device, such as `ext4 /dev/vda`."""
    resolved = str(directory.resolve())
    best = ("", "unknown unknown")
    try:
        mounts = Path("/proc/mounts").read_text()
    except FileNotFoundError as error:
        why = "not found. The benchmarks measure through /proc: run them on Linux"
        raise FileNotFoundError(error.errno, why, error.filename) from None
    for line in mounts.splitlines():
        device, mount_point, kind = line.split()[:3]
        prefix = mount_point.rstrip("/") + "/"
        if (resolved + "/").startswith(prefix) and len(prefix) > len(best[0]):
            best = (prefix, f"{kind} {device}")
    return best[1]


def measured_fdatasync_us(directory: Path) -> tuple[float, float]:
    """Return p50 and p99 latency of overwriting 4 KiB and syncing it, as a WAL does."""
    took = []
    with tempfile.NamedTemporaryFile(dir=directory) as file:
        descriptor = file.fileno()
        os.pwrite(descriptor, bytes(4096 * SYNCS), 0)
        system_calls.sync(descriptor)
        for number in range(SYNCS):
            started = time.perf_counter()
            os.pwrite(descriptor, b"x" * 4096, 4096 * number)
            system_calls.sync_data(descriptor)
            took.append((time.perf_counter() - started) * 1e6)
    return round(statistics.median(took), 1), round(sorted(took)[int(SYNCS * 0.99)], 1)


def version(program: Program) -> str:
    """Return a server's name and version, such as `etcd 3.7.4`."""
    printed = subprocess.run(
        [*program.command, "--version"], check=True, capture_output=True, text=True
    ).stdout
    return f"{program.name} {printed.splitlines()[0].rpartition(' ')[2]}"


def _commit() -> str:
    """Return the commit of a checkout, or the version of an installed package."""
    try:
        _git("ls-files", "--error-unmatch", Path(__file__).name)
        return _git("describe", "--always", "--dirty", "--abbrev=12")
    except (OSError, subprocess.CalledProcessError):
        return metadata.version("kvstore-raft")


def _git(*arguments: str) -> str:
    place = Path(__file__).resolve().parent
    done = subprocess.run(
        ["git", *arguments], cwd=place, capture_output=True, text=True, check=True
    )
    return done.stdout.strip()


def _cpu() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.partition(":")[2].strip()
    return platform.machine()
