"""Generates small histories for each check: valid ones, and mutations that may or may not be.

Values repeat, times tie, and some operations are refused or have an unknown outcome.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from kvstore.check import (
    ANY,
    Event,
    History,
    Model,
    Operation,
    Outcome,
    ResponseKind,
    Watch,
    WatchResponse,
)
from tests.property.brute_force import REJECTED, Keys, Mutexes, Queues, Spec, Store
from tests.unit.check.worlds import history, ok

Request = tuple[str, dict[str, Any]]
_GRANTED = ("acquire", "release", "lock")
REVISIONS = ("revision", "mod_revision", "create_revision")


class QueueModel(Model[list[Any]]):
    """A user's model, with a state that is unhashable and changed in place."""

    def initial(self) -> list[Any]:
        return []

    def step(self, state: list[Any], operation: Operation) -> tuple[list[Any], object]:
        if operation.kind == "push":
            state.append(operation.arguments["value"])
            return state, ANY
        if operation.kind == "size":
            return state, len(state)
        return state, state.pop(0) if state else None

    def partition(self, operation: Operation) -> Any:
        return operation.arguments["key"]

    def is_read_only(self, operation: Operation) -> bool:
        return operation.kind == "size"


@dataclass(frozen=True)
class World:
    """A kind of history, and how it is checked."""

    models: tuple[str, ...]
    """Empty for `QueueModel`."""
    spec: Callable[[], Spec]
    request: Callable[[Random, int], Request]
    """Draws the request of the operation with the given index."""
    omitted: tuple[str, ...] = ()
    """Fields of results that are never recorded."""
    sometimes_omitted: tuple[str, ...] = ()
    spared: tuple[str, ...] = ()
    """Kinds of operations that are not mutated, because another check is responsible."""
    has_watch: bool = False
    has_unknown_start: bool = False
    """Whether a history may lack all header revisions, so that any start revision will do."""


def _key(random: Random) -> str:
    return random.choice("aaab")


def _register(random: Random, _index: int) -> Request:
    old, new = random.choice([None, 0, 1]), random.randrange(3)
    kind, arguments = random.choice(
        [("read", {}), ("write", {"value": new}), ("cas", {"old": old, "new": new})]
    )
    return kind, {"key": _key(random), **arguments}


def _mutex(random: Random, _index: int) -> Request:
    arguments = {"key": _key(random), "force": random.random() < 0.5}
    return random.choice(["acquire", "release"]), arguments


def _queue(random: Random, _index: int) -> Request:
    kind = random.choice(["push", "push", "pop", "pop", "size"])
    return kind, {"key": _key(random), "value": random.randrange(2)}


def _transactions(on_a: str, on_b: str, *, is_unique: bool) -> Callable[[Random, int], Request]:
    def request(random: Random, index: int) -> Request:
        ops = []
        for step in range(random.randint(1, 3)):
            key, value = _key(random), 10 * index + step if is_unique else random.randrange(3)
            write = [on_a if key == "a" else on_b, key, value]
            ops.append(random.choice([write, ["r", key, None]]))
        return "transaction", {"ops": ops}

    return request


def _simple(random: Random) -> dict[str, Any]:
    kind = random.choice(["put", "put", "get", "get", "delete"])
    if kind == "put":
        return {"kind": kind, "key": _key(random), "value": random.choice("01")}
    is_range = random.random() < 0.1
    return {"kind": kind, **({"key": "a", "range_end": "c"} if is_range else {"key": _key(random)})}


def _by_values(
    random: Random, _index: int, targets: tuple[str, ...] = ("value", "version")
) -> Request:
    if random.random() < 0.7:
        simple = _simple(random)
        return simple.pop("kind"), simple
    target = random.choice(targets)
    numbers = 3 if target == "version" else 6
    compare = {
        "key": _key(random),
        "target": target,
        "operator": random.choice(["=", "=", "!=", "<"]),
        "value": random.choice("01") if target == "value" else random.randrange(numbers),
    }
    success, failure = [_simple(random)], [_simple(random)][: random.randrange(2)]
    put = {"kind": "put", "key": "c", "value": "0"}
    if random.random() < 0.3:
        nested = {"kind": "txn", "compare": [compare], "success": [put], "failure": []}
        success.append(random.choice([put, nested]))
    if random.random() < 0.1:
        compare["range_end"] = "c"
    return "txn", {"compare": [compare], "success": success, "failure": failure}


def _store(random: Random, index: int) -> Request:
    return _by_values(random, index, ("value", "version", "mod_revision", "create_revision"))


