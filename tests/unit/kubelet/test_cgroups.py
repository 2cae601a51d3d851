"""Container limits, as written to cgroup files."""

import asyncio
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from kvstore_kube.kubelet.runtime.cgroups import (
    ControlGroups,
    can_limit_swap,
    control_groups,
    is_occupied,
    limits,
)
from kvstore_kube.kubelet.runtime.interface import ContainerConfig, ContainerId, Phase
from kvstore_kube.kubelet.runtime.process_runtime import ProcessRuntime


def config(*, cpu: int = 0, memory: int = 0) -> ContainerConfig:
    return ContainerConfig(["true"], {}, "/", memory_bytes_max=memory, cpu_milli_max=cpu)


@pytest.mark.parametrize(
    ("wanted", "files"),
    [
        (config(), {}),
        (config(cpu=1500), {"cpu.max": "150000 100000"}),
        (config(cpu=1), {"cpu.max": "1000 100000"}),  # the kernel's minimum quota
        (config(memory=1 << 20), {"memory.max": "1048576", "memory.oom.group": "1"}),
    ],
)
def test_limits_are_written_in_cgroup_v2_format(
    wanted: ContainerConfig, files: dict[str, str]
) -> None:
    assert limits(wanted) == files


def test_cgroups_are_disabled_without_the_controllers(tmp_path: Path) -> None:
    assert control_groups(tmp_path) is None  # cgroup v1
    (tmp_path / "cgroup.controllers").write_text("hugetlb memory\n")
    assert control_groups(tmp_path) is None
    (tmp_path / "cgroup.controllers").write_text("cpu hugetlb memory\n")
    groups = control_groups(tmp_path)
    assert groups is not None
    made = groups.create(ContainerId("uid", "web", 2), config(cpu=500))
    assert made == tmp_path / "kvstore" / "uid.web.2"
    assert (made / "cpu.max").read_text() == "50000 100000"


async def until(is_so: Callable[[], bool]) -> None:
    async with asyncio.timeout(60):
        while not is_so():  # noqa: ASYNC110 - files of another process
            await asyncio.sleep(0.01)


@pytest.mark.slow
@pytest.mark.parametrize(("ended", "reason"), [(1, "OOMKilled"), (0, "Error")])
async def test_an_oom_kill_is_reported(tmp_path: Path, ended: int, reason: str) -> None:
    """The test fakes the kernel by writing the cgroup's files itself."""
    container = ContainerId("uid", "web", 0)
    runtime = ProcessRuntime(tmp_path, ControlGroups(tmp_path))
    run = ContainerConfig(["sleep", "1000"], {"PATH": "/usr/bin:/bin"}, "/", memory_bytes_max=1)
    runtime.start(container, run)
    group = tmp_path / "uid.web.0"
    (group / "memory.events").write_text(f"max 7\noom 1\noom_kill {ended}\n")
    await until(lambda: runtime.runs("uid")[0].phase is Phase.RUNNING)
    await until((group / "cgroup.procs").exists)
    runtime.signal(container, signal.SIGKILL)
    await until((group / "cgroup.kill").exists)  # the shim kills leftover processes
    group.rename(tmp_path / "removed")
    await until(lambda: runtime.runs("uid")[0].phase is Phase.EXITED)
    assert runtime.runs("uid")[0].reason == reason
    await until(lambda: not (runtime.runs("uid") and runtime._shims))


def test_swap_accounting_of_v2_shows_only_below_the_root(tmp_path):
    (tmp_path / "cgroup.controllers").write_text("cpu memory\n")
    (tmp_path / "user.slice").mkdir()
    assert not can_limit_swap(tmp_path)
    (tmp_path / "user.slice/memory.swap.max").write_text("max\n")
    assert can_limit_swap(tmp_path)


def test_only_the_machines_root_cgroup_may_have_both_processes_and_limited_children(tmp_path):
    (tmp_path / "cgroup.procs").write_text("1\n")
    assert not is_occupied(tmp_path)
    (tmp_path / "cgroup.type").write_text("domain\n")
    assert is_occupied(tmp_path)
    (tmp_path / "cgroup.procs").write_text("")
    assert not is_occupied(tmp_path)
