"""Shares the event loop between requests and background writes, which cannot leave it."""

from collections.abc import Callable
from typing import Final

from kvstore.member.member import Member

_SLICE_MIN_S: Final = 0.0005
"""A write takes several loop iterations on each member, and waits for a slice in each."""


def take_turn(member: Member, run_slice: Callable[[float], None]) -> None:
    """Call `run_slice` with its deadline in the next iteration.

    A slice takes as long as it has waited, so that it keeps up with a saturated loop.
    """
    asked_at = member.clock.monotonic()

    def run() -> None:
        now = member.clock.monotonic()
        run_slice(now + min(max(now - asked_at, _SLICE_MIN_S), member.config.limits.slice_s))

    member.scheduler.soon(run)
