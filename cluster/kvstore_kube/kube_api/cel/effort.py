"""Bounds the work that CEL does for one request, whatever Kubernetes' cost model says.

The cost model decides what is refused, but it undercounts: comparing deep objects, or joining
strings of unknown type, costs 1. Upstream relies on the request's deadline for these. Here all work
also spends effort, in units of roughly one evaluated node, so that a server can try it on its
event loop, and move it to a thread or abandon it without a clock.
"""

from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

UNITS_MAX = 40_000_000
"""Four times what a request's cost budget allows, and at most about 320 MiB of new values."""
_RISK_MAX = 8 * UNITS_MAX


class Interrupted(Exception):
    """The effort is used up."""

    def __init__(self) -> None:
        super().__init__("operation interrupted")


@dataclass(slots=True)
class Effort:
    """The units of work that are left."""

    remaining: int = UNITS_MAX
    is_abandoned: bool = False
    """May be set by another thread, to stop the work."""
    is_cautious: bool = False
    """Whether the worst case counts, as it must on an event loop."""
    paid: dict[int, set[Hashable]] = field(default_factory=dict)
    """What `spend_once` has seen."""


_current: ContextVar[Effort | None] = ContextVar("effort", default=None)


def current() -> Effort | None:
    """Return the bound that a caller has set."""
    return _current.get()


@contextmanager
def bounded(effort: Effort) -> Iterator[None]:
    """Make everything that is compiled or evaluated meanwhile spend `effort`."""
    token = _current.set(effort)
    try:
        yield
    finally:
        _current.reset(token)


def spend(units: int) -> None:
    """Account for work, before it is done.

    Raises:
        Interrupted: too little effort is left.
    """
    effort = _current.get()
    if effort is not None:
        effort.remaining -= units
        if effort.remaining < 0 or effort.is_abandoned:
            raise Interrupted


def spend_once(key: Hashable, units: int, *, among: int) -> None:
    """Account for work whose result is kept in a cache with room for `among` keys."""
    effort = _current.get()
    if effort is not None and key not in (paid := effort.paid.setdefault(among, set())):
        if len(paid) >= among:
            paid.clear()
        paid.add(key)
        spend(units)


def risk(units: int) -> None:
    """Account for work that cannot be stopped, and that takes `units` at worst but seldom does."""
    effort = _current.get()
    if effort is not None and (effort.is_cautious or units > _RISK_MAX):
        spend(units)


def spend_on_text(length: int) -> None:
    """Account for a new string, before it is allocated."""
    spend(length // 2)
