"""Indexes the history of a run: the workers' operations, and every change in the store."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from kvstore.check import Event, History, Operation

State = Mapping[str, Event]
"""The latest put of each existing key."""


@dataclass(frozen=True, slots=True)
class Violation:
    """A broken guarantee, with the operations that show it."""

    text: str
    operations: Sequence[Operation] = ()


class Timeline:
    """The successive states of the keys under one prefix."""

    def __init__(self, events: Sequence[Event]) -> None:
        self._revisions = [0]
        self.states: list[State] = [{}]
        for revision, changes in groupby(events, lambda event: event.revision):
            changed = {**self.states[-1], **{event.key: event for event in changes}}
            self._revisions.append(revision)
            self.states.append({key: put for key, put in changed.items() if not put.is_delete})

    def at(self, revision: int) -> State:
        """Return the state at a revision."""
        return self.states[bisect_right(self._revisions, revision) - 1]

    def between(self, first: int, last: int) -> Sequence[State]:
        """Return the states from one revision to another, inclusive."""
        start, end = (bisect_right(self._revisions, revision) for revision in (first, last))
        return self.states[start - 1 : end]


class Evidence:
    """A history whose watches, taken together, cover the whole keyspace."""

    def __init__(self, history: History) -> None:
        unique = {(e.revision, e.key): e for watch in history.watches for e in watch.events}
        self._events = [unique[place] for place in sorted(unique)]
        self.revision = self._events[-1].revision if self._events else history.start_revision
        """The last revision that a watch has seen."""
        seen = {event.revision for event in self._events}
        self.gaps = sorted(set(range(history.start_revision + 1, self.revision)) - seen)
        """The revisions before that which no watch has seen."""
        self._operations: defaultdict[str, list[Operation]] = defaultdict(list)
        for operation in history.operations:
            self._operations[operation.kind].append(operation)

    def operations(self, *kinds: str) -> list[Operation]:
        """Return the operations of these kinds."""
        return [operation for kind in kinds for operation in self._operations[kind]]

    def puts(self, key: str) -> Iterator[Event]:
        """Yield the puts of a key, in order."""
        return (event for event in self._events if event.key == key and not event.is_delete)

    def events(self, prefix: str) -> list[Event]:
        """Return the changes of the keys with a prefix, in order."""
        return [event for event in self._events if event.key.startswith(prefix)]

    def timeline(self, prefix: str) -> Timeline:
        """Return the states of the keys with a prefix."""
        return Timeline(self.events(prefix))
