"""Sets up a container's network, UTS, IPC and mount namespaces.

This runs in the process that then execs the container, and uses only the standard library.

A volume may need a mount point that does not exist on the host and must not be created there. The
container then gets a private copy of the parent directory, with all existing entries bind-mounted
into it. Files that the container adds there are invisible outside.
"""

import ctypes
import errno
import os
import socket
import stat
from collections.abc import Iterable, Mapping

_CLONE_NEWNS = 0x00020000
_CLONE_NEWUTS = 0x04000000
_CLONE_NEWIPC = 0x08000000
_CLONE_NEWUSER = 0x10000000
_CLONE_NEWNET = 0x40000000
_LIBC = ctypes.CDLL(None, use_errno=True)
_MS_BIND = 4096
_MS_MOVE = 8192
_MS_REC = 16384
_MS_UNBINDABLE = 1 << 17
_MS_PRIVATE = 1 << 18
_MS_BIND_READ_ONLY = _MS_BIND | 32 | 1
_SYS_MOUNT_SETATTR, _AT_RECURSIVE, _MOUNT_ATTR_RDONLY = 442, 0x8000, 1
_MOUNT_OPTIONS = {b"nosuid": 2, b"nodev": 4, b"noexec": 8, b"noatime": 1024, b"relatime": 1 << 21}
_ST_NODEV, _ST_NOEXEC = 4, 8  # `os` has them only on Linux
LOCKED_OPTIONS = {"nosuid": os.ST_NOSUID, "nodev": _ST_NODEV, "noexec": _ST_NOEXEC}
"""A remount in a user namespace must repeat these flags; mount(2) uses the same values."""
_KERNEL = ("/dev", "/proc", "/sys")
ROOTLESS = "KVSTORE_ROOTLESS"


def is_rootless() -> bool:
    """Whether this process is an ordinary user's, even if it is root of a cluster's namespace."""
    return os.geteuid() != 0 or ROOTLESS in os.environ


def enter_network(file: str) -> None:
    """Enter the network namespace at the path `file`."""
    with open(file, "rb") as opened:
        _check(_LIBC.setns(opened.fileno(), _CLONE_NEWNET))


def set_hostname(hostname: str) -> None:
    """Set the hostname in a new UTS namespace."""
    _check(_LIBC.unshare(_CLONE_NEWUTS))
    socket.sethostname(hostname)


def set_sysctls(settings: Mapping[str, str]) -> None:
    """Set sysctls by dotted name, in a new IPC namespace if any is not a `net.` sysctl."""
    if any(not name.startswith("net.") for name in settings):
        _check(_LIBC.unshare(_CLONE_NEWIPC))
    for name, value in settings.items():
        with open(f"/proc/sys/{name.replace('.', '/')}", "w") as file:
            file.write(value)


def unshare_mounts(*, in_user_namespace: bool) -> None:
    """Move this process to a new mount namespace with private propagation.

    With `in_user_namespace`, this needs no privileges; the UID and GID map to themselves.
    """
    if in_user_namespace:
        user, group = os.geteuid(), os.getegid()
        _check(_LIBC.unshare(_CLONE_NEWUSER))
        for name, text in (
            ("setgroups", "deny"),
            ("uid_map", f"{user} {user} 1"),
            ("gid_map", f"{group} {group} 1"),
        ):
            with open(f"/proc/self/{name}", "w") as file:
                file.write(text)
    _check(_LIBC.unshare(_CLONE_NEWNS))
    _mount("none", "/", _MS_REC | _MS_PRIVATE)


