"""Runs the containers of OCI images with runc, and all others as host processes.

Both kinds have the same shim and the same files. A runc container also has a `Bundle`.
"""

import asyncio
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import uuid
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from kvstore.base.atomic_file import write_atomically
from kvstore_kube.kube_api.objects import JsonObject, object_at
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kubelet.bundle import Bundle
from kvstore_kube.kubelet.namespaces import LOCKED_OPTIONS, is_rootless, mount_filesystem
from kvstore_kube.kubelet.node import architecture
from kvstore_kube.kubelet.runtime import pause
from kvstore_kube.kubelet.runtime.cgroups import ControlGroups, can_limit_swap
from kvstore_kube.kubelet.runtime.interface import (
    CannotStart,
    ContainerConfig,
    ContainerId,
    Run,
    Usage,
)
from kvstore_kube.kubelet.runtime.oci_spec import SHARED_MEMORY, Machine, limits, spec
from kvstore_kube.kubelet.runtime.process_runtime import (
    ProcessRuntime,
    can_mount,
    can_mount_in_user_namespace,
)
from kvstore_kube.kubelet.runtime.usage import cgroup_usage

_EXEC_START_S_MAX = 10.0
_EXEC_FAILED = re.compile(r'time="\S+" level=error msg="(exec failed: .*)"')
_POLL_S = 0.01
_PID_FILES = "volumes/.exec"
"""A pod's tmpfs for the PIDs of commands, so that exec and probes work on a full disk."""
_HOSTNAME = "/etc/hostname"
_SECCOMP = (Path("/etc/containers/seccomp.json"), Path("/usr/share/containers/seccomp.json"))


def why_unavailable() -> str:
    """Return why this process cannot run OCI images; empty if it can."""
    if missing := [tool for tool in ("runc", "skopeo", "umoci") if shutil.which(tool) is None]:
        return f"not on the PATH: {', '.join(missing)}"
    if os.geteuid():
        return "" if can_mount_in_user_namespace() else "user namespaces are not allowed"
    return "" if can_mount() else "root lacks CAP_SYS_ADMIN"


