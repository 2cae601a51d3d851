"""Handles directories whose contents a container or an image controls. Standard library only."""

import os
import sys


def remove_tree(path: str | os.PathLike[str]) -> None:
    """Remove a directory, if it exists, without entering other filesystems.

    Unlike `shutil.rmtree`, this copes with any depth, and with directories that lack permissions.
    """
    if os.path.lexists(path):
        if os.geteuid():
            call("chmod", "-Rf", "u+rwX", "--", os.fspath(path))
        call("rm", "-rf", "--one-file-system", "--", os.fspath(path))


def call(*command: str) -> int:
    """Run a command, and return its exit code. Shims avoid `subprocess`, which is large."""
    pid = os.posix_spawnp(command[0], command, os.environ)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def open_inside(path: str | os.PathLike[str], root: str | os.PathLike[str]) -> int:
    """Return an `O_PATH` descriptor of a path, which later changes of symlinks do not affect.

    Raises:
        PermissionError: the path leads out of `root`.
    """
    if sys.platform != "linux":
        raise OSError(f"opening {path} with O_PATH needs Linux")
    descriptor = os.open(path, os.O_PATH)
    real = os.path.realpath(root)
    if os.path.commonpath([os.path.abspath(os.readlink(path_of(descriptor))), real]) != real:
        os.close(descriptor)
        raise PermissionError(f'subPath "{os.path.relpath(path, root)}" leaves the volume')
    return descriptor


def path_of(descriptor: int) -> str:
    """Return a short path, without special characters, of an open file or directory."""
    return f"/proc/self/fd/{descriptor}"
