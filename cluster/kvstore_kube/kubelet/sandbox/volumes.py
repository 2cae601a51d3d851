"""Creates a pod's volumes as host directories.

Files projected from API objects (ConfigMaps, Secrets, the downward API, tokens) are replaced
atomically. As in the upstream kubelet, they live behind the symlink `..data`, so a reader sees
either all old files or all new ones.
"""

import os
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kubelet.file_trees import open_inside, path_of
from kvstore_kube.kubelet.namespaces import mount_filesystem
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig
from kvstore_kube.kubelet.sandbox.container_config import (
    PodFacts,
    Sources,
    field_value,
    resource_value,
    sole_user,
)
from kvstore_kube.kubelet.sandbox.node_files import NodeFiles

_MODE = 0o644
_PRIVATE_MODE = 0o600
_DATA = "..data"
_HOST_PATH_KINDS: Mapping[str, Callable[[Path], bool]] = {
    "Directory": Path.is_dir,
    "DirectoryOrCreate": Path.is_dir,
    "File": Path.is_file,
    "FileOrCreate": Path.is_file,
    "Socket": Path.is_socket,
    "CharDevice": Path.is_char_device,
    "BlockDevice": Path.is_block_device,
}


@dataclass(frozen=True, slots=True)
class File:
    """The desired content, mode and owner of a file."""

    content: bytes
    mode: int = _MODE
    user: int | None = None
    """None for the kubelet's own user."""


Token = Callable[[JsonObject], str]
"""Returns the service account token for a `serviceAccountToken` projection."""


class FailedMount(CannotStart):
    """A volume is not available yet."""

    def __init__(self, message: str) -> None:
        super().__init__("ContainerCreating", message)


Certificates = Mapping[tuple[str, int], Mapping[str, bytes] | FailedMount]
"""The files of `clusterTrustBundle` and `podCertificate` sources, or why they are unavailable.

The key is the volume's name and the source's index. A source that is absent has no files.
"""


def prepare(  # noqa: PLR0913  # one parameter per origin of files
    pod: JsonObject,
    directory: Path,
    facts: PodFacts,
    sources: Sources,
    token: Token,
    *,
    certificates: Certificates | None = None,
    node_files: NodeFiles | None = None,
) -> dict[str, str]:
    """Create a pod's volumes under `directory`, and return their paths by name.

    Calling it again refreshes the projected files.

    Raises:
        FailedMount: a volume is not available; the others have been set up.
    """
    found: dict[str, str] = {}
    failures = []
    files = partial(contents, facts=facts, sources=sources, token=token, certificates=certificates)
    for volume in list_at(pod, "spec", "volumes"):
        name = string_at(volume, "name")
        try:
            found[name] = _prepare_one(
                volume, directory / "volumes" / name, facts, files, node_files
            )
        except FailedMount as error:  # go on, or the token in a later volume would expire
            failures.append(error)
    if failures:
        raise failures[0]
    return found


def _prepare_one(
    volume: JsonObject,
    place: Path,
    facts: PodFacts,
    files: Callable[[JsonObject], Mapping[str, File]],
    node_files: NodeFiles | None,
) -> str:
    """Create or refresh a volume, and return its path, which is `place` unless it has its own."""
    group = _fs_group(facts)
    if "image" in volume:
        return str(place)  # `image_volumes` creates it, with the back-off of pulls
    if "hostPath" in volume:
        return _host_path(object_at(volume, "hostPath"), place.name, node_files)
    if "local" in volume:
        path = _host_path(
            {**object_at(volume, "local"), "type": "Directory"}, place.name, node_files
        )
        if node_files is not None and node_files.is_kernel(Path(path)):
            return path
        if group is not None and not place.exists():  # only once, since it may have many files
            policy = string_at(facts.pod, "spec", "securityContext", "fsGroupChangePolicy")
            if policy != "OnRootMismatch" or not _is_open_to(Path(path), group):
                _apply_fs_group(Path(path), group)
        place.mkdir(parents=True, exist_ok=True)
        return path
    place.mkdir(parents=True, exist_ok=True)
    if "emptyDir" in volume:
        ready = place.with_name(f".{place.name}.ready")
        is_memory = string_at(volume, "emptyDir", "medium") == "Memory" and facts.can_mount
        if is_memory and not place.is_mount():
            ready.unlink(missing_ok=True)
            _mount_tmpfs(place, string_at(volume, "emptyDir", "sizeLimit"))
        if not ready.exists():
            mode = integer_at(volume, "emptyDir", "mode", default=0o777)
            mode |= 0 if group is None else 0o660
            _open_to(place, mode, group)  # only once: containers may choose another mode
            ready.touch()
    else:
        write_all(place, files(volume), group)
    return str(place)


def _fs_group(facts: PodFacts) -> int | None:
    wanted = member(facts.pod, "spec", "securityContext", "fsGroup")
    return wanted if isinstance(wanted, int) and facts.can_mount else None


def _is_open_to(directory: Path, group: int) -> bool:
    facts = directory.stat()
    return facts.st_gid == group and not ~facts.st_mode & 0o2770


