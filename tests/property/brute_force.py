"""A brute-force search with its own specifications, which share no code with the checker.

It tries every order of the operations, without caches, pruning or partitions.
"""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace
from operator import eq, lt, ne
from typing import Any

from kvstore.check import History, Operation, Outcome

REJECTED = "rejected"
"""The result of a request that cannot take effect in the current state."""


class Spec:
    """A sequential object that is changed in place."""

    def apply(self, request: Operation, now: float) -> Any:
        """Execute the request, and return its result."""
        raise NotImplementedError

    def explains(self, operation: Operation, now: float) -> bool:
        """Execute the operation; return whether it can have had its recorded result."""
        result = self.apply(operation, now)
        return result != REJECTED and (
            operation.outcome is not Outcome.OK or self.shows(operation.result, result)
        )

    def shows(self, recorded: Any, result: Any) -> bool:
        return recorded == result

    def steps(self, operation: Operation) -> list[Operation]:
        """Return the atomic steps of an operation."""
        return [operation]

    def expiries(self) -> dict[int, float]:
        """Return each lease that may expire by itself, with the earliest time for that."""
        return {}

    def expire(self, lease: int) -> None:
        raise NotImplementedError

    def accepts(self, history: History) -> bool:
        """Whether the final state explains the watches."""
        return True

    def copy(self) -> "Spec":
        return deepcopy(self)


def is_possible(history: History, spec: Spec) -> bool:
    """Whether some order of the operations explains the history."""

    def continues(state: Spec, left: list[Operation], now: float) -> bool:
        deadline = min((o.returned for o in left if o.outcome is Outcome.OK), default=None)
        if deadline is None and state.accepts(history):
            return True
        return any(
            continues(after, rest, then)
            for after, rest, then in _moves(state, left, now, 1e9 if deadline is None else deadline)
        )

    done = (o for o in history.operations if o.outcome is not Outcome.REFUSED)
    return continues(spec, [step for operation in done for step in spec.steps(operation)], -1)


def _moves(
    state: Spec, left: list[Operation], now: float, deadline: float
) -> Iterator[tuple[Spec, list[Operation], float]]:
    """Yield all that can happen next, each at its earliest time, which rules out the least."""
    for operation in left:
        then = max(now, operation.invoked)
        if then <= deadline and (after := state.copy()).explains(operation, then):
            yield after, [other for other in left if other is not operation], then
    for lease, earliest in state.expiries().items():
        if earliest <= deadline:
            after = state.copy()
            after.expire(lease)
            yield after, left, max(now, earliest)


class Keys(Spec):
    """Registers and lists, alone or in transactions."""

    def __init__(self) -> None:
        self.values: dict[str, Any] = {}

    def apply(self, request: Operation, now: float) -> Any:
        arguments: Any = request.arguments
        match request.kind:
            case "read":
                return self.values.get(arguments["key"])
            case "write":
                self.values[arguments["key"]] = arguments["value"]
                return None
            case "cas" if self.values.get(arguments["key"]) == arguments["old"]:
                self.values[arguments["key"]] = arguments["new"]
                return True
            case "cas":
                return False
        done = []
        for function, key, value in arguments["ops"]:
            if function != "r":
                self.values[key] = value if function == "w" else [*self.values.get(key, []), value]
            done.append([function, key, self.values.get(key) if function == "r" else value])
        return {"ops": done}

    def explains(self, operation: Operation, now: float) -> bool:
        if operation.kind in {"cas", "transaction"} and operation.result is None:
            self.apply(operation, now)  # the result was not recorded
            return True
        return super().explains(operation, now)


class Mutexes(Spec):
    def __init__(self) -> None:
        self.holders: dict[Any, str] = {}

    def apply(self, request: Operation, now: float) -> Any:
        key = request.arguments["key"]
        holder = self.holders.get(key)
        if request.kind == "acquire" and holder is None:
            self.holders[key] = request.client
        elif request.kind == "release" and holder is not None:
            if holder != request.client and not request.arguments["force"]:
                return REJECTED
            del self.holders[key]
        else:
            return REJECTED
        return None


