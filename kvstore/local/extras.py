"""Finds the missing dependencies of the package's optional extras."""

import re
from importlib import metadata

import click

DISTRIBUTION = "kvstore-raft"
_NAME = re.compile(r"[A-Za-z0-9._-]+")


def missing(extra: str) -> list[str]:
    """Return the requirement specifiers of an extra's dependencies that are not installed.

    Empty when running from an uninstalled source tree, which has no package metadata.
    """
    marked = re.compile(rf"""extra == ['"]{re.escape(extra)}['"]""")
    found: list[str] = []
    try:
        requirements = metadata.requires(DISTRIBUTION) or ()
    except metadata.PackageNotFoundError:
        return found
    for line in requirements:
        requirement, _, marker = line.partition(";")
        name = _NAME.match(requirement)
        if name is None or not marked.search(marker):
            continue
        try:
            metadata.version(name[0])
        except metadata.PackageNotFoundError:
            found.append(requirement.strip())
    return found


def require(extra: str) -> None:
    """Check that an extra's dependencies are installed.

    Raises:
        click.ClickException: some are missing. The message has the pip command to install them.
    """
    if lacking := missing(extra):
        wanted = " ".join(f"'{requirement}'" for requirement in lacking)
        raise click.ClickException(f"required packages are missing: pip install {wanted}")
