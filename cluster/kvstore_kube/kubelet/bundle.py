"""The shim's side of a runc container: mounts its files, starts it, and removes it.

The mounts are in a namespace of the shim's own, so the kernel removes them however the shim and the
container end. Standard library only.
"""

import errno
import json
import os
import signal
import socket
from collections.abc import Sequence
from typing import Any

from kvstore_kube.kubelet.file_trees import call, open_inside, path_of, remove_tree
from kvstore_kube.kubelet.namespaces import bind, is_rootless, mount_filesystem, unshare_mounts

_IGNORED_BY_PYTHON = (signal.SIGPIPE, signal.SIGXFSZ)


class Bundle:
    """The OCI bundle in a run's directory. It also holds runc's state, and the written files."""

    def __init__(self, run: str) -> None:
        self.path = f"{run}/bundle"
        self._state = f"{self.path}/state"
        self.runc = ("runc", f"--root={self._state}")

    def start(
        self, name: str, config: dict[str, Any], stdio: Sequence[int]
    ) -> tuple[int, int | None]:
        """Start the container, and return its PID and its terminal, if it has one.

        The caller must be a subreaper, and so becomes the container's parent.

        Raises:
            OSError: the container has not started.
        """
        os.chdir(self.path)
        self._mount(config)
        command = [*self.runc, "--log=log", "--log-format=json", "run", "--detach"]
        command.append("--pid-file=pid")
        with socket.socket(socket.AF_UNIX) as console:
            if config["tty"]:
                console.bind("console")
                console.listen()
                command.append("--console-socket=console")
            actions = [
                (os.POSIX_SPAWN_DUP2, descriptor, number) for number, descriptor in enumerate(stdio)
            ]
            # Of the kubelet's variables, NOTIFY_SOCKET and LISTEN_FDS would reach the container.
            env = {"PATH": os.environ.get("PATH", os.defpath)}
            runc = os.posix_spawnp(
                "runc", [*command, name], env, file_actions=actions, setsigdef=_IGNORED_BY_PYTHON
            )
            if os.waitpid(runc, 0)[1]:
                with open("log") as log:
                    errors = [json.loads(line)["msg"] for line in log if line.endswith("\n")]
                raise OSError(errors[-1] if errors else "runc failed without a message")
            terminal = None
            if config["tty"]:
                with console.accept()[0] as connection:
                    terminal = socket.recv_fds(connection, 4096, 1)[1][0]
        with open("pid") as file:
            return int(file.read()), terminal

    def _mount(self, config: dict[str, Any]) -> None:
        isolation = config["isolation"]
        unshare_mounts(in_user_namespace=config["has_user_namespace"])
        os.umask(0o022)
        for name in ("rootfs", "upper", "work"):
            os.mkdir(name)
        os.symlink(f"{isolation['image_directory']}/rootfs", "lower")
        options = f"lowerdir=lower,upperdir=upper,workdir=work{',userxattr' * is_rootless()}"
        try:
            mount_filesystem("overlay", "rootfs", options)
        except OSError as error:  # an old kernel, or a directory that is on an overlay itself
            if error.errno not in (errno.EINVAL, errno.EPERM, errno.ENODEV):
                raise
            if call("cp", "--archive", "--reflink=auto", "lower/.", "copy"):
                raise OSError("the image can be neither mounted nor copied") from error
            bind("copy", "rootfs")
        # A container of the pod could replace a subPath with a symlink before runc mounts it.
        for number, (source, volume) in enumerate(isolation["sub_paths"].items()):
            descriptor = open_inside(source, volume)
            (os.mkdir if os.path.isdir(path_of(descriptor)) else os.mknod)(pinned(number))
            bind(path_of(descriptor), pinned(number))
            os.close(descriptor)

    def cgroup(self, controller: str) -> str:
        """Return the directory of the container's cgroup, v1 or v2; empty if it has none."""
        try:
            with open(f"{self._state}/{self.name()}/state.json") as file:
                paths = json.load(file)["cgroup_paths"] or {}
        except FileNotFoundError:
            return ""
        return str(paths.get(controller) or paths.get("", ""))

    def name(self) -> str:
        """Return the container's name in runc; empty if runc does not know it."""
        try:
            return next(iter(os.listdir(self._state)), "")
        except FileNotFoundError:
            return ""

    def delete(self) -> None:
        """Kill what is left of the container, and remove its cgroups and what it has written."""
        if name := self.name():
            call(*self.runc, "delete", "--force", name)
        for name in ("upper", "copy", "volumes"):
            remove_tree(f"{self.path}/{name}")


def pinned(number: int) -> str:
    """Return where a container's nth subPath is mounted, relative to its bundle."""
    return f"sub-path-{number}"
