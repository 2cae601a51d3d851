"""Limits containers by control groups (cgroup v2), if this process may create them.

Each run has its own group. Its first process joins the group before it becomes the container; the
witness removes the group when the run has ended.
"""

from collections.abc import Mapping
from pathlib import Path

from kvstore_kube.kubelet.runtime.interface import ContainerConfig, ContainerId

MOUNT = Path("/sys/fs/cgroup")
_NEEDED = ("cpu", "memory")
_PERIOD_US = 100_000
_QUOTA_US_MIN = 1_000


class ControlGroups:
    """Groups below one directory, which limits cpu and memory of its children."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def make(self, container: ContainerId, config: ContainerConfig) -> Path:
        """Make the group of a run, with its limits.

        Raises:
            OSError: the kernel refuses it.
        """
        group = self._directory / ".".join(map(str, container))
        group.mkdir(exist_ok=True)
        for name, text in limits(config).items():
            (group / name).write_text(text)
        return group


def limits(config: ContainerConfig) -> Mapping[str, str]:
    """Return what to write into the files of a run's group."""
    found = {}
    if config.cpu_milli_max:
        quota = max(config.cpu_milli_max * _PERIOD_US // 1000, _QUOTA_US_MIN)
        found["cpu.max"] = f"{quota} {_PERIOD_US}"
    if config.memory_bytes_max:
        found["memory.max"] = str(config.memory_bytes_max)
        found["memory.oom.group"] = "1"  # a container ends as a whole
    return found


def control_groups(parent: Path) -> ControlGroups | None:
    """Return groups below `parent`; None if there are none that can limit cpu and memory."""
    directory = parent / "kvstore"
    try:
        if not set(_NEEDED) <= set((parent / "cgroup.controllers").read_text().split()):
            return None
        directory.mkdir(exist_ok=True)
        for one in (parent, directory):
            (one / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in _NEEDED))
    except OSError:
        return None  # cgroup v1, or no permission
    return ControlGroups(directory)
