"""Runs containers as host processes, each under a shim that outlives the kubelet.

A run's entire state is in its directory, `pods/UID/containers/NAME/ATTEMPT`: `config.json` is
written before the start, `running.json` identifies the process, and `exited.json` records its exit.
The shim holds a lock on `lock` for its whole lifetime. A run with no shim, no process and no
`exited.json` has exited for an unknown reason.

`pods/UID/sandbox.json` identifies the pod's sandbox. It is valid until the machine reboots, or
`kill_all` removes it.
"""

import asyncio
import ctypes
import fcntl
import json
import logging
import os
import shutil
import signal
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from kvstore.base.atomic_file import write_atomically
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet import enter, shim
from kvstore_kube.kubelet.file_trees import remove_tree
from kvstore_kube.kubelet.namespaces import unshare_mounts
from kvstore_kube.kubelet.runtime.cgroups import ControlGroups
from kvstore_kube.kubelet.runtime.interface import (
    UNKNOWN_END,
    UNKNOWN_EXIT_CODE,
    CannotStart,
    Channel,
    ContainerConfig,
    ContainerId,
    Phase,
    Run,
    Sandbox,
    Session,
    Usage,
)
from kvstore_kube.kubelet.runtime.logs import end_of
from kvstore_kube.kubelet.runtime.sessions import Attachment, Command, Ends, kill_command
from kvstore_kube.kubelet.runtime.usage import ProcessTable

logger = logging.getLogger(__name__)

_SANDBOX = "sandbox.json"
_TERMINATION_LOG = "termination-log"
_TERMINATION_MESSAGE_MAX = 4096
_OUTPUT_BYTES_MAX = 10240
_CLONE_NEWNS = 0x00020000
_MNT_DETACH = 2
_END_TIMEOUT_S = 20.0
_POLL_S = 0.02


