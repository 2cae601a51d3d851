"""Finds what the built-in checks would misread, so that the verdict is `unknown` and not wrong."""

from collections.abc import Iterator, Mapping, Sequence, Set
from difflib import get_close_matches

from kvstore.check.history import Operation, Outcome
from kvstore.check.json_value import Json
from kvstore.check.micro_operations import micro_operations
from kvstore.check.models import key_of
from kvstore.check.store_evidence import REPLAYED
from kvstore.check.wording import short

_ARGUMENTS = {
    "get": "key range_end revision limit keys_only count_only serializable",
    "put": "key value lease",
    "delete": "key range_end",
    "txn": "compare success failure",
    "lock": "name lease",
    **dict.fromkeys(("read", "write", "cas", "acquire"), "key"),
    "release": "key force",
}
"""The optional arguments of each kind, whose absence would change its meaning without an error."""
_ALIKE = 0.8
"""An unknown name at least this similar to a missing one (difflib's ratio) is a typo."""


def unsupported(operations: Sequence[Operation], known: Set[str]) -> Iterator[str]:
    """Yield each reason why the operations may not mean what the checks take them to mean.

    `known` are the kinds that some check understands.
    """
    possible = [o for o in operations if o.outcome is not Outcome.REFUSED]
    if foreign := sorted({o.kind for o in possible} - known):
        yield f"no check covers operations of the kinds {', '.join(foreign)}"
        return
    yield from _misspelled_arguments(possible)
    yield from _other_gets(possible)
    yield from _numbers_as_text(possible)
    yield from _other_reads(operations)
    yield from _shared_keys(possible)


def _misspelled_arguments(operations: Sequence[Operation]) -> Iterator[str]:
    shapes = {(o.kind, tuple(o.arguments)): o.index for o in reversed(operations)}
    for (kind, names), index in shapes.items():
        known = _ARGUMENTS.get(kind, "").split()
        missing = [name for name in known if name not in names]
        for name in (name for name in names if name not in known):
            if meant := get_close_matches(str(name).lower(), missing, 1, _ALIKE):
                yield f"#{index} has the unknown argument {name!r}; did you mean {meant[0]!r}?"


def _numbers_as_text(operations: Sequence[Operation]) -> Iterator[str]:
    """Detect results copied from etcd's JSON gateway, which sends 64-bit integers as strings."""
    for operation in (o for o in operations if o.kind in REPLAYED):
        for name in ("revision", "count", "deleted"):
            if isinstance(operation.fields.get(name), str):
                yield f"the {name!r} of #{operation.index} is a string; record it as a number"
                return


def _other_gets(operations: Sequence[Operation]) -> Iterator[str]:
    for operation in operations:
        if operation.kind == "get" and not isinstance(operation.result, Mapping | None):
            yield (
                f"the result of #{operation.index} is not that of etcd's get; "
                "record plain values with the kinds read and write"
            )
            return


def _other_reads(operations: Sequence[Operation]) -> Iterator[str]:
    """Detect reads of another type than the writes: those of a set, say, or a client's text."""
    written = [
        o.arguments.get("value" if o.kind == "write" else "new")
        for o in operations
        if o.kind in {"write", "cas"}
    ]
    has_collections = any(map(_is_collection, written))
    texts = {value for value in written if isinstance(value, str)}
    numerals = {str(value) for value in written if isinstance(value, int | float)}
    for read in (o for o in operations if o.kind == "read" and o.outcome is Outcome.OK):
        what = f"#{read.index} read {short(read.result)}"
        if _is_collection(read.result) and not has_collections:
            yield f"{what}, but no collection is written, so the object is not a register"
            return
        if isinstance(read.result, str) and read.result in numerals and read.result not in texts:
            yield f"{what}, which was written as a number; record both with the same type"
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
