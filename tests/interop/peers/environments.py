"""Virtual environments for third-party packages, which are installed from PyPI on demand."""

import subprocess
import sys
from pathlib import Path

MISSING = 77
"""The exit status of a script that lacks a dependency."""


class NoPackages(Exception):
    """A virtual environment cannot be created, or a package cannot be installed."""


class Environment:
    """A virtual environment in its own directory."""

    def __init__(self, directory: Path) -> None:
        """Create the environment, with pip."""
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
