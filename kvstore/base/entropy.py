"""The `Entropy` interface: code that needs random numbers takes one, so that tests can seed it."""

import random
import secrets
from typing import Protocol


class Entropy(Protocol):
    """A source of random numbers."""

    def fraction(self) -> float:
        """Return a number in [0, 1)."""
        ...

    def bits(self, count: int) -> int:
        """Return an integer of `count` random bits."""
        ...


class SystemEntropy:
    """Cryptographically secure bits from the operating system, and a cheap PRNG for jitter.

    A follower draws a fraction for every append, which is too often for a system call.
    """

    def __init__(self) -> None:
        self._random = random.Random()  # noqa: S311  # only for jitter, never for secrets

    def fraction(self) -> float:
        """Return a number in [0, 1)."""
        return self._random.random()

    def bits(self, count: int) -> int:
        """Return an integer of `count` cryptographically secure random bits."""
        return secrets.randbits(count)
