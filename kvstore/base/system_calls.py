"""Every system call that a Python, a kernel, a filesystem or a sandbox may lack or refuse.

Each is tried, and judged by its result. One that is missing counts as refused. A hint or a query
may fail in any way. A call that writes falls back only if it is refused: any other error may be the
disk's, which the kernel reports only once.
"""

import errno
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    import ctypes
    import socket

REFUSALS: Final = frozenset(
    {errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL, errno.EPERM}
)
"""Errors that mean that a call is not offered, and has done nothing. A sandbox gives EPERM."""
_ZEROS_BYTES: Final = 64 * 1024
_MFD_CLOEXEC: Final = 1
_KEEP_SIZE: Final = 1
_WRITE_AND_WAIT: Final = 1 | 2 | 4
"""SYNC_FILE_RANGE_WAIT_BEFORE, _WRITE and _WAIT_AFTER."""
_MS_SYNC: Final = 4
_TIME_ERROR: Final = 5
_TIMEX_BYTES: Final = 512
_UCRED_BYTES: Final = 12
_os: Final[Any] = os
"""For the names that only some systems have."""


def _find(module: str, name: str) -> Any:
    """Return a function or a constant of the standard library; raise ENOSYS if it is missing."""
    try:
        return getattr(sys.modules.get(module) or import_module(module), name)
    except (ImportError, AttributeError):
        raise OSError(errno.ENOSYS, f"this Python has no {module}.{name}") from None


@cache
def c_library() -> "ctypes.CDLL | None":
    """Return the C library. Cached, because each load creates classes that only the GC frees."""
    import ctypes  # noqa: PLC0415  # every command would pay for the import

    return None if sys.platform == "win32" else ctypes.CDLL(None, use_errno=True)


def _call_c(name: str, *arguments: object) -> int:
    """Call the C library, without the GIL. A plain integer is passed as an `int`."""
    function = getattr(c_library(), name, None)
    if function is None:
        raise OSError(errno.ENOSYS, f"the C library has no {name}")
    while (result := function(*arguments)) < 0:
        if (number := _find("ctypes", "get_errno")()) != errno.EINTR:
            raise OSError(number, os.strerror(number))
    return int(result)


def _offsets(*numbers: int) -> list[object]:
    return list(map(_find("ctypes", "c_int64"), numbers))


def _attempt(name: str, descriptor: int, call: Callable[[], object]) -> bool:
    """Make a call that writes; return False if it is refused."""
    try:
        call()
    except OSError as error:
        if error.errno not in REFUSALS:
            raise failure(name, descriptor, error) from None
        return False
    return True


def failure(call: str, descriptor: int, error: OSError) -> OSError:
    """Return `error` with the call and, if the system tells, the file."""
    text = f"{call}: {error.strerror}"
    if error.errno in REFUSALS or error.errno in {errno.ENOLCK, errno.ENODEV}:
        text += " (use a local filesystem that supports it, such as ext4 or XFS)"
    with suppress(OSError):
        return OSError(error.errno, text, os.readlink(f"/proc/self/fd/{descriptor}"))  # noqa: PTH115
    with suppress(OSError):
        path = _find("fcntl", "fcntl")(descriptor, _find("fcntl", "F_GETPATH"), bytes(1024))
        return OSError(error.errno, text, os.fsdecode(path.partition(b"\0")[0]))
    return OSError(error.errno, text)


# --- durability


def sync(descriptor: int) -> None:
    """Make a file or a directory durable, with its metadata."""
    if not _sync_fully(descriptor):
        _fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Make a file's content and length durable, but not necessarily its timestamps."""
    if not (
        _sync_fully(descriptor)
        or _attempt("fdatasync", descriptor, lambda: _find("os", "fdatasync")(descriptor))
    ):
        _fsync(descriptor)


def _sync_fully(descriptor: int) -> bool:
    """On macOS the other calls leave the data in the drive's cache."""
    return _attempt(
        "F_FULLFSYNC",
        descriptor,
        lambda: _find("fcntl", "fcntl")(descriptor, _find("fcntl", "F_FULLFSYNC")),
    )


def _fsync(descriptor: int) -> None:
    try:
        os.fsync(descriptor)
    except OSError as error:
        raise failure("fsync", descriptor, error) from None


