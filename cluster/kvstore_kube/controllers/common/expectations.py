"""Tracks writes that a controller's informer cache does not reflect yet. Pure.

The cache lags behind writes, so a controller that counted its pods too early would create
duplicates. It therefore records each write and counts again only after the watch has reported all
of them. A write with an unknown outcome may never appear, so expectations expire after five
minutes.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

_TIMEOUT_S = 300.0


@dataclass(slots=True)
class _Expected:
    creations: int = 0
    deletions: set[str] = field(default_factory=set)
    since: float = 0.0


class Expectations:
    """The pending creations (a count) and deletions (UIDs) of each owner."""

    def __init__(self) -> None:
        self._expected: dict[str, _Expected] = {}

    def expect(
        self, key: str, now: float, *, creations: int = 0, deletions: Iterable[str] = ()
    ) -> None:
        """Record writes. Call this before sending them."""
        self._expected[key] = _Expected(creations, set(deletions), now)

    def creation_seen(self, key: str) -> None:
        """Record that a creation for `key` was observed, or has definitely failed."""
        expected = self._expected.get(key)
        if expected is not None:
            expected.creations -= 1

    def deletion_seen(self, key: str, uid: str) -> None:
        """Record that a deletion for `key` was observed, or has definitely failed."""
        expected = self._expected.get(key)
        if expected is not None:
            expected.deletions.discard(uid)

    def are_met(self, key: str, now: float) -> bool:
        """Whether all expected writes have been observed, or the expectations have expired."""
        expected = self._expected.get(key)
        if expected is None or now >= expected.since + _TIMEOUT_S:
            return True
        return expected.creations <= 0 and not expected.deletions

    def expires_at(self, key: str) -> float:
        """Return the time at which the expectations of `key` expire."""
        return self._expected[key].since + _TIMEOUT_S

    def forget(self, key: str) -> None:
        """Drop the expectations of a deleted owner."""
        self._expected.pop(key, None)
