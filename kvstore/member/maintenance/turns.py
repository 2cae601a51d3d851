"""Shares the event loop between requests and background writes, which cannot leave it."""

from collections.abc import Callable
from typing import Final

from kvstore.member.member import Member

_SLICE_MIN_S: Final = 0.0005
"""A write takes several loop iterations on each member, and waits for a slice in each."""


def take_turn(member: Member, run_slice: Callable[[float], None], share: float = 1.0) -> None:
    """Call `run_slice` with its deadline in the next iteration.

    A slice takes `share` times as long as it has waited, so that a busy loop does not starve it.
    """
    asked_at = member.clock.monotonic()

    def run() -> None:
        now = member.clock.monotonic()
        slice_s = share * min(max(now - asked_at, _SLICE_MIN_S), member.config.limits.slice_s)
        run_slice(now + min(slice_s, member.config.election_timeout_s / 4))

    member.scheduler.soon(run)