def write_durably(descriptor: int, data: bytes, offset: int) -> bool:
    """Write and sync in one call. After False, the caller must do both."""
    try:  # without the helpers, since every commit waits for this
        written: int = _os.pwritev(descriptor, [data], offset, _os.RWF_DSYNC)
    except (AttributeError, NotImplementedError):
        return False
    except OSError as error:
        if error.errno not in REFUSALS:
            raise failure("pwritev2", descriptor, error) from None
        return False
    return written == len(data)


def write_range(descriptor: int, offset: int, size: int) -> bool:
    """Write a range's dirty pages to disk, without making them durable; False if refused."""
    arguments = (descriptor, *_offsets(offset, size), _WRITE_AND_WAIT)
    return _attempt("sync_file_range", descriptor, lambda: _call_c("sync_file_range", *arguments))


def sync_range(descriptor: int, offset: int, size: int) -> bool:
    """Make a range durable that `write_range` has written; False if refused.

    Only Linux has that call, and only there does `msync` flush the drive's cache.
    """
    import ctypes  # noqa: PLC0415

    try:
        pages = _find("mmap", "mmap")(descriptor, size, offset=offset)
    except (OSError, ValueError):  # no addresses, no writable maps, or the file has shrunk
        return False
    with pages:  # whose own `flush` would hold the GIL
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(pages)))
        length = ctypes.c_size_t(size)
        return _attempt("msync", descriptor, lambda: _call_c("msync", address, length, _MS_SYNC))


# --- disk space and the page cache


def preallocate(descriptor: int, size: int) -> None:
    """Extend a file to at least `size` bytes and allocate the blocks; existing data is kept."""
    name = "posix_fallocate"
    if not _attempt(name, descriptor, lambda: _find("os", name)(descriptor, 0, size)):
        length = os.fstat(descriptor).st_size
        while length < size:
            length += _os.pwrite(descriptor, bytes(min(_ZEROS_BYTES, size - length)), length)


def allocate(descriptor: int, offset: int, size: int, *, is_longer: bool = False) -> bool:
    """Allocate blocks without writing; False if refused. `is_longer` extends the file over them."""
    arguments = (descriptor, 0 if is_longer else _KEEP_SIZE, *_offsets(offset, size))
    return _attempt("fallocate", descriptor, lambda: _call_c("fallocate", *arguments))


def control_file(descriptor: int, request: int, argument: int | bytes | bytearray) -> int:
    """Make one of Linux's `ioctl` requests; return 0 or the error number."""
    if sys.platform != "linux":  # where the same number may mean something else
        return errno.ENOTTY
    try:
        _find("fcntl", "ioctl")(descriptor, request, argument)
    except OSError as error:
        return error.errno or errno.EIO
    return 0


def evict_from_cache(descriptor: int) -> None:
    """Hint that a file's clean pages may leave the page cache."""
    with suppress(OSError):
        _find("os", "posix_fadvise")(descriptor, 0, 0, _os.POSIX_FADV_DONTNEED)


def read_into_cache(descriptor: int, offset: int, size: int) -> None:
    """Load `size` bytes of a file into the page cache, and wait until they are there."""
    try:
        _find("os", "posix_fadvise")(descriptor, offset, size, _os.POSIX_FADV_WILLNEED)
    except OSError:
        _os.pread(descriptor, size, offset)
    else:
        _os.pread(descriptor, 1, offset + size - 1)  # waits for the last page


def avoid_readahead(address: int, size: int) -> None:
    """Hint that a memory map is read at random."""
    with suppress(OSError):
        start, length = _find("ctypes", "c_void_p")(address), _find("ctypes", "c_size_t")(size)
        _call_c("madvise", start, length, _find("mmap", "MADV_RANDOM"))


# --- files


@contextmanager
def memory_file(name: str) -> Iterator[str | None]:
    """Yield the path of an empty file that exists only in memory, or None if none can."""
    descriptor, path = None, None
    with suppress(OSError):
        try:
            descriptor = _find("os", "memfd_create")(name)
        except OSError:  # conda-forge builds Python against an old C library
            descriptor = _call_c("memfd_create", name.encode(), _MFD_CLOEXEC)
        os.close(os.open(alias := f"/proc/self/fd/{descriptor}", os.O_RDWR))
        path = alias
    try:
        yield path
    finally:
        if descriptor is not None:
            os.close(descriptor)


