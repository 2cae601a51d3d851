"""The reference model of the store: a map, a revision and a set of leases.

Requests have the form described in docs/reference/history_format.md. A keyspace is immutable;
`apply` returns a new one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from kvstore.base.key_range import KeyRange
from kvstore.check.history import History, Operation, Outcome
from kvstore.check.json_value import (
    Fields,
    Json,
    MalformedHistory,
    flag,
    integer,
    items,
    mapping,
    text,
)
from kvstore.check.persistent_map import PersistentMap


class KeyValue(NamedTuple):
    """A key's latest version (KeyValue in kv.proto)."""

    value: str
    create_revision: int
    mod_revision: int
    version: int
    lease: int


class Effect(NamedTuple):
    """A change of one key: `after` is None for a delete, and `before` is None for a create."""

    key: str
    before: KeyValue | None
    after: KeyValue | None


def key_range(fields: Fields) -> KeyRange:
    """Return the range of keys of a request or a watch."""
    return KeyRange.of(_bytes(text(fields, "key")), _bytes(text(fields, "range_end", "")))


def _bytes(key: str) -> bytes:
    return key.encode("utf-8", "surrogateescape")


@dataclass(frozen=True, slots=True)
class Keyspace:
    """The complete, hashable state of the store."""

    revision: int = 1
    compact_revision: int = -1
    keys: PersistentMap[KeyValue] = field(default_factory=PersistentMap)
    leases: frozenset[int] = frozenset()

    def select(self, keys: KeyRange) -> list[tuple[str, KeyValue]]:
        """Return the keys in the range with their values, in byte order."""
        if keys.is_single:
            key = keys.start.decode("utf-8", "surrogateescape")
            stored = self.keys.get(key)
            return [] if stored is None else [(key, stored)]
        inside = [(_bytes(key), key, value) for key, value in self.keys.items()]
        return [(key, value) for raw, key, value in sorted(inside) if raw in keys]


def initial_keyspace(history: History) -> Keyspace:
    """Return the store's state at the start of a history."""
    keys = PersistentMap[KeyValue]()
    for kv in history.start_keys:
        revisions = (integer(kv, name) for name in ("create_revision", "mod_revision", "version"))
        create, mod, version = revisions
        value = KeyValue(text(kv, "value", ""), create, mod, version, integer(kv, "lease", 0))
        keys = keys.with_item(text(kv, "key"), value)
    return Keyspace(revision=history.start_revision, keys=keys, leases=start_leases(history))


def start_leases(history: History) -> frozenset[int]:
    """Return the leases of the start keys, except those that the history grants."""
    leases = frozenset(integer(kv, "lease", 0) for kv in history.start_keys) - {0}
    grants = (o for o in history.operations if leases and o.kind == "grant")
    return leases - {integer(o.arguments, "id") for o in grants if o.outcome is not Outcome.REFUSED}


class Applied(NamedTuple):
    """The new state, the response and the effects of a request."""

    keyspace: Keyspace
    response: Fields
    effects: tuple[Effect, ...]


def apply(keyspace: Keyspace, kind: str, arguments: Fields) -> Applied | None:
    """Execute a request; return None if a correct store would reject it in this state.

    Raises:
        MalformedHistory: the kind of request is unknown.
    """
    match kind:
        case "compact":
            revision = integer(arguments, "revision")
            if not keyspace.compact_revision < revision <= keyspace.revision:
                return None
            compacted = replace(keyspace, compact_revision=revision)
            return Applied(compacted, {}, ())  # etcd reads the header's revision afterward
        case "grant":
            lease = integer(arguments, "id")
            if lease in keyspace.leases:
                return None
            granted = replace(keyspace, leases=keyspace.leases | {lease})
            return Applied(granted, {"revision": keyspace.revision, "id": lease}, ())
        case "revoke":
            return _revoke(keyspace, integer(arguments, "id"))
        case _:
            execution = _Execution(keyspace)
            response = execution.request(kind, arguments)
            return None if response is None else execution.applied(response)


def apply_operation(
    keyspace: Keyspace, operation: Operation, arguments: Fields | None = None
) -> Applied | None:
    """Like `apply`, with the operation's own arguments by default. An error names the operation."""
    try:
        return apply(
            keyspace, operation.kind, operation.arguments if arguments is None else arguments
        )
    except MalformedHistory as problem:
        raise MalformedHistory(f"operation {operation.index}: {problem}") from problem


def attached(keyspace: Keyspace, lease: int) -> list[str]:
    """Return the keys attached to a lease."""
    return sorted((key for key, value in keyspace.keys.items() if value.lease == lease), key=_bytes)


def _revoke(keyspace: Keyspace, lease: int) -> Applied | None:
    if lease not in keyspace.leases:
        return None
    execution = _Execution(replace(keyspace, leases=keyspace.leases - {lease}))
    for key in attached(keyspace, lease):
        execution.delete(key)
    return execution.applied({})


