"""A concurrent program as data, its file format, and its shrinking. No I/O."""

import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import NamedTuple, Self

from kvstore.testing.chaos.schedule import FaultKind, ScheduledFault
from kvstore.testing.workload import Action, Kind

CLIENTS = 6
FAULT_KINDS = (
    *(FaultKind.KILL, FaultKind.PAUSE, FaultKind.ISOLATE, FaultKind.KILL_ALL),
    *(FaultKind.DEAF, FaultKind.MUTE, FaultKind.BRIDGE),
)
_FORMAT = "kvstore-program-1"


class Line(NamedTuple):
    """An action, and the number of the client that performs it."""

    client: int
    action: Action

    def __str__(self) -> str:
        return f"c{self.client} {self.action.kind} {self.action.key} {self.action.variant}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read the result of `str`."""
        client, kind, key, variant = text.split()
        number = int(client.removeprefix("c"))
        if not 0 <= number < CLIENTS:
            raise ValueError(f"there is no client {client}")
        return cls(number, Action(Kind(kind), int(key), int(variant)))


@dataclass(frozen=True, slots=True)
class Script:
    """A program. Each client performs its lines in order, and all clients run at once."""

    lines: tuple[Line, ...]
    fault: ScheduledFault | None = None
    seed: int = 0
    """Decides the latencies and the order of threads on simulated members."""

    def to_json(self) -> str:
        """Return the content of a program's file."""
        fault = self.fault and {"kind": self.fault.kind, "member": self.fault.member}
        fields = {"format": _FORMAT, "seed": self.seed, "fault": fault}
        return json.dumps({**fields, "actions": list(map(str, self.lines))}, indent=1) + "\n"

    @classmethod
    def from_json(cls, text: str | bytes) -> Self:
        """Read the result of `to_json`.

        Raises:
            ValueError: it is something else.
        """
        match json.loads(text):
            case {"format": name, "seed": int(seed), "fault": fault, "actions": [*lines]} if (
                name == _FORMAT
            ):
                return cls(tuple(Line.parse(str(line)) for line in lines), _fault(fault), seed)
            case _:
                raise ValueError(f"its format is not {_FORMAT}")


def _fault(fields: object) -> ScheduledFault | None:
    match fields:
        case None:
            return None
        case {"kind": str(kind), "member": int(member)} if kind in FAULT_KINDS and member >= 0:
            return ScheduledFault(kind=FaultKind(kind), member=member)
        case _:
            raise ValueError(f"{fields} is not a fault")


def shrunk(script: Script, fails: Callable[[Script], bool], has_time: Callable[[], bool]) -> Script:
    """Drop the fault, the short leases, and ever shorter runs of lines, while it `fails`.

    Hypothesis cannot do this: it gives up on a failure that does not repeat every time.
    """

    def adopt(candidate: Script) -> bool:
        nonlocal script
        is_better = candidate != script and has_time() and fails(candidate)
        script = candidate if is_better else script
        return is_better

    adopt(replace(script, fault=None))
    # Waiting for these leases is what makes a run slow.
    quick = tuple(line for line in script.lines if line.action.kind is not Kind.SHORT_LEASE)
    adopt(replace(script, lines=quick))
    length = len(script.lines)
    while length > 1:
        length, start = (length + 1) // 2, 0
        while start < len(script.lines):
            rest = script.lines[:start] + script.lines[start + length :]
            if not adopt(replace(script, lines=rest)):
                start += length
    return script
