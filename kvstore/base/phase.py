"""The phases of a member's process, and the reports from which its supervisor learns them.

A supervisor passes an open file or pipe, and names its descriptor in `KVSTORE_PHASE_FD`. The member
appends one line of JSON for each change. `kvstore.server.lifecycle.machine` has the transitions.
"""

import json
from enum import StrEnum
from pathlib import Path
from typing import Final, NamedTuple

DESCRIPTOR_VARIABLE: Final = "KVSTORE_PHASE_FD"


class Phase(StrEnum):
    """What a member's process is doing."""

    INSPECTING = "inspecting"
    """It looks at its files."""
    SURVEYING = "surveying"
    """It asks the nodes in --peers for their cluster, or founds one with them."""
    REPAIRING = "repairing"
    """It fetches a keyspace, or asks the leader for a new ID."""
    DISK_FULL = "disk_full"
    """It waits for the space that a start needs."""
    OPENING = "opening"
    """It verifies and opens its data, or creates it."""
    SUSPECT = "suspect"
    """Its directory may be a copy, so it waits until a peer dials it."""
    RECOVERING = "recovering"
    """It started without data, and serves no client until it has caught up."""
    CATCHING_UP = "catching_up"
    """It has not reached a leader since its start, and serves only local reads."""
    SERVING = "serving"
    DEGRADED = "degraded"
    """It has served, but now sends its clients to other members."""
    STOPPING = "stopping"
    """It hands over, and finishes the calls that it has accepted."""
    STOPPED = "stopped"

    @property
    def has_served(self) -> bool:
        """Whether a member runs that has been ready since it was opened."""
        return self in {Phase.SERVING, Phase.DEGRADED}


class PhaseReport(NamedTuple):
    """A phase, and what a person needs to know about it."""

    phase: Phase = Phase.INSPECTING
    waiting: str = ""
    """For whom the member waits, and why."""
    doubt: str = ""
    """What to do about a member that is a suspect."""
    cause: str = ""
    """The class of the error that has led to this phase."""
    error: str = ""
    leave_refusal: str = ""
    """Why the last request to leave the cluster has failed."""

    @classmethod
    def after(cls, failure: Exception | None, phase: Phase) -> "PhaseReport":
        """Return the report of a phase to which `failure` has led."""
        if failure is None:
            return cls(phase)
        return cls(phase, cause=type(failure).__name__, error=str(failure))

    def encode(self) -> bytes:
        """Return the report as one line."""
        return json.dumps(self._asdict()).encode() + b"\n"

    @classmethod
    def decode(cls, line: bytes) -> "PhaseReport | None":
        """Return the report in a line; None if it is cut short, or of a later release's phase."""
        try:
            fields = json.loads(line)
            return cls(Phase(fields["phase"]), *(fields.get(name, "") for name in cls._fields[1:]))
        except ValueError:
            return None


def reported_phases(path: Path) -> list[Phase]:
    """Return the phases in a file of reports. etcd and releases before 0.4.0 report none."""
    lines = path.read_bytes().splitlines() if path.exists() else []
    return [report.phase for report in map(PhaseReport.decode, lines) if report]
