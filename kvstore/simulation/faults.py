"""The plan of one run: a seed, and which fault happens when.

A fault is triggered by a request, not by the time: "when worker 2 sends its 5th request". So faults
land where the code under test is active, whether it runs for milliseconds or for an hour.
"""

import re
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Self

from kvstore.testing.faults import Fault

__all__ = ["OF_A_WORKER", "SIMULATED", "Fault", "Plan", "PlannedFault"]

SIMULATED = ~(
    Fault.DEAF_MEMBER | Fault.MUTE_MEMBER | Fault.BRIDGE | Fault.FULL_DISK | Fault.SKEW_MEMBER
)
"""The faults that a plan can have. The others test the store rather than its users."""
OF_A_WORKER = Fault.WORKERS | Fault.CLOCKS | Fault.REVOKE_LEASE
"""The faults that hit one worker, apart from those of its requests and watches."""


_NUMBER = r"\d+(?:\.\d+)?(?:e-?\d+)?"
_FAULT = re.compile(
    rf"(?P<kind>[a-z_]+)(?P<leader>:leader)?@(?P<worker>\d+)\.(?P<renewal>r)?(?P<request>\d+)"
    rf"(?:\+(?P<delay>{_NUMBER}))?(?:/(?P<duration>{_NUMBER}))?"
)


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

    def __str__(self) -> str:
        """Return `kind[:leader]@worker.[r]request[+delay][/duration]`."""
        return (
            f"{str(self.kind.name).lower()}{':leader' if self.hits_leader else ''}"
            f"@{self.worker}.{'r' if self.at_renewal else ''}{self.request}"
            f"{f'+{self.delay_s:g}' if self.delay_s else ''}"
            f"{f'/{self.duration_s:g}' if self.duration_s else ''}"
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
                f" such as pause_worker@1.3/15. The kinds are {names}"
            )
        return cls(
            kind,
            int(match["worker"]),
            int(match["request"]),
            float(match["delay"] or 0),
            float(match["duration"] or 0),
            hits_leader=bool(match["leader"]),
            at_renewal=bool(match["renewal"]),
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
