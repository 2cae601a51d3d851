"""Derives a deterministic fault schedule from a seed: which fault, when, and on which member."""

import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import StrEnum
from itertools import chain

from kvstore.testing.faults import Fault

LEADER = 0
"""In place of a member number: the member that is leader when the fault begins."""


class FaultKind(StrEnum):
    """The name that a `Fault` of members has in histories, saved programs and the output."""

    KILL = "kill"
    KILL_ALL = "kill-all"
    PAUSE = "pause"
    ISOLATE = "isolate"
    DEAF = "deaf"
    MUTE = "mute"
    BRIDGE = "bridge"
    SLOW_DISK = "slow-disk"
    FULL_DISK = "full-disk"
    SKEW = "skew"


FAULTS = {
    FaultKind.KILL: Fault.KILL_MEMBER,
    FaultKind.KILL_ALL: Fault.POWER_CUT,
    FaultKind.PAUSE: Fault.PAUSE_MEMBER,
    FaultKind.ISOLATE: Fault.PARTITION,
    FaultKind.DEAF: Fault.DEAF_MEMBER,
    FaultKind.MUTE: Fault.MUTE_MEMBER,
    FaultKind.BRIDGE: Fault.BRIDGE,
    FaultKind.SLOW_DISK: Fault.SLOW_DISK,
    FaultKind.FULL_DISK: Fault.FULL_DISK,
    FaultKind.SKEW: Fault.SKEW_MEMBER,
}
_WANTS_SEVERAL = frozenset({FaultKind.ISOLATE, FaultKind.DEAF, FaultKind.MUTE, FaultKind.BRIDGE})
_SKEWS_S = (-3600.0, -30.0, -2.0, 2.0, 30.0, 86_400.0)
_SYNC_DELAYS_S = (0.05, 0.3, 1.0)
_FIRST_S = 3.0
_CALM_S = (1.0, 4.0)
_LASTS_S = (0.5, 6.0)
_LEADER_CHANCE = 0.5
_TWO_FAULTS_CHANCE = 0.25


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduledFault:
    """One fault of a step."""

    kind: FaultKind
    member: int
    """The member's number, from 1, or `LEADER`."""
    amount: float = 0.0
    """The clock offset or the fsync delay, in seconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Faults that begin together and are healed together."""

    starts_s: float
    """Seconds since the start of the run."""
    lasts_s: float
    faults: tuple[ScheduledFault, ...]


def kinds_of(
    faults: Fault | Collection[FaultKind], among: Collection[FaultKind] = tuple(FaultKind)
) -> list[FaultKind]:
    """Return the kinds in `among` that `faults` selects.

    Raises:
        ValueError: a `Fault` selects none, so that a run would pass without any.
    """
    if not isinstance(faults, Fault):
        return [kind for kind in faults if kind in among]
    kinds = [kind for kind in among if FAULTS[kind] in faults]
    if faults and not kinds:
        names = ", ".join(str(FAULTS[kind].name) for kind in among)
        raise ValueError(f"{faults} cannot be injected into this cluster. Choose among {names}")
    return kinds


def schedule(
    seed: int, *, duration_s: float, members: int, kinds: Fault | Collection[FaultKind]
) -> Iterator[Step]:
    """Yield the steps of a run, all of which end before `duration_s`.

    Every kind of fault occurs once before any repeats. No member has two faults at the same time.
    """
    possible = [kind for kind in FaultKind if kind in kinds_of(kinds)]
    if members == 1:
        possible = [kind for kind in possible if kind not in _WANTS_SEVERAL]
    if not possible:
        return
    rng = random.Random(f"faults {seed}")
    bag: Iterator[FaultKind] = _shuffled_forever(rng, possible)
    now = _FIRST_S
    while True:
        lasts_s = round(rng.uniform(*_LASTS_S), 2)
        faults = [_fault(rng, next(bag), _member(rng, members))]
        if members > 1 and rng.random() < _TWO_FAULTS_CHANCE and _allows_second_fault(faults[0]):
            second = next(bag)
            other = 1 + faults[0].member % members
            if _allows_second_fault(ScheduledFault(kind=second, member=other)):
                faults.append(_fault(rng, second, other))
            else:
                bag = chain([second], bag)
        if now + lasts_s >= duration_s:
            return
        yield Step(starts_s=round(now, 2), lasts_s=lasts_s, faults=tuple(faults))
        now += lasts_s + rng.uniform(*_CALM_S)


def _allows_second_fault(fault: ScheduledFault) -> bool:
    """Whether a second fault can be added that is certain to hit a different member."""
    return fault.kind is not FaultKind.KILL_ALL and fault.member != LEADER


def _shuffled_forever(rng: random.Random, kinds: list[FaultKind]) -> Iterator[FaultKind]:
    while True:
        yield from rng.sample(kinds, len(kinds))


def _member(rng: random.Random, members: int) -> int:
    if members == 1 or rng.random() < _LEADER_CHANCE:
        return LEADER
    return rng.randint(1, members)


def _fault(rng: random.Random, kind: FaultKind, member: int) -> ScheduledFault:
    match kind:
        case FaultKind.SKEW:
            return ScheduledFault(kind=kind, member=member, amount=rng.choice(_SKEWS_S))
        case FaultKind.SLOW_DISK:
            return ScheduledFault(kind=kind, member=member, amount=rng.choice(_SYNC_DELAYS_S))
        case FaultKind.KILL_ALL:
            return ScheduledFault(kind=kind, member=LEADER)
        case _:
            return ScheduledFault(kind=kind, member=member)
