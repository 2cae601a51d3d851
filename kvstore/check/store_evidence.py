"""Collects the revisions that clients observed in a history, with their contents."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kvstore.base.key_range import KeyRange
from kvstore.check.history import Event, History, Operation, Outcome, ResponseKind, Watch
from kvstore.check.json_value import Fields, Json, flag, integer, items
from kvstore.check.keyspace import Effect, key_range, start_leases

REPLAYED = frozenset({"put", "get", "delete", "txn", "compact", "grant", "revoke"})
"""The kinds of operations that `keyspace` can execute."""
WRITES = frozenset({"put", "delete", "txn", "revoke"})
LEASE_KINDS = frozenset({"grant", "revoke", "keep_alive", "time_to_live"})
_REPORT_REVISIONS = REPLAYED | LEASE_KINDS | {"lock"}


class Seen(NamedTuple):
    """One observation of what a revision did to a key."""

    value: str | None
    """None if the key was deleted."""
    by: str
    """Describes the observer."""
    operation: int | None
    """The index of the observing operation; None for a watch."""


@dataclass(frozen=True, slots=True)
class Expiry:
    """A lease expiry, which is possible at any time after the grant was invoked."""

    lease: int
    invoked: float


class Sighting(NamedTuple):
    """A client's observation of a revision."""

    time: float
    revision: int
    operation: int | None
    by: str


def is_serializable(operation: Operation) -> bool:
    """Whether the operation is a serializable read, which may be stale.

    As in etcd, that includes a txn of only such reads, and a txn with only compares.
    """
    if operation.kind != "txn":
        return operation.kind == "get" and flag(operation.arguments, "serializable")
    return all(
        isinstance(request, Mapping)
        and request.get("kind") == "get"
        and flag(request, "serializable")
        for branch in ("success", "failure")
        for request in items(operation.arguments, branch)
    )


def past_revision(operation: Operation) -> int:
    """Return the revision that a get asks for; 0 for the current one, and for other operations."""
    return max(integer(operation.arguments, "revision", 0), 0) if operation.kind == "get" else 0


def is_replayed(operation: Operation) -> bool:
    """Whether the operation may have changed the keyspace, or reports its current state."""
    return (
        operation.kind in REPLAYED
        and operation.outcome is not Outcome.REFUSED
        and not is_serializable(operation)
    )


def revision_of(operation: Operation) -> int | None:
    """Return the header's revision; None if it was not recorded."""
    revision = operation.fields.get("revision") if operation.outcome is Outcome.OK else None
    return revision if isinstance(revision, int) and not isinstance(revision, bool) else None


def sightings(history: History) -> list[Sighting]:
    """Return every observation of a revision, in time order."""
    seen = [
        Sighting(operation.returned, revision, operation.index, f"operation #{operation.index}")
        for operation in history.operations
        if operation.kind in _REPORT_REVISIONS and (revision := revision_of(operation)) is not None
    ]
    for watch in history.watches:
        for response in watch.responses:
            # A cancellation due to compaction carries no store revision.
            if response.revision > 0:
                by = f"watch {watch.name}"
                seen.append(Sighting(response.time, response.revision, None, by))
    return sorted(seen, key=lambda sighting: sighting.time)


def expiries(history: History) -> list[Expiry]:
    """Return the lease expiries that may have happened."""
    return [Expiry(lease, history.start) for lease in sorted(start_leases(history))] + [
        Expiry(integer(operation.arguments, "id"), operation.invoked)
        for operation in history.operations
        if operation.kind == "grant" and operation.outcome is not Outcome.REFUSED
    ]


def contents(history: History) -> dict[int, dict[str, list[Seen]]]:
    """Return what watches and reads observed of each revision, by key."""
    by_revision: dict[int, dict[str, list[Seen]]] = {}

    def record(revision: int, key: str, seen: Seen) -> None:
        known = by_revision.setdefault(revision, {}).setdefault(key, [])
        if all(other.value != seen.value for other in known):
            known.append(seen)

    for watch in history.watches:
        for event in watch.events:
            content = None if event.is_delete else event.value
            record(event.revision, event.key, Seen(content, f"watch {watch.name}", None))
    for operation in history.operations:
        if operation.outcome is Outcome.OK and not mentions(operation.arguments, _VALUELESS):
            for key_value in key_values(operation.fields):
                revision, key = key_value.get("mod_revision"), key_value.get("key")
                value = key_value.get("value")
                if isinstance(revision, int) and isinstance(key, str) and isinstance(value, str):
                    record(
                        revision, key, Seen(value, f"operation #{operation.index}", operation.index)
                    )
    return by_revision


def key_values(fields: Fields) -> Iterator[Fields]:
    """Yield the key-values in a response, including those nested in a txn."""
    for name in ("kvs", "prev_kvs"):
        value = fields.get(name)
        if isinstance(value, Sequence) and not isinstance(value, str):
            yield from (item for item in value if isinstance(item, Mapping))
    previous = fields.get("prev_kv")
    if isinstance(previous, Mapping):
        yield previous
    responses = fields.get("responses")
    if isinstance(responses, Sequence) and not isinstance(responses, str):
        for response in responses:
            if isinstance(response, Mapping):
                yield from key_values(response)


_VALUELESS = frozenset({"keys_only"})


def mentions(value: Json, names: frozenset[str]) -> bool:
    """Whether any object nested in `value` has a field with one of these names."""
    if isinstance(value, (str, int)):  # most values; the abstract classes are slow to test
        return False
    if isinstance(value, Mapping):
        return any(name in names or mentions(item, names) for name, item in value.items())
    if isinstance(value, Sequence):
        return any(mentions(item, names) for item in value)
    return False


@dataclass(frozen=True, slots=True)
class _Cover:
    """The revisions and keys for which one watch reported every change."""

    watch: Watch
    keys: KeyRange
    first: int
    last: int
    received: frozenset[tuple[int, str]]

    def denies(self, revision: int, effect: Effect) -> bool:
        if not self.first <= revision <= self.last or (revision, effect.key) in self.received:
            return False
        is_unwanted = self.watch.no_delete if effect.after is None else self.watch.no_put
        return not is_unwanted and effect.key.encode("utf-8", "surrogateescape") in self.keys


class WatchCoverage:
    """Rules out effects by the events that watches did not report.

    If a watch covers a key and a revision but reported no event for them, that revision did not
    change the key. This eliminates some of the operations that could have created the revision.
    """

    def __init__(self, history: History) -> None:
        covers = (_cover(watch) for watch in history.watches)
        self._covers = [cover for cover in covers if cover is not None]

    def denies(self, revision: int, effects: Iterable[Effect]) -> str | None:
        """Return a watch that would have reported these effects but did not, if there is one."""
        effects = tuple(effects)
        for cover in self._covers:
            if any(cover.denies(revision, effect) for effect in effects):
                return cover.watch.name
        return None


def _cover(watch: Watch) -> _Cover | None:
    created = watch.created_revision
    first = watch.start_revision or (None if created is None else created + 1)
    if first is None:
        return None
    events: list[Event] = []
    last = 0
    for response in watch.responses:
        events += response.events
        if response.kind is ResponseKind.PROGRESS:
            last = max(last, response.revision)
        elif response.kind is ResponseKind.EVENTS and not response.is_fragment:
            last = max((last, *(event.revision for event in response.events)))
    keys = key_range({"key": watch.key, "range_end": watch.range_end})
    received = frozenset((event.revision, event.key) for event in events)
    return _Cover(watch, keys, first, last, received)
