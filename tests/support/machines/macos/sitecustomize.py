"""Takes from this Python what macOS, conda-forge's builds or an old C library lack."""

import ctypes
import errno
import importlib
import os
import signal
import sys
from types import ModuleType

_NAMES = {
    "os": """
        copy_file_range eventfd fdatasync getrandom getxattr listxattr memfd_create pidfd_open pipe2
        posix_fadvise posix_fallocate preadv pwritev sched_getaffinity sched_setaffinity sched_yield
        setns setxattr splice sync timerfd_create unshare waitid MFD_CLOEXEC O_DIRECT O_NOATIME
        O_PATH O_TMPFILE POSIX_FADV_DONTNEED POSIX_FADV_WILLNEED RWF_DSYNC RWF_NOWAIT
        ST_NODEV ST_NOEXEC
    """,
    "fcntl": "FICLONE F_ADD_SEALS F_OFD_SETLK F_SETPIPE_SZ F_SETSIG",
    "mmap": "MADV_HUGEPAGE MAP_POPULATE",
    "resource": "prlimit RUSAGE_THREAD",
    "signal": "pidfd_send_signal sigtimedwait sigwaitinfo SIGRTMAX SIGRTMIN",
    "socket": """
        MSG_MORE SO_PEERCRED TCP_CORK TCP_INFO TCP_KEEPCNT TCP_KEEPIDLE TCP_KEEPINTVL
        TCP_NOTSENT_LOWAT TCP_QUICKACK TCP_USER_TIMEOUT AF_NETLINK
    """,
}
_C_FUNCTIONS = {
    *("adjtimex", "fallocate", "malloc_trim", "mallopt", "memfd_create", "prctl", "setns"),
    *("sync_file_range", "umount2", "unshare"),
}
_SOCKET_PATH_BYTES_MAX = 103


def _hide(path):
    if isinstance(path, str | bytes | os.PathLike):
        name = os.fsdecode(path)
        if f"{name}/".startswith(("/proc/", "/sys/", "/dev/shm/", "\0")):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name)


def _audit(event, arguments):
    if event in {"open", "os.listdir", "os.scandir"}:
        _hide(arguments[0])
    elif event in {"socket.bind", "socket.connect"}:
        address = arguments[1]
        _hide(address)
        if isinstance(address, str | bytes) and len(address) > _SOCKET_PATH_BYTES_MAX:
            raise OSError("AF_UNIX path too long")
        host = str(address[0]) if isinstance(address, tuple) else ""
        if host.startswith("127.") and host != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))


def _hiding(real):
    def call(path, *arguments, **options):
        _hide(path)
        return real(path, *arguments, **options)

    unbound = staticmethod(call)  # as a built-in is, in a class
    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if real in functions:
            functions.add(unbound)
    return unbound


def _c_function(library, name, real=ctypes.CDLL.__getitem__):
    if name in _C_FUNCTIONS:
        raise AttributeError(f"dlsym({name}): symbol not found")
    return real(library, name)


class _Sys(ModuleType):
    def __new__(cls, name):
        return ModuleType(name)  # importlib creates modules with `type(sys)`

    @property
    def platform(self):
        """Libraries get the truth, since they were built for it."""
        asker = sys._getframe(1).f_globals.get("__name__", "")
        return "darwin" if asker.startswith(("kvstore", "tests.")) else vars(self)["platform"]


for _module, _names in _NAMES.items():
    for _name in _names.split():
        vars(importlib.import_module(_module)).pop(_name, None)
if hasattr(os, "process_cpu_count"):  # as `os` defines it without sched_getaffinity
    os.process_cpu_count = os.cpu_count
os.stat, os.lstat, os.readlink = _hiding(os.stat), _hiding(os.lstat), _hiding(os.readlink)
ctypes.CDLL.__getitem__ = _c_function
signal.signal(signal.SIGIO, signal.SIG_IGN)
sys.addaudithook(_audit)
sys.__class__ = _Sys
