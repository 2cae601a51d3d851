"""Reads the requirements in pyproject.toml. pip supports dependency groups only since 25.1."""

import re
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


def lower_bounds() -> list[str]:
    """Pin each runtime dependency to its lower bound, or to the higher one of an extra."""
    runtime = _bounds(tomllib.loads(PYPROJECT.read_text())["project"]["dependencies"])
    of_extras = _bounds([line for lines in extras().values() for line in lines])
    return [f"{name}=={of_extras.get(name, bound)}" for name, bound in runtime.items()]


def _bounds(requirements: list[str]) -> dict[str, str]:
    matches = filter(None, (re.match(r"([\w-]+)>=([\d.]+)", line) for line in requirements))
    return {match[1].lower(): match[2] for match in matches}