class RuncRuntime(ProcessRuntime):
    """Implements `Runtime`.

    Cgroups go to the parent of `groups`, else to `cgroup_root`, else near the kubelet's own.
    """

    def __init__(
        self, root: Path, groups: ControlGroups | None = None, cgroup_root: str = ""
    ) -> None:
        super().__init__(root.resolve(), groups)
        # Near the kubelet's own, a reload of systemd would disable the cpu controller of v2.
        self._cgroup_root = groups.path if groups else Path(cgroup_root)
        self._commands: set[asyncio.Future[None]] = set()

    def usage(self) -> Mapping[Run, Usage]:
        """Measure containers by their cgroups, if they have any."""
        found = dict(super().usage())
        for run, of_processes in found.items():
            found[run] = _usage(Bundle(str(self._directory(run.id)))) or of_processes
        return found

    async def resize(self, container: ContainerId, resources: JsonObject) -> str | None:
        """Update the container's cgroup, unless it uses more memory than the new limit."""
        directory, wanted = self._directory(container), object_at(resources, "limits")
        memory, cpu = (parse_quantity(str(wanted.get(name, "0"))) for name in ("memory", "cpu"))
        bundle, record = Bundle(str(directory)), directory / "running.json"
        if (usage := _usage(bundle)) and 0 < memory.units < usage.working_set_bytes:
            return f"it uses more memory than the new limit of {wanted['memory']}"
        change = json.dumps(limits(memory.units, cpu.milli, self._machine()))
        command, piped = (*bundle.runc, "update", "--resources=-", bundle.name()), subprocess.PIPE
        try:
            runc = await asyncio.create_subprocess_exec(*command, stdin=piped, stderr=piped)
            _, errors = await runc.communicate(change.encode())
            if runc.returncode:
                return errors.decode(errors="replace").strip()
            running = json.loads(record.read_bytes()) | {"resources": json.dumps(resources)}
            write_atomically(record, json.dumps(running).encode())
        except OSError as error:
            return str(error)
        return None

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        """Tell runc's own failures from those of the command."""
        code, output = await super().execute(container, command, timeout_s)
        if code and (failure := _EXEC_FAILED.match(output)):
            raise CannotStart("StartError", failure[1].replace('\\"', '"'))
        return code, output

    def _set_up(self, container: ContainerId, config: ContainerConfig) -> dict[str, Any]:
        if (isolation := config.isolation) is None:
            return super()._set_up(container, config)
        directory = self._directory(container)
        name = _name(directory)
        with suppress(FileExistsError):  # an earlier start has failed after this
            Path(isolation.image_directory, "users", name).symlink_to(directory)
        ipc, memory = "", SHARED_MEMORY
        if not isolation.has_host_ipc:
            ipc, memory = self._share_ipc(container.pod_uid, can_pin=not config.has_user_namespace)
        pid_files = self.directory(container.pod_uid) / _PID_FILES
        if not config.has_user_namespace and not pid_files.is_mount():
            pid_files.mkdir(parents=True, exist_ok=True)
            mount_filesystem("tmpfs", str(pid_files), "size=16m,mode=700")
        bundle = Path(Bundle(str(directory)).path)
        bundle.mkdir(exist_ok=True)
        own = {SHARED_MEMORY: memory, **_own_files(config, bundle)}
        config = replace(
            config,
            mounts={**own, **config.mounts},
            read_only=[*config.read_only, *own.keys() & {_HOSTNAME}],
        )
        machine, cgroups, pids = self._machine(), self._cgroup_root, ""
        if machine.is_rootless:
            sources = {config.mounts[path] for path in config.read_only}
            machine = replace(
                machine, locked_options={source: _locked(source) for source in sources}
            )
        if isolation.shares_pids:
            place = self.directory(container.pod_uid) / pause.DIRECTORY
            pids = pause.pid_namespace(Bundle(str(place)), config, machine, cgroups / _name(place))
        document = spec(config, machine, cgroup=str(cgroups / name), ipc=ipc, pids=pids)
        (bundle / "config.json").write_text(json.dumps(document))
        return {**asdict(config), "runc_name": name}

    def _machine(self) -> Machine:
        bounding = int(Path("/proc/self/status").read_text().partition("CapBnd:")[2].split()[0], 16)
        return Machine(
            architecture=architecture(),
            capabilities=[bit for bit in range(bounding.bit_length()) if bounding >> bit & 1],
            seccomp=next(
                (json.loads(path.read_bytes()) for path in _SECCOMP if path.exists()), None
            ),
            can_limit_swap=can_limit_swap(),
            has_oom_groups=self._groups is not None,
            oom_score_adj=int(Path("/proc/self/oom_score_adj").read_text()),
            user=os.geteuid(),
            group=os.getegid(),
            is_rootless=is_rootless(),
        )

    def _share_ipc(self, pod_uid: str, *, can_pin: bool) -> tuple[str, str]:
        """Return the paths of a pod's IPC namespace and /dev/shm, which end with its volumes."""
        volumes = self.directory(pod_uid) / "volumes"
        ipc, memory = volumes / ".ipc", volumes / ".shm"
        memory.mkdir(parents=True, exist_ok=True)
        if not can_pin:
            return "", str(memory)
        if not memory.is_mount():
            mount_filesystem("tmpfs", str(memory), "size=64m,mode=1777")
        if not os.path.ismount(ipc):
            ipc.touch()
            command = ["unshare", f"--ipc={ipc}", "true"]
            done = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603
            if done.returncode:
                raise OSError(done.stderr.strip())
        return str(ipc), str(memory)

    async def _enter(
        self, directory: Path, pid: int, command: Sequence[str], stdio: tuple[int, int, int]
    ) -> asyncio.subprocess.Process:
        bundle = Bundle(str(directory))
        if not (directory / "bundle").exists():
            return await super()._enter(directory, pid, command, stdio)
        in_memory = directory.parents[2] / _PID_FILES
        pid_file = Path(in_memory if in_memory.exists() else bundle.path, f"exec-{uuid.uuid4()}")
        has_terminal = os.isatty(stdio[0])
        process = await asyncio.create_subprocess_exec(
            *(["setsid", "--ctty"] if has_terminal else []),  # runc resizes on SIGWINCH
            *(*bundle.runc, "exec", f"--pid-file={pid_file}"),
            *(["--tty", "--env=TERM=xterm"] if has_terminal else []),
            *(bundle.name(), *command),
            stdin=stdio[0],
            stdout=stdio[1],
            stderr=stdio[2],
            env={"PATH": os.environ.get("PATH", os.defpath)},
            start_new_session=not has_terminal,
        )
        task = asyncio.ensure_future(_end_with(process, pid_file))
        self._commands.add(task)
        task.add_done_callback(self._commands.discard)
        # runc writes the file after the command has begun. Killed before, it would leave it behind.
        for _ in range(round(_EXEC_START_S_MAX / _POLL_S)):
            if pid_file.exists() or (await asyncio.wait([task], timeout=_POLL_S))[0]:  # noqa: ASYNC240
                break
        return process

    def kill_all(self) -> None:
        """Kill the pause containers, too."""
        super().kill_all()
        for directory in self._root.glob(f"*/{pause.DIRECTORY}"):
            self._release(directory)

    def _release_pod(self, directory: Path) -> None:
        self._release(directory / pause.DIRECTORY)
        super()._release_pod(directory)

    def _release(self, directory: Path) -> None:
        Bundle(str(directory)).delete()
        super()._release(directory)


def _own_files(config: ContainerConfig, bundle: Path) -> dict[str, str]:
    """Create /etc/hostname, and the volumes that the image declares but lacks."""
    found = {path: bundle / f"volumes/{n}" for n, path in enumerate(config.own_directories)}
    for directory in found.values():
        directory.mkdir(parents=True)
        directory.chmod(0o755)
    if not any(Path(_HOSTNAME).is_relative_to(target) for target in config.mounts):
        file = found[_HOSTNAME] = bundle / "hostname"
        file.write_text(f"{config.hostname or os.uname().nodename}\n")
        file.chmod(0o644)
    return {path: str(source) for path, source in found.items()}


def _locked(source: str) -> list[str]:
    flags = os.statvfs(source).f_flag
    return [name for name, flag in LOCKED_OPTIONS.items() if flags & flag]


def _name(directory: Path) -> str:
    return f"kvstore-{hashlib.sha256(bytes(directory)).hexdigest()[:24]}"


def _usage(bundle: Bundle) -> Usage | None:
    if is_rootless():
        return None  # runc may name a cgroup that other processes share
    cpu, memory = bundle.cgroup("cpuacct"), bundle.cgroup("memory")
    return cgroup_usage(Path(cpu), Path(memory)) if cpu and memory else None


async def _end_with(runc: asyncio.subprocess.Process, pid_file: Path) -> None:
    """Kill a command if its `runc exec` is killed, which cannot pass that signal on."""
    _finish(pid_file, is_killed=await runc.wait() == -signal.SIGKILL)


def _finish(pid_file: Path, *, is_killed: bool) -> None:
    if is_killed:
        with suppress(FileNotFoundError, ProcessLookupError):  # it is not running
            os.killpg(int(pid_file.read_text()), signal.SIGKILL)
    pid_file.unlink(missing_ok=True)