def _apply_fs_group(directory: Path, group: int) -> None:
    """Apply `fsGroup` recursively: the group can read and write current and future files."""
    for folder, _, names in os.walk(directory, topdown=False):  # the root shows completion
        for path in (*(Path(folder) / name for name in names), Path(folder)):
            if path.is_symlink():
                continue
            descriptor = open_inside(path, directory)  # another pod may be changing the volume
            try:
                opened = Path(path_of(descriptor))
                os.chown(opened, -1, group)  # first, since it clears the setuid bit
                _open_to(opened, opened.stat().st_mode & 0o7777 | 0o660, group)
            finally:
                os.close(descriptor)


def _mount_tmpfs(place: Path, size: str) -> None:
    """Mount a tmpfs at a directory, with an optional size limit."""
    limit = parse_quantity(size).units if size else 0
    options = f"size={limit}" if limit else ""
    try:
        mount_filesystem("tmpfs", str(place), options)
    except OSError as error:
        raise FailedMount(f'volume "{place.name}" cannot be in memory: {error.strerror}') from error


def without_mounts(config: ContainerConfig) -> ContainerConfig:
    """Strip the mounts for a node that cannot mount; the container sees the host's paths.

    Raises:
        CannotStart: the container could mistake an existing host path for its volume and modify it.
    """
    for path in (*config.mounts, *config.own_directories):
        source = config.mounts.get(path)
        is_the_volume = source is not None and Path(source).resolve() == Path(path).resolve()
        is_protected = path in config.read_only and not os.access(path, os.W_OK)
        if os.path.lexists(path) and not is_the_volume and not is_protected:
            raise CannotStart(
                "CreateContainerConfigError",
                f'mount path "{path}" exists on this machine, and this kubelet cannot mount a '
                "volume over it: run it as root, allow user namespaces, or choose another path",
            )
    return replace(config, mounts={}, read_only=(), own_directories=(), has_user_namespace=False)


def make_sub_path(path: str, places: Iterable[str]) -> None:
    """Create a `subPath` directory in one of the volumes at `places`, with the volume's mode.

    Does nothing if the path exists, or is in none of the volumes.

    Raises:
        CannotStart: a symlink leads out of the volume.
    """
    place = next((Path(volume) for volume in places if path.startswith(f"{volume}/")), None)
    if place is None:
        return
    if not Path(os.path.realpath(path)).is_relative_to(place.resolve()):
        sub = Path(path).relative_to(place)
        raise CannotStart("CreateContainerConfigError", f'subPath "{sub}" leaves the volume')
    facts = place.stat()
    missing = [
        directory for directory in (Path(path), *Path(path).parents) if not directory.exists()
    ]
    for directory in reversed(missing):
        with ExitStack() as opened:  # by descriptors: a container may swap in symlinks meanwhile
            opened.callback(os.close, parent := open_inside(directory.parent, place))
            os.mkdir(directory.name, dir_fd=parent)
            opened.callback(os.close, made := open_inside(directory, place))
            os.chown(path_of(made), facts.st_uid, facts.st_gid)
            Path(path_of(made)).chmod(facts.st_mode & 0o7777)


def make_mount_points(mounts: Mapping[str, str], places: Collection[str]) -> None:
    """Create the mount points inside the volumes at `places`, which containers cannot write to."""
    sources = {Path(os.path.normpath(path)): source for path, source in mounts.items()}
    for path, source in sources.items():
        outer = next((parent for parent in path.parents if parent in sources), None)
        if outer is not None and sources[outer] in places:
            point, is_file = sources[outer] / path.relative_to(outer), Path(source).is_file()
            make_sub_path(str(point.parent if is_file else point), places)
            if not point.exists():
                point.touch(exist_ok=False)


def contents(
    volume: JsonObject,
    facts: PodFacts,
    sources: Sources,
    token: Token,
    certificates: Certificates | None = None,
) -> dict[str, File]:
    """Return the files of a configMap, secret, downwardAPI or projected volume."""
    for kind in ("configMap", "secret", "downwardAPI"):
        if kind in volume:
            source = object_at(volume, kind)
            mode = integer_at(source, "defaultMode", default=_MODE)
            return _files(kind, source, mode, facts, sources)
    if "projected" not in volume:
        kinds = ", ".join(sorted(set(volume) - {"name"}))
        text = f'volume "{string_at(volume, "name")}": this node has no volumes of kind {kinds}'
        raise FailedMount(text)
    projected = object_at(volume, "projected")
    mode = integer_at(projected, "defaultMode", default=_MODE)
    found: dict[str, File] = {}
    for index, source in enumerate(list_at(projected, "sources")):
        for kind in source:
            if kind == "serviceAccountToken":
                wanted = object_at(source, kind)
                found[string_at(wanted, "path")] = _credential(token(wanted).encode(), mode, facts)
            elif kind in ("clusterTrustBundle", "podCertificate"):
                files = (certificates or {}).get((string_at(volume, "name"), index), {})
                if isinstance(files, FailedMount):
                    raise files
                found |= {path: _credential(text, mode, facts) for path, text in files.items()}
            else:
                found |= _files(kind, object_at(source, kind), mode, facts, sources)
    return found


