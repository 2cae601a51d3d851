"""Reads the requirements in pyproject.toml. pip supports dependency groups only since 25.1."""

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PYPROJECT = ROOT / "pyproject.toml"
_PINNED_EXTRAS = (
    *("hypothesis", "time-machine"),  # the simulation and the test kit rely on their internals
    *("opentelemetry-exporter-otlp-proto-grpc", "opentelemetry-sdk"),
    "pynacl",
)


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
    """Pin the runtime dependencies and `_PINNED_EXTRAS` to their highest lower bounds."""
    runtime = _bounds(tomllib.loads(PYPROJECT.read_text())["project"]["dependencies"])
    of_extras = _bounds([line for lines in extras().values() for line in lines])
    bounds = runtime | of_extras
    return [f"{name}=={bounds[name]}" for name in (*runtime, *_PINNED_EXTRAS)]


def _bounds(requirements: list[str]) -> dict[str, str]:
    matches = filter(None, (re.match(r"([\w-]+)>=([\d.]+)", line) for line in requirements))
    return {match[1].lower(): match[2] for match in matches}
