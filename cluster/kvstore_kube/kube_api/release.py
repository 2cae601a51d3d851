"""The Kubernetes release that is served, its feature gates, and its generated tables.

Nearly every rule of defaulting and validation may depend on the release, so it is a context
variable rather than an argument: a server calls `serve` before it starts its tasks, and they
inherit the value. A cache of anything that depends on the release must have it in its key.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache
from pathlib import Path

MINORS = range(33, 38)
_DATA = Path(__file__).parent / "data"


class ReleaseError(ValueError):
    """A release, feature gate or API version cannot be served."""


@dataclass(frozen=True, slots=True)
class Release:
    """Kubernetes 1.`minor`, with the feature gates and APIs that differ from its defaults."""

    minor: int
    overrides: frozenset[tuple[str, bool]] = frozenset()
    apis: frozenset[tuple[str, bool]] = frozenset()
    """The resources that are turned on or off, as `GROUP/VERSION/RESOURCE`."""

    def __str__(self) -> str:
        return f"1.{self.minor}"

    @property
    def version(self) -> str:
        """The version that components report: `v1.37.0`."""
        return f"v{self}.0"

    def enabled(self, gate: str) -> bool:
        """Return whether a feature gate is on.

        A gate is off before it is introduced, and keeps its last value after it is removed.

        Raises:
            KeyError: no supported release has the gate.
        """
        states = _gates()[gate][: self.minor - MINORS.start + 1].rstrip(".")
        default = states[-1:] in ("t", "T")
        return default != ((gate, not default) in self.overrides)

    def is_locked(self, gate: str) -> bool:
        """Return whether a feature gate is locked to its default."""
        return _gates()[gate][self.minor - MINORS.start] in "TF"


DEFAULT = Release(MINORS[-1])
_current = ContextVar("release", default=DEFAULT)


def current() -> Release:
    """Return the release that is being served."""
    return _current.get()


def enabled(gate: str) -> bool:
    """Return whether a feature gate is on in the release that is being served."""
    return _current.get().enabled(gate)


def since(minor: int) -> bool:
    """Return whether the release that is being served is 1.`minor` or later."""
    return _current.get().minor >= minor


@contextmanager
def serve(release: Release) -> Iterator[None]:
    """Make `release` the current one, also for the tasks that are started meanwhile."""
    token = _current.set(release)
    try:
        yield
    finally:
        _current.reset(token)


def minor_of(version: str) -> int:
    """Return 35 for `1.35`, `v1.35.2` or `1.35.x`.

    Raises:
        ReleaseError: the version is malformed, or is not served.
    """
    match = re.fullmatch(r"v?1\.([0-9]{1,3})(\.([0-9]+|x|\*))?", version.strip())
    if match is None or int(match[1]) not in MINORS:
        served = f"1.{MINORS[0]} to 1.{MINORS[-1]}"
        raise ReleaseError(f"Kubernetes {version!r} is not supported; use one of {served}")
    return int(match[1])


@cache
def table(name: str, minor: int) -> Mapping[str, str]:
    """Return the lines of `data/NAME.txt` that hold for a release, by key.

    `tools/generate_kubernetes_data.py` describes the tables.
    """
    rows = {}
    for line in _lines(name):
        key, span, value = line.split(" ", 2)
        first, _, last = span[:-1].partition("-")
        if int(first) <= minor <= int(last or minor):
            rows[key] = value
    return rows


@cache
def _gates() -> Mapping[str, str]:
    return dict(line.split() for line in _lines("feature_gates"))


def _lines(name: str) -> list[str]:
    lines = (_DATA / f"{name}.txt").read_text().splitlines()
    return [line for line in lines if not line.startswith("#")]
