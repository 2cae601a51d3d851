"""The files of a node that does not use the machine's for `hostPath` and `local` volumes.

The node's `/` is a directory. As if mounted in it are the paths that the user shares, and the
kernel's filesystems, which are read-only. Only containers get real mounts, so deleting the
directory never deletes the machine's files.
"""

import errno
import logging
import os
import shutil
import uuid
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from kvstore_kube.kubelet.file_trees import open_inside, remove_tree
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig

logger = logging.getLogger(__name__)

_TOP = Path("/")
_KERNEL = (Path("/dev"), Path("/proc"), Path("/sys"))
_SHARED_MEMORY = Path("/dev/shm")  # noqa: S108  # a mount point
_DIRECTORIES = """
boot dev/shm etc/cni/net.d etc/kubernetes etc/ssl/certs home lib/modules mnt opt/cni/bin proc root
run/lock srv sys tmp usr/bin usr/lib usr/local/bin usr/share usr/src var/log/containers var/log/pods
var/lib/kubelet/device-plugins var/lib/kubelet/plugins var/lib/kubelet/plugins_registry
var/lib/kubelet/pods var/tmp
"""
"""What node agents expect to find, with `type: Directory`."""
_COPIED = ("hosts", "localtime", "os-release", "resolv.conf", "ssl/certs/ca-certificates.crt")
"""The files of the machine's /etc that a new node gets."""
_LINKS_MAX = 40


