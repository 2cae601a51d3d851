"""The whole store as one model: keys, leases with their TTLs, watches and reads of the past.

The other checks each verify one aspect, and may explain an unknown outcome in different ways. This
search requires one order that explains everything. It cannot be partitioned, so it runs last.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import NamedTuple, TypeAlias

from kvstore.check.etcd_model import describe_keyspace, explains, is_read_only
from kvstore.check.history import FOREVER, Event, History, Operation, Outcome
from kvstore.check.json_value import Fields, frozen, items
from kvstore.check.keyspace import (
    Applied,
    Keyspace,
    agrees,
    apply,
    apply_operation,
    initial_keyspace,
)
from kvstore.check.lease_model import (
    Leases,
    constrains_leases,
    initial_leases,
    lease_of,
    lease_step,
    preexisting_leases,
    valid_leases,
)
from kvstore.check.linearizability import Call, Part
from kvstore.check.store_evidence import (
    LEASE_KINDS,
    WRITES,
    WatchCoverage,
    contents,
    expiries,
    is_replayed,
    is_serializable,
    past_revision,
    revision_of,
    sightings,
)
from kvstore.check.watches import event_of

_LOOSE_HEADERS = frozenset({"compact", "keep_alive", "time_to_live"})
"""etcd fills in these headers separately, so they show only that the revision existed."""


class StoreState(NamedTuple):
    """The keyspace, and the deadlines of its leases."""

    keyspace: Keyspace
    leases: Leases


_Step: TypeAlias = Callable[[StoreState], StoreState | None]


class StoreModel:
    """Put, get, delete, txn, compact and all lease operations, constrained by the watches."""

    name = "etcd with leases, watches and past revisions"

    def __init__(self, history: History) -> None:
        self._history = history
        self._start = history.start
        self._contents = contents(history)
        self._coverage = WatchCoverage(history)
        self._sightings = sightings(history)
        self._events: dict[tuple[int, str], list[Event]] = {}
        for event in (event for watch in history.watches for event in watch.events):
            self._events.setdefault((event.revision, event.key), []).append(event)
        done = [o for o in history.operations if o.outcome is Outcome.OK and is_replayed(o)]
        self._taken = {revision_of(o) for o in done if o.kind == "put"}
        self._last: float = FOREVER
        """No client can observe a write beyond this revision."""
        if all(revision_of(o) is not None for o in done):
            self._last = max((sighting.revision for sighting in self._sightings), default=0)
        ordered = sorted((header, o.invoked) for o in done if (header := _exact_header(o)))
        self._revisions = [revision for revision, _ in ordered]
        self._invoked = [self._start, *accumulate((invoked for _, invoked in ordered), max)]

    def parts(self, operations: Sequence[Operation]) -> list[Part[StoreState]]:
        """Return one part."""
        keyspace = initial_keyspace(self._history)
        leases = keyspace.leases | preexisting_leases(self._history)
        initial = StoreState(
            Keyspace(keyspace.revision, keyspace.compact_revision, keyspace.keys, leases),
            initial_leases(leases, self._start),
        )
        # The search tries calls with equal invocation times in this order.
        by_revision = sorted(operations, key=lambda o: _exact_header(o) or 0)
        requests = (o for o in operations if o.kind in WRITES | LEASE_KINDS and o.kind != "grant")
        used = {lease for request in requests for lease in _leases_in(request.arguments)}
        calls = [
            call
            for o in by_revision
            if o.kind != "grant" or o.outcome is Outcome.OK or lease_of(o) in used
            for call in self._calls(o)
        ]
        for expiry in expiries(self._history):
            step, text = self._expiry(expiry.lease), f"lease {expiry.lease} expires"
            calls.append(Call(None, expiry.invoked, FOREVER, step, text))
        return [Part("the store", initial, (*calls, *self._observations()))]

    def describe(self, state: StoreState) -> str:
        """Describe the revision, the keys and the leases."""
        return ", ".join((describe_keyspace(state.keyspace), *valid_leases(state.leases)))

    def _calls(self, operation: Operation) -> Iterator[Call[StoreState]]:
        is_known = operation.outcome is Outcome.OK
        if operation.kind in LEASE_KINDS:
            if constrains_leases(operation):
                yield self._call(operation, self._lease_request(operation))
        elif is_replayed(operation) and (is_known or operation.kind in WRITES):
            reads = is_read_only(operation.kind, operation.arguments, operation.fields)
            yield self._call(operation, self._request(operation), reads=reads)
        if is_known and (is_serializable(operation) or past_revision(operation)):
            revision = past_revision(operation) or revision_of(operation)
            if revision is not None and revision >= self._history.start_revision:
                yield self._past_read(operation, revision)

    def _call(self, operation: Operation, step: _Step, *, reads: bool = False) -> Call[StoreState]:
        invoked, completed = operation.invoked, operation.completed
        if (header := _exact_header(operation)) is not None:
            invoked = min(max(invoked, self._earliest(header)), completed)

        def in_time(state: StoreState) -> StoreState | None:
            # The search places a read as early as it can, so a read must not delay any renewal.
            after = step(state if reads else StoreState(state.keyspace, state.leases.at(invoked)))
            return None if after is None or after.leases.now > completed else after

        signature = (operation.kind, frozen(operation.arguments)) if completed == FOREVER else None
        return Call(
            operation.index, invoked, completed, in_time, is_read_only=reads, signature=signature
        )

    def _earliest(self, revision: int) -> float:
        """A revision begins after every operation that returned an older one was invoked."""
        return self._invoked[bisect_left(self._revisions, revision)]

    def _request(self, operation: Operation) -> _Step:
        header, past = revision_of(operation), past_revision(operation)
        is_known, result = operation.outcome is Outcome.OK, operation.fields
        is_loose = operation.kind in _LOOSE_HEADERS

        def step(state: StoreState) -> StoreState | None:
            before = state.keyspace
            if header is not None and not is_loose and not 0 <= header - before.revision <= 1:
                return None  # much cheaper than executing the request
            if past and not before.compact_revision <= past <= before.revision:
                return None
            applied = apply_operation(before, operation)
            if applied is None or not self._fits(applied):
                return None
            revision = applied.keyspace.revision
            if is_known:
                fits = agrees(result, applied.response) and revision <= (header or revision)
            else:
                is_free = revision not in self._taken and revision <= self._last
                fits = is_free and bool(applied.effects)
            used = (e.after.lease for e in applied.effects if e.after and e.after.lease)
            if not fits or not all(map(state.leases.is_alive, used)):
                return None
            return StoreState(applied.keyspace, state.leases)

        return step

    def _lease_request(self, operation: Operation) -> _Step:
        kind, lease = operation.kind, lease_of(operation)
        header = _exact_header(operation)

        def step(state: StoreState) -> StoreState | None:
            keyspace, leases = state.keyspace, lease_step(state.leases, operation)
            if leases is None:
                return None
            if lease in keyspace.leases and (kind == "grant" or leases.deadline(lease) is None):
                ended = apply(keyspace, "revoke", {"id": lease})
                # An expiry that deletes keys is a call of its own.
                if ended is None or (ended.effects and kind != "revoke") or not self._fits(ended):
                    return None
                keyspace = ended.keyspace
            if kind == "grant" and (granted := apply(keyspace, kind, operation.arguments)):
                keyspace = granted.keyspace
            return StoreState(keyspace, leases) if header in {None, keyspace.revision} else None

        return step

    def _expiry(self, lease: int) -> _Step:
        def step(state: StoreState) -> StoreState | None:
            if state.keyspace.revision + 1 in self._taken:
                return None
            applied = apply(state.keyspace, "revoke", {"id": lease})
            if applied is None or not applied.effects or not self._fits(applied):
                return None
            return StoreState(applied.keyspace, state.leases.expired(lease))

        return step

    def _fits(self, applied: Applied) -> bool:
        """Whether a change agrees with what watches and reads observed of its revision."""
        revision = applied.keyspace.revision
        return not applied.effects or (
            explains(applied, self._contents.get(revision, {}))
            and self._coverage.denies(revision, applied.effects) is None
            and all(
                _is_same_version(event, event_of(revision, effect))
                for effect in applied.effects
                for event in self._events.get((revision, effect.key), ())
            )
        )

    def _past_read(self, read: Operation, revision: int) -> Call[StoreState]:
        """Return a call that verifies a read's result while the store is at `revision`."""
        arguments = {name: value for name, value in read.arguments.items() if name != "revision"}
        result = {name: value for name, value in read.fields.items() if name != "revision"}

        def step(state: StoreState) -> StoreState | None:
            if state.keyspace.revision != revision or state.leases.now > read.returned:
                return None
            applied = apply_operation(state.keyspace, read, arguments)
            return state if applied is not None and agrees(result, applied.response) else None

        earliest = min(self._earliest(revision), read.returned)
        return Call(read.index, earliest, read.returned, step, is_read_only=True)

    def _observations(self) -> Iterator[Call[StoreState]]:
        """Yield a call for each revision that was first observed outside the order of requests."""
        highest = self._history.start_revision
        for time, revision, index, by in self._sightings:
            operation = None if index is None else self._history.operations[index]
            if revision <= highest or (operation is not None and operation.kind == "lock"):
                continue
            highest = revision
            if operation is None or operation.kind in _LOOSE_HEADERS or is_serializable(operation):
                text = f"revision {revision}, which {by} observed at {time:.6f} s"
                yield Call(index, time, time, _reached(revision, time), text, is_read_only=True)


def _reached(revision: int, time: float) -> _Step:
    return lambda s: s if s.keyspace.revision >= revision and s.leases.now <= time else None


def _is_same_version(received: Event, actual: Event) -> bool:
    return (received.is_delete or received.create_revision in {0, actual.create_revision}) and (
        received.previous is None or agrees(received.previous, actual.previous)
    )


def _exact_header(operation: Operation) -> int | None:
    """Return the store's revision right after the operation, if its result shows it."""
    is_loose = operation.kind in _LOOSE_HEADERS or not is_replayed(operation)
    return None if is_loose else revision_of(operation)


def _leases_in(request: Fields) -> Iterator[int]:
    yield from (lease for name in ("id", "lease") if isinstance(lease := request.get(name), int))
    for nested in (*items(request, "success"), *items(request, "failure")):
        if isinstance(nested, Mapping):
            yield from _leases_in(nested)
