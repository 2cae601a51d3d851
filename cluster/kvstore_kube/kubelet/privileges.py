"""Drops a process's privileges before it execs in a container. Standard library only."""

import ctypes
import os
from collections.abc import Mapping
from typing import Any

_PR_CAPBSET_DROP = 24
_PR_SET_NO_NEW_PRIVS = 38
_LAST = "/proc/sys/kernel/cap_last_cap"


def drop_privileges(config: Mapping[str, Any]) -> None:
    """Apply a container's capability bounding set, user, groups and no_new_privs.

    The bounding set and no_new_privs take effect at the next exec.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    kept = config.get("capabilities")
    if kept is not None:
        with open(_LAST) as file:  # noqa: PTH123  # pathlib is slow to import
            last = int(file.read())
        for number in range(last + 1):
            if number not in kept and libc.prctl(_PR_CAPBSET_DROP, number, 0, 0, 0):
                code = ctypes.get_errno()
                raise OSError(code, os.strerror(code))
    if config["identity"]:
        user, group, *groups = config["identity"]
        os.setgroups(groups)
        os.setgid(group)
        os.setuid(user)
    if config.get("gains_nothing"):
        libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
