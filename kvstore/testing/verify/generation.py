"""Draws programs with Hypothesis."""

import itertools
from collections.abc import Iterator
from dataclasses import replace

import hypothesis
from hypothesis import strategies as st

from kvstore.testing.chaos.schedule import LEADER, FaultKind, ScheduledFault, kinds_of
from kvstore.testing.faults import Fault
from kvstore.testing.verify.scripts import CLIENTS, FAULT_KINDS, Line, Script
from kvstore.testing.workload import KEY_COUNT, KEY_WEIGHTS, VARIANTS, Action, Kind

_WEIGHTS = {
    **KEY_WEIGHTS,
    **dict.fromkeys((Kind.LEASE, Kind.PUT_LEASED, Kind.TIME_TO_LIVE, Kind.UNLOCK), 3),
    **dict.fromkeys((Kind.RENEW, Kind.REVOKE, Kind.LIST_PAST), 8),
    **dict.fromkeys((Kind.LOCK, Kind.WATCH, Kind.PROGRESS, Kind.GET_SERIALIZABLE), 12),
}
_KINDS = [kind for kind, weight in _WEIGHTS.items() for _ in range(weight)]
_LINES = (120, 200)
_BATCH = 6
"""One program of each batch waits for leases to expire, which takes as long as all the others."""
_SHORT_LEASES = tuple(Line(client, Action(Kind.SHORT_LEASE)) for client in range(CLIENTS)) * 10
_SETTINGS = hypothesis.settings(
    max_examples=_BATCH + 1,
    phases=[hypothesis.Phase.generate],
    database=None,
    deadline=None,
    suppress_health_check=list(hypothesis.HealthCheck),
    verbosity=hypothesis.Verbosity.quiet,
)


@st.composite
def _scripts(draw: st.DrawFn, members: int) -> Script:
    keys = st.sampled_from(range(draw(st.sampled_from((KEY_COUNT, KEY_COUNT // 2)))))
    actions = st.builds(Action, st.sampled_from(_KINDS), keys, st.sampled_from(range(VARIANTS)))
    line = st.builds(Line, st.sampled_from(range(CLIENTS)), actions)
    lines = draw(st.lists(line, min_size=_LINES[0], max_size=_LINES[1]))
    member = draw(st.just(LEADER) | st.sampled_from(range(members + 1)))
    fault = ScheduledFault(kind=FaultKind.KILL, member=member) if members else None
    return Script(tuple(lines), fault, draw(st.sampled_from(range(1000))))


def _batch(seed: str, members: int) -> list[Script]:
    drawn: list[Script] = []

    @hypothesis.seed(seed)
    @_SETTINGS
    @hypothesis.given(_scripts(members))
    def collect(script: Script) -> None:
        drawn.append(script)

    collect()
    return drawn[1:]  # the first is always the simplest: one put, repeated


def scripts(seed: int, *, faulty_members: int = 0, faults: Fault = ~Fault.NONE) -> Iterator[Script]:
    """Return endless programs. Given a cluster's size, each has a fault; the kinds take turns."""
    possible = FAULT_KINDS if faulty_members > 1 else (FaultKind.KILL, FaultKind.PAUSE)
    return _forever(seed, faulty_members, itertools.cycle(kinds_of(faults, possible)))


def _forever(seed: int, faulty_members: int, kinds: Iterator[FaultKind]) -> Iterator[Script]:
    for batch in itertools.count():
        for number, script in enumerate(_batch(f"{seed}/{batch}", faulty_members)):
            # They come first, so that they are due during a fault.
            lines = _SHORT_LEASES + script.lines if number == 1 else script.lines
            fault = script.fault and replace(script.fault, kind=next(kinds))
            yield replace(script, lines=lines, fault=fault)
