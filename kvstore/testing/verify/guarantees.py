"""The guarantees in the table: what exercises each, and which one a finding is about. No I/O."""

from collections import Counter
from collections.abc import Iterator

from kvstore.check import Event, Finding, History, Operation, Outcome, ResponseKind, Watch
from kvstore.check.json_value import integer, items
from kvstore.check.keyspace import key_range
from kvstore.check.revisions import has_written
from kvstore.check.store_evidence import LEASE_KINDS, is_serializable, past_revision, revision_of
from kvstore.testing.completion import OBSERVED

WRITES = "writes"
READS = "linearizable reads"
PAST_READS = "immutable history"
SERIALIZABLE_READS = "serializable reads"
TRANSACTIONS = "transactions"
LEASE_SAFETY = "lease safety"
LEASE_EXPIRY = "lease expiry"
LOCK_SAFETY = "lock safety"

UNITS = {
    WRITES: "puts and deletes that changed a key",
    READS: "reads of keys that had been written",
    SERIALIZABLE_READS: "reads of keys that had been written",
    PAST_READS: "reads of a revision whose keys had changed since",
    TRANSACTIONS: "transactions with a comparison or several operations",
    "watch: Filter": "watches with changes to leave out",
    "watch: Ordered": "events after another",
    "watch: Unique": "events",
    "watch: Atomic": "revisions with several events",
    "watch: Reliable": "events after another",
    "watch: Resumable": "watches that began with a past event",
    "watch: Bookmarkable": "progress notifications",
    "watch: IsCreate": "events of puts",
    "watch: PrevKV": "events with a previous value",
    LEASE_SAFETY: "renewals, TTL queries and revocations",
    LEASE_EXPIRY: "leases that ran out with a key",
    LOCK_SAFETY: "attempts on a lock that had been taken",
}
"""What is counted for each guarantee, in the order of the table."""


def exercised(history: History) -> Counter[str]:
    """Count the occasions on which a store could have violated each guarantee."""
    changes = {(e.revision, e.key): e for watch in history.watches for e in watch.events}
    events = [changes[change] for change in sorted(changes)]
    operations = [o for o in history.operations if o.client != OBSERVED]
    counts = Counter(_subject(o) for o in operations if _is_telling(o, events))
    counts[LEASE_EXPIRY] = len({lease for lease, _ in expiries(history)})
    taken = set()
    for lock in (o for o in operations if o.kind == "lock"):
        name = str(lock.arguments["name"])
        counts[LOCK_SAFETY] += name in taken and (
            lock.outcome is Outcome.OK or "held" in lock.error
        )
        if lock.outcome is Outcome.OK:
            taken.add(name)
    for watch in history.watches:
        counts.update({f"watch: {name}": count for name, count in _of_watch(watch, events)})
    return counts


def expiries(history: History) -> Iterator[tuple[int, float]]:
    """Yield the short leases whose key a watch saw deleted without a request, and the time."""
    claimed = {
        revision_of(o) for o in history.operations if o.client != OBSERVED and has_written(o)
    }
    for watch in history.watches:
        lease_of: dict[str, int] = {}
        for response in watch.responses:
            for event in response.events:
                if not event.is_delete and event.key.rpartition("/")[0].endswith("/short"):
                    lease_of[event.key] = event.lease
                elif event.key in lease_of and event.revision not in claimed:
                    yield lease_of[event.key], response.time


def guarantee_of(finding: Finding, history: History) -> str:
    """Return the row for a violation: that of the request in which it shows."""
    if finding.guarantee in UNITS:
        return finding.guarantee
    if finding.guarantee == "linearizable (locks)":
        return LOCK_SAFETY
    if "missed revision" in finding.summary:
        return "watch: Reliable"
    if not finding.operations or "has no writer" in finding.summary:
        return WRITES
    marked = zip(finding.operations, finding.steps, strict=False)
    failing = next((i for i, step in marked if step.endswith("<- fails")), finding.operations[-1])
    return _subject(history.operations[failing])


def _subject(operation: Operation) -> str:
    if operation.kind in LEASE_KINDS:
        return LEASE_SAFETY
    if operation.kind != "get":
        return TRANSACTIONS if operation.kind == "txn" else WRITES
    if past_revision(operation):
        return PAST_READS
    return SERIALIZABLE_READS if is_serializable(operation) else READS


def _is_telling(operation: Operation, events: list[Event]) -> bool:
    if operation.outcome is not Outcome.OK:
        return False
    arguments = operation.arguments
    match operation.kind:
        case "get":
            keys, past = key_range(arguments), past_revision(operation)
            now = integer(operation.fields, "revision", 0)
            return any(past < event.revision <= now and _key(event) in keys for event in events)
        case "txn":
            return bool(items(arguments, "compare")) or len(items(arguments, "success")) > 1
        case "put" | "delete":
            return bool(has_written(operation))
        case kind:
            return kind in LEASE_KINDS - {"grant"}


def _of_watch(watch: Watch, changes: list[Event]) -> Iterator[tuple[str, int]]:
    yield "Bookmarkable", sum(each.kind is ResponseKind.PROGRESS for each in watch.responses)
    if not (events := list(watch.events)):
        return
    sizes = Counter(event.revision for event in events)
    yield "Filter", sum(change.revision <= events[-1].revision for change in changes) > len(events)
    yield "Ordered", len(events) - 1
    yield "Unique", len(events)
    yield "Atomic", sum(size > 1 for size in sizes.values())
    yield "Reliable", len(events) - 1
    yield (
        "Resumable",
        0 < watch.start_revision <= events[0].revision <= (watch.created_revision or 0),
    )
    yield "IsCreate", sum(event.create_revision > 0 for event in events)
    yield "PrevKV", sum(event.previous is not None for event in events)


def _key(event: Event) -> bytes:
    return event.key.encode("utf-8", "surrogateescape")
