"""Finds the missing dependencies of the package's optional extras, and installs them in a clone."""

import importlib
import re
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import click

DISTRIBUTION = "kvstore-raft"
CLONE = Path(__file__).resolve().parents[2]
"""The root of the repository, if the package runs from one."""
_NAME = re.compile(r"[A-Za-z0-9._-]+")


def missing(extra: str) -> list[str]:
    """Return the requirement specifiers of an extra's dependencies that are not installed.

    Empty when running from an uninstalled source tree, which has no package metadata.
    """
    marked = re.compile(rf"""extra == ['"]{re.escape(extra)}['"]""")
    absent: list[str] = []
    try:
        requirements = metadata.requires(DISTRIBUTION) or ()
    except metadata.PackageNotFoundError:
        return absent
    for line in requirements:
        requirement, _, marker = line.partition(";")
        name = _NAME.match(requirement)
        if name is None or not marked.search(marker):
            continue
        try:
            metadata.version(name[0])
        except metadata.PackageNotFoundError:
            absent.append(requirement.strip())
    return absent


def require(extra: str) -> None:
    """Check that an extra's dependencies are installed.

    `make cluster` leaves the extras out of the clone's `.venv`, so there they are installed now.
    No other environment is ever changed.

    Raises:
        click.ClickException: some are missing. The message has the pip command to install them.
    """
    if missing(extra) and _is_environment_of_clone():
        # With -E, PYTHONSAFEPATH cannot keep the clone's `tools` off the path.
        install = [sys.executable, "-E", "-m", "tools.make_environment", sys.prefix, extra]
        subprocess.run(install, cwd=CLONE, check=False)  # it prints why it fails
        importlib.invalidate_caches()
    if lacking := missing(extra):
        wanted = " ".join(f"'{requirement}'" for requirement in lacking)
        raise click.ClickException(f"required packages are missing: pip install {wanted}")


def _is_environment_of_clone() -> bool:
    is_clone = (CLONE / "tools" / "make_environment.py").exists()
    return is_clone and Path(sys.prefix).resolve() == (CLONE / ".venv").resolve()
