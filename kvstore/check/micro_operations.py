"""Jepsen's micro-operations, `[f, k, v]`: the steps of a transaction on lists or registers."""

from collections.abc import Sequence
from typing import NamedTuple

from kvstore.check.history import Operation, Outcome
from kvstore.check.json_value import Json, MalformedHistory, frozen, items


class MicroOperation(NamedTuple):
    """A read of a key with its result, or a write or append of a value."""

    function: str
    """`r`, `w` or `append`."""
    key: str
    value: object
    """Hashable. For a read, None if the key is absent."""

    @property
    def is_read(self) -> bool:
        return self.function == "r"


def micro_operations(operation: Operation) -> tuple[MicroOperation, ...]:
    """Return the steps of a `transaction`, without its reads unless their results are known.

    Raises:
        MalformedHistory: a step is not a micro-operation.
    """
    assert operation.kind == "transaction", operation.kind
    is_known = operation.outcome is Outcome.OK and "ops" in operation.fields
    try:
        steps = map(
            _micro_operation, items(operation.fields if is_known else operation.arguments, "ops")
        )
        return tuple(step for step in steps if is_known or not step.is_read)
    except MalformedHistory as problem:
        raise MalformedHistory(f"operation {operation.index}: {problem}") from problem


def _micro_operation(item: Json) -> MicroOperation:
    match item:
        case ["r" | "w" | "append" as function, key, value] if isinstance(function, str):
            name = key if isinstance(key, str) else repr(key)
            if function == "r" and isinstance(value, Sequence) and not isinstance(value, str):
                return MicroOperation(function, name, tuple(frozen(element) for element in value))
            return MicroOperation(function, name, frozen(value))
        case _:
            raise MalformedHistory(f"{item!r} is not [r|w|append, key, value]")