def _credential(content: bytes, mode: int, facts: PodFacts) -> File:
    """Return a file that only the pod's user and `fsGroup` can read, if it has either."""
    user = sole_user(facts.pod) if facts.can_mount else None
    is_private = user is not None or _fs_group(facts) is not None
    return File(content, _PRIVATE_MODE if is_private else mode, user)


def _files(
    kind: str, source: JsonObject, mode: int, facts: PodFacts, sources: Sources
) -> dict[str, File]:
    if kind == "downwardAPI":
        return {
            string_at(item, "path"): File(
                _downward(item, facts), integer_at(item, "mode", default=mode)
            )
            for item in list_at(source, "items")
        }
    name = string_at(source, "name") or string_at(source, "secretName")
    data = sources.config_files(name) if kind == "configMap" else sources.secret(name)
    if data is None:
        if source.get("optional") is True:
            return {}
        raise FailedMount(f'{kind.lower()} "{name}" not found')
    items = list_at(source, "items")
    if not items:
        return {key: File(value, mode) for key, value in data.items()}
    found: dict[str, File] = {}
    for item in items:
        key = string_at(item, "key")
        if key in data:
            found[string_at(item, "path")] = File(data[key], integer_at(item, "mode", default=mode))
        elif source.get("optional") is not True:
            raise FailedMount(f"references non-existent {kind.lower()} key: {key}")
    return found


def _downward(item: JsonObject, facts: PodFacts) -> bytes:
    if reference := object_at(item, "fieldRef"):
        return field_value(string_at(reference, "fieldPath"), facts).encode()
    try:
        return resource_value(object_at(item, "resourceFieldRef"), {}, facts).encode()
    except CannotStart as error:
        raise FailedMount(error.message) from error


def _host_path(source: JsonObject, name: str, node_files: NodeFiles | None) -> str:
    path, kind = Path(string_at(source, "path")), string_at(source, "type")
    try:
        if node_files is not None:
            if kind in ("", "DirectoryOrCreate", "FileOrCreate"):
                node_files.create(path, is_file=kind == "FileOrCreate")
            path = node_files.locate(path)
        elif kind == "FileOrCreate":
            path.touch()
        elif kind == "DirectoryOrCreate" or (not kind and not path.exists()):
            path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise FailedMount(f'volume "{name}": {error}') from error
    if not _HOST_PATH_KINDS.get(kind, Path.exists)(path):
        raise FailedMount(f'volume "{name}": hostPath type check failed: {path} is not a {kind}')
    return str(path)


def _open_to(path: Path, mode: int, group: int | None) -> None:
    """Set a path's mode and group; a directory also gets the setgid bit for that group."""
    if group is not None:
        os.chown(path, -1, group)
        mode |= 0o2110 if path.is_dir() else 0
    path.chmod(mode)


def write_all(place: Path, files: Mapping[str, File], group: int | None = None) -> None:
    """Atomically replace a directory's files if any differs, and let `group` read them.

    Raises:
        FailedMount: a path leads out of the directory.
    """
    if any(".." in Path(name).parts or Path(name).is_absolute() for name in files):
        raise FailedMount("a path leads out of its volume")
    for_group, own = 0 if group is None else 0o440, os.geteuid()
    files = {
        name: File(file.content, file.mode | for_group, own if file.user is None else file.user)
        for name, file in files.items()
    }
    link = place / _DATA
    if link.exists() and _present(link) == dict(files):
        return
    generation = sum(1 for _ in place.glob("..generation-*"))
    fresh = place / f"..generation-{generation}"
    while fresh.exists():
        generation += 1
        fresh = place / f"..generation-{generation}"
    for name, file in files.items():
        path = fresh / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(_PRIVATE_MODE)
        path.write_bytes(file.content)
        if file.user not in (None, own):
            os.chown(path, file.user, -1)
        _open_to(path, file.mode, group)
    fresh.mkdir(exist_ok=True)
    for directory in (place, fresh, *(entry for entry in fresh.rglob("*") if entry.is_dir())):
        _open_to(directory, 0o755, group)
    draft = place / "..data-next"
    draft.symlink_to(fresh.name)
    draft.rename(link)
    _show(place, {Path(name).parts[0] for name in files})
    for old in place.glob("..generation-*"):
        if old != fresh:
            shutil.rmtree(old)


def _show(place: Path, names: set[str]) -> None:
    """Symlink each top-level name into `..data`, and remove obsolete symlinks."""
    for path in place.iterdir():
        if path.is_symlink() and path.name != _DATA and path.name not in names:
            path.unlink()
    for name in names:
        if not os.path.lexists(place / name):  # a mount point may have the name
            (place / name).symlink_to(f"{_DATA}/{name}")


def _present(link: Path) -> dict[str, File]:
    found: dict[str, File] = {}
    for folder, _, names in os.walk(link.resolve()):
        for name in names:
            path = Path(folder) / name
            relative = str(path.relative_to(link.resolve()))
            facts = path.stat()
            found[relative] = File(path.read_bytes(), facts.st_mode & 0o7777, facts.st_uid)
    return found
