"""Shows the project's modules a Python without Unix's modules and names. Libraries keep them."""

import builtins
import importlib
import sys
from types import ModuleType

_MODULES = {"fcntl", "grp", "posix", "pty", "pwd", "resource", "termios", "tty", "uvloop"}
_NAMES = {
    "os": """
        fdatasync fork fstatvfs geteuid getuid memfd_create posix_fadvise pread pwrite
        register_at_fork statvfs sysconf O_CLOEXEC O_DIRECTORY
    """,
    "select": "poll POLLIN POLLNVAL POLLOUT",
    "signal": "pthread_kill SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGQUIT SIGSTOP SIGURG SIGUSR1",
    "socket": "AF_UNIX MSG_DONTWAIT",
    "sys": "",
    "time": "clock_gettime clock_gettime_ns CLOCK_REALTIME",
}
_HIDDEN = {name for names in _NAMES.values() for name in names.split()}
_frame = sys._getframe


def _is_asked_by_us():
    return str(_frame(2).f_globals.get("__package__")).startswith("kvstore")


class _Module(ModuleType):
    def __new__(cls, name):
        return ModuleType(name)  # importlib creates modules with `type(sys)`

    def __getattribute__(self, name):
        if (name in _HIDDEN or name == "platform") and _is_asked_by_us():
            if name == "platform":
                return "win32"
            raise AttributeError(name)
        return super().__getattribute__(name)


def _import(name, *arguments, real=builtins.__import__, **options):
    if name in _MODULES and _is_asked_by_us():
        raise ModuleNotFoundError(f"No module named {name!r}")
    return real(name, *arguments, **options)


for _name in _NAMES:
    importlib.import_module(_name).__class__ = _Module
builtins.__import__ = _import
