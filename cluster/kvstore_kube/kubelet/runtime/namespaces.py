"""Gives a container its own view of the machine: network, host name, files.

It runs in the process that then becomes the container, with the standard library only.

A volume may need a mount point that the machine does not have, and must not get. So the container
gets a private copy of the parent directory, in which all existing entries are mounted again. Files
that the container adds there are seen by nobody else.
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
_MOUNT_OPTIONS = {b"nosuid": 2, b"nodev": 4, b"noexec": 8, b"noatime": 1024, b"relatime": 1 << 21}
_LOCKED_OPTIONS = os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC
"""A remount in a user namespace has to repeat these; mount(2) has the same numbers for them."""
_KERNEL = ("/dev", "/proc", "/sys")


def enter_network(file: str) -> None:
    """Enter a pod's network namespace; `file` is its file."""
    with open(file, "rb") as opened:
        _check(_LIBC.setns(opened.fileno(), _CLONE_NEWNET))


def take_name(hostname: str) -> None:
    """Set another host name for this process and its children."""
    _check(_LIBC.unshare(_CLONE_NEWUTS))
    socket.sethostname(hostname)


def take_settings(settings: Mapping[str, str]) -> None:
    """Change the kernel's settings for this process: for its network, and shared memory of its own.

    They are known by names with dots.
    """
    if any(not name.startswith("net.") for name in settings):
        _check(_LIBC.unshare(_CLONE_NEWIPC))
    for name, value in settings.items():
        with open(f"/proc/sys/{name.replace('.', '/')}", "w") as file:
            file.write(value)


def unshare_mounts(*, in_user_namespace: bool) -> None:
    """Give this process mounts of its own.

    In a new user namespace that takes no privileges; user and group keep their numbers there.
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


class View:
    """Changes the files that this process and its children see."""

    def __init__(self, drafts: str, *, in_user_namespace: bool = False) -> None:
        """Keep private directories in `drafts`, which may be missing."""
        self._aside = 0
        self._owned: set[str] = set()
        self._volumes: set[str] = set()
        self._in_user_namespace = in_user_namespace
        unshare_mounts(in_user_namespace=in_user_namespace)
        os.makedirs(drafts, exist_ok=True)
        # With a descriptor, it is found even if a volume hides it.
        self._drafts = f"/proc/self/fd/{os.open(drafts, os.O_RDONLY)}"

    def mount(self, mounts: Mapping[str, str], read_only: Iterable[str]) -> None:
        """Mount files and directories at other paths, parents first."""
        # Every source is mounted aside before the first takes its place, where it may hide another.
        aside = {target: self._mount_aside(source) for target, source in mounts.items()}
        for target in sorted(mounts, key=lambda one: os.path.normpath(one).count("/")):
            source, place = aside[target], os.path.normpath(target)
            self.make_room(place, is_directory=os.path.isdir(source))
            _mount(source, place, _MS_MOVE)
            _mount("none", place, _MS_PRIVATE)
            self._volumes.add(os.path.realpath(place))
            if target in read_only:
                kept = os.statvfs(place).f_flag & _LOCKED_OPTIONS
                _mount("none", place, _MS_BIND_READ_ONLY | kept)

    def make_room(self, place: str, *, is_directory: bool) -> None:
        """Make sure that there is a directory, or a file, at a path."""
        if os.path.exists(place) and os.path.isdir(place) == is_directory:
            return
        above, name = os.path.split(place)
        self.make_room(above, is_directory=True)
        above = os.path.realpath(above)
        if not self._is_ours(above):
            self._own(above, without=name)
        place = os.path.join(above, name)
        if is_directory:
            os.mkdir(place)
            self._owned.add(place)
        else:
            os.mknod(place, 0o644)

    def fix(self) -> None:
        """Make everything read-only except volumes, /dev, /proc and /sys."""
        with open("/proc/self/mountinfo", "rb") as file:
            mounts = [line.split()[4:6] for line in file]
        for escaped, options in mounts:
            place = os.fsdecode(escaped.decode("unicode_escape").encode("latin-1"))
            if any(f"{place}/".startswith(f"{one}/") for one in (*self._volumes, *_KERNEL)):
                continue
            kept = sum(_MOUNT_OPTIONS.get(one, 0) for one in options.split(b","))
            try:
                _mount("none", place, _MS_BIND_READ_ONLY | kept)
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.ENOENT):  # another mount hides it
                    raise

    def _is_ours(self, directory: str) -> bool:
        """Whether only this container's pod sees what is added to a directory."""
        above = directory
        while above not in self._owned and above not in self._volumes:
            if above == "/":
                return False
            above = os.path.dirname(above)
        return above in self._volumes or above == directory

    def _mount_aside(self, source: str) -> str:
        """Mount a file or directory among the drafts; return where."""
        self._aside += 1
        place = f"{self._drafts}/volume-{self._aside}"
        (os.mkdir if os.path.isdir(source) else os.mknod)(place)
        _mount(source, place, _MS_BIND | _MS_REC)
        _mount("none", place, _MS_UNBINDABLE)  # the next one may hold this very place
        return place

    def _own(self, directory: str, *, without: str) -> None:
        """Replace a directory by a private one with the same content."""
        draft = f"{self._drafts}/{len(self._owned)}"
        os.mkdir(draft)
        _mount(draft, draft, _MS_BIND)
        _mount("none", draft, _MS_UNBINDABLE)  # it may be inside a directory that is mounted again
        facts = os.stat(directory)
        if not self._in_user_namespace:  # no other user exists there, and ours has to clean up
            os.chown(draft, facts.st_uid, facts.st_gid)
            os.chmod(draft, stat.S_IMODE(facts.st_mode))
        with os.scandir(directory) as entries:
            for entry in entries:
                if entry.name != without:
                    _show_again(entry, f"{draft}/{entry.name}")
        os.chdir(draft)
        _mount(draft, directory, _MS_MOVE)
        if directory == "/":
            os.chroot(".")
        os.chdir("/")
        self._owned.add(directory)


def _show_again(entry: os.DirEntry[str], place: str) -> None:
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


def _mount(source: str, target: str, how: int) -> None:
    _check(_LIBC.mount(os.fsencode(source), os.fsencode(target), None, how, None))


def _check(result: int) -> None:
    """Raise the error of a failed call of the C library."""
    if result:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
