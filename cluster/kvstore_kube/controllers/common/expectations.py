"""Remembers writes that a controller's store does not show yet. Pure.

The store lags behind writes. If a controller counted its pods too early, it would create them
twice. So it notes each write, and counts again only when the watch has shown all of them. If an
outcome is unknown, the write may never show, so the controller stops waiting after some minutes.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

_BELIEVED_FOR_S = 300.0


@dataclass(slots=True)
class _Expected:
    creations: int = 0
    deletions: set[str] = field(default_factory=set)
    since: float = 0.0


class Expectations:
    """For each owner's key: the number of creations, and the uids of deletions."""

    def __init__(self) -> None:
        self._expected: dict[str, _Expected] = {}

    def expect(
        self, key: str, now: float, *, creations: int = 0, deletions: Iterable[str] = ()
    ) -> None:
        """Note writes; call it before they are sent."""
        self._expected[key] = _Expected(creations, set(deletions), now)

    def creation_seen(self, key: str) -> None:
        """Note that an object of `key` was seen, or was certainly not created."""
        expected = self._expected.get(key)
        if expected is not None:
            expected.creations -= 1

    def deletion_seen(self, key: str, uid: str) -> None:
        """Note that an object of `key` is gone or ending, or was certainly not deleted."""
        expected = self._expected.get(key)
        if expected is not None:
            expected.deletions.discard(uid)

    def are_met(self, key: str, now: float) -> bool:
        """Whether the store shows all writes, or the wait is over."""
        expected = self._expected.get(key)
        if expected is None or now >= expected.since + _BELIEVED_FOR_S:
            return True
        return expected.creations <= 0 and not expected.deletions

    def given_up_at(self, key: str) -> float:
        """Return when to stop waiting for the writes of `key`."""
        return self._expected[key].since + _BELIEVED_FOR_S

    def forget(self, key: str) -> None:
        """Forget an owner that is gone."""
        self._expected.pop(key, None)
