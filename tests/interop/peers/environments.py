"""Python environments for programs of others, which come from PyPI when a script runs."""

import subprocess
import sys
from pathlib import Path

MISSING = 77
"""How a script ends that misses something, after naming it."""


class NoPackages(Exception):
    """There is no Python that makes environments, or PyPI gives nothing."""


class Environment:
    """A virtual environment in a directory of its own."""

    def __init__(self, directory: Path) -> None:
        """Make it, with pip inside."""
        self.python = str(directory / "bin/python")
        self.programs = directory / "bin"
        _run(sys.executable, "-m", "venv", str(directory))

    def install(self, *requirements: str) -> None:
        """Install packages."""
        self._pip("install", "--use-pep517", *requirements)

    def source(self, requirement: str, directory: Path) -> Path:
        """Fetch and unpack the source archive of a package; return the archive."""
        name = requirement.partition("==")[0]
        self._pip(
            "download", "--no-deps", "--no-binary", name, "--dest", str(directory), requirement
        )
        (archive,) = directory.glob(f"{name}-*.tar.gz")
        _run("tar", "-xf", str(archive), "-C", str(directory))
        return archive

    def _pip(self, command: str, *arguments: str) -> None:
        quietly = ("--quiet", "--disable-pip-version-check")
        _run(self.python, "-m", "pip", command, *quietly, *arguments)


def _run(*command: str) -> None:
    try:
        subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
    except subprocess.CalledProcessError as problem:
        raise NoPackages from problem