class NodeFiles:
    """Maps the paths of a node, whose `/` is the directory `root`, to those of the machine."""

    def __init__(self, root: Path, name: str, shared: Iterable[Path] = ()) -> None:
        """Create `root` for the node `name`, unless it exists."""
        self._root = root.resolve()
        if not self._root.exists():
            _populate(self._root, name)
        self._mounts = {_TOP: self._root, **{path: path for path in _KERNEL}}
        """By the node's path, what is mounted there."""
        self._mounts[_SHARED_MEMORY] = self._root / _SHARED_MEMORY.relative_to(_TOP)
        self._sealed = set(_KERNEL)
        for path in sorted(shared):
            try:
                self._share(path.absolute())
            except OSError as error:  # a pod has put something in its way
                logger.warning("%s is not shared with the node: %s", path, error)

    def _share(self, path: Path) -> None:
        place = self._resolve(path.parent) / path.name
        if self._mounts[self._mount_of(place)] == self._root:  # elsewhere, it has a mount point
            self.create(place.parent)
            self.create(place, is_file=path.exists() and not path.is_dir())
        self._mounts[self._resolve(place)] = path.resolve()
        self._sealed.discard(place)

    def locate(self, path: Path) -> Path:
        """Return where a path of the node is on the machine. It need not exist.

        Raises:
            OSError: its symlinks form a loop.
        """
        return self._on_machine(self._resolve(path))

    def is_kernel(self, located: Path) -> bool:
        """Whether a result of `locate` is in one of the kernel's read-only filesystems."""
        return self._mount_of(self._on_node(located)) in self._sealed

    def create(self, path: Path, *, is_file: bool = False) -> None:
        """Create a directory with its parents, or an empty file, unless the path exists.

        Raises:
            OSError: that has failed, or the path is the kernel's.
        """
        place = self._resolve(path)
        located = self._on_machine(place)
        if located.exists():
            return
        if self.is_kernel(located):
            raise OSError(errno.EROFS, "the machine's kernel files are read-only", str(place))
        if not is_file:
            self.create(place.parent)
        # By descriptor: a container may swap in a symlink meanwhile.
        parent = open_inside(located.parent, self._mounts[self._mount_of(place)])
        try:
            with suppress(FileExistsError):  # another pod was faster
                if is_file:
                    os.mknod(located.name, 0o644, dir_fd=parent)
                else:
                    os.mkdir(located.name, 0o755, dir_fd=parent)
        finally:
            os.close(parent)

    def mounted(
        self, config: ContainerConfig, volumes: Collection[str], pod_directory: Path
    ) -> ContainerConfig:
        """Complete a container's mounts of the node's files with what is mounted below them.

        `volumes` are the locations of the pod's volumes. Those in `pod_directory` are its own.

        Raises:
            CannotStart: a `subPath` leads out of its volume, or cannot be created.
        """
        mounts, read_only = dict(config.mounts), list(config.read_only)
        pins = dict(config.isolation.sub_paths if config.isolation else {})
        sealed = []
        for target, source in sorted(config.mounts.items()):
            around = [Path(volume) for volume in volumes if Path(source).is_relative_to(volume)]
            if not around or Path(source).is_relative_to(pod_directory):
                continue
            place = self._sub_path(Path(source), max(around))
            pins.pop(source, None)
            for path in (place, *(path for path in self._mounts if place in path.parents)):
                point, located = (
                    os.path.normpath(target / path.relative_to(place)),
                    self._on_machine(path),
                )
                if path == place:
                    point = target
                elif not located.exists() or _is_taken(point, target, config):
                    continue
                mounts[point] = str(located)
                if self.is_kernel(located):
                    sealed.append(point)
                else:  # a container may swap in a symlink before it is mounted
                    pins[str(located)] = str(self._mounts[self._mount_of(path)])
                if target in config.read_only or point in sealed:
                    read_only.append(point)
        has_log = not any(Path(config.termination_log).is_relative_to(point) for point in sealed)
        return replace(
            config,
            mounts=mounts,
            read_only=read_only,
            read_only_trees=[*config.read_only_trees, *sealed],
            termination_log=config.termination_log if has_log else "",
            isolation=config.isolation and replace(config.isolation, sub_paths=pins),
        )

    def _sub_path(self, source: Path, volume: Path) -> Path:
        """Return the node's path of a volume, or of a `subPath` in it, which is created."""
        sub_path, top = source.relative_to(volume), self._on_node(volume)
        try:
            place = self._resolve(top / sub_path)
            if not place.is_relative_to(self._resolve(top)):
                raise PermissionError("it leaves the volume")
            self.create(place)
        except OSError as error:
            text = f'subPath "{sub_path}": {error}'
            raise CannotStart("CreateContainerConfigError", text) from error
        return place

    def _resolve(self, path: Path) -> Path:
        """Follow a path's symlinks as the node would, so that none leads out of its files."""
        place, left, links = _TOP, list(reversed(path.parts)), 0
        while left:
            name = left.pop()
            step = place.parent if name == ".." else _TOP if name[0] == "/" else place / name
            if (located := self._on_machine(step)).is_symlink():
                if (links := links + 1) > _LINKS_MAX:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
                left += reversed(located.readlink().parts)
            else:
                place = step
        return place

    def _mount_of(self, place: Path) -> Path:
        return next(path for path in (place, *place.parents) if path in self._mounts)

    def _on_machine(self, place: Path) -> Path:
        mount = self._mount_of(place)
        return self._mounts[mount] / place.relative_to(mount)

    def _on_node(self, located: Path) -> Path:
        places = {source: path for path, source in self._mounts.items()}
        source = next(path for path in (located, *located.parents) if path in places)
        return places[source] / located.relative_to(source)


def _is_taken(point: str, target: str, config: ContainerConfig) -> bool:
    """Whether another of the container's mounts below `target` covers `point`."""
    return any(
        Path(point).is_relative_to(other) and Path(target) in Path(other).parents
        for other in config.mounts
    )


def _populate(root: Path, name: str) -> None:
    draft = root.with_name(f"{root.name}.draft")
    remove_tree(draft)
    for directory in _DIRECTORIES.split():
        (draft / directory).mkdir(parents=True)
    etc = draft / "etc"
    for file in _COPIED:
        with suppress(FileNotFoundError):
            shutil.copyfile(f"/etc/{file}", etc / file)
    (etc / "hostname").write_text(f"{name}\n")
    (etc / "machine-id").write_text(f"{uuid.uuid4().hex}\n")
    (etc / "passwd").write_text("root:x:0:0:root:/root:/bin/sh\n")
    (etc / "group").write_text("root:x:0:\n")
    for path in (draft, *draft.rglob("*")):  # whatever the umask is
        is_temporary = path.name in ("tmp", "shm")
        path.chmod(0o1777 if is_temporary else 0o755 if path.is_dir() else 0o644)
    (draft / "var/run").symlink_to("../run")
    draft.rename(root)
