"""Finds transactional anomalies: dependency cycles among transactions on lists or registers.

The anomaly names are Adya's ("Weak consistency", 1999), and the method is Elle's (Kingsbury and
Alvaro, 2020): infer each key's version order, build the dependency graph, and look for cycles. For
lists, the longest read gives the order of the appends. For registers, the order comes from the
store's revisions if the results have them, and otherwise from what a transaction read before it
wrote. That needs unique values, so keys with repeated ones are left out.

The absence of anomalies does not prove that a serial order exists. The graph's own order is
therefore replayed, and if that fails, the linearizability search decides.

| edge | |
|---|---|
| ww | the target overwrote or extended what the source wrote |
| wr | the target read what the source wrote |
| rw | the target overwrote or extended what the source read |
| rt | the source had returned before the target was invoked |
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

from kvstore.check.graph import Edge, Graph
from kvstore.check.history import FOREVER, History, Operation, Outcome
from kvstore.check.micro_operations import MicroOperation, micro_operations
from kvstore.check.models import TransactionModel, Values, executed
from kvstore.check.persistent_map import PersistentMap
from kvstore.check.search_report import linearizable
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.versions import (
    Transaction,
    Versions,
    ambiguous_keys,
    list_versions,
    register_versions,
)
from kvstore.check.wording import operation_text

GUARANTEE = "strictly serializable (transactions)"
_SEARCH_STEPS = 300_000
"""Limits the search in a history that is free of anomalies, where it rarely finds a violation."""

_CYCLES = (
    ("G0: write cycle", {"ww"}, {"ww"}),
    ("G1c: circular information flow", {"wr"}, {"ww", "wr"}),
    ("G-single: cycle with one anti-dependency", {"rw"}, {"ww", "wr"}),
    ("G2: cycle with several anti-dependencies", {"rw"}, {"ww", "wr", "rw"}),
)
_REAL_TIME = ("real-time cycle: serializable, but not strictly", {"rt"})


def check_transactions(history: History, budget: Budget | None = None) -> list[Finding]:
    """Check all `transaction` operations; return one finding per anomaly, or one if all hold.

    Raises:
        MalformedHistory: an operation is not a transaction on lists or registers.
    """
    operations = [o for o in history.operations if o.kind == "transaction"]
    whole = {o.index: micro_operations(o) for o in operations}
    ambiguous = ambiguous_keys([Transaction(o, whole[o.index]) for o in operations])
    transactions = [
        Transaction(o, tuple(part for part in whole[o.index] if part.key not in ambiguous))
        for o in operations
    ]
    functions = {part.function for transaction in transactions for part in transaction.micro}
    is_list = "append" in functions
    if not is_list:
        transactions = [_without_empty_lists(transaction) for transaction in transactions]
    versions = list_versions(transactions) if is_list else register_versions(transactions)
    findings = [*versions.problems]
    findings += _impossible_reads(transactions, versions, is_list=is_list)
    if not is_list:
        findings += _lost_updates(versions)
    graph = _dependencies(transactions, versions)
    findings += _cycles(graph, history.operations)
    if findings:
        return findings
    holds = Finding(
        guarantee=GUARANTEE,
        verdict=Verdict.HOLDS,
        summary=f"no anomaly among {len(transactions)} transactions",
    )
    happened = [t.index for t in transactions if versions.has_happened(t)]
    if _is_serial([whole[index] for index in graph.in_order(happened)]):
        return [holds]
    budget = budget or Budget()
    searched = linearizable(
        operations,
        TransactionModel("transactions"),
        budget if ambiguous else budget.part(_SEARCH_STEPS),
    )
    if searched.verdict is Verdict.UNKNOWN and not ambiguous:
        summary = f"{holds.summary}; a serial order was neither found nor ruled out"
        return [replace(holds, guarantee="free of Elle's anomalies", summary=summary)]
    return [holds if searched.verdict is Verdict.HOLDS else searched]


def _without_empty_lists(transaction: Transaction) -> Transaction:
    """Drop reads of `[]`, which may stand for an absent key as well as for a written value."""
    micro = tuple(part for part in transaction.micro if not (part.is_read and part.value == ()))
    return Transaction(transaction.operation, micro)


def _is_serial(order: Sequence[Sequence[MicroOperation]]) -> bool:
    state: Values | None = PersistentMap()
    for micro in order:
        if state is not None:
            state = executed(state, micro)
    return state is not None


# --- anomalies of a single read


def _impossible_reads(
    transactions: Sequence[Transaction], versions: Versions, *, is_list: bool
) -> Iterator[Finding]:
    for transaction in transactions:
        if transaction.is_committed:
            yield from _not_its_own(transaction, is_list=is_list)
        lists = dict(transaction.lists_read) if is_list else {}  # the last read of each
        for key, values in lists.items() or ((k, (v,)) for k, v in transaction.reads.items()):
            for value in values:
                if value is None:
                    continue
                writer = versions.writer.get((key, value))
                if writer is None:
                    yield _anomaly(
                        "garbage read", f"no transaction wrote {value!r} to {key!r}", transaction
                    )
                elif writer.operation.outcome is Outcome.REFUSED:
                    yield _anomaly(
                        "G1a: aborted read",
                        f"{value!r} of {key!r} was written by #{writer.index}, which was refused",
                        writer,
                        transaction,
                    )
        for key, read in transaction.reads.items():
            values = read if is_list and isinstance(read, tuple) else (read,)
            yield from _intermediate(transaction, key, values, versions)


def _intermediate(
    reader: Transaction, key: str, values: Sequence[object], versions: Versions
) -> Iterator[Finding]:
    writer = versions.writer.get((key, values[-1])) if values else None
    if writer is None or writer is reader:
        return
    if writer.writes[key][-1] != values[-1]:
        yield _anomaly(
            "G1b: intermediate read",
            f"#{reader.index} read {values[-1]!r} of {key!r}, which #{writer.index} replaced later "
            f"in the same transaction",
            writer,
            reader,
        )


def _not_its_own(transaction: Transaction, *, is_list: bool) -> Iterator[Finding]:
    """Check that a transaction's reads agree with its own earlier reads and writes."""
    is_own = _sees_its_lists if is_list else _sees_its_registers
    for key in dict.fromkeys(part.key for part in transaction.micro):
        if not is_own([part for part in transaction.micro if part.key == key]):
            yield _anomaly(
                "internal",
                f"#{transaction.index} does not see its own reads and writes of {key!r}",
                transaction,
            )


