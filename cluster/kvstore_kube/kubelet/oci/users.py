"""Resolves a container's user and groups with the files of its image."""

import re
from pathlib import Path

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at
from kvstore_kube.kubelet.runtime.interface import CannotStart

_FILE_BYTES_MAX = 1 << 20
_NUMBER = "[0-9]{1,10}"
_USER = re.compile(rf"^([^:\n]+):[^:\n]*:({_NUMBER}):({_NUMBER}):", re.MULTILINE)
_GROUP = re.compile(rf"^([^:\n]+):[^:\n]*:({_NUMBER}):(.*)", re.MULTILINE)
_ID_MAX = (1 << 31) - 1
_STEPS_MAX = 255


def with_user(pod: JsonObject, container: JsonObject, rootfs: Path, default: str) -> JsonObject:
    """Return a container whose `securityContext` is completed from its image.

    `default` is the image's `USER[:GROUP]`, in names or numbers.

    Raises:
        CannotStart: the image has no user or group of that name, or `runAsNonRoot` needs a UID.
    """
    own = object_at(container, "securityContext")
    context = {**object_at(pod, "spec", "securityContext"), **own}
    users, groups = _USER.findall(_read(rootfs, "passwd")), _GROUP.findall(_read(rootfs, "group"))
    user, _, group = str(context.get("runAsUser", default)).partition(":")
    if context.get("runAsNonRoot") is True and user and not user.isdecimal():
        text = f"container has runAsNonRoot and image has non-numeric user ({user}); set runAsUser"
        raise CannotStart("CreateContainerConfigError", text)
    uid = _number("user", user or "0", users)
    entries = (entry for entry in users if int(entry[1]) == uid)  # several names may share a UID
    name, _, primary = min(entries, key=lambda entry: entry[0] != user, default=(None, "", "0"))
    gid = _number("group", str(context.get("runAsGroup", group or primary)), groups)
    more = [gid, *list_at(context, "supplementalGroups")]
    if context.get("supplementalGroupsPolicy") != "Strict":
        more += [int(number) for _, number, members in groups if name in members.split(",")]
    found = {"runAsUser": uid, "runAsGroup": gid, "supplementalGroups": more}
    return {**container, "securityContext": {**own, **found}}


def _number(kind: str, wanted: str, entries: list[tuple[str, str, str]]) -> int:
    number = wanted
    if not re.fullmatch(_NUMBER, wanted):
        number = ({"root": "0"} | {name: number for name, number, _ in entries}).get(wanted, "")
    if not number or int(number) > _ID_MAX:
        raise CannotStart("CreateContainerError", f'the image has no {kind} "{wanted}"')
    return int(number)


def _read(rootfs: Path, name: str) -> str:
    """Read a file in /etc, unless it is a device or a pipe."""
    path = _resolved(rootfs, ["etc", name])
    if path is None or not path.is_file():
        return ""
    with path.open(errors="replace") as file:
        return file.read(_FILE_BYTES_MAX)


def _resolved(rootfs: Path, parts: list[str]) -> Path | None:
    """Follow symlinks as a container does, whose root is `rootfs`; None if they loop."""
    path = rootfs
    for _ in range(_STEPS_MAX):
        if not parts:
            return path
        part, *parts = parts
        if part.startswith("/"):
            path = rootfs
        elif part == "..":
            path = path if path == rootfs else path.parent
        elif (path / part).is_symlink():
            parts = [*(path / part).readlink().parts, *parts]
        else:
            path /= part
    return None
