"""Checks the watch guarantees of docs/reference/guarantees.md against the replayed history.

The replay is certain as far as it goes, since each of its steps was the only one possible. Beyond
its end, watches are compared with each other: a change that one reported must be reported by all
others on that key, and so must an acknowledged put.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TypeAlias

from kvstore.base.key_range import KeyRange
from kvstore.check.history import Event, History, Outcome, ResponseKind, Watch, WatchResponse
from kvstore.check.json_value import Fields, text
from kvstore.check.keyspace import Effect, KeyValue, agrees, key_range
from kvstore.check.revisions import Replay
from kvstore.check.store_evidence import revision_of
from kvstore.check.verdict import Finding, Verdict

Problem: TypeAlias = tuple[str, ...]
"""A summary, followed by lines of explanation."""


@dataclass(frozen=True, slots=True)
class Changes:
    """The changes of each revision, as far as they are known."""

    events: Mapping[int, Mapping[str, Event]]
    """Events by revision and key, in the order in which a watch shows them."""
    revisions: tuple[int, ...]
    """The revisions in `events`, ascending."""
    from_replay: range
    """In these revisions no event is missing, and their order and previous versions are known.
    The other events come from the watches themselves, and from acknowledged puts."""
    is_compacted: bool
    """Whether previous versions may have been compacted."""

    def replayed(self, event: Event) -> Event | None:
        """Return the replay's version of the event, or None if the replay has none."""
        if event.revision not in self.from_replay:
            return None
        return self.events.get(event.revision, {}).get(event.key)


@dataclass(frozen=True, slots=True)
class _Received:
    """A watch and the responses it received, with fragments reassembled."""

    watch: Watch
    keys: KeyRange
    first: int
    """The first revision that the watch must report; 0 if it is not known."""
    responses: tuple[WatchResponse, ...]

    @property
    def events(self) -> Iterator[Event]:
        return (event for response in self.responses for event in response.events)

    def wants(self, event: Event) -> bool:
        return (
            # etcd reads the revision of `created` after the watch has begun, so a watch from "now"
            # may also report earlier ones.
            event.revision >= self.watch.start_revision
            and event.key.encode("utf-8", "surrogateescape") in self.keys
            and not (self.watch.no_delete if event.is_delete else self.watch.no_put)
        )

    def missing(self, changes: Changes, first: int, last: int) -> Event | None:
        """Return an event in revisions `first` to `last` that the watch should have reported."""
        seen = {(event.revision, event.key) for event in self.events}
        for revision in changes.revisions:
            if first <= revision <= last:
                for event in changes.events[revision].values():
                    if (revision, event.key) not in seen and self.wants(event):
                        return event
        return None


def check_watches(history: History, replay: Replay | None) -> list[Finding]:
    """Return one finding per guarantee, which names the first watch that violates it.

    `replay` is None if the changes cannot be reconstructed from the operations.
    """
    changes = _changes(history, replay)
    received = [_joined(watch) for watch in history.watches]
    findings = []
    for guarantee, check in _CHECKS.items():
        broken = (
            _finding(guarantee, delivery.watch, problem)
            for delivery in received
            if (problem := check(delivery, changes)) is not None
        )
        holds = Finding(
            guarantee=f"watch: {guarantee}",
            verdict=Verdict.HOLDS,
            summary=f"on {len(received)} watches",
        )
        findings.append(next(broken, holds))
    return findings


def _finding(guarantee: str, watch: Watch, problem: Problem) -> Finding:
    return Finding(
        guarantee=f"watch: {guarantee}",
        verdict=Verdict.VIOLATED,
        summary=f"watch {watch.name} of {watch.client} {problem[0]}",
        watch=watch.name,
        steps=problem[1:],
    )


def _joined(watch: Watch) -> _Received:
    created = watch.created_revision
    first = watch.start_revision or (0 if created is None else created + 1)
    keys = key_range({"key": watch.key, "range_end": watch.range_end})
    joined: list[WatchResponse] = []
    for response in watch.responses:
        if joined and joined[-1].is_fragment:
            joined[-1] = replace(response, events=joined[-1].events + response.events)
        else:
            joined.append(response)
    return _Received(watch, keys, first, tuple(joined))


# --- the actual changes


def _changes(history: History, replay: Replay | None) -> Changes:
    # Revision 1 is the empty store. After a later start, a watch may report older changes.
    first = history.start_revision + 1 if history.start_revision > 1 else 0
    replayed = range(0) if replay is None else range(first, replay.last + 1)
    events: dict[int, dict[str, Event]] = {}
    for revision, effects in replay.effects.items() if replay is not None else ():
        events[revision] = {effect.key: event_of(revision, effect) for effect in effects}
    for watch in history.watches:
        for event in watch.events:
            if event.revision not in replayed:
                events.setdefault(event.revision, {}).setdefault(event.key, event)
    for put in (o for o in history.operations if o.kind == "put"):
        if (written := revision_of(put)) is not None and written not in replayed:
            event = Event(key=text(put.arguments, "key"), revision=written)
            events.setdefault(written, {}).setdefault(event.key, event)
    compacted = any(
        o.kind == "compact" and o.outcome is not Outcome.REFUSED for o in history.operations
    ) or any(r.compact_revision for watch in history.watches for r in watch.responses)
    return Changes(events, tuple(sorted(events)), replayed, is_compacted=compacted)