class _Execution:
    """The execution of one request. Its writes share one revision, and its reads see them."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self._compared = keyspace
        """etcd evaluates all compares, even nested ones, before the first write."""
        self._next = keyspace.revision + 1
        self._effects: list[Effect] = []

    def applied(self, response: Fields) -> Applied:
        keyspace = self._keyspace
        if self._effects:
            keyspace = replace(keyspace, revision=self._next)
        return Applied(keyspace, {**response, "revision": keyspace.revision}, tuple(self._effects))

    def request(self, kind: str, arguments: Fields) -> dict[str, Json] | None:
        match kind:
            case "put":
                return self._put(arguments)
            case "get":
                return self._get(arguments)
            case "delete":
                deleted = self._keyspace.select(key_range(arguments))
                for key, _ in deleted:
                    self.delete(key)
                previous = [_record(key, value) for key, value in deleted]
                return {"deleted": len(deleted), "prev_kvs": previous}
            case "txn":
                return self._txn(arguments)
            case other:
                raise MalformedHistory(f"unknown kind of request {other!r}")

    def delete(self, key: str) -> None:
        before = self._keyspace.keys.get(key)
        self._keyspace = replace(self._keyspace, keys=self._keyspace.keys.without(key))
        self._effects.append(Effect(key, before, None))

    def _put(self, arguments: Fields) -> dict[str, Json] | None:
        key, lease = text(arguments, "key"), integer(arguments, "lease", 0)
        if lease and lease not in self._keyspace.leases:
            return None
        before = self._keyspace.keys.get(key)
        after = KeyValue(
            text(arguments, "value", ""),
            before.create_revision if before else self._next,
            self._next,
            before.version + 1 if before else 1,
            lease,
        )
        self._keyspace = replace(self._keyspace, keys=self._keyspace.keys.with_item(key, after))
        self._effects.append(Effect(key, before, after))
        return {"prev_kv": _record(key, before) if before else None}

    def _get(self, arguments: Fields) -> dict[str, Json]:
        """Read the current state. Past revisions are not modeled, so their response is empty."""
        if integer(arguments, "revision", 0) > 0:
            return {}
        selected = self._keyspace.select(key_range(arguments))
        limit = integer(arguments, "limit", 0)
        page = selected[:limit] if limit > 0 else selected
        response: dict[str, Json] = {"count": len(selected)}
        if not flag(arguments, "count_only"):
            response["more"] = len(page) < len(selected)
            keys_only = flag(arguments, "keys_only")
            response["kvs"] = [_record(key, value, keys_only=keys_only) for key, value in page]
        return response

    def _txn(self, arguments: Fields) -> dict[str, Json] | None:
        succeeded = all(
            self._holds(mapping(compare, "a compare")) for compare in items(arguments, "compare")
        )
        responses: list[Json] = []
        for item in items(arguments, "success" if succeeded else "failure"):
            request = mapping(item, "a request of a txn")
            response = self.request(text(request, "kind"), request)
            if response is None:
                return None
            responses.append(response)
        return {"succeeded": succeeded, "responses": responses}

    def _holds(self, compare: Fields) -> bool:
        selected = self._compared.select(key_range(compare))
        if not selected:
            # etcd compares an absent key or an empty range as zeros, but a value comparison fails.
            if text(compare, "target") == "value":
                return False
            selected = [(text(compare, "key"), KeyValue("", 0, 0, 0, 0))]
        return all(_compares(compare, value) for _, value in selected)


def _compares(compare: Fields, stored: KeyValue) -> bool:
    target, wanted = text(compare, "target"), compare.get("value")
    actual: int | str
    match target:
        case "value":
            actual = stored.value
        case "version":
            actual = stored.version
        case "create_revision":
            actual = stored.create_revision
        case "mod_revision":
            actual = stored.mod_revision
        case "lease":
            actual = stored.lease
        case other:
            raise MalformedHistory(f"unknown compare target {other!r}")
    return _evaluate(actual, text(compare, "operator", "="), wanted)


def _evaluate(actual: int | str, operator: str, wanted: Json) -> bool:
    if isinstance(actual, str) and isinstance(wanted, str):
        less, greater = _bytes(actual) < _bytes(wanted), _bytes(actual) > _bytes(wanted)
    elif isinstance(actual, int) and isinstance(wanted, int):
        less, greater = actual < wanted, actual > wanted
    else:
        raise MalformedHistory(f"{actual!r} {operator} {wanted!r} cannot be compared")
    results = {"=": not (less or greater), "!=": less or greater, "<": less, ">": greater}
    if operator not in results:
        raise MalformedHistory(f"unknown compare operator {operator!r}")
    return results[operator]


def _record(key: str, value: KeyValue, *, keys_only: bool = False) -> Fields:
    return {
        "key": key,
        "value": "" if keys_only else value.value,
        "create_revision": value.create_revision,
        "mod_revision": value.mod_revision,
        "version": value.version,
        "lease": value.lease,
    }


_RESPONSE_FIELDS = frozenset({"prev_kv", "kvs", "count", "deleted", "succeeded", "responses"})


def _is_other_branch(recorded: Fields, computed: Fields) -> bool:
    """Whether a txn's recorded responses are those of other kinds of requests."""
    if "responses" not in recorded:
        return False
    return any(
        isinstance(branch, Mapping)
        and isinstance(other, Mapping)
        and bool(other and branch.keys() & _RESPONSE_FIELDS)
        and branch.keys().isdisjoint(other)
        and not ("kvs" in branch and "count" in other)  # a get with count_only
        for branch, other in zip(
            items(recorded, "responses"), items(computed, "responses"), strict=False
        )
    )


def agrees(recorded: Json, computed: Json) -> bool:
    """Whether every field that is both recorded and computed has the same value."""
    if recorded == computed:
        return True
    if isinstance(recorded, Mapping):
        return (
            isinstance(computed, Mapping)
            and all(
                name not in computed or agrees(value, computed[name])
                for name, value in recorded.items()
            )
            and not _is_other_branch(recorded, computed)
        )
    if isinstance(recorded, Sequence) and not isinstance(recorded, str):
        return (
            isinstance(computed, Sequence)
            and not isinstance(computed, str)
            and len(recorded) == len(computed)
            and all(map(agrees, recorded, computed))
        )
    return False
