"""The kinds of faults, and the plan of one run: a seed, and which fault happens when.

A fault is triggered by a request, not by the time: "when worker 2 sends its 5th request". So faults
land where the code under test is active, whether it runs for milliseconds or for an hour.
"""

import re
from collections.abc import Hashable
from dataclasses import dataclass, field
from enum import Flag, auto
from typing import Self


class Fault(Flag):
    """A kind of fault, or a set of them: `Fault.ALL & ~Fault.KILL_WORKER`."""

    LOSE_RESPONSE = auto()
    """The request takes effect, but the worker gets a timeout."""
    LOSE_REQUEST = auto()
    """The request has no effect, and the worker gets a timeout."""
    DELAY_REQUEST = auto()
    """The worker gets a timeout, and the request takes effect later."""
    PAUSE_WORKER = auto()
    """None of the worker's tasks runs, as during a VM migration. Its leases are not renewed."""
    DISCONNECT_WORKER = auto()
    """The worker's traffic is dropped. At the end its connections are reset."""
    KILL_WORKER = auto()
    """The worker dies. One that was given as a function is restarted."""
    REVOKE_LEASE = auto()
    """An operator revokes the leases that the worker has granted.

    It is in no group, because the store itself never ends a lease early.
    """
    COMPACT = auto()
    """All history is compacted, repeatedly."""
    KILL_MEMBER = auto()
    """A member is killed, and restarted."""
    PARTITION = auto()
    """A member is cut off from its peers. Clients still reach it."""
    PAUSE_MEMBER = auto()
    """A member's process is suspended."""
    SLOW_DISK = auto()
    """A member's syncs block."""
    POWER_CUT = auto()
    """All members lose power and their unsynced writes, and restart."""
    STALL_WATCH = auto()
    """The events of a worker's Kubernetes watch are held back, so its cache is stale."""
    EXPIRE_WATCH = auto()
    """Such a watch stalls, and then ends with 410 Gone instead of its events."""
    KILL_API_SERVER = auto()
    """The Kubernetes API server is killed, and restarted."""
    CLOCK_AHEAD = auto()
    """The worker's wall clock jumps ahead by the fault's duration, and stays so until healed."""
    CLOCK_BEHIND = auto()
    """The same, but backwards."""

    EXPIRE_LEASE = REVOKE_LEASE
    """An older name."""

    NONE = 0
    REQUESTS = LOSE_RESPONSE | LOSE_REQUEST | DELAY_REQUEST
    WORKERS = PAUSE_WORKER | DISCONNECT_WORKER | KILL_WORKER
    CLOCKS = CLOCK_AHEAD | CLOCK_BEHIND
    MEMBERS = KILL_MEMBER | PARTITION | PAUSE_MEMBER | SLOW_DISK
    CLUSTER = MEMBERS | POWER_CUT | COMPACT
    WATCHES = STALL_WATCH | EXPIRE_WATCH
    KUBERNETES = WATCHES | KILL_API_SERVER
    ALL = REQUESTS | WORKERS | CLOCKS | CLUSTER | KUBERNETES
    """The default: all that can happen although the store keeps its guarantees."""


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
        if match is None or kind is None or len(kind) != 1:
            names = ", ".join(str(each.name).lower() for each in Fault)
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
