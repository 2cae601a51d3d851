"""Tracks writes that a controller's informer cache does not reflect yet. Pure.

The cache lags behind writes, so a controller that counted its pods too early would create
duplicates. It therefore records each write and counts again only after the watch has reported all
of them.

Some writes are never reported: the request died with the API server, or the object came and went
between two lists. So a controller whose expectations are overdue asks the API server whether its
cache lacks anything, and forgets them if not. They expire after five minutes in any case.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

_TIMEOUT_S = 300.0
_FIRST_CHECK_S = 5.0
_CHECK_INTERVAL_S_MAX = 30.0


@dataclass(slots=True)
class _Expected:
    creations: int = 0
    deletions: set[str] = field(default_factory=set)
    since: float = 0.0
    check_at: float = 0.0


class Expectations:
    """The pending creations (a count) and deletions (UIDs) of each owner."""

    def __init__(self) -> None:
        self._expected: dict[str, _Expected] = {}

    def expect(
        self, key: str, now: float, *, creations: int = 0, deletions: Iterable[str] = ()
    ) -> None:
        """Record writes. Call this before sending them."""
        self._expected[key] = _Expected(creations, set(deletions), now, now + _FIRST_CHECK_S)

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

    def check_at(self, key: str) -> float:
        """Return when the unmet expectations of `key` are overdue, or expire."""
        expected = self._expected[key]
        return min(expected.check_at, expected.since + _TIMEOUT_S)

    def are_overdue(self, key: str, now: float) -> bool:
        """Whether it is time to compare the cache with the API server."""
        return not self.are_met(key, now) and now >= self.check_at(key)

    def postpone(self, key: str, now: float) -> None:
        """Record that the cache is still behind, and back off."""
        expected = self._expected[key]
        expected.check_at = now + min(now - expected.since, _CHECK_INTERVAL_S_MAX)

    def forget(self, key: str) -> None:
        """Drop the expectations of a deleted owner, or of one whose cache is up to date."""
        self._expected.pop(key, None)
