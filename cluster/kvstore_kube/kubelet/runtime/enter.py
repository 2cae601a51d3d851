"""Runs a command beside a container, with its files and network: `enter.py PID CONFIG ARGV`.

CONFIG is the container's configuration file. The kubelet uses this script for `kubectl exec`, exec
probes and hooks. Only the command gets the container's environment, after rights are dropped. If
the input is a terminal, it becomes the session's.
"""

import ctypes
import fcntl
import json
import os
import sys
import termios
import warnings  # noqa: F401 - exec needs it, when the library may be out of reach

if not __package__:  # as a script, it finds only the standard library
    sys.path.append(__file__.rpartition("/kvstore_kube/")[0])
from kvstore_kube.kubelet.runtime.privileges import take_rights

_CLONE_NEWNS = 0x00020000
_CLONE_NEWUTS = 0x04000000
_CLONE_NEWIPC = 0x08000000
_CLONE_NEWUSER = 0x10000000
_CLONE_NEWNET = 0x40000000


def main(pid: str, config_file: str, argv: list[str]) -> None:
    """Become the command."""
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
    take_rights(config)
    os.chdir(config["working_directory"])
    try:
        os.execvpe(argv[0], argv, environment)  # noqa: S606 - that is its job
    except FileNotFoundError:
        os.write(2, f'exec: "{argv[0]}": executable file not found in $PATH\n'.encode())
        os._exit(127)


def _enter_namespaces(pid: str, *, has_user_namespace: bool) -> None:
    """Enter the container's network, host name, memory and files, where it has its own."""
    libc = ctypes.CDLL(None, use_errno=True)
    for kind, flag in (
        *([("user", _CLONE_NEWUSER)] if has_user_namespace else []),  # it owns the others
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
