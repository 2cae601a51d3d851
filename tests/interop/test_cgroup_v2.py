"""Limits on a real kernel with cgroup v2, under systemd. These tests reconfigure their machine."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore_kube.kubelet.runtime.cgroups import MOUNT
from kvstore_kube.kubelet.runtime.interface import ContainerConfig, ContainerId, Phase
from tests.support.readme import ROOT
from tests.unit.kubelet.test_process_runtime import _until
from tests.unit.kubelet.test_runc_runtime import image, pod

__all__ = ["image", "pod"]
pytestmark = pytest.mark.skipif(
    not os.environ.get("KVSTORE_VIRTUAL_MACHINE"), reason="run by cgroup_v2.sh"
)
ALLOCATE = "dd if=/dev/zero of=/dev/null bs=99M count=1"


def sh(script, *arguments):
    subprocess.run(["sh", "-ec", script, "sh", *arguments], check=True, cwd=ROOT)


def start_process(pod, script, **limits):
    config = ContainerConfig(["sh", "-c", script], {"PATH": os.defpath}, "/", **limits)
    pod.runtime.start(container := ContainerId("uid", "c", 0), config)
    return container


@pytest.fixture
def swap(tmp_path):
    file = tmp_path / "swap"
    sh("fallocate -l 256M $1; chmod 600 $1; mkswap -q $1; swapon $1", file)
    yield
    sh("swapoff $1", file)


async def test_limits_survive_a_reload_of_systemd(pod):
    container = await pod.start(resources={"limits": {"cpu": "500m", "memory": "40Mi"}})
    sh("systemctl daemon-reload; systemd-run --scope true")
    assert await pod.sh("cat /sys/fs/cgroup/cpu.max") == "50000 100000"
    assert await pod.runtime.resize(container, {"limits": {"cpu": "700m"}}) is None
    assert await pod.sh("cat /sys/fs/cgroup/cpu.max") == "70000 100000"


@pytest.mark.parametrize("kind", ["runc", "process"])
async def test_a_container_over_its_limit_is_killed_whole_and_does_not_swap(swap, pod, kind):
    script = f"{ALLOCATE}; exit 0"
    if kind == "runc":
        await pod.start(command=["sh", "-c", script], resources={"limits": {"memory": "40Mi"}})
    else:
        start_process(pod, script, memory_bytes_max=40 << 20)
    assert ((await pod.ended()).reason, pod.run().exit_code) == ("OOMKilled", 137)


async def test_the_cgroup_of_a_process_pod_is_removed_after_its_shim_was_killed(pod):
    container = start_process(pod, "setsid sleep 999 & exec sleep 999")
    group = MOUNT / "kvstore/uid.c.0"
    await _until(lambda: len((group / "cgroup.procs").read_text().split()) == 2)
    await _until(lambda: pod.run().phase is Phase.RUNNING)
    pod.runtime._shims[container].kill()
    pod.runtime.end_all()
    assert not group.exists()


def test_containers_without_limits_run_where_the_top_cgroup_has_processes():
    """That is so in `docker run --privileged`."""
    test = Path("tests/unit/kubelet/test_runc_runtime.py")
    sh(
        f"""mkdir {MOUNT}/box; echo $$ >{MOUNT}/box/cgroup.procs
        exec unshare --cgroup --mount sh -ec '
            umount {MOUNT}; mount -t cgroup2 none {MOUNT}; exec "$@"' sh "$@"
        """,
        *(sys.executable, "-m", "pytest", "-q"),
        f"{test}::test_a_container_sees_neither_files_nor_processes_of_the_machine",
    )
