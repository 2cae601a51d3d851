"""The plan of one run: a seed, and which fault happens when.

A fault is triggered by a request, not by the time: "when worker 2 sends its 5th request". So faults
land where the code under test is active, whether it runs for milliseconds or for an hour. It can
end at a request too.
"""

import re
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Self

from kvstore.testing.faults import Fault

__all__ = ["OF_A_WORKER", "SIMULATED", "Cue", "Fault", "Plan", "PlannedFault"]

SIMULATED = ~(
    Fault.DEAF_MEMBER | Fault.MUTE_MEMBER | Fault.BRIDGE | Fault.FULL_DISK | Fault.SKEW_MEMBER
)
"""The faults that a plan can have. The others test the store rather than its users."""
OF_A_WORKER = Fault.WORKERS | Fault.CLOCKS | Fault.REVOKE_LEASE | Fault.DROP_CONNECTIONS
"""The faults that hit one worker, apart from those of its requests and watches."""

_WITHOUT_END = OF_A_WORKER & ~Fault.WORKERS
_NUMBER = r"\d+(?:\.\d+)?(?:e-?\d+)?"
_CUE = rf"(\d+)\.(r)?(\d+)(?:\+({_NUMBER}))?"
_FAULT = re.compile(
    rf"(?P<kind>[a-z_]+)(?:(?P<leader>:leader)|:w(?P<victim>[1-9]\d*))?@(?P<start>{_CUE})"
    rf"(?:\.\.(?P<until>{_CUE})(?=/))?(?:/(?P<duration>{_NUMBER}))?"
)


@dataclass(frozen=True, slots=True)
class Cue:
    """The instant `delay_s` after a worker's request or lease renewal arrives."""

    worker: int
    request: int
    delay_s: float = 0.0
    at_renewal: bool = False

    def __str__(self) -> str:
        """Return `worker.[r]request[+delay]`."""
        delay = f"+{self.delay_s:g}" if self.delay_s else ""
        return f"{self.worker}.{'r' if self.at_renewal else ''}{self.request}{delay}"


def _cue(text: str) -> Cue:
    [(worker, renewal, request, delay)] = re.findall(_CUE, text)
    return Cue(int(worker), int(request), float(delay or 0), bool(renewal))


@dataclass(frozen=True, slots=True)
class PlannedFault:
    """A fault that begins `delay_s` after a worker's request arrives. Both count from 1.

    Request 0 stands for the worker's start.
    """

    kind: Fault
    worker: int
    request: int
    delay_s: float = 0.0
    duration_s: float = 0.0
    hits_leader: bool = False
    """Whether a member fault hits the leader, instead of the member that got the request."""
    at_renewal: bool = False
    """Whether `request` counts the worker's lease renewals, which have numbers of their own."""
    until: Cue | None = None
    """Ends it before `duration_s` has passed, if that request arrives during the fault."""
    victim: int | None = None
    """The worker that it hits, instead of the request's sender."""

    @property
    def target(self) -> int:
        """The worker that it hits, if it is a fault of a worker."""
        return self.victim or self.worker

    def __str__(self) -> str:
        """Return `kind[:leader|:wN]@cue[..cue][/duration]`."""
        return (
            f"{str(self.kind.name).lower()}{':leader' if self.hits_leader else ''}"
            f"{f':w{self.victim}' if self.victim else ''}"
            f"@{Cue(self.worker, self.request, self.delay_s, self.at_renewal)}"
            f"{f'..{self.until}' if self.until else ''}"
            f"{f'/{self.duration_s:g}' if self.duration_s or self.until else ''}"
        )

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read the result of `str`.

        Raises:
            ValueError: `text` is malformed.
        """
        match = _FAULT.fullmatch(text)
        kind = Fault.__members__.get(match["kind"].upper()) if match else None
        if match is None or kind is None or len(kind) != 1 or kind not in SIMULATED:
            names = ", ".join(str(each.name).lower() for each in SIMULATED)
            raise ValueError(
                f"not a fault: {text!r}. Write kind[:leader]@worker.request[+delay][/duration],"
                " such as pause_worker@1.3/15, or pause_worker@1.3..2.5/15 to end it early at a"
                f" request. The kinds are {names}"
            )
        if match["victim"] and kind not in OF_A_WORKER:
            raise ValueError(f"in {text!r}, remove :w{match['victim']}: it is no fault of a worker")
        if match["until"] and kind in _WITHOUT_END:
            raise ValueError(f"in {text!r}, remove ..{match['until']}: this fault has no end")
        start = _cue(match["start"])
        return cls(
            kind,
            start.worker,
            start.request,
            start.delay_s,
            float(match["duration"] or 0),
            hits_leader=bool(match["leader"]),
            at_renewal=start.at_renewal,
            until=_cue(match["until"]) if match["until"] else None,
            victim=int(match["victim"]) if match["victim"] else None,
        )


@dataclass(frozen=True, slots=True)
class Plan:
    """Everything that determines a run. The seed decides the latencies, and so the schedule."""

    seed: int
    faults: tuple[PlannedFault, ...] = ()
    aimed: tuple[tuple[Hashable, PlannedFault], ...] = field(default=(), repr=False)
    """Faults whose `request` counts only the requests from one call site.

    Earlier faults do not shift those. They have no text: `Run.plan` has them as ordinary faults.
    """

    def __str__(self) -> str:
        """Return the seed and the faults, separated by spaces."""
        return " ".join(map(str, (self.seed, *self.faults)))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read the result of `str`.

        Raises:
            ValueError: `text` is malformed.
        """
        seed, *faults = text.split() or [""]
        if not seed.isdecimal():
            raise ValueError(
                f"not a plan: {text!r}. Write a seed and its faults, such as '7 lose_response@1.3'"
            )
        return cls(int(seed), tuple(map(PlannedFault.parse, faults)))