def try_symlink(target: str, link: os.PathLike[str]) -> bool:
    """Create a symbolic link; False if that fails, as on exFAT and in shared folders."""
    with suppress(OSError):
        _find("os", "symlink")(target, link)
        return True
    return False


def try_lock(descriptor: int, *, is_shared: bool = False) -> bool:
    """Lock a file until all copies of `descriptor` are closed; False if another holds it.

    Raises:
        OSError: the system or the filesystem has no locks.
    """
    try:
        if sys.platform == "win32":  # which has no shared locks
            _find("msvcrt", "locking")(descriptor, _find("msvcrt", "LK_NBLCK"), 1)
        else:
            kind = _find("fcntl", "LOCK_SH" if is_shared else "LOCK_EX")
            _find("fcntl", "flock")(descriptor, kind | _find("fcntl", "LOCK_NB"))
    except OSError as error:
        if error.errno in {errno.EWOULDBLOCK, errno.EACCES}:
            return False
        raise failure("flock", descriptor, error) from None
    return True


def unlock(descriptor: int) -> None:
    """Release a lock, also for the processes that have inherited it."""
    _find("fcntl", "flock")(descriptor, _find("fcntl", "LOCK_UN"))


def open_files_limit() -> int:
    """Return how many files this process may have open."""
    return _soft_limit("RLIMIT_NOFILE") or sys.maxsize


def address_space_limit() -> int | None:
    """Return `ulimit -v` in bytes, if it is set."""
    return _soft_limit("RLIMIT_AS")


def _soft_limit(name: str) -> int | None:
    with suppress(OSError):
        soft: int = _find("resource", "getrlimit")(_find("resource", name))[0]
        if soft != _find("resource", "RLIM_INFINITY"):
            return soft
    return None


def raise_open_files_limit() -> None:
    """Raise the soft limit on open files as far as possible, as Go does at startup."""
    with suppress(OSError):
        kind = _find("resource", "RLIMIT_NOFILE")
        soft, hard = _find("resource", "getrlimit")(kind)
        for wanted in (hard, max(soft, 10_240)):  # macOS rejects "unlimited", but takes OPEN_MAX
            with suppress(ValueError):
                _find("resource", "setrlimit")(kind, (wanted, hard))
                return


# --- sockets


def tune_tcp(connection: "socket.socket", option: str, value: int) -> None:
    """Set a TCP option by its name, where there is one."""
    with suppress(OSError):
        connection.setsockopt(_find("socket", "IPPROTO_TCP"), _find("socket", option), value)


def peer_pid(connection: "socket.socket") -> int:
    """Return the process at a Unix socket; 0 if it is in another PID namespace, or unknown."""
    with suppress(OSError):
        level, option = _find("socket", "SOL_SOCKET"), _find("socket", "SO_PEERCRED")
        return int.from_bytes(connection.getsockopt(level, option, _UCRED_BYTES)[:4], sys.byteorder)
    return 0


def unix_family() -> "socket.AddressFamily":
    """Return `AF_UNIX`, or raise an OSError that says what to use instead."""
    try:
        family: socket.AddressFamily = _find("socket", "AF_UNIX")
    except OSError:
        raise OSError("this system has no Unix sockets: use host:port") from None
    return family


# --- the process


def after_fork(in_child: Callable[[], None]) -> None:
    """Call a function in each forked child, on a system that can fork."""
    with suppress(OSError):
        _find("os", "register_at_fork")(after_in_child=in_child)


def usable_processors() -> int:
    """Return the number of CPUs that this process may run on."""
    with suppress(OSError):
        return len(_find("os", "sched_getaffinity")(0))
    return os.cpu_count() or 1


def yield_processor() -> None:
    """Yield the CPU to another runnable process."""
    try:
        _os.sched_yield()
    except (AttributeError, OSError):
        return


def tune_allocator(option: int, value: int) -> None:
    """Set an option of glibc's `malloc`."""
    with suppress(OSError):
        _call_c("mallopt", option, value)


def trim_heap() -> None:
    """Have glibc return its free memory to the system."""
    with suppress(OSError):
        _call_c("malloc_trim", _find("ctypes", "c_size_t")(0))


def is_clock_synchronized() -> bool | None:
    """Return whether the kernel's clock is synchronized; None if that is unknown."""
    with suppress(OSError):
        query = _find("ctypes", "create_string_buffer")(_TIMEX_BYTES)
        return _call_c("adjtimex", query) != _TIME_ERROR
    return None
