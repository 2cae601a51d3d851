"""Reads the requirements in pyproject.toml. pip supports dependency groups only since 25.1."""

import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PYPROJECT = ROOT / "pyproject.toml"


def dependency_group(name: str) -> list[str]:
    """Return the requirements of a dependency group (PEP 735), with the groups it includes."""
    requirements: list[str] = []
    for item in tomllib.loads(PYPROJECT.read_text())["dependency-groups"][name]:
        if isinstance(item, str):
            requirements.append(item)
        else:
            requirements += dependency_group(item["include-group"])
    return requirements


def extras() -> dict[str, list[str]]:
    """Return the requirements of each of the package's extras."""
    return tomllib.loads(PYPROJECT.read_text())["project"]["optional-dependencies"]
