"""Derives the state of a member from the lines of its JSON log, without I/O."""

import json
import re
from collections import deque
from typing import NamedTuple

Record = dict[str, object]
"""A line of the log: `level`, `msg`, and any other fields."""

_STARTING = "starting a member"
_READY = "ready to serve client requests"
_NOT_SERVING = ("joining the cluster", "the member's data is unusable: repairing it")
_WAITING = "waiting for peers"
_MAYBE_COPY = "the data directory may be a copy, so the member waits until a peer dials it"
_DISK_FULL = "disk full: the member starts once there is space"
_INVALID_FLAGS = "failed to verify flags"
_CANNOT_LEAVE = "the member cannot leave"
_REMOVED = "the member has been permanently removed from the cluster"
_DIRECTORY_CAUSES = (
    "WrongDataDirectory",
    "ForeignDataDirectory",
    "DuplicateMember",
    "KeyspaceInUse",
)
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
        self.has_left = False
        """Whether it was removed from the cluster while it served."""
        self.leave_refusal = ""
        self.waiting = ""
        """What the member last said it is waiting for."""
        self.failure: Failure | None = None
        self._doubt = ""
        """What to add to `waiting`, since the peers may not be the cause."""
        self._fatal: list[Failure] = []
        self._other_lines: deque[str] = deque(maxlen=_OTHER_LINES_KEPT)

    def read(self, line: str) -> Record:
        """Take note of a line of output, and return it as a record."""
        try:
            record = json.loads(line)
        except ValueError:
            record = None
        if not isinstance(record, dict):  # a usage error, or the interpreter's own output
            self._other_lines.append(line)
            return {"level": "error", "msg": line}
        self._note(record)
        return record

    def _note(self, record: Record) -> None:
        message = str(record.get("msg"))
        if message == _STARTING:  # also after a repair, in the same process
            self.is_ready, self.waiting, self.failure = False, "", None
            self._doubt = ""
        elif message == _READY:
            self.is_ready, self.waiting = True, ""
        elif message in _NOT_SERVING:
            self.is_ready = False
        elif message in (_WAITING, _MAYBE_COPY):
            self._note_wait(record)
        elif message == _DISK_FULL:
            self.is_ready = False
            self.failure = Failure("DiskFull", f"the disk is full: {record.get('why')}")
        elif message == _CANNOT_LEAVE:
            self.leave_refusal = str(record.get("why"))
        elif message.startswith(_REMOVED) and self.is_ready:
            self.is_ready, self.has_left = False, True
        elif message.startswith(_REMOVED):
            self._fatal.append(Failure("WrongDirectory", f"{message}. Move the directory away"))
        elif record.get("level") == "fatal":
            self._fatal.append(_failure(record))

    def _note_wait(self, record: Record) -> None:
        if record["msg"] == _WAITING:
            self.waiting = _awaited(record) + self._doubt
        elif not self._doubt:
            self._doubt = f". Also, {_MAYBE_COPY}. {_with_arguments(str(record.get('fix')))}"
            self.waiting = (self.waiting or "its peers") + self._doubt

    def exited(self, code: int) -> None:
        """Take note of the process's end. After a successful start, that is no failure to start."""
        was_ready, self.is_ready = self.is_ready, False
        if was_ready or self.has_left:
            return
        if self._fatal:
            messages = dict.fromkeys(failure.message for failure in self._fatal)
            self.failure = Failure(self._fatal[-1].error, "; ".join(messages))
        elif code == _EXIT_USAGE:
            self.failure = Failure("InvalidOptions", "; ".join(self._other_lines))
        else:
            lines = (f"the member {ending(code)} before it was ready", *self._other_lines)
            self.failure = Failure("StartFailed", "\n".join(lines))


def ending(code: int) -> str:
    """Describe the return code of a process."""
    return f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"


def _awaited(record: Record) -> str:
    def listed(name: str, separator: str) -> str:
        values = record.get(name)
        return separator.join(map(str, values)) if isinstance(values, list) else ""

    reasons = filter(None, (str(record.get("why", "")), listed("unreachable", "; ")))
    return f"{listed('peers', ', ') or 'its peers'} ({'; '.join(reasons)})"


def _with_arguments(advice: str) -> str:
    """Reword the advice for a moved or duplicate member, which names flags, not arguments."""
    advice = advice.replace("its --name and peer URLs", "its name and address")
    advice = advice.replace("Check --name and the peer URLs", "Give each node its own address")
    return re.sub(r"start it with --name (.+)", r'open the node with name="\1"', advice)


def _failure(record: Record) -> Failure:
    text = _with_arguments(str(record.get("error") or record.get("msg")))
    if "address already in use" in text:
        return Failure("AddressInUse", f"{text}. Stop what listens there, or use another port")
    if record.get("msg") == _INVALID_FLAGS:
        return Failure("InvalidOptions", text)
    cause = str(record.get("cause"))
    if cause == "PeersDisagree":
        return Failure("UntrustedPeers" if "certificate" in text else "PeersDiffer", text)
    return Failure("WrongDirectory" if cause in _DIRECTORY_CAUSES else "StartFailed", text)
