"""The etcd API as a model for the linearizability search.

Used when `kvstore.check.revisions` cannot decide: the results have no revisions, or several
operations of unknown outcome could have created the same revision.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest

from kvstore.check.components import components
from kvstore.check.history import FOREVER, History, Operation, Outcome
from kvstore.check.json_value import Fields, frozen, items, text
from kvstore.check.keyspace import (
    Applied,
    Keyspace,
    agrees,
    apply,
    apply_operation,
    initial_keyspace,
)
from kvstore.check.linearizability import Call, Part
from kvstore.check.store_evidence import (
    Seen,
    contents,
    expiries,
    is_replayed,
    mentions,
    revision_of,
    sightings,
)

_REVISIONED = frozenset({"revision", "mod_revision", "create_revision", "range_end", "lease"})


class EtcdModel:
    """Put, get, delete, txn, compact, grant and revoke on one keyspace."""

    name = "etcd"

    def __init__(self, history: History) -> None:
        self._initial = initial_keyspace(history)
        self._contents = contents(history)
        self._expiries = expiries(history)
        self._last_revision = max((sighting.revision for sighting in sightings(history)), default=0)

    def parts(self, operations: Sequence[Operation]) -> list[Part[Keyspace]]:
        """Partition by key, unless revisions, ranges or leases tie the keys together."""
        replayed = [operation for operation in operations if is_replayed(operation)]
        initial = self._initial
        if not self._expiries and all(map(_is_about_values_only, replayed)):
            return [
                Part(f"key {key!r}", initial, tuple(_required(o) for o in group))
                for key, group in components(replayed, keys_of)
            ]
        return [Part("the keyspace", initial, tuple(self._calls(replayed)))] if replayed else []

    def describe(self, state: Keyspace) -> str:
        """Describe the revision and the keys."""
        return describe_keyspace(state)

    def _calls(self, operations: Sequence[Operation]) -> Iterator[Call[Keyspace]]:
        known = [revision_of(o) for o in operations if o.outcome is Outcome.OK]
        taken = frozenset(
            revision
            for operation in operations
            if operation.kind == "put" and (revision := revision_of(operation)) is not None
        )
        # Beyond the last observed revision, no client can see whether an operation took effect.
        last = self._last_revision if None not in known else None
        for operation in operations:
            if operation.outcome is Outcome.OK:
                yield _required(operation)
            else:
                yield Call(
                    operation.index,
                    operation.invoked,
                    FOREVER,
                    self._unknown_step(partial(apply_operation, operation=operation), taken, last),
                    is_read_only=is_read_only(operation.kind, operation.arguments, {}),
                    signature=(operation.kind, frozen(operation.arguments)),
                )
        for expiry in self._expiries:
            revoke = partial(apply, kind="revoke", arguments={"id": expiry.lease})
            step = self._unknown_step(revoke, taken, last)
            yield Call(None, expiry.invoked, FOREVER, step, f"lease {expiry.lease} expires")

    def _unknown_step(
        self, execute: Callable[[Keyspace], Applied | None], taken: frozenset[int], last: int | None
    ) -> Callable[[Keyspace], Keyspace | None]:
        """Return a step of unknown outcome, which cannot create a revision with a known writer."""

        def step(state: Keyspace) -> Keyspace | None:
            applied = execute(state)
            if applied is None:
                return None
            if applied.effects:
                revision = applied.keyspace.revision
                if revision in taken or (last is not None and revision > last):
                    return None
                if not explains(applied, self._contents.get(revision, {})):
                    return None
            return applied.keyspace

        return step


class SharedEtcdModel(EtcdModel):
    """A store whose revision also rises at any time, because other clients write to other keys."""

    def __init__(self, history: History, revisions: Iterable[int]) -> None:
        """`revisions` are all that the requests name; only the order relative to them matters."""
        super().__init__(history)
        self._start = history.start
        # The next write then gets a named revision, or the first one after it.
        self._stops = sorted({revision - back for revision in revisions for back in (0, 1)})

    def _calls(self, operations: Sequence[Operation]) -> Iterator[Call[Keyspace]]:
        yield from super()._calls(operations)
        for stop in self._stops:
            text = f"other clients write up to revision {stop}"
            yield Call(None, self._start, FOREVER, partial(_advanced, revision=stop), text)


def _advanced(state: Keyspace, revision: int) -> Keyspace | None:
    return replace(state, revision=revision) if state.revision < revision else None


def describe_keyspace(state: Keyspace) -> str:
    """Describe the revision and the keys."""
    keys = (f"{key}={kv.value!r}@{kv.mod_revision}" for key, kv in sorted(state.keys.items()))
    return f"revision {state.revision}, {', '.join(keys) or 'no keys'}"


def explains(applied: Applied, seen: Mapping[str, Sequence[Seen]]) -> bool:
    """Whether the effects include everything that clients observed at their revision."""
    after = {effect.key: effect.after and effect.after.value for effect in applied.effects}
    return all(
        key in after and all(seen.value == after[key] for seen in observations)
        for key, observations in seen.items()
    )


def _required(operation: Operation) -> Call[Keyspace]:
    kind, arguments = operation.kind, operation.arguments
    result = operation.fields if operation.outcome is Outcome.OK else {}

    def step(state: Keyspace) -> Keyspace | None:
        applied = apply_operation(state, operation)
        if applied is None or not agrees(result, applied.response):
            return None
        return applied.keyspace

    return Call(
        operation.index,
        operation.invoked,
        operation.completed,
        step,
        is_read_only=is_read_only(kind, arguments, result),
        signature=None if result else (kind, frozen(arguments)),
    )


def is_read_only(kind: object, arguments: Fields, result: Fields) -> bool:
    """Whether the request and its recorded result prove that nothing was changed."""
    if kind == "delete":
        return result.get("deleted") == 0
    if kind != "txn":
        return kind == "get"
    succeeded = result.get("succeeded")
    if not isinstance(succeeded, bool):
        return all(is_read_only(kind, arguments, {"succeeded": each}) for each in (True, False))
    requests = items(arguments, "success" if succeeded else "failure")
    responses = result.get("responses")
    return all(
        isinstance(request, Mapping)
        and is_read_only(
            request.get("kind"), request, response if isinstance(response, Mapping) else {}
        )
        for request, response in zip_longest(
            requests, responses if isinstance(responses, Sequence) else ()
        )
    )


def _is_about_values_only(operation: Operation) -> bool:
    if operation.kind not in {"put", "get", "delete", "txn"}:
        return False
    targets = {
        compare.get("target")
        for compare in items(operation.arguments, "compare")
        if isinstance(compare, Mapping)
    }
    return (
        not targets & {"mod_revision", "create_revision"}
        and not mentions(operation.arguments, _REVISIONED)
        and not mentions(operation.result, _REVISIONED)
    )


def keys_of(operation: Operation) -> Iterable[str]:
    """Return the keys used by a put, get, delete or txn on single keys."""
    if operation.kind != "txn":
        return [text(operation.arguments, "key")]
    return _keys_of_txn(operation.arguments)


def _keys_of_txn(arguments: Fields) -> list[str]:
    keys = []
    for part in ("compare", "success", "failure"):
        for item in items(arguments, part):
            if isinstance(item, Mapping):
                keys += [text(item, "key")] if "key" in item else _keys_of_txn(item)
    return keys
