"""Derives the state of a member from the phases that it reports, without I/O."""

import json
import re
from collections import deque
from typing import NamedTuple

from kvstore.base.phase import Phase, PhaseReport

Record = dict[str, object]
"""A line of the log: `level`, `msg`, and any other fields."""

_REMOVALS = ("MemberRemoved", "MemberLeft", "MemberSuperseded")
_DIRECTORY_CAUSES = (
    "WrongDataDirectory",
    "ForeignDataDirectory",
    "HistoryAbandoned",
    "DuplicateMember",
    "KeyspaceInUse",
)
_PHASES_WITH_PEERS = (Phase.SUSPECT, Phase.RECOVERING, Phase.CATCHING_UP)
_EXIT_EXCEPTION = 1
_EXIT_USAGE = 2
_OTHER_LINES_KEPT = 10


class Failure(NamedTuple):
    """Why the member does not run."""

    error: str
    """The name of a class in `errors`."""
    message: str


class Status:
    """The state of one process of the member."""

    def __init__(self) -> None:
        self.is_ready = False
        self.needs_peers = False
        """Whether it has done all that it can do by itself to become ready."""
        self.cannot_load = False
        """Whether its Python has failed before the first phase, as if a package were gone."""
        self.has_left = False
        """Whether it was removed from the cluster while it served."""
        self.leave_refusal = ""
        self.waiting = ""
        """What the member last said it is waiting for."""
        self.failure: Failure | None = None
        self._last: PhaseReport | None = None
        self._other_lines: deque[str] = deque(maxlen=_OTHER_LINES_KEPT)

    def read(self, line: str) -> Record:
        """Return a line of output as a record, for the log of the application."""
        try:
            record = json.loads(line)
        except ValueError:
            record = None
        if not isinstance(record, dict):  # a usage error, or the interpreter's own output
            self._other_lines.append(line)
            return {"level": "error", "msg": line}
        return record

    def update(self, report: PhaseReport) -> None:
        """Take note of the member's phase."""
        self._last, self.leave_refusal = report, report.leave_refusal
        self.waiting, self.failure = report.waiting, None
        self.needs_peers = report.phase in _PHASES_WITH_PEERS
        if report.doubt:
            self.waiting = f"{self.waiting or 'its peers'}. Also, {_with_arguments(report.doubt)}"
        if report.phase is Phase.DISK_FULL:
            self.failure = Failure("DiskFull", f"the disk is full: {report.error}")
        if report.phase not in {Phase.STOPPING, Phase.STOPPED}:
            self.is_ready = report.phase.has_served
        elif self.is_ready and report.cause in _REMOVALS:
            self.is_ready, self.has_left = False, True

    def exited(self, code: int) -> None:
        """Take note of the process's end. After a successful start, that is no failure to start."""
        was_ready, self.is_ready = self.is_ready, False
        self.cannot_load = self._last is None and code == _EXIT_EXCEPTION
        if was_ready or self.has_left:
            return
        if self._last is not None and self._last.phase is Phase.STOPPED and self._last.cause:
            self.failure = _failure(self._last)
        elif code == _EXIT_USAGE:
            self.failure = Failure("InvalidOptions", "; ".join(self._other_lines))
        else:
            lines = (f"the member {ending(code)} before it was ready", *self._other_lines)
            self.failure = Failure("StartFailed", "\n".join(lines))


def ending(code: int) -> str:
    """Describe the return code of a process."""
    return f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"


def _with_arguments(advice: str) -> str:
    """Reword the advice for a moved or duplicate member, which names flags, not arguments."""
    advice = advice.replace("its --name and peer URLs", "its name and address")
    advice = advice.replace("Check --name and the peer URLs", "Give each node its own address")
    advice = re.sub(
        r"Restore with --initial-advertise-peer-urls=.*",
        "To go on at this address, call kvstore.embed.make_cluster_of_one on one node only, with "
        "that node's address and its secret or tls, and without only_if_lone",
        advice,
    )
    return re.sub(r"start it with --name (.+)", r'open the node with name="\1"', advice)


def _failure(report: PhaseReport) -> Failure:
    cause, text = report.cause, _with_arguments(report.error)
    if cause in _REMOVALS:
        removed = "the member has been permanently removed from the cluster"
        return Failure("WrongDirectory", f"{removed} ({text}). Move the directory away")
    if "address already in use" in text:
        return Failure("AddressInUse", f"{text}. Stop what listens there, or use another port")
    if cause == "ConfigurationRefused":
        return Failure("InvalidOptions", text)
    if cause == "PeersDisagree":
        return Failure("UntrustedPeers" if "certificate" in text else "PeersDiffer", text)
    return Failure("WrongDirectory" if cause in _DIRECTORY_CAUSES else "StartFailed", text)
