"""Checks revisions against real time: no response may be older than one that preceded it."""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple

from kvstore.check.history import FOREVER, History, Operation, Outcome
from kvstore.check.json_value import integer
from kvstore.check.store_evidence import (
    REPLAYED,
    Sighting,
    is_serializable,
    past_revision,
    revision_of,
    sightings,
)


class Violation(Exception):
    """A guarantee is violated; carries the content of the finding."""

    def __init__(self, summary: str, operations: Sequence[int | None], *steps: str) -> None:
        super().__init__(summary)
        self.summary = summary
        shown = (index for index in operations if index is not None)
        self.operations = tuple(dict.fromkeys(shown))
        self.steps = steps


class Floor(NamedTuple):
    """The highest revision that any client had observed at a given time."""

    revision: int
    sighting: Sighting | None


class ObservedRevisions:
    """An index of when each revision was first observed by a client."""

    def __init__(self, history: History) -> None:
        self._sightings = sightings(history)
        self._floors = self._before_invocations(history)
        self._by_revision = sorted(self._sightings, key=lambda s: (s.revision, s.time))
        self._revisions = [sighting.revision for sighting in self._by_revision]
        self._first_times = [sighting.time for sighting in self._by_revision]
        for place in range(len(self._first_times) - 2, -1, -1):
            self._first_times[place] = min(self._first_times[place : place + 2])

    @property
    def last_revision(self) -> int:
        """The highest revision that any client observed; 0 if none."""
        return self._revisions[-1] if self._revisions else 0

    def floor(self, operation: Operation) -> Floor:
        """Return the highest revision observed by any client before the operation was invoked."""
        return self._floors[operation.index]

    def first_seen(self, revision: int) -> float:
        """Return when a client first observed this revision or a higher one."""
        place = bisect_left(self._revisions, revision)
        return self._first_times[place] if place < len(self._first_times) else FOREVER

    def first_sighting(self, revision: int) -> Sighting | None:
        """Return the first observation of this revision, or of the next higher one."""
        place = bisect_left(self._revisions, revision)
        return self._by_revision[place] if place < len(self._by_revision) else None

    def _before_invocations(self, history: History) -> dict[int, Floor]:
        floors: dict[int, Floor] = {}
        highest, place = Floor(0, None), 0
        for operation in sorted(history.operations, key=lambda o: o.invoked):
            while place < len(self._sightings) and self._sightings[place].time < operation.invoked:
                sighting = self._sightings[place]
                if sighting.revision > highest.revision:
                    highest = Floor(sighting.revision, sighting)
                place += 1
            floors[operation.index] = highest
        return floors


def check_floors(history: History, observed: ObservedRevisions) -> None:
    """Check that no response is older than a revision observed before its request.

    Raises:
        Violation: a response is stale.
    """
    for operation in history.operations:
        revision = revision_of(operation)
        # A lock reports its key's revision, not the store's, and may do so much later.
        if revision is None or operation.kind not in REPLAYED or is_serializable(operation):
            continue
        floor = observed.floor(operation)
        if revision < floor.revision:
            raise stale(operation, floor, f"returned revision {revision}")


def stale(operation: Operation, floor: Floor, what: str) -> Violation:
    """Return the violation for an operation that did `what` after `floor` was observed."""
    known = floor.sighting
    assert known is not None, "revision 0 is below every response"
    return Violation(
        f"#{operation.index} ({operation.kind}) {what}, but {known.by} observed revision "
        f"{floor.revision} before it was invoked",
        [known.operation, operation.index],
        f"{known.by} observed revision {floor.revision} at {known.time:.6f} s",
        f"#{operation.index} was invoked at {operation.invoked:.6f} s, which is later",
    )


def check_compactions(history: History) -> None:
    """Check that no linearizable read or compaction succeeds on an already compacted revision.

    Raises:
        Violation: one did.
    """
    done = [o for o in history.operations if o.outcome is Outcome.OK]
    compactions = sorted((o for o in done if o.kind == "compact"), key=lambda o: o.returned)
    returns = [compaction.returned for compaction in compactions]
    revisions = ((integer(o.arguments, "revision"), o.index) for o in compactions)
    highest = list(accumulate(revisions, max))
    for operation in done if compactions else ():
        if not (place := bisect_left(returns, operation.invoked)):
            continue
        compacted, index = highest[place - 1]
        if operation.kind == "compact":
            is_gone = integer(operation.arguments, "revision") <= compacted
        else:
            is_gone = 0 < past_revision(operation) < compacted and not is_serializable(operation)
        if is_gone:
            raise Violation(
                f"#{operation.index} ({operation.kind}) succeeded on revision "
                f"{operation.arguments['revision']} after #{index} compacted revision {compacted}",
                [index, operation.index],
            )


def check_members(history: History) -> None:
    """Check that the revisions of each member's serializable reads are monotonic.

    Raises:
        Violation: a member's revision decreased.
    """
    by_member: dict[str, list[Operation]] = {}
    for operation in history.operations:
        if operation.endpoint and is_serializable(operation) and revision_of(operation):
            by_member.setdefault(operation.endpoint, []).append(operation)
    for member, reads in by_member.items():
        returned = sorted(reads, key=lambda o: o.returned)
        highest, before, place = 0, -1, 0
        for read in sorted(reads, key=lambda o: o.invoked):
            while place < len(returned) and returned[place].returned < read.invoked:
                revision = revision_of(returned[place]) or 0
                if revision > highest:
                    highest, before = revision, returned[place].index
                place += 1
            if (revision_of(read) or 0) < highest:
                raise Violation(
                    f"member {member} went back from revision {highest} to {revision_of(read)} "
                    f"between two serializable reads",
                    [before, read.index],
                )