def event_of(revision: int, effect: Effect) -> Event:
    """Return the event that reports an effect."""
    before = None if effect.before is None else _previous(effect.before)
    if effect.after is None:
        return Event(key=effect.key, revision=revision, is_delete=True, previous=before)
    return Event(
        key=effect.key,
        revision=revision,
        value=effect.after.value,
        create_revision=effect.after.create_revision,
        version=effect.after.version,
        lease=effect.after.lease,
        previous=before,
    )


def _previous(before: KeyValue) -> Fields:
    return {
        "value": before.value,
        "create_revision": before.create_revision,
        "mod_revision": before.mod_revision,
        "version": before.version,
    }


# --- the guarantees


def _filter(received: _Received, _changes: Changes) -> Problem | None:
    for event in received.events:
        if not received.wants(event):
            return (
                f"received {_name(event)}, which it did not request",
                f"it requested keys from {received.watch.key!r} to {received.watch.range_end!r} "
                f"from revision {received.watch.start_revision} on",
            )
    return None


def _ordered(received: _Received, changes: Changes) -> Problem | None:
    before: Event | None = None
    for event in received.events:
        if before is not None and event.revision < before.revision:
            return (f"received {_name(event)} after {_name(before)}",)
        if before is not None and before.revision == event.revision in changes.from_replay:
            order = list(changes.events.get(event.revision, {}))
            if {event.key, before.key} <= set(order) and order.index(event.key) < order.index(
                before.key
            ):
                return (
                    f"received {_name(event)} after {_name(before)}",
                    f"the request changed them in the order {order}",
                )
        before = event
    return None


def _unique(received: _Received, _changes: Changes) -> Problem | None:
    seen = set()
    for event in received.events:
        if (event.revision, event.key) in seen:
            return (f"received {_name(event)} twice",)
        seen.add((event.revision, event.key))
    return None


def _atomic(received: _Received, _changes: Changes) -> Problem | None:
    place_of: dict[int, int] = {}
    for place, response in enumerate(received.responses):
        for event in response.events:
            if place_of.setdefault(event.revision, place) != place:
                return (f"received revision {event.revision} in two responses",)
    return None


def _reliable(received: _Received, changes: Changes) -> Problem | None:
    events = list(received.events)
    if not events:
        return None
    first, last = events[0].revision, max(event.revision for event in events)
    missed = received.missing(changes, first, last)
    if missed is not None:
        return (
            f"missed {_name(missed)}",
            f"it received revisions {first} to {last}",
        )
    for event in events:
        actual = changes.events.get(event.revision, {}).get(event.key)
        if actual is None:
            return (f"received {_name(event)}, which did not happen",)
        if (event.is_delete, event.value) != (actual.is_delete, actual.value):
            return (
                f"received {_name(event)} with {_content(event)}",
                f"the actual change is {_content(actual)}",
            )
    return None


def _resumable(received: _Received, changes: Changes) -> Problem | None:
    first = next((event.revision for event in received.events), None)
    if first is None or not received.first:
        return None
    missed = received.missing(changes, received.first, first - 1)
    if missed is None:
        return None
    return (
        f"began with revision {first}, and missed {_name(missed)}",
        f"it starts at revision {received.first}",
    )


def _bookmarkable(received: _Received, changes: Changes) -> Problem | None:
    progress, highest = 0, 0
    for response in received.responses:
        for event in response.events:
            if event.revision <= progress:
                return (f"received {_name(event)} after progress at revision {progress}",)
            highest = max(highest, event.revision)
        if response.events and response.revision < highest:
            return (f"received revision {highest} under a header of revision {response.revision}",)
        if response.kind is ResponseKind.PROGRESS:
            if response.revision < progress:
                return (f"received progress {response.revision} after progress {progress}",)
            progress = response.revision
            if progress < received.first - 1:
                return (f"received progress {progress} before its start at {received.first}",)
    missed = received.missing(changes, received.first, progress) if received.first else None
    if missed is not None:
        return (f"received progress {progress} but missed {_name(missed)}",)
    return None


def _is_create(received: _Received, changes: Changes) -> Problem | None:
    for event in received.events:
        actual = changes.replayed(event)
        if actual is None or event.is_delete or not event.create_revision:
            continue
        if event.create_revision != actual.create_revision:
            return (
                f"received {_name(event)} with create revision {event.create_revision}",
                f"the key was created at revision {actual.create_revision}",
            )
    return None


def _prev_kv(received: _Received, changes: Changes) -> Problem | None:
    for event in received.events if received.watch.wants_previous else ():
        actual = changes.replayed(event)
        if actual is None or (event.previous is None and changes.is_compacted):
            continue
        fits = (
            event.previous == actual.previous
            if event.previous is None or actual.previous is None
            else agrees(event.previous, actual.previous)
        )
        if not fits:
            return (
                f"received {_name(event)} with previous {event.previous}",
                f"the actual previous value is {actual.previous}",
            )
    return None


_CHECKS: dict[str, Callable[[_Received, Changes], Problem | None]] = {
    "Filter": _filter,
    "Ordered": _ordered,
    "Unique": _unique,
    "Atomic": _atomic,
    "Reliable": _reliable,
    "Resumable": _resumable,
    "Bookmarkable": _bookmarkable,
    "IsCreate": _is_create,
    "PrevKV": _prev_kv,
}


def _name(event: Event) -> str:
    kind = "delete" if event.is_delete else "put"
    return f"the {kind} of {event.key!r} at revision {event.revision}"


def _content(event: Event) -> str:
    return "a delete" if event.is_delete else f"value {event.value!r}"