def _sees_its_registers(micro: Sequence[MicroOperation]) -> bool:
    for before, part in pairwise(micro):
        if part.is_read and part.value != before.value:
            return False
    return True


def _sees_its_lists(micro: Sequence[MicroOperation]) -> bool:
    known: tuple[object, ...] | None = None  # None until the first read of the list
    own: tuple[object, ...] = ()
    for part in micro:
        if not part.is_read:
            own = (*own, part.value)
            continue
        values = part.value if isinstance(part.value, tuple) else ()
        if values[len(values) - len(own) :] != own:
            return False
        if known is not None and values != known + own:
            return False
        known, own = values, ()
    return True


def _lost_updates(versions: Versions) -> Iterator[Finding]:
    for (key, value), readers in versions.readers.items():
        updates = [t for t in readers if key in t.writes]
        if len(updates) > 1:
            yield _anomaly(
                "lost update",
                f"{len(updates)} transactions read {value!r} of {key!r} and replaced it: "
                f"all but one are lost",
                *updates,
            )


def _anomaly(name: str, summary: str, *transactions: Transaction) -> Finding:
    return Finding(
        guarantee=name,
        verdict=Verdict.VIOLATED,
        summary=summary,
        operations=tuple(sorted({t.index for t in transactions})),
        steps=tuple(operation_text(t.operation) for t in transactions),
    )


# --- cycles


def _dependencies(transactions: Sequence[Transaction], versions: Versions) -> Graph:
    graph = Graph()
    happened = {t.index for t in transactions if versions.has_happened(t)}
    for (key, value), readers in versions.readers.items():
        writer = versions.writer.get((key, value))
        for reader in readers:
            if writer is not None and writer.index in happened:
                graph.add(Edge(writer.index, "wr", reader.index, f"{value!r} of {key!r}"))
    for (key, version), successors in versions.successors.items():
        before = versions.writer.get((key, version))
        readers = versions.readers.get((key, version), [])
        for successor in successors:
            after = versions.writer.get((key, successor))
            if after is None or after.index not in happened:
                continue
            why = f"{successor!r} came after {version!r} in {key!r}"
            if before is not None and before.index in happened:
                graph.add(Edge(before.index, "ww", after.index, why))
            for reader in readers:
                graph.add(Edge(reader.index, "rw", after.index, why))
    for edge in _real_time([t.operation for t in transactions if t.index in happened]):
        graph.add(edge)
    return graph


def _real_time(operations: Sequence[Operation]) -> Iterator[Edge]:
    """Yield the real-time edges to each operation's immediate successors; the rest are implied."""
    # On a tie, invocations come first, so that operations that touch are concurrent.
    instants = sorted(
        [(o.invoked, 0, o.index) for o in operations]
        + [(o.completed, 1, o.index) for o in operations if o.completed != FOREVER]
    )
    frontier: set[int] = set()
    before: dict[int, frozenset[int]] = {}
    for _, is_return, index in instants:
        if is_return:
            frontier -= before[index]
            frontier.add(index)
        else:
            before[index] = frozenset(frontier)
            for source in sorted(frontier):
                yield Edge(source, "rt", index, "returned before it was invoked")


def _cycles(graph: Graph, operations: Sequence[Operation]) -> Iterator[Finding]:
    has_cycle = False
    for name, first, rest in _CYCLES:
        cycle = graph.short_cycle(first, rest)
        if cycle is not None and not (has_cycle and name.startswith("G2")):
            has_cycle = True
            yield _cycle(name, cycle, operations)
    if not has_cycle:
        name, first = _REAL_TIME
        cycle = graph.short_cycle(first, {"ww", "wr", "rw", "rt"})
        if cycle is not None:
            yield _cycle(name, cycle, operations)


def _cycle(name: str, cycle: Sequence[Edge], operations: Sequence[Operation]) -> Finding:
    indexes = [edge.source for edge in cycle]
    path = " ".join(f"#{edge.source} -{edge.kind}->" for edge in cycle)
    return Finding(
        guarantee=name,
        verdict=Verdict.VIOLATED,
        summary=f"{path} #{indexes[0]}",
        operations=tuple(sorted(indexes, key=lambda i: operations[i].invoked)),
        steps=(
            *(operation_text(operations[index]) for index in sorted(indexes)),
            *(f"#{e.source} -{e.kind}-> #{e.target}: {e.why}" for e in cycle),
        ),
    )
