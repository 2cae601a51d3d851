"""What clients have seen of each cluster, and the checks that it is one history."""

from dataclasses import dataclass
from math import inf

from kvstore.simulation.oracle import Oracle

State = dict[bytes, tuple[int, bytes]]
"""The revision and the value of each key. No key is ever deleted."""


class History:
    """The life of one cluster, from its founding or its restore to the next restore."""

    def __init__(self, oracle: Oracle) -> None:
        self._oracle = oracle
        self._states: dict[int, State] = {}
        self._writes: dict[int, tuple[bytes, bytes]] = {}
        self._compacted = 0
        """Only a restore with a bump compacts."""
        self._kept: State = {}
        """The state at that revision."""
        self.acknowledged = 0
        """The highest revision that a client has seen."""
        self.backed_up = 0
        """The highest revision that a leader has reported as restorable."""
        self.retired_at = -inf
        """Until when a majority of the members has this history; a clone's never does."""

    @property
    def revisions(self) -> list[int]:
        """The revisions whose state is known."""
        return sorted(self._states)

    def state_at(self, revision: int) -> State | None:
        return self._states.get(revision)

    @property
    def writes(self) -> list[tuple[int, bytes, bytes]]:
        """The revision, key and value of each known write."""
        return [(revision, *write) for revision, write in self._writes.items()]

    def is_readable(self, key: bytes, revision: int) -> bool:
        """Whether a write is not compacted, or was the key's last before the compaction."""
        return revision >= self._compacted or self._kept[key][0] == revision

    def observe(self, revision: int, state: State, source: object) -> None:
        """Check a state against all others that were seen at its revision or that share a write."""
        self.acknowledged = max(self.acknowledged, revision)
        if (known := self._states.setdefault(revision, state)) != state:
            self._fail(f"{source} has {state} at {revision}, and not {known}")
        for key, (written_at, value) in state.items():
            if (write := self._writes.setdefault(written_at, (key, value))) != (key, value):
                self._fail(f"{source} has {key, value} written at {written_at}, and not {write}")

    def restored(self, revision: int, bumped: int) -> "History":
        """Return the history that begins with the state at `revision`, under the name `bumped`."""
        child = History(self._oracle)
        child._writes = {at: write for at, write in self._writes.items() if at <= revision}
        child.observe(bumped, self._states[revision], "the restore")
        child._compacted = bumped if bumped > revision else self._compacted
        child._kept = self._states[revision] if bumped > revision else self._kept
        return child

    def copy(self) -> "History":
        """Return the history of a cloned disk."""
        clone = History(self._oracle)
        clone._states, clone._writes = dict(self._states), dict(self._writes)
        clone._compacted, clone._kept = self._compacted, self._kept
        return clone

    def up_to(self, revision: int) -> "History":
        """Return the history of a disk that has at least `revision`, and goes on by itself."""
        branch = self.copy()
        branch._states = {at: state for at, state in self._states.items() if at <= revision}
        branch._writes = {at: write for at, write in self._writes.items() if at <= revision}
        branch.acknowledged = revision
        return branch

    def verify(self) -> None:
        """Check that every state is the result of all writes up to its revision."""
        expected: State = {}
        for revision in sorted(self._states.keys() | self._writes.keys()):
            if revision in self._writes:
                key, value = self._writes[revision]
                expected[key] = (revision, value)
            if self._states.get(revision, expected) != expected:
                self._fail(f"{self._states[revision]} was seen at {revision}, and not {expected}")

    def _fail(self, detail: str) -> None:
        self._oracle.fail("a_revision_names_one_state", detail)


@dataclass(slots=True)
class Endpoint:
    """What clients know of one URL. Only an operator who restores a disk there replaces it."""

    history: History
    revision: int = 0
    """The highest revision that it has served."""