class Queues(Spec):
    def __init__(self) -> None:
        self.items: list[tuple[Any, Any]] = []

    def apply(self, request: Operation, now: float) -> Any:
        key = request.arguments["key"]
        mine = [item for item in self.items if item[0] == key]
        if request.kind == "push":
            self.items.append((key, request.arguments["value"]))
        elif request.kind == "size":
            return len(mine)
        elif mine:
            self.items.remove(mine[0])
            return mine[0][1]
        return None


class Store(Spec):
    """etcd: keys with revisions, leases that last at least their TTL, and one lock."""

    def __init__(self, revision: int = 1) -> None:
        self.revision = revision
        self.compacted = 0
        self.keys: dict[str, Any] = {}
        self.past: dict[int, dict[str, Any]] = {revision: {}}
        self.events: list[tuple[int, str, str | None]] = []
        self.leases: dict[int, tuple[float, float]] = {}
        """The TTL and the earliest expiry of each lease."""
        self.holder: tuple[str, int] | None = None
        self.token = 0

    def copy(self) -> "Store":
        other = type(self)()
        for name, value in vars(self).items():
            setattr(other, name, value.copy() if isinstance(value, dict | list) else value)
        return other

    def shows(self, recorded: Any, result: Any) -> bool:
        if isinstance(recorded, dict) and isinstance(result, dict):
            return all(self.shows(recorded[name], result.get(name, REJECTED)) for name in recorded)
        if isinstance(recorded, list) and isinstance(result, list):
            return len(recorded) == len(result) and all(map(self.shows, recorded, result))
        return recorded == result

    def steps(self, operation: Operation) -> list[Operation]:
        """An etcd member fills in these headers separately, from its own state, which may lag."""
        header = operation.fields.get("revision")
        if header is None or operation.kind not in {"keep_alive", "time_to_live", "compact"}:
            return [operation]
        rest = {name: value for name, value in operation.fields.items() if name != "revision"}
        if operation.kind == "compact":  # the member has applied the compaction by then
            rest["at_most"] = header
        return [replace(operation, result=rest), replace(operation, kind="header", result=header)]

    def explains(self, operation: Operation, now: float) -> bool:
        result: Any = operation.result
        if operation.kind == "header":
            return result <= self.revision
        if operation.kind == "compact" and "at_most" in operation.fields:
            return self.revision <= result["at_most"] and self.apply(operation, now) != REJECTED
        if operation.outcome is Outcome.OK and operation.arguments.get("serializable"):
            return any(
                self.shows(result, _found(keys, operation.arguments) | {"revision": revision})
                for revision, keys in self.past.items()
            )
        if operation.outcome is Outcome.OK and operation.kind == "lock":
            if result["revision"] <= self.token:
                return False
            self.token = result["revision"] - 1  # tokens increase, but not only by one
        return super().explains(operation, now)

    def apply(self, request: Operation, now: float) -> Any:
        if request.kind in {"lock", "unlock"}:
            return self._lock(request)
        if request.kind in {"grant", "revoke", "keep_alive", "time_to_live"}:
            result = self._lease(request.kind, request.arguments, now)
        else:
            result = self._request(request.kind, request.arguments)
        self._commit()
        return result if result == REJECTED else result | {"revision": self.revision}

    def _commit(self) -> None:
        if self.events and self.events[-1][0] > self.revision:
            self.revision += 1
            self.past[self.revision] = dict(self.keys)

    def _request(self, kind: str, arguments: Any) -> Any:
        match kind:
            case "put":
                return self._put(arguments)
            case "get" if revision := arguments.get("revision"):
                is_kept = revision in self.past and revision >= self.compacted
                return _found(self.past[revision], arguments) if is_kept else REJECTED
            case "get":
                return _found(self.keys, arguments)
            case "delete":
                found = _found(self.keys, arguments)["kvs"]
                self._delete([kv["key"] for kv in found])
                return {"deleted": len(found)}
            case "txn":
                holds = all(map(self._holds, arguments["compare"]))
                branch = arguments["success" if holds else "failure"]
                responses = [self._request(operation["kind"], operation) for operation in branch]
                return {"succeeded": holds, "responses": responses}
        return self._compact(arguments["revision"])

    def _compact(self, revision: int) -> Any:
        if not self.compacted < revision <= self.revision:
            return REJECTED
        self.compacted = revision
        return {}

    def _put(self, arguments: Any) -> Any:
        key, lease = arguments["key"], arguments.get("lease", 0)
        if lease and lease not in self.leases:
            return REJECTED
        old = self.keys.get(key)
        self.keys[key] = {
            "key": key,
            "value": arguments["value"],
            "create_revision": old["create_revision"] if old else self.revision + 1,
            "mod_revision": self.revision + 1,
            "version": old["version"] + 1 if old else 1,
            "lease": lease,
        }
        self.events.append((self.revision + 1, key, arguments["value"]))
        return {"prev_kv": old}

    def _delete(self, keys: list[str]) -> None:
        for key in keys:
            del self.keys[key]
            self.events.append((self.revision + 1, key, None))

    def _holds(self, compare: Any) -> bool:
        # Even a nested compare sees the state before the whole transaction.
        found = _found(self.past[self.revision], compare)["kvs"]
        if not found and compare["target"] == "value":
            return False
        operator = {"=": eq, "!=": ne, "<": lt}[compare["operator"]]
        actual = [kv[compare["target"]] for kv in found] or [0]
        return all(operator(value, compare["value"]) for value in actual)

    def _lease(self, kind: str, arguments: Any, now: float) -> Any:
        lease = arguments["id"]
        if lease not in self.leases and kind != "grant":
            return {"keep_alive": {"ttl": 0}, "time_to_live": {"ttl": -1}}.get(kind, REJECTED)
        if kind == "grant" and lease in self.leases:
            return REJECTED
        if kind == "revoke":
            self.expire(lease)
            return {}
        ttl = arguments["ttl"] if kind == "grant" else self.leases[lease][0]
        if kind != "time_to_live":
            self.leases[lease] = (ttl, now + ttl)
        return {"ttl": ttl}

    def expiries(self) -> dict[int, float]:
        return {lease: earliest for lease, (_, earliest) in self.leases.items()}

    def expire(self, lease: int) -> None:
        del self.leases[lease]
        self._delete(sorted(key for key, kv in self.keys.items() if kv["lease"] == lease))
        self._commit()
        if self.holder is not None and self.holder[1] == lease:
            self.holder = None

    def _lock(self, request: Operation) -> Any:
        if request.kind == "unlock":
            if self.holder is not None and self.holder[0] == request.client:
                self.holder = None
            return {}
        lease: Any = request.arguments["lease"]
        if self.holder is not None or (lease and lease not in self.leases):
            return REJECTED
        self.holder, self.token = (request.client, lease), self.token + 1
        return {"revision": self.token}

    def accepts(self, history: History) -> bool:
        for watch in history.watches:
            got = [(e.revision, e.key, None if e.is_delete else e.value) for e in watch.events]
            end = max(response.revision for response in watch.responses)
            due = [event for event in self.events if watch.start_revision <= event[0] <= end]
            if end > self.revision or got != [e for e in due if watch.range_end or e[1] == "a"]:
                return False
        return True


class SharedStore(Store):
    """A store in which other clients write to other keys, up to revision `LAST`."""

    LAST = 6
    """Above every revision that a generated request names."""

    def expiries(self) -> dict[int, float]:
        return {0: -1} if self.revision < self.LAST else {}

    def expire(self, lease: int) -> None:
        self.past[self.revision + 1] = self.past[self.revision]
        self.revision += 1


def _found(keys: dict[str, Any], arguments: Any) -> dict[str, Any]:
    first, end = arguments["key"], arguments.get("range_end")
    kvs = [keys[key] for key in sorted(keys) if (first <= key < end if end else key == first)]
    return {"kvs": kvs, "count": len(kvs)}
