"""Models of simple objects: registers, lists and mutexes. `etcd_model` models the store."""

from collections.abc import Callable, Sequence
from typing import TypeAlias

from kvstore.check.components import components
from kvstore.check.history import Operation, Outcome
from kvstore.check.json_value import MalformedHistory, frozen
from kvstore.check.linearizability import Call, Part
from kvstore.check.micro_operations import MicroOperation, micro_operations
from kvstore.check.persistent_map import PersistentMap
from kvstore.check.wording import short

Boxed: TypeAlias = tuple[object]
"""A register's value in a 1-tuple, because a state of None would mean an impossible step."""
Values: TypeAlias = PersistentMap[Boxed]
Holder: TypeAlias = str
"""The client that holds a mutex; empty when it is free."""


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
            raise AssertionError(f"a register has no {other!r}")


class TransactionModel:
    """Atomic transactions that read, write and append to keys (`transaction`)."""

    def __init__(self, name: str = "list-append") -> None:
        self.name = name

    def parts(self, operations: Sequence[Operation]) -> list[Part[Values]]:
        """Partition into sets of keys that no transaction connects."""
        micro = {operation.index: micro_operations(operation) for operation in operations}
        groups = components(operations, lambda o: [m.key for m in micro[o.index]])
        return [
            Part(
                f"key {key!r}",
                PersistentMap(),
                tuple(_transaction_call(o, micro[o.index]) for o in group),
            )
            for key, group in groups
        ]

    def describe(self, state: Values) -> str:
        """Describe the keys."""
        keys = sorted(state.items(), key=lambda item: item[0])
        return ", ".join(f"{key}: {short(value)}" for key, (value,) in keys) or "no keys"


def executed(state: Values, micro: Sequence[MicroOperation]) -> Values | None:
    """Return the state after a transaction; None if it cannot have read what it did."""
    for part in micro:
        (value,) = state.get(part.key) or (None,)
        if part.function == "w":
            state = state.with_item(part.key, (part.value,))
        elif part.function == "append":
            elements = value if isinstance(value, tuple) else () if value is None else (value,)
            state = state.with_item(part.key, ((*elements, part.value),))
        elif part.value != value and (value, part.value) != (None, ()):
            return None
    return state


def _transaction_call(operation: Operation, micro: tuple[MicroOperation, ...]) -> Call[Values]:
    return Call(
        operation.index,
        operation.invoked,
        operation.completed,
        lambda state: executed(state, micro),
        is_read_only=all(part.is_read for part in micro),
        signature=micro,
    )


class MutexModel:
    """Non-reentrant locks with `acquire` and `release`, one per key."""

    name = "mutex"

    def parts(self, operations: Sequence[Operation]) -> list[Part[Holder]]:
        """Partition by key."""
        return [
            Part(_named("lock", key), "", tuple(map(_mutex_call, group)))
            for key, group in components(operations, lambda o: (key_of(o),))
        ]

    def describe(self, state: Holder) -> str:
        """Describe the holder."""
        return f"held by {state}" if state else "free"


def _mutex_step(operation: Operation) -> Callable[[Holder], Holder | None]:
    # The prefix keeps a client with an empty name distinct from the free state, "".
    client = f"client {operation.client}"
    match operation.kind:
        case "acquire" | "release" if _is_denied(operation):
            return lambda holder: holder
        case "release" if operation.arguments.get("force"):
            return lambda holder: "" if holder else None
        case "acquire":
            return lambda holder: None if holder else client
        case "release":
            return lambda holder: "" if holder == client else None
        case other:
            raise AssertionError(f"a mutex has no {other!r}")


def _mutex_call(operation: Operation) -> Call[Holder]:
    is_forced = operation.kind == "release" and bool(operation.arguments.get("force"))
    return Call(
        operation.index,
        operation.invoked,
        operation.completed,
        _mutex_step(operation),
        is_read_only=_is_denied(operation),
        signature=(operation.kind, None if is_forced else operation.client),
    )


def _named(kind: str, key: str) -> str:
    return f"{kind} {key!r}" if key else f"the {kind}"