class MountNamespace:
    """Builds the filesystem view of this process and its children, in a new mount namespace."""

    def __init__(self, drafts: str, *, in_user_namespace: bool = False) -> None:
        """Use `drafts`, which is created if missing, as the staging directory."""
        self._aside = 0
        self._owned: set[str] = set()
        self._volumes: set[str] = set()
        self._in_user_namespace = in_user_namespace or is_rootless()
        unshare_mounts(in_user_namespace=in_user_namespace)
        os.makedirs(drafts, exist_ok=True)
        # The descriptor keeps the directory reachable even if a volume is mounted over it.
        self._drafts = f"/proc/self/fd/{os.open(drafts, os.O_RDONLY)}"

    def mount(
        self,
        mounts: Mapping[str, str],
        read_only: Iterable[str],
        read_only_trees: Iterable[str] = (),
    ) -> None:
        """Bind-mount files and directories at their target paths, parents first."""
        # Stage every source first, because mounting one target may hide another's source.
        aside = {target: self._mount_aside(source) for target, source in mounts.items()}
        for target in sorted(mounts, key=lambda path: os.path.normpath(path).count("/")):
            source, place = aside[target], os.path.normpath(target)
            self.ensure_mount_point(place, is_directory=os.path.isdir(source))
            _mount(source, place, _MS_MOVE)
            _mount("none", place, _MS_PRIVATE)
            self._volumes.add(os.path.realpath(place))
            if target in read_only:
                kept = os.statvfs(place).f_flag & sum(LOCKED_OPTIONS.values())
                _mount("none", place, _MS_BIND_READ_ONLY | kept)
            if target in read_only_trees:
                _make_tree_read_only(place)

    def ensure_mount_point(self, place: str, *, is_directory: bool) -> None:
        """Ensure that a directory or file exists at `place`, without modifying the host."""
        if os.path.exists(place) and os.path.isdir(place) == is_directory:
            return
        above, name = os.path.split(place)
        self.ensure_mount_point(above, is_directory=True)
        above = os.path.realpath(above)
        if not self._is_ours(above):
            self._own(above, without=name)
        place = os.path.join(above, name)
        if is_directory:
            os.mkdir(place)
            self._owned.add(place)
        else:
            os.mknod(place, 0o644)

    def make_read_only(self) -> None:
        """Make everything read-only except volumes, /dev, /proc and /sys."""
        with open("/proc/self/mountinfo", "rb") as file:
            mounts = [line.split()[4:6] for line in file]
        for escaped, options in mounts:
            place = os.fsdecode(escaped.decode("unicode_escape").encode("latin-1"))
            if any(
                f"{place}/".startswith(f"{writable}/") for writable in (*self._volumes, *_KERNEL)
            ):
                continue
            kept = sum(_MOUNT_OPTIONS.get(option, 0) for option in options.split(b","))
            try:
                _mount("none", place, _MS_BIND_READ_ONLY | kept)
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.ENOENT):  # another mount hides it
                    raise

    def _is_ours(self, directory: str) -> bool:
        """Whether entries added to a directory are visible only to this pod."""
        above = directory
        while above not in self._owned and above not in self._volumes:
            if above == "/":
                return False
            above = os.path.dirname(above)
        return above in self._volumes or above == directory

    def _mount_aside(self, source: str) -> str:
        """Bind-mount a file or directory in the staging directory, and return that path."""
        self._aside += 1
        place = f"{self._drafts}/volume-{self._aside}"
        (os.mkdir if os.path.isdir(source) else os.mknod)(place)
        _mount(source, place, _MS_BIND | _MS_REC)
        _mount("none", place, _MS_UNBINDABLE)  # the next source may contain this path
        return place

    def _own(self, directory: str, *, without: str) -> None:
        """Replace a directory with a private copy that has the same entries, except `without`."""
        draft = f"{self._drafts}/{len(self._owned)}"
        os.mkdir(draft)
        _mount(draft, draft, _MS_BIND)
        _mount("none", draft, _MS_UNBINDABLE)  # it may be inside a directory that is bind-mounted
        facts = os.stat(directory)
        if not self._in_user_namespace:  # other UIDs are unmapped there, and ours must clean up
            os.chown(draft, facts.st_uid, facts.st_gid)
            os.chmod(draft, stat.S_IMODE(facts.st_mode))
        with os.scandir(directory) as entries:
            for entry in entries:
                if entry.name != without:
                    _bind_entry(entry, f"{draft}/{entry.name}")
        os.chdir(draft)
        _mount(draft, directory, _MS_MOVE)
        if directory == "/":
            os.chroot(".")
        os.chdir("/")
        self._owned.add(directory)


def _bind_entry(entry: os.DirEntry[str], place: str) -> None:
    if entry.is_symlink():
        os.symlink(os.readlink(entry.path), place)
        return
    is_directory = entry.is_dir()
    if is_directory:
        os.mkdir(place)
    else:
        os.mknod(place)
    try:
        _mount(entry.path, place, _MS_BIND | _MS_REC)
    except FileNotFoundError:  # it has just been deleted
        (os.rmdir if is_directory else os.unlink)(place)


def _make_tree_read_only(place: str) -> None:
    attributes = (ctypes.c_uint64 * 4)(_MOUNT_ATTR_RDONLY)
    size = ctypes.c_size_t(ctypes.sizeof(attributes))
    _check(
        _LIBC.syscall(_SYS_MOUNT_SETATTR, -1, os.fsencode(place), _AT_RECURSIVE, attributes, size)
    )


def bind(source: str, target: str) -> None:
    """Bind-mount a file or directory, with all mounts below it."""
    _mount(source, target, _MS_BIND | _MS_REC)


def mount_filesystem(kind: str, target: str, options: str) -> None:
    """Mount a filesystem that has no device."""
    _check(_LIBC.mount(kind.encode(), os.fsencode(target), kind.encode(), 0, options.encode()))


def _mount(source: str, target: str, how: int) -> None:
    _check(_LIBC.mount(os.fsencode(source), os.fsencode(target), None, how, None))


def _check(result: int) -> None:
    """Raise OSError if a libc call failed."""
    if result:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
