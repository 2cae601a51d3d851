"""Completes a history with the changes that no recorded response accounts for. No I/O.

The checker replays every revision from the start. But a shared store has earlier data and other
writers, leases expire, and a write may be applied without a response. Given what a watch saw, each
such revision becomes a write of the client `OBSERVED`, so the replay never has to guess. That would
excuse whatever a store does, so it is not done for the keys that only the recorded clients write.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from kvstore.base.key_range import KeyRange
from kvstore.check import FOREVER, Event, History, Operation, Outcome, Watch
from kvstore.check.json_value import Fields, Json, integer
from kvstore.check.keyspace import key_range
from kvstore.check.revisions import has_written
from kvstore.check.store_evidence import REPLAYED, revision_of, sightings
from kvstore.testing.history_fields import options_set

OBSERVED = "(observed)"
_ELSEWHERE: Fields = {"key": "", "value": "a change of keys that the test does not use"}
"""No range includes the empty key, so this put changes nothing but the revision."""


def last_revision(history: History) -> int:
    """Return the highest revision that the history's clients saw."""
    return max([history.start_revision, *(seen.revision for seen in sightings(history))])


def unclaimed_revisions(history: History) -> list[int]:
    """Return the revisions that no response reports as its own write."""
    claimed = {revision_of(o) for o in history.operations if has_written(o)}
    revisions = range(history.start_revision + 1, last_revision(history) + 1)
    return [revision for revision in revisions if revision not in claimed]


def used_ranges(history: History, own: KeyRange) -> list[KeyRange]:
    """Return disjoint ranges with all keys that the history uses; `own` counts as a whole."""
    ranges = [key_range({"key": w.key, "range_end": w.range_end}) for w in history.watches]
    ranges += (key_range(part) for part in _parts_of_requests(history) if part.get("key"))
    if any(keys.start in own for keys in ranges):
        ranges.append(own)
    merged: list[KeyRange] = []
    for keys in sorted((keys for keys in ranges if not keys.is_empty), key=lambda keys: keys.start):
        if not merged or keys.start not in merged[-1]:
            merged.append(keys)
        elif merged[-1].end is not None and (keys.end is None or keys.end > merged[-1].end):
            merged[-1] = KeyRange(merged[-1].start, keys.end)
    return merged


def completed(
    history: History,
    witnessed: Sequence[Watch],
    *,
    exclusive: KeyRange | None = None,
    may_be_compacted: bool = True,
) -> History:
    """Return `history` with the watches `witnessed`, and a writer for each of its revisions.

    `witnessed` must have reported every change of the history's `used_ranges`. A change of
    `exclusive` keys gets no writer: a recorded request or a due expiry must explain it.
    """
    events: dict[int, dict[str, Event]] = {}
    for event in (event for watch in witnessed for event in watch.events):
        events.setdefault(event.revision, {}).setdefault(event.key, event)
    revoked = _revoked(history, events)
    operations = list(history.operations)
    watched = replace(history, watches=(*history.watches, *witnessed))
    start, end = watched.start, watched.end

    def add(kind: str, arguments: Fields, result: Fields | None = None) -> None:
        operations.append(
            Operation(
                index=len(operations),
                client=OBSERVED,
                kind=kind,
                arguments=arguments,
                invoked=start,
                returned=FOREVER if result is None else end,
                outcome=Outcome.UNKNOWN if result is None else Outcome.OK,
                result=result,
            )
        )

    for lease in sorted(_other_leases(history, events)):
        add("grant", {"id": lease})
    for revision in unclaimed_revisions(history):
        if revision not in events:
            add("put", _ELSEWHERE, {"revision": revision})
        elif revision not in revoked and not _touches(events[revision], exclusive):
            writes = [_write(event) for event in events[revision].values()]
            responses = [{"deleted": 1} if write["kind"] == "delete" else {} for write in writes]
            result: Fields = {"succeeded": True, "responses": responses, "revision": revision}
            add("txn", {"success": writes}, result)
    if may_be_compacted and any(watch.wants_previous for watch in history.watches):
        add("compact", {"revision": last_revision(history)})  # it may have cost them a `prev_kv`
    return replace(watched, operations=tuple(operations))


def _touches(changed: Iterable[str], keys: KeyRange | None) -> bool:
    return keys is not None and any(key_range({"key": key}).start in keys for key in changed)


def _write(event: Event) -> Fields:
    if event.is_delete:
        return {"kind": "delete", "key": event.key}
    return {"kind": "put", "key": event.key, "value": event.value} | options_set(lease=event.lease)


def _revoked(history: History, events: Mapping[int, Mapping[str, Event]]) -> set[int]:
    """Return the revisions at which an acknowledged revoke deleted the keys of its lease."""
    revokes = {
        (revision_of(o), o.arguments.get("id")) for o in history.operations if o.kind == "revoke"
    }
    lease_of = {kv["key"]: integer(kv, "lease", 0) for kv in history.start_keys}
    revisions = set()
    for revision in sorted(events):
        changes = events[revision].values()
        if all(e.is_delete and (revision, lease_of.get(e.key)) in revokes for e in changes):
            revisions.add(revision)
        lease_of.update((event.key, event.lease) for event in changes)
    return revisions


def _other_leases(history: History, events: Mapping[int, Mapping[str, Event]]) -> set[int]:
    """Return the leases that are in use, but were granted earlier or by other clients."""
    used = {event.lease for changes in events.values() for event in changes.values()}
    used |= {integer(kv, "lease", 0) for kv in history.start_keys}
    used |= {integer(part, "lease", 0) for part in _parts_of_requests(history)}
    possible = [o for o in history.operations if o.outcome is not Outcome.REFUSED]
    used |= {integer(o.arguments, "id") for o in possible if o.kind == "revoke"}
    return used - {0, *(integer(o.arguments, "id") for o in possible if o.kind == "grant")}


def _parts_of_requests(history: History) -> Iterator[Fields]:
    """Yield the arguments of the requests that were not refused, and all that is nested in them."""
    return _objects(
        o.arguments
        for o in history.operations
        if o.kind in REPLAYED and o.outcome is not Outcome.REFUSED
    )


def _objects(values: Iterable[Json]) -> Iterator[Fields]:
    for value in values:
        if isinstance(value, Mapping):
            yield value
            yield from _objects(value.values())
        elif isinstance(value, Sequence) and not isinstance(value, str):
            yield from _objects(value)
