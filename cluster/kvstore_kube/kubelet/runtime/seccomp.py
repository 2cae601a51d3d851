"""Derives a container's seccomp filter from the profile of containers-common. Pure."""

import errno
from collections.abc import Collection

from kvstore_kube.kube_api.objects import JsonObject, list_at
from kvstore_kube.kubelet.runtime.interface import CannotStart

_ARCHITECTURES = {"amd64": "SCMP_ARCH_X86_64", "arm64": "SCMP_ARCH_AARCH64"}
_KEYRINGS = ("add_key", "keyctl", "request_key")
"""A container would share its user's keyrings with the machine's user of the same ID."""
_ADMINISTRATION = (
    *("fsconfig", "fsmount", "fsopen", "fspick", "mount", "mount_setattr", "move_mount"),
    *("open_tree", "pivot_root", "setns", "umount", "umount2", "unshare"),
)
"""The profile allows these for nested containers; containerd's default needs CAP_SYS_ADMIN."""
_NEW_NAMESPACES = 0x7E020000
"""The CLONE_NEW* flags."""


def seccomp_filter(
    kind: str, profile: JsonObject | None, architecture: str, capabilities: Collection[str]
) -> JsonObject | None:
    """Return `linux.seccomp` for a profile's type, which is empty if the pod names none.

    Raises:
        CannotStart: the profile is not available.
    """
    if kind == "Unconfined" or (not kind and profile is None):
        return None
    if kind == "Localhost":
        text = "seccomp profiles of type Localhost are not supported; use RuntimeDefault"
        raise CannotStart("CreateContainerConfigError", text)
    if profile is None:
        text = "this node has no default seccomp profile; install containers-common"
        raise CannotStart("CreateContainerConfigError", text)

    def holds(rule: JsonObject) -> bool:
        return (
            architecture in (list_at(rule, "includes", "arches") or [architecture])
            and architecture not in list_at(rule, "excludes", "arches")
            and set(list_at(rule, "includes", "caps")).issubset(capabilities)
            and set(list_at(rule, "excludes", "caps")).isdisjoint(capabilities)
        )

    rules = _overrides(kind, architecture, capabilities)
    overridden = {name for rule in rules for name in rule["names"]}
    for rule in filter(holds, list_at(profile, "syscalls")):
        if names := [name for name in list_at(rule, "names") if name not in overridden]:
            rules.append({**rule, "names": names})
    return {
        "defaultAction": profile["defaultAction"],
        "defaultErrnoRet": profile.get("defaultErrnoRet"),
        "architectures": [  # or 32-bit programs are killed
            name
            for family in list_at(profile, "archMap")
            if family["architecture"] == _ARCHITECTURES.get(architecture)
            for name in (family["architecture"], *list_at(family, "subArchitectures"))
        ],
        "syscalls": rules,
    }


def _overrides(kind: str, architecture: str, capabilities: Collection[str]) -> list[JsonObject]:
    rules = [_refused(errno.EPERM, *_KEYRINGS)]
    if "CAP_SYS_ADMIN" in capabilities:
        return rules
    if "CAP_SYSLOG" not in capabilities:
        rules.append(_refused(errno.EPERM, "syslog"))
    if kind == "RuntimeDefault":  # in Kubernetes, a pod without a profile may create namespaces
        flags = {"index": 1 if architecture == "s390x" else 0, "op": "SCMP_CMP_MASKED_EQ"}
        no_namespace = {**flags, "value": _NEW_NAMESPACES, "valueTwo": 0}
        rules += [
            _refused(errno.EPERM, *_ADMINISTRATION),
            _refused(errno.ENOSYS, "clone3"),  # a filter cannot see its flags; libc falls back
            {"names": ["clone"], "action": "SCMP_ACT_ALLOW", "args": [no_namespace]},
        ]
    return rules


def _refused(error: int, *names: str) -> JsonObject:
    return {"names": list(names), "action": "SCMP_ACT_ERRNO", "errnoRet": error}
