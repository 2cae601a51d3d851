"""Runs a command in a container's namespaces: `enter.py PID CONFIG ARGV`.

CONFIG is the container's configuration file. The kubelet uses this script for `kubectl exec`, exec
probes and hooks. Only the command gets the container's environment, after privileges are dropped.
If stdin is a terminal, it becomes the controlling terminal.
"""

import ctypes
import fcntl
import json
import os
import sys
import termios
import warnings  # noqa: F401  # execvpe imports it, possibly after a mount hides the stdlib

if not __package__:  # run as a script, with only the standard library on the path
    sys.path.append(__file__.rpartition("/kvstore_kube/")[0])
from kvstore_kube.kubelet.privileges import drop_privileges

_CLONE_NEWNS = 0x00020000
_CLONE_NEWUTS = 0x04000000
_CLONE_NEWIPC = 0x08000000
_CLONE_NEWUSER = 0x10000000
_CLONE_NEWNET = 0x40000000


def main(pid: str, config_file: str, argv: list[str]) -> None:
    """Join the container, drop privileges, and exec the command."""
    with open(config_file) as file:
        config = json.load(file)
    if group := config.get("control_group", ""):
        with open(f"{group}/cgroup.procs", "w") as file:
            file.write("0")
    _enter_namespaces(pid, has_user_namespace=config.get("has_user_namespace", False))
    environment = config["env"]
    if os.isatty(0):
        environment = {"TERM": "xterm", **environment}
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    drop_privileges(config)
    os.chdir(config["working_directory"])
    try:
        os.execvpe(argv[0], argv, environment)  # noqa: S606 - that is its job
    except FileNotFoundError:
        os.write(2, f'exec: "{argv[0]}": executable file not found in $PATH\n'.encode())
        os._exit(127)


def _enter_namespaces(pid: str, *, has_user_namespace: bool) -> None:
    """Enter those namespaces of the container that differ from this process's."""
    libc = ctypes.CDLL(None, use_errno=True)
    for kind, flag in (
        *([("user", _CLONE_NEWUSER)] if has_user_namespace else []),  # first: it owns the rest
        ("net", _CLONE_NEWNET),
        ("uts", _CLONE_NEWUTS),
        ("ipc", _CLONE_NEWIPC),
        ("mnt", _CLONE_NEWNS),
    ):
        theirs = f"/proc/{pid}/ns/{kind}"
        if os.stat(f"/proc/self/ns/{kind}").st_ino == os.stat(theirs).st_ino:
            continue
        descriptor = os.open(theirs, os.O_RDONLY | os.O_CLOEXEC)
        if libc.setns(descriptor, flag):
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], sys.argv[3:])
