"""Infers the version order of each key, as far as the transactions reveal it."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import pairwise
from typing import TypeAlias

from kvstore.check.history import Operation, Outcome
from kvstore.check.micro_operations import MicroOperation
from kvstore.check.store_evidence import revision_of
from kvstore.check.verdict import Finding, Verdict

Value: TypeAlias = object


@dataclass(frozen=True)
class Transaction:
    """An operation on lists or registers, with its reads and writes."""

    operation: Operation
    micro: tuple[MicroOperation, ...]

    @property
    def index(self) -> int:
        """The operation's index."""
        return self.operation.index

    @property
    def is_committed(self) -> bool:
        """Whether the transaction certainly took effect."""
        return self.operation.outcome is Outcome.OK

    @cached_property
    def writes(self) -> dict[str, list[Value]]:
        """The values written or appended to each key, in order."""
        by_key: dict[str, list[Value]] = {}
        for part in self.micro:
            if not part.is_read:
                by_key.setdefault(part.key, []).append(part.value)
        return by_key

    @cached_property
    def reads(self) -> dict[str, Value]:
        """The value read from each key before any own write; empty if the outcome is unknown."""
        by_key: dict[str, Value] = {}
        written: set[str] = set()
        for part in self.micro if self.is_committed else ():
            if not part.is_read:
                written.add(part.key)
            elif part.key not in written:
                by_key.setdefault(part.key, part.value)
        return by_key

    @property
    def lists_read(self) -> Iterator[tuple[str, tuple[Value, ...]]]:
        """Each list that was read, including own appends; none if the outcome is unknown."""
        for part in self.micro if self.is_committed else ():
            if part.is_read:
                yield part.key, part.value if isinstance(part.value, tuple) else ()


@dataclass(slots=True)
class Versions:
    """The writers and readers of each key's versions, and the order of the versions."""

    writer: dict[tuple[str, Value], Transaction] = field(default_factory=dict)
    readers: dict[tuple[str, Value], list[Transaction]] = field(default_factory=dict)
    """The readers of each version; None is the initial version."""
    successors: dict[tuple[str, Value], list[Value]] = field(default_factory=dict)
    """The versions known to follow each version; only the immediate successor if that is known."""
    observed: set[tuple[str, Value]] = field(default_factory=set)
    """Versions that were read, so their writers certainly took effect."""
    problems: list[Finding] = field(default_factory=list)

    def has_happened(self, transaction: Transaction) -> bool:
        """Whether the transaction certainly took effect: it committed, or a read shows it."""
        if transaction.operation.outcome is not Outcome.UNKNOWN:
            return transaction.is_committed
        return any(
            (key, value) in self.observed
            for key, values in transaction.writes.items()
            for value in values
        )

    def follow(self, key: str, version: Value, successor: Value) -> None:
        """Record that `successor` comes after `version`."""
        known = self.successors.setdefault((key, version), [])
        if successor not in known:
            known.append(successor)

    def problem(self, anomaly: str, summary: str, *transactions: Transaction | None) -> None:
        """Record an anomaly that does not need a cycle."""
        indexes = sorted({t.index for t in transactions if t is not None})
        self.problems.append(
            Finding(
                guarantee=anomaly,
                verdict=Verdict.VIOLATED,
                summary=summary,
                operations=tuple(indexes),
            )
        )


def ambiguous_keys(transactions: Sequence[Transaction]) -> set[str]:
    """Return the keys whose versions cannot be inferred from the values that were read."""
    writes = [part for t in transactions for part in t.micro if not part.is_read]
    has_lists = any(part.function == "append" for part in writes)
    counts = Counter((part.key, part.value) for part in writes)
    return {
        part.key
        for part in writes
        if part.value is None
        or counts[part.key, part.value] > 1
        or (has_lists and part.function == "w")
    }


def _written(transactions: Sequence[Transaction]) -> Versions:
    versions = Versions()
    for transaction in transactions:
        for key, values in transaction.writes.items():
            for value in values:
                versions.writer[key, value] = transaction
    return versions


# --- lists


def list_versions(transactions: Sequence[Transaction]) -> Versions:
    """Return the versions of lists, each identified by its last element."""
    versions = _written(transactions)
    longest = _longest_reads(transactions, versions)
    for key, values in longest.items():
        for version, successor in pairwise((None, *values)):
            versions.follow(key, version, successor)
            versions.observed.add((key, successor))
    for transaction in transactions:
        for key, read in transaction.reads.items():
            values = read if isinstance(read, tuple) else ()
            version = values[-1] if values else None
            versions.readers.setdefault((key, version), []).append(transaction)
        if not versions.has_happened(transaction):
            continue
        for key, appended in transaction.writes.items():
            # Appends that no read shows came after those in the longest read.
            seen = longest.get(key, ())
            if (key, appended[0]) not in versions.observed:
                versions.follow(key, seen[-1] if seen else None, appended[0])
    return versions


def _longest_reads(
    transactions: Sequence[Transaction], versions: Versions
) -> dict[str, tuple[Value, ...]]:
    """Return the longest read of each key, and report reads that are not a prefix of it."""
    longest: dict[str, tuple[tuple[Value, ...], Transaction]] = {}
    reads = [(t, key, values) for t in transactions for key, values in t.lists_read]
    for transaction, key, values in reads:
        if len(set(values)) < len(values):
            versions.problem(
                "duplicate elements", f"{key!r} was read as {list(values)}", transaction
            )
        if key not in longest or len(values) > len(longest[key][0]):
            longest[key] = (values, transaction)
    for transaction, key, values in reads:
        known, other = longest[key]
        if values != known[: len(values)]:
            versions.problem(
                "incompatible order",
                f"{key!r} was read as {list(values)} and as {list(known)}: "
                f"neither is a prefix of the other",
                transaction,
                other,
            )
    return {key: values for key, (values, _) in longest.items()}


# --- registers


def register_versions(transactions: Sequence[Transaction]) -> Versions:
    """Return the versions of registers, each identified by its unique value."""
    versions = _written(transactions)
    writers: dict[str, list[Transaction]] = {}
    for transaction in transactions:
        for key, value in transaction.reads.items():
            versions.readers.setdefault((key, value), []).append(transaction)
            versions.observed.add((key, value))
            if key in transaction.writes:
                versions.follow(key, value, transaction.writes[key][-1])
        if transaction.is_committed:
            for key in transaction.writes:
                writers.setdefault(key, []).append(transaction)
    for key, group in writers.items():
        by_revision = [(revision_of(t.operation), t) for t in group]
        numbered = [(revision, t.index, t) for revision, t in by_revision if revision is not None]
        if len(numbered) == len(group):
            chain = [t.writes[key][-1] for _, _, t in sorted(numbered, key=lambda item: item[:2])]
            for version, successor in pairwise((None, *chain)):
                versions.follow(key, version, successor)
        else:
            for transaction in group:
                versions.follow(key, None, transaction.writes[key][-1])
    return versions