def _with_leases(random: Random, index: int) -> Request:
    if index == 0 or random.random() < 0.1:
        return "grant", {"id": index + 1, "ttl": 1e-9}
    put = {"key": _key(random), "value": "0", "lease": random.choice([1, 1, 1, 2, 3])}
    others = [_store(random, index) for _ in range(3)]
    return random.choice([("put", put), ("put", put), ("revoke", {"id": put["lease"]}), *others])


def _with_the_past(random: Random, index: int) -> Request:
    key, revision = _key(random), random.randint(1, 3)
    return random.choice(
        [
            ("get", {"key": key, "serializable": True}),
            ("get", {"key": key, "revision": revision}),
            ("compact", {"revision": revision}),
            *(_store(random, index) for _ in range(4)),
        ]
    )


def _lease(random: Random, index: int) -> Request:
    kinds = ["grant", "revoke", "keep_alive", "keep_alive", "time_to_live", "put"]
    kind = "grant" if index == 0 else random.choice(kinds)
    if kind == "put":
        return kind, {"key": "a", "value": "0", "lease": 1}
    return kind, {"id": 1, "ttl": 3} if kind == "grant" else {"id": 1}


def _lock(random: Random, index: int) -> Request:
    if index == 0:
        return _lease(random, index)
    if random.random() < 0.2:
        return random.choice(["revoke", "keep_alive", "keep_alive", "grant"]), {"id": 1, "ttl": 3}
    return random.choice(["lock", "lock", "unlock"]), {"name": "l", "lease": random.randrange(2)}


_OPTIONAL = ("deleted", "succeeded", "responses", "prev_kv", "count")
WORLDS = {
    "register": World(("register",), Keys, _register),
    "mutex": World(("mutex",), Mutexes, _mutex),
    "own model": World((), Queues, _queue),
    "list-append": World(("list-append",), Keys, _transactions("append", "w", is_unique=False)),
    **{
        f"transactions, {name}, {'unique' if is_unique else 'repeated'}": World(
            ("transactions",), Keys, _transactions(on_a, on_b, is_unique=is_unique)
        )
        for name, on_a, on_b in [
            ("lists", "append", "append"),
            ("registers", "w", "w"),
            ("both", "append", "w"),
        ]
        for is_unique in (True, False)
    },
    "etcd": World(("etcd",), Store, _store, sometimes_omitted=_OPTIONAL),
    "etcd, no revisions": World(("etcd",), Store, _by_values, REVISIONS, _OPTIONAL),
    "etcd, some revisions": World(
        ("etcd",), Store, _store, sometimes_omitted=REVISIONS, has_unknown_start=True
    ),
    "etcd, unknown start": World(
        ("etcd",), lambda: Store(3), _store, ("revision",), _OPTIONAL, has_unknown_start=True
    ),
    "etcd, leased keys": World(("etcd",), Store, _with_leases),
    "etcd, past revisions": World(("etcd",), Store, _with_the_past),
    "watches": World(("etcd",), Store, _store, has_watch=True),
    "leases": World(("etcd",), Store, _lease),
    "locks": World(("locks",), Store, _lock, spared=("grant", "revoke", "keep_alive")),
}


def valid_history(random: Random, world: World) -> History:
    """Run a few concurrent operations on the world's specification."""
    count, unknown = random.randint(2, 7), random.choice([0, 0.15, 0.4])
    planned = []
    for index in range(count):
        kind, arguments = world.request(random, index)
        begin = index * random.choice([1, 1, 0.5]) + random.randrange(2)
        end = begin + random.choice([0, 0.5, 1, 4])
        operation = ok(random.choice("xyz"), kind, (begin, end), **arguments)
        effect = random.uniform(begin, end)
        if random.random() < unknown:
            operation = replace(operation, outcome=Outcome.UNKNOWN)
            effect = random.choice([effect, effect + 3, None])
        elif random.random() < 0.05:
            operation, effect = replace(operation, outcome=Outcome.REFUSED), None
        planned.append((effect, operation))
    spec, operations = world.spec(), [operation for _, operation in planned]
    for now, index in sorted((t, i) for i, (t, _) in enumerate(planned) if t is not None):
        for lease, earliest in spec.expiries().items():
            if earliest < now and random.random() < 0.25:
                spec.expire(lease)
        result = spec.apply(operations[index], now)
        if operations[index].outcome is Outcome.OK:
            change = {"outcome": Outcome.REFUSED} if result == REJECTED else {"result": result}
            operations[index] = replace(operations[index], **_recorded(random, world, change))
    watches = (_watch(random, spec),) if world.has_watch else ()
    return history(*operations, watches=watches)


