"""Enforces container limits with cgroup v2, if this process may create cgroups.

Each run of a process pod has its own cgroup. The container's first process joins it before exec,
and the shim removes it when the run exits. runc creates those of its containers in the same parent.
"""

from collections.abc import Mapping
from pathlib import Path

from kvstore_kube.kubelet.runtime.interface import ContainerConfig, ContainerId

MOUNT = Path("/sys/fs/cgroup")
_NEEDED = ("cpu", "memory")
PERIOD_US = 100_000
_QUOTA_US_MIN = 1_000


class ControlGroups:
    """Creates cgroups under a parent that has the cpu and memory controllers enabled."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    @property
    def path(self) -> Path:
        """The parent's path in the hierarchy."""
        return "/" / self._directory.relative_to(MOUNT)

    def create(self, container: ContainerId, config: ContainerConfig) -> Path:
        """Create a run's cgroup, and set its limits.

        Raises:
            OSError: the kernel rejected the cgroup or a limit.
        """
        group = self._directory / ".".join(map(str, container))
        group.mkdir(exist_ok=True)
        for name, text in limits(config).items():
            (group / name).write_text(text)
        if config.memory_bytes_max and (swap := group / "memory.swap.max").exists():
            swap.write_text("0")
        return group


def quota_us(cpu_milli: int) -> int:
    """Return the CPU time that a run with a CPU limit may use in each period."""
    return max(cpu_milli * PERIOD_US // 1000, _QUOTA_US_MIN)


def limits(config: ContainerConfig) -> Mapping[str, str]:
    """Return the contents of a run's cgroup files, by file name."""
    found = {}
    if config.cpu_milli_max:
        found["cpu.max"] = f"{quota_us(config.cpu_milli_max)} {PERIOD_US}"
    if config.memory_bytes_max:
        found["memory.max"] = str(config.memory_bytes_max)
        found["memory.oom.group"] = "1"  # an OOM kill takes the whole container
    return found


def can_limit_swap(mount: Path = MOUNT) -> bool:
    """Whether the kernel accounts for swap. The root cgroup of v2 has no limits to show it."""
    files = ("memory/memory.memsw.limit_in_bytes", "memory.swap.max", "*/memory.swap.max")
    return any(any(mount.glob(pattern)) for pattern in files)


def is_occupied(mount: Path = MOUNT) -> bool:
    """Whether the top cgroup is a container's and has processes, so its children get no limits."""
    return (mount / "cgroup.type").exists() and bool((mount / "cgroup.procs").read_text())


def control_groups(parent: Path) -> ControlGroups | None:
    """Set up a cgroup under `parent`; None if the cpu and memory controllers are unavailable."""
    directory = parent / "kvstore"
    try:
        if not set(_NEEDED) <= set((parent / "cgroup.controllers").read_text().split()):
            return None
        directory.mkdir(exist_ok=True)
        for group in (parent, directory):
            (group / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in _NEEDED))
    except OSError:
        return None  # cgroup v1, or no permission
    return ControlGroups(directory)
