"""Process identities that let other processes on the same machine detect an exit."""

import os
import secrets
import socket
from pathlib import Path

PROC = Path("/proc")
_START_TIME = 19
"""The index of the start time among the fields after the command name in `/proc/PID/stat`."""


def own_identity() -> str:
    """Return our identity: host, then `BOOT.NAMESPACE.PID.START`, or random text without /proc."""
    return f"{socket.gethostname()}_{_here(os.getpid()) or secrets.token_hex(8)}"


def has_ended(identity: str) -> bool:
    """Whether `identity` is a process on this machine that has exited; False if unknown."""
    process = identity.rpartition("_")[2]
    parts = process.split(".")
    if len(parts) != len(("boot", "namespace", "pid", "start")) or not parts[2].isdecimal():
        return False
    ours = _here(os.getpid()).split(".")
    return parts[:2] == ours[:2] and _here(int(parts[2])) != process


def _here(pid: int) -> str:
    """Return a process ID that, unlike a pid, is never reused; empty without /proc."""
    try:
        boot = (PROC / "sys/kernel/random/boot_id").read_text().strip()
        namespace = (PROC / "self/ns/pid").stat().st_ino
    except OSError:
        return ""
    try:
        fields = (PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()
    except OSError:
        return f"{boot}.{namespace}.{pid}.ended"
    is_dead = fields[0] in "ZX"
    return f"{boot}.{namespace}.{pid}.{'ended' if is_dead else fields[_START_TIME]}"
