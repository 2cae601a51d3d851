"""The Kubernetes release that is served, and its feature gates.

Nearly every rule of defaulting and validation may depend on the release, so it is a context
variable rather than an argument: a server calls `serve` before it starts its tasks, and they
inherit the value. A cache of anything that depends on the release must have it in its key.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache
from pathlib import Path

MINORS = range(33, 38)


@dataclass(frozen=True, slots=True)
class Release:
    """Kubernetes 1.`minor`, with the feature gates that differ from its defaults."""

    minor: int
    overrides: frozenset[tuple[str, bool]] = frozenset()

    def enabled(self, gate: str) -> bool:
        """Return whether a feature gate is on.

        A gate is off before it is introduced, and keeps its last value after it is removed.

        Raises:
            KeyError: no supported release has the gate.
        """
        states = _gates()[gate][: self.minor - MINORS.start + 1].rstrip(".")
        default = states[-1:] in ("t", "T")
        return default != ((gate, not default) in self.overrides)


DEFAULT = Release(33)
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


@cache
def _gates() -> Mapping[str, str]:
    lines = (Path(__file__).parent / "data" / "feature_gates.txt").read_text().splitlines()
    return dict(line.split() for line in lines if not line.startswith("#"))
