"""Draws from a seed which faults happen, when, and to which member. Pure."""

import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import StrEnum
from itertools import chain

LEADER = 0
"""Stands for a member's number: the member that leads when the fault begins."""


class FaultKind(StrEnum):
    """The kinds of faults."""

    KILL = "kill"
    """SIGKILL; it is started again at the end of the step."""
    KILL_ALL = "kill-all"
    """SIGKILL of every member at once."""
    PAUSE = "pause"
    """SIGSTOP."""
    ISOLATE = "isolate"
    """Cut off from all others."""
    DEAF = "deaf"
    """It can send to the others, but receives nothing."""
    MUTE = "mute"
    """It receives, but nothing that it sends arrives."""
    BRIDGE = "bridge"
    """Only this member is connected to all others."""
    SLOW_DISK = "slow-disk"
    FULL_DISK = "full-disk"
    SKEW = "skew"
    """Its wall clock jumps."""


_WANTS_SEVERAL = frozenset({FaultKind.ISOLATE, FaultKind.DEAF, FaultKind.MUTE, FaultKind.BRIDGE})
_SKEWS_S = (-3600.0, -30.0, -2.0, 2.0, 30.0, 86_400.0)
_SYNC_DELAYS_S = (0.05, 0.3, 1.0)
_FIRST_S = 3.0
_CALM_S = (1.0, 4.0)
_LASTS_S = (0.5, 6.0)
_LEADER_CHANCE = 0.5
_TWO_AT_ONCE_CHANCE = 0.25


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """One fault of a step."""

    kind: FaultKind
    member: int
    """The member's number, from 1, or `LEADER`."""
    amount: float = 0.0
    """By how many seconds a clock jumps, or a sync takes longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Faults that begin together and are healed together."""

    starts_s: float
    """Since the start of the run."""
    lasts_s: float
    faults: tuple[Fault, ...]


def schedule(
    seed: int, *, duration_s: float, members: int, kinds: Collection[FaultKind]
) -> Iterator[Step]:
    """Yield the steps of a run, the last one over before `duration_s`.

    Every kind comes once before any comes again. No member has two faults at once.
    """
    possible = [kind for kind in FaultKind if kind in kinds]
    if members == 1:
        possible = [kind for kind in possible if kind not in _WANTS_SEVERAL]
    if not possible:
        return
    rng = random.Random(f"faults {seed}")
    bag: Iterator[FaultKind] = _shuffled_for_ever(rng, possible)
    now = _FIRST_S
    while True:
        lasts_s = round(rng.uniform(*_LASTS_S), 2)
        faults = [_fault(rng, next(bag), _member(rng, members))]
        if members > 1 and rng.random() < _TWO_AT_ONCE_CHANCE and _leaves_room(faults[0]):
            second = next(bag)
            other = 1 + faults[0].member % members
            if _leaves_room(Fault(kind=second, member=other)):
                faults.append(_fault(rng, second, other))
            else:
                bag = chain([second], bag)
        if now + lasts_s >= duration_s:
            return
        yield Step(starts_s=round(now, 2), lasts_s=lasts_s, faults=tuple(faults))
        now += lasts_s + rng.uniform(*_CALM_S)


def _leaves_room(fault: Fault) -> bool:
    """Whether a second fault fits beside this one, and certainly hits another member."""
    return fault.kind is not FaultKind.KILL_ALL and fault.member != LEADER


def _shuffled_for_ever(rng: random.Random, kinds: list[FaultKind]) -> Iterator[FaultKind]:
    while True:
        yield from rng.sample(kinds, len(kinds))


def _member(rng: random.Random, members: int) -> int:
    if members == 1 or rng.random() < _LEADER_CHANCE:
        return LEADER
    return rng.randint(1, members)


def _fault(rng: random.Random, kind: FaultKind, member: int) -> Fault:
    match kind:
        case FaultKind.SKEW:
            return Fault(kind=kind, member=member, amount=rng.choice(_SKEWS_S))
        case FaultKind.SLOW_DISK:
            return Fault(kind=kind, member=member, amount=rng.choice(_SYNC_DELAYS_S))
        case FaultKind.KILL_ALL:
            return Fault(kind=kind, member=LEADER)
        case _:
            return Fault(kind=kind, member=member)
