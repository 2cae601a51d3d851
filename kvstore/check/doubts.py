"""Finds what the built-in checks would misread, so that the verdict is `unknown` and not wrong."""

from collections.abc import Iterator, Mapping, Sequence, Set

from kvstore.check.history import Operation, Outcome
from kvstore.check.json_value import Json
from kvstore.check.micro_operations import micro_operations
from kvstore.check.models import key_of
from kvstore.check.wording import short


def doubts(operations: Sequence[Operation], known: Set[str]) -> Iterator[str]:
    """Yield each reason why the operations may not mean what the checks take them to mean.

    `known` are the kinds that some check understands.
    """
    possible = [o for o in operations if o.outcome is not Outcome.REFUSED]
    if foreign := sorted({o.kind for o in possible} - known):
        yield f"no check covers operations of the kinds {', '.join(foreign)}"
        return
    yield from _other_gets(possible)
    yield from _other_reads(operations)
    yield from _shared_keys(possible)


def _other_gets(operations: Sequence[Operation]) -> Iterator[str]:
    for operation in operations:
        if operation.kind == "get" and not isinstance(operation.result, Mapping | None):
            yield (
                f"the result of #{operation.index} is not that of etcd's get; "
                "record plain values with the kinds read and write"
            )
            return


def _other_reads(operations: Sequence[Operation]) -> Iterator[str]:
    """Notice reads of another type than the writes: those of a set, say, or a client's text."""
    written = [
        o.arguments.get("value" if o.kind == "write" else "new")
        for o in operations
        if o.kind in {"write", "cas"}
    ]
    has_collections = any(map(_is_collection, written))
    texts = {value for value in written if isinstance(value, str)}
    numerals = {str(value) for value in written if isinstance(value, int | float)}
    for read in (o for o in operations if o.kind == "read" and o.outcome is Outcome.OK):
        found = f"#{read.index} read {short(read.result)}"
        if _is_collection(read.result) and not has_collections:
            yield f"{found}, but no collection is written, so the object is not a register"
            return
        if isinstance(read.result, str) and read.result in numerals and read.result not in texts:
            yield f"{found}, which was written as a number; record both with the same type"
            return


def _is_collection(value: Json) -> bool:
    return isinstance(value, Mapping | Sequence) and not isinstance(value, str)


def _shared_keys(operations: Sequence[Operation]) -> Iterator[str]:
    single = {key_of(o) for o in operations if o.kind in {"read", "write", "cas"}}
    transactions = (o for o in operations if single and o.kind == "transaction")
    if shared := single & {part.key for o in transactions for part in micro_operations(o)}:
        yield (
            f"both transactions and single operations use the key {min(shared)!r}; "
            "record all of them as transactions"
        )
