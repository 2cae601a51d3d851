"""Models of simple objects: registers, lists and mutexes. `etcd_model` models the store."""

from collections.abc import Callable, Sequence
from typing import TypeAlias, TypeVar

from kvstore.check.components import components
from kvstore.check.history import Operation, Outcome
from kvstore.check.json_value import MalformedHistory, frozen
from kvstore.check.linearizability import Call, Part
from kvstore.check.micro_operations import MicroOperation, micro_operations
from kvstore.check.persistent_map import PersistentMap

Boxed: TypeAlias = tuple[object]
"""A register's value in a 1-tuple, because a state of None would mean an impossible step."""
Lists: TypeAlias = PersistentMap[tuple[object, ...]]
Holder: TypeAlias = str
"""The client that holds a mutex; empty when it is free."""

State = TypeVar("State")


def key_of(operation: Operation) -> str:
    """Return the name of the object that an operation uses; empty if there is only one."""
    key = operation.arguments.get("key", "")
    return key if isinstance(key, str) else repr(key)


class RegisterModel:
    """Registers with `read`, `write` and `cas`, one per key; each is initially null."""

    name = "register"

    def parts(self, operations: Sequence[Operation]) -> list[Part[Boxed]]:
        """Partition by key."""
        return [
            Part(_named("register", key), (None,), tuple(map(_register_call, group)))
            for key, group in components(operations, lambda o: (key_of(o),))
        ]

    def describe(self, state: Boxed) -> str:
        """Describe the value."""
        return f"value {state[0]!r}"


def _argument(operation: Operation, name: str) -> object:
    """Return a required argument, which may be null."""
    if name not in operation.arguments:
        raise MalformedHistory(f"operation {operation.index}: a {operation.kind} needs {name!r}")
    return frozen(operation.arguments[name])


def _register_call(operation: Operation) -> Call[Boxed]:
    kind = operation.kind
    return Call(
        operation.index,
        operation.invoked,
        operation.completed,
        _register_step(operation),
        is_read_only=kind == "read" or (kind == "cas" and _is_denied(operation)),
        overwrites=kind == "write",
        signature=(kind, operation.outcome, frozen(operation.arguments), frozen(operation.result)),
    )


def _is_denied(operation: Operation) -> bool:
    return operation.outcome is Outcome.OK and operation.result is False


def _register_step(operation: Operation) -> Callable[[Boxed], Boxed | None]:
    is_known = operation.outcome is Outcome.OK
    match operation.kind:
        case "read":
            seen = (frozen(operation.result),)
            return lambda state: state if not is_known or state == seen else None
        case "write":
            written = (_argument(operation, "value"),)
            return lambda _state: written
        case "cas":
            old, new = (_argument(operation, "old"),), (_argument(operation, "new"),)
            reported = operation.result if is_known else None

            def step(state: Boxed) -> Boxed | None:
                fits = state == old
                if isinstance(reported, bool) and reported is not fits:
                    return None
                return new if fits else state

            return step
        case other:
            raise MalformedHistory(f"operation {operation.index}: a register has no {other!r}")


class ListAppendModel:
    """Atomic transactions that append to lists and read them (`transaction`)."""

    name = "list-append"

    def parts(self, operations: Sequence[Operation]) -> list[Part[Lists]]:
        """Partition into sets of keys that no transaction connects."""
        micro = {operation.index: micro_operations(operation) for operation in operations}
        groups = components(operations, lambda o: [m.key for m in micro[o.index]])
        return [
            Part(
                _named("list", key),
                PersistentMap(),
                tuple(_lists_call(o, micro[o.index]) for o in group),
            )
            for key, group in groups
        ]

    def describe(self, state: Lists) -> str:
        """Describe the lists."""
        return ", ".join(f"{key}: {list(values)}" for key, values in sorted(state.items()))


def _lists_call(operation: Operation, micro: Sequence[MicroOperation]) -> Call[Lists]:
    is_known = operation.outcome is Outcome.OK

    def step(state: Lists) -> Lists | None:
        for part in micro:
            values = state.get(part.key) or ()
            if part.is_read:
                if is_known and (part.value or ()) != values:
                    return None
            else:
                state = state.with_item(part.key, (*values, part.value))
        return state

    return _call(operation, step, is_read_only=all(part.is_read for part in micro))


class MutexModel:
    """Non-reentrant locks with `acquire` and `release`, one per key."""

    name = "mutex"

    def parts(self, operations: Sequence[Operation]) -> list[Part[Holder]]:
        """Partition by key."""
        return [
            Part(_named("lock", key), "", tuple(_call(o, _mutex_step(o)) for o in group))
            for key, group in components(operations, lambda o: (key_of(o),))
        ]

    def describe(self, state: Holder) -> str:
        """Describe the holder."""
        return f"held by {state}" if state else "free"


def _mutex_step(operation: Operation) -> Callable[[Holder], Holder | None]:
    # The prefix keeps a client with an empty name distinct from the free state, "".
    client = f"client {operation.client}"
    match operation.kind:
        case "acquire":
            return lambda holder: None if holder else client
        case "release":
            return lambda holder: "" if holder == client else None
        case other:
            raise MalformedHistory(f"operation {operation.index}: a mutex has no {other!r}")


def _call(
    operation: Operation, step: Callable[[State], State | None], *, is_read_only: bool = False
) -> Call[State]:
    return Call(
        operation.index, operation.invoked, operation.completed, step, is_read_only=is_read_only
    )


def _named(kind: str, key: str) -> str:
    return f"{kind} {key!r}" if key else f"the {kind}"
