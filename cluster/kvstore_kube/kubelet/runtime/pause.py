"""The pause container: PID 1 of a pod with `shareProcessNamespace`, which reaps its orphans.

The pod's containers may look into it through /proc, so it is a container itself, with no rights
and no file but its program.
"""

import json
import os
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

from kvstore_kube.kubelet.bundle import Bundle
from kvstore_kube.kubelet.file_trees import remove_tree
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig
from kvstore_kube.kubelet.runtime.oci_spec import Machine, spec

DIRECTORY = "pause"
"""The directory of its bundle, in the pod's."""
_USER = 65535


def pid_namespace(bundle: Bundle, member: ContainerConfig, machine: Machine, cgroup: Path) -> str:
    """Start the pause container of `member`'s pod unless it runs, and return its namespace.

    Raises:
        CannotStart: catatonit is not installed, or runc has failed.
    """
    if not (pid := _pid(bundle)):
        _start(bundle, spec(_config(member), machine, cgroup=str(cgroup), ipc=""), cgroup.name)
        pid = _pid(bundle)
    return f"/proc/{pid}/ns/pid"


def _config(member: ContainerConfig) -> ContainerConfig:
    assert member.isolation is not None, "only OCI images have PID namespaces"
    return ContainerConfig(
        ("/pause", "-P"),
        {},
        "/",
        has_fixed_root=True,
        gains_nothing=True,
        capabilities=(),
        identity=(_USER, _USER),
        memory_bytes_max=64 << 20,
        network=member.network,
        isolation=replace(member.isolation, seccomp="", has_host_ipc=False, oom_score_adj=0),
    )


def _pid(bundle: Bundle) -> int:
    if not (name := bundle.name()):
        return 0
    done = subprocess.run([*bundle.runc, "state", name], capture_output=True, check=False)  # noqa: S603
    state = json.loads(done.stdout or "{}")
    return int(state["pid"]) if state.get("status") == "running" else 0


def _start(bundle: Bundle, document: object, name: str) -> None:
    program, path = shutil.which("catatonit"), Path(bundle.path)
    if program is None:
        text = "shareProcessNamespace needs catatonit; install it on this machine"
        raise CannotStart("CreateContainerConfigError", text)
    bundle.delete()
    remove_tree(path)
    (path / "rootfs").mkdir(parents=True)
    (path / "rootfs").chmod(0o755)
    shutil.copy(program, path / "rootfs/pause")
    (path / "config.json").write_text(json.dumps(document))
    if subprocess.call(  # noqa: S603
        [*bundle.runc, "--log=log", "run", "--detach", name],
        cwd=path,
        env={"PATH": os.environ.get("PATH", os.defpath)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ):
        raise CannotStart("CreateContainerError", f"pause: {(path / 'log').read_text().strip()}")