def _recorded(random: Random, world: World, value: Any) -> Any:
    if isinstance(value, list):
        return [_recorded(random, world, item) for item in value]
    if not isinstance(value, dict):
        return value
    return {
        name: _recorded(random, world, item)
        for name, item in value.items()
        if name not in world.omitted
        and (name not in world.sometimes_omitted or random.random() < 0.7)
    }


def _watch(random: Random, store: Any) -> Watch:
    end, start = random.choice(["", "z"]), random.randint(1, min(3, store.revision))
    events = tuple(
        Event(key=key, revision=revision, value=value or "", is_delete=value is None)
        for revision, key, value in store.events
        if revision >= start and (end or key == "a")
    )
    responses = (
        WatchResponse(kind=ResponseKind.CREATED, time=50, revision=store.revision),
        WatchResponse(kind=ResponseKind.EVENTS, time=51, revision=store.revision, events=events),
        WatchResponse(kind=ResponseKind.PROGRESS, time=52, revision=store.revision),
    )
    return Watch(
        name="w", client="w", key="a", range_end=end, start_revision=start, responses=responses
    )


def mutated(random: Random, world: World, valid: History) -> History:
    """Change one thing: a time, an outcome, a result, or an event of the watch."""
    if valid.watches and list(valid.watches[0].events) and random.random() < 0.7:
        return replace(valid, watches=(_mutated_watch(random, valid.watches[0]),))
    operations = list(valid.operations)
    done = [o for o in operations if o.outcome is Outcome.OK and o.kind not in world.spared]
    if not done:
        return valid
    chosen = random.choice(done)
    denied = [o for o in operations if o.outcome is Outcome.REFUSED and o.kind in _GRANTED]
    if denied and random.random() < 0.6:
        chosen = random.choice(denied)
        result = {"revision": random.randint(1, 3)} if chosen.kind == "lock" else None
        operations[chosen.index] = replace(chosen, outcome=Outcome.OK, result=result)
        return replace(valid, operations=tuple(operations))
    begin = random.randrange(9)
    change = random.choice(
        [
            {"invoked": begin, "returned": begin + 0.5},
            {"invoked": begin, "returned": begin},
            {"outcome": Outcome.REFUSED, "result": None},
            {"result": _mutated_result(random, chosen)},
            {"result": _mutated_result(random, chosen)},
        ]
    )
    operations[chosen.index] = replace(chosen, **change)
    return replace(valid, operations=tuple(operations))


def _mutated_result(random: Random, operation: Operation) -> Any:
    result: Any = operation.result
    if operation.kind in {"keep_alive", "time_to_live"}:
        gone = 0 if operation.kind == "keep_alive" else -1
        return {"ttl": gone if result["ttl"] > 0 else 3}
    if operation.kind == "lock":
        return {"revision": random.randint(1, 3)}
    if operation.kind in {"read", "pop"}:
        return random.choice([None, 0, 1, 2])
    if operation.kind == "cas":
        return random.choice([not result, None])
    if operation.kind != "transaction" or result is None:
        return _tweaked(random, result)
    ops = [list(step) for step in result["ops"]]
    step = random.choice([step for step in ops if step[0] == "r"] or [["r", "a", None]])
    value = random.choice([0, 1, 2, 10, 11, 20, 30])
    if isinstance(step[2], list):
        step[2] = (
            random.choice([step[2][:-1], step[2][1:], step[2][::-1], [*step[2], value]]) or None
        )
    else:
        step[2] = random.choice([None, value, [value]])
    return {"ops": ops} if random.random() < 0.9 else None


def _tweaked(random: Random, value: Any) -> Any:
    match value:
        case bool():
            return not value
        case int():
            return value + 1 if value < 1 else value + random.choice([-1, 1])
        case "0" | "1":
            return str(1 - int(value))
        case [first, *rest]:
            return [_tweaked(random, first), *rest] if random.random() < 0.7 else rest
        case dict() if value.keys() - {"ttl"}:
            name = random.choice(sorted(value.keys() - {"ttl"}))
            return {**value, name: _tweaked(random, value[name])}
    return value


def _mutated_watch(random: Random, watch: Watch) -> Watch:
    created, response, progress = watch.responses
    events = list(response.events)
    place = random.randrange(len(events))
    event = events[place]
    events[place : place + 1] = random.choice(
        [
            [],
            [event, event],
            [replace(event, value="2", is_delete=False)],
            [replace(event, revision=event.revision - 1)],
        ]
    )
    if random.random() < 0.2:
        events = list(response.events[::-1])
    return replace(watch, responses=(created, replace(response, events=tuple(events)), progress))