class ProcessRuntime:
    """Implements `Runtime`. `root` is the kubelet's directory, and must not be shared."""

    def __init__(self, root: Path, groups: ControlGroups | None = None) -> None:
        self._root = root / "pods"
        self._root.mkdir(parents=True, exist_ok=True)
        self._root.chmod(0o700)  # it holds tokens, whose own modes let any user read them
        self._trash = root / "trash"
        self._trash.mkdir(0o700, exist_ok=True)
        self._remover = ThreadPoolExecutor(1, "remover")
        self._groups = groups
        self.limits_processes = groups is not None
        self._shims: dict[ContainerId, subprocess.Popen[bytes]] = {}
        self._known: dict[ContainerId, Run] = {}
        """The state of each run when it was last read."""

    def runs(self, pod_uid: str = "") -> Sequence[Run]:
        """Return the latest runs of a pod, or of all. Cost: one or two small files each."""
        for container, process in list(self._shims.items()):
            if process.poll() is not None:
                del self._shims[container]
        return [self._run(container) for container in self._latest(pod_uid or "*")]

    def sandbox(self, pod_uid: str) -> Sandbox | None:
        """Return a pod's sandbox. One of an older release lasts while a container runs in it."""
        if (record := _read(self._root / pod_uid / _SANDBOX)) is not None:
            is_valid = record["boot"] == shim.boot_id()
            return Sandbox(record["id"], record["pod_ip"]) if is_valid else None
        alive = (run for run in self.runs(pod_uid) if run.phase is not Phase.EXITED)
        return Sandbox("", "") if any(not run.sandbox for run in alive) else None

    def create_sandbox(self, pod_uid: str, pod_ip: str) -> Sandbox:
        """Record a sandbox with a random ID."""
        sandbox = Sandbox(uuid.uuid4().hex, pod_ip)
        record = json.dumps({**sandbox._asdict(), "boot": shim.boot_id()})
        write_atomically(self.directory(pod_uid) / _SANDBOX, record.encode())
        return sandbox

    def usage(self) -> Mapping[Run, Usage]:
        """Measure the running containers that still have their shims."""
        table, found = ProcessTable(), {}
        for run in self.runs():
            directory = self._directory(run.id)
            running = _read(directory / "running.json")
            if running and _is_locked(directory) and (usage := table.usage(running["pid"])):
                found[run] = usage
        return found

    def start(self, container: ContainerId, config: ContainerConfig) -> None:
        """Write the configuration to disk, then start a shim for it."""
        program, path = config.argv[0], config.env.get("PATH")
        if config.isolation is None and shutil.which(program, path=path) is None:
            raise CannotStart("StartError", f'exec: "{program}": executable file not found')
        directory = self._directory(container)
        if (directory / "config.json").exists():
            return
        remove_tree(directory)  # what a killed kubelet has prepared
        self._forget_runs(container)
        try:
            self._start_shim(container, config)
        except (CannotStart, OSError):
            remove_tree(directory)  # or it would count as a run that has exited
            raise

    def _set_up(self, container: ContainerId, config: ContainerConfig) -> dict[str, Any]:
        """Create what a run needs, and return its shim's configuration."""
        own = _own_directories(config, self._directory(container) / "volumes")
        group = self._group(container, config)
        return {**asdict(config), "mounts": {**own, **config.mounts}, "control_group": group}

    def _release(self, directory: Path) -> None:
        """Release what the run in `directory` still holds if its shim was killed."""
        if group := (_read(directory / "config.json") or {}).get("control_group"):
            shim.remove_group(group)

    def _start_shim(self, container: ContainerId, config: ContainerConfig) -> None:
        directory = self._directory(container)
        directory.mkdir(parents=True, exist_ok=True)
        log = config.log or str(self.log_path(container))
        Path(log).parent.mkdir(parents=True, exist_ok=True)
        mounts = dict(config.mounts)
        if config.termination_log:
            message_file = directory / _TERMINATION_LOG
            message_file.touch()
            message_file.chmod(0o666)  # the container may run as any user
            mounts[config.termination_log] = str(message_file)
        draft = directory / ".config.json"
        config = replace(config, log=log, mounts=mounts)
        draft.write_text(json.dumps(self._set_up(container, config)))
        draft.chmod(0o600)  # environments hold secrets
        draft.rename(directory / "config.json")
        with (directory / "lock").open("wb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self._shims[container] = subprocess.Popen(  # noqa: S603  # our own script
                [sys.executable, "-I", "-S", shim.__file__, str(directory)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                pass_fds=[lock.fileno()],
                cwd="/",
            )

    def _forget_runs(self, latest: ContainerId) -> None:
        """Remove the files of a container's earlier runs, except the last one's."""
        for old in self._directory(latest).parent.glob("[0-9]*"):
            self._release(old)
            if int(old.name) < latest.attempt - 1:
                remove_tree(old)
                self._known.pop(latest._replace(attempt=int(old.name)), None)

    def _group(self, container: ContainerId, config: ContainerConfig) -> str:
        """Create the run's cgroup and return its path; empty if cgroups are unavailable."""
        if self._groups is None:
            return ""
        try:
            return str(self._groups.create(container, config))
        except OSError as error:
            raise CannotStart("CreateContainerError", f"no control group: {error}") from error

    def signal(self, container: ContainerId, number: int) -> None:
        """Send a signal to the run's main process, or SIGKILL to its whole process group."""
        running = _read(self._directory(container) / "running.json")
        if running is not None and _is_alive(running):
            if number == signal.SIGTERM:
                number = running.get("stop_signal", number)
            try:
                send = os.killpg if number == signal.SIGKILL else os.kill
                send(int(running["pid"]), number)
            except ProcessLookupError:
                return  # it has just exited

    async def resize(self, container: ContainerId, resources: JsonObject) -> str | None:
        """Refuse."""
        return "process pods cannot be resized"

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        """Run a command in a container's namespaces and environment, with a timeout."""
        if any("\0" in word for word in command):
            return 126, "the command has a NUL byte"
        nothing, piped = asyncio.subprocess.DEVNULL, asyncio.subprocess.PIPE
        process = await self.open(container, command, nothing, piped, asyncio.subprocess.STDOUT)
        if process is None:
            return 126, "the container is not running"
        try:
            async with asyncio.timeout(timeout_s):
                assert process.stdout is not None, "it is piped"
                output = b""
                while chunk := await process.stdout.read(1 << 16):
                    output = (output + chunk)[:_OUTPUT_BYTES_MAX]
                await process.wait()
        except TimeoutError:
            return 124, f"command timed out after {timeout_s:g}s"
        finally:
            kill_command(process)  # also if the caller's own timeout cancels us
        code = process.returncode or 0
        return (code if code >= 0 else 128 - code), output.decode(errors="replace")

    async def open(
        self,
        container: ContainerId,
        command: Sequence[str],
        stdin: int,
        stdout: int,
        stderr: int,
    ) -> asyncio.subprocess.Process | None:
        """Start a command in a container with the given stdio; None if the run has exited."""
        directory = self._directory(container)
        running, config = _read(directory / "running.json"), _read(directory / "config.json")
        if running is None or config is None or not _is_alive(running):
            return None
        stdio = stdin, stdout, stderr
        starting = asyncio.ensure_future(self._enter(directory, running["pid"], command, stdio))
        try:
            return await asyncio.shield(starting)
        except asyncio.CancelledError:
            kill_command(await starting)  # an interrupted start would leave its children running
            raise

    async def _enter(
        self, directory: Path, pid: int, command: Sequence[str], stdio: tuple[int, int, int]
    ) -> asyncio.subprocess.Process:
        stdin, stdout, stderr = stdio
        script = [sys.executable, "-I", "-S", enter.__file__]
        return await asyncio.create_subprocess_exec(
            *script,
            str(pid),
            str(directory / "config.json"),
            *command,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            env={},  # the script starts privileged, and the loader honors LD_PRELOAD
            start_new_session=True,
        )

    async def command(
        self, container: ContainerId, argv: Sequence[str], *, stdin: bool, tty: bool
    ) -> Session | None:
        """Start an exec session, over pipes or a new terminal."""
        if tty:
            ours, theirs = os.openpty()
            ends = Ends({Channel.STDOUT: ours}, os.dup(ours), is_terminal=True)
            given = (theirs, theirs, theirs)
        else:
            out, err = os.pipe(), os.pipe()
            stdin_pipe = os.pipe() if stdin else (os.open(os.devnull, os.O_RDONLY), None)
            ends = Ends({Channel.STDOUT: out[0], Channel.STDERR: err[0]}, stdin_pipe[1])
            given = (stdin_pipe[0], out[1], err[1])
        try:
            process = await self.open(container, argv, *given)
        finally:
            for descriptor in set(given):
                os.close(descriptor)
        if process is None:
            for end in (*ends.outputs.values(), ends.input):
                if end is not None:
                    os.close(end)
            return None
        return await Command.over(process, ends)

    async def attach(self, container: ContainerId) -> Session | None:
        """Connect to the shim's attach socket."""
        directory = os.open(self._directory(container), os.O_RDONLY)
        try:
            path = f"/proc/self/fd/{directory}/attach"
            return Attachment(*await asyncio.open_unix_connection(path))
        except (FileNotFoundError, ConnectionRefusedError):
            return None
        finally:
            os.close(directory)

    def end_all(self) -> None:
        """Kill every container, wait for the shims, and unmount all volumes."""
        self.kill_all()
        for directory in self._root.iterdir():
            self._release_pod(directory)

    def kill_all(self) -> None:
        """End every sandbox, kill its containers, and wait for the shims."""
        for record in self._root.glob(f"*/{_SANDBOX}"):
            record.unlink(missing_ok=True)
        for _ in range(round(_END_TIMEOUT_S / _POLL_S)):
            alive = [run for run in self.runs() if run.phase is not Phase.EXITED]
            if not alive:
                break
            for run in alive:  # repeatedly: one that is starting has no process yet
                self.signal(run.id, signal.SIGKILL)
            threading.Event().wait(_POLL_S)

    def _release_pod(self, directory: Path) -> None:
        for run in directory.glob("containers/*/*"):
            self._release(run)
        unmount_tmpfs(directory)

    def forget(self, pod_uid: str) -> None:
        """Remove a pod's directory; in the background, since it may have any number of files."""
        for container in [known for known in self._known if known.pod_uid == pod_uid]:
            del self._known[container]
        self._release_pod(self._root / pod_uid)
        if (directory := self._root / pod_uid).exists():
            try:
                directory.rename(self._trash / uuid.uuid4().hex)
            except OSError:  # a full disk may have no room for the name
                remove_tree(directory)
            self._remover.submit(self._empty_trash)

    def _empty_trash(self) -> None:
        for directory in self._trash.iterdir():  # also what a killed kubelet has left
            remove_tree(directory)
            if directory.exists():
                logger.warning("failed to remove %s", directory)

    def directory(self, pod_uid: str) -> Path:
        """Return a pod's directory."""
        found = self._root / pod_uid
        found.mkdir(parents=True, exist_ok=True)
        return found

    def log_path(self, container: ContainerId) -> Path:
        """Return the log of a run."""
        return self._directory(container) / "log"

    def _directory(self, container: ContainerId) -> Path:
        pod_uid, name, attempt = container
        return self._root / pod_uid / "containers" / name / str(attempt)

    def _latest(self, pod: str) -> Iterator[ContainerId]:
        for directory in sorted(self._root.glob(f"{pod}/containers/*")):
            # A kubelet that was killed before it wrote the file has started nothing.
            begun = [run.name for run in directory.iterdir() if (run / "config.json").exists()]
            attempts = [int(name) for name in begun if name.isdecimal()]
            if attempts:
                yield ContainerId(directory.parts[-3], directory.name, max(attempts))

    def _run(self, container: ContainerId) -> Run:
        run = self._known.get(container) or self._configured(container)
        if run.phase is not Phase.EXITED:
            run = self._known[container] = self._refreshed(run)
        return run

    def _configured(self, container: ContainerId) -> Run:
        config = _read(self._directory(container) / "config.json") or {}
        known = {key: config[key] for key in ("image", "sandbox", "failures") if key in config}
        return Run(container, Phase.STARTING, **known)

    def _refreshed(self, run: Run) -> Run:
        directory = self._directory(run.id)
        running = _read(directory / "running.json")
        exited = _read(directory / "exited.json")
        if running is not None:
            known = {key: running[key] for key in ("image_id", "resources") if key in running}
            run = replace(run, phase=Phase.RUNNING, started_at=running["started_at"], **known)
        if exited is None:
            if _is_locked(directory) or (running is not None and _is_alive(running)):
                return run
            exited = _read(directory / "exited.json")  # it may have exited since the first read
        if exited is None:
            return replace(
                run,
                phase=Phase.EXITED,
                finished_at=run.started_at,
                exit_code=UNKNOWN_EXIT_CODE,
                reason="ContainerStatusUnknown",
                message=UNKNOWN_END,
            )
        return replace(
            run,
            phase=Phase.EXITED,
            started_at=run.started_at or exited["finished_at"],
            finished_at=exited["finished_at"],
            exit_code=exited["exit_code"],
            signal=exited["signal"],
            reason=_reason(exited),
            message=exited.get("start_error")
            or self._termination_message(run.id, has_failed=exited["exit_code"] != 0),
        )

    def _termination_message(self, container: ContainerId, *, has_failed: bool) -> str:
        """Return the container's termination message."""
        directory = self._directory(container)
        try:
            with (directory / _TERMINATION_LOG).open("rb") as file:  # it may have any size
                file.seek(max(file.seek(0, os.SEEK_END) - _TERMINATION_MESSAGE_MAX, 0))
                message = file.read(_TERMINATION_MESSAGE_MAX)
        except (FileNotFoundError, PermissionError):  # the container can change its mode
            message = b""
        config = _read(directory / "config.json") or {}
        if not message and has_failed and config.get("log_explains"):
            message = end_of(self.log_path(container))
        return message.decode(errors="replace")


def can_mount() -> bool:
    """Whether this process has the privileges to create mount namespaces."""
    pid = os.fork()
    if pid == 0:
        os._exit(0 if ctypes.CDLL(None).unshare(_CLONE_NEWNS) == 0 else 1)
    return os.waitpid(pid, 0)[1] == 0


def can_mount_in_user_namespace() -> bool:
    """Whether this process can mount in an unprivileged user namespace; many hosts forbid it."""
    pid = os.fork()
    if pid == 0:
        code = 1
        try:
            unshare_mounts(in_user_namespace=True)
            code = 0
        finally:
            os._exit(code)
    return os.waitpid(pid, 0)[1] == 0


def unmount_tmpfs(pod_directory: Path) -> None:
    """Unmount a pod's tmpfs volumes, and its IPC namespace."""
    for place in pod_directory.glob("volumes/*"):
        if os.path.ismount(place):
            ctypes.CDLL(None).umount2(os.fsencode(place), _MNT_DETACH)


def _reason(exited: dict[str, Any]) -> str:
    if exited.get("start_error"):
        return "StartError"
    if exited.get("is_out_of_memory"):
        return "OOMKilled"
    return "Completed" if exited["exit_code"] == 0 else "Error"


def _is_locked(directory: Path) -> bool:
    """Whether the shim is alive: it holds this lock for its whole lifetime."""
    try:
        with (directory / "lock").open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except BlockingIOError:
        return True
    return False


def _is_alive(running: dict[str, Any]) -> bool:
    """Whether the PID still belongs to the container's process, and is not a zombie."""
    if running.get("boot") not in (None, shim.boot_id()):
        return False
    try:
        return shim.start_time(int(running["pid"])) == running["born"] and not _is_zombie(running)
    except (FileNotFoundError, ProcessLookupError):
        return False


def _is_zombie(running: dict[str, Any]) -> bool:
    stat = Path(f"/proc/{int(running['pid'])}/stat").read_bytes()
    return stat.rpartition(b")")[2].split()[0] == b"Z"


def _read(path: Path) -> dict[str, Any] | None:
    try:
        return dict(json.loads(path.read_text()))
    except (FileNotFoundError, ValueError):  # none is synced, so a power cut can leave one empty
        return None


def _own_directories(config: ContainerConfig, parent: Path) -> dict[str, str]:
    """Create the directories of an image's volumes, and return them by mount path."""
    found = {}
    for number, place in enumerate(config.own_directories):
        own, machines = parent / str(number), Path(place)
        own.mkdir(parents=True, exist_ok=True)  # an earlier start may have failed after this
        own.chmod(machines.stat().st_mode & 0o7777 if machines.is_dir() else 0o755)
        found[place] = str(own)
    return found
