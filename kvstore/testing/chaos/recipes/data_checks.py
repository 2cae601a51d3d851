"""Checks the work queue, the counter, `transact` and the cache.

Every write can be recognized in the store's history, so even one with an unknown outcome is known
to have been applied or not.
"""

from collections import Counter
from collections.abc import Iterator, Mapping

from kvstore.check import Operation, Outcome
from kvstore.check.json_value import integer, items, mapping, text
from kvstore.testing.chaos.recipes.evidence import Evidence, State, Timeline, Violation
from kvstore.testing.chaos.recipes.plan import (
    ACCOUNTS,
    ACKNOWLEDGED_KEY,
    RECEIPT_KEY,
    Action,
    Control,
)

_TIMES_APPLIED = {Outcome.OK: (1,), Outcome.REFUSED: (0,), Outcome.UNKNOWN: (0, 1)}


def _by_id(evidence: Evidence, action: Action, field: str = "id") -> dict[str, Operation]:
    """Return the operations that got far enough to choose an ID for their write."""
    return {str(o.fields[field]): o for o in evidence.operations(action) if field in o.fields}


def _check_exactly_once(
    operations: Mapping[str, Operation], applied: Counter[str], verb: str
) -> Iterator[Violation]:
    for name in sorted(applied.keys() - operations.keys()):
        yield Violation(f"{name} was {verb}, but never requested")
    for name, operation in operations.items():
        if applied[name] not in _TIMES_APPLIED[operation.outcome]:
            outcome_text = f"its outcome is {operation.outcome.value}"
            yield Violation(
                f"{name} was {verb} {applied[name]} times, and {outcome_text}", [operation]
            )


def check_queue(evidence: Evidence) -> Iterator[Violation]:
    """Check that no item is lost, invented, acknowledged twice or delivered once acknowledged."""
    acknowledged = [put.value.split() for put in evidence.puts(ACKNOWLEDGED_KEY)]
    deliveries = _by_id(evidence, Action.CONSUME)
    yield from _check_exactly_once(
        deliveries, Counter(delivery for _, delivery in acknowledged), "acknowledged"
    )
    times = Counter(item for item, _ in acknowledged)
    puts = _by_id(evidence, Action.PRODUCE)
    if not any(end.fields.get("queued") == 0 for end in evidence.operations(Control.INSPECT)):
        # The other items may still be in the queue.
        puts = {item: put for item, put in puts.items() if times[item]}
    yield from _check_exactly_once(puts, times, "consumed")
    done = {text(d.fields, "item"): d for d in deliveries.values() if d.outcome is Outcome.OK}
    for delivery in evidence.operations(Action.CONSUME):
        earlier = done.get(text(delivery.fields, "item", ""))
        if earlier is not None and earlier.returned < delivery.invoked:
            yield Violation("an item was delivered after its acknowledgment", [earlier, delivery])


def check_counter(evidence: Evidence) -> Iterator[Violation]:
    """Check that each addition, known by its unique amount, is applied once and returns the sum."""
    additions = _by_id(evidence, Action.ADD, "amount")
    applied: Counter[str] = Counter()
    previous = 0
    for put in evidence.puts("counter"):
        total = int(put.value)
        amount, previous = str(total - previous), total
        applied[amount] += 1
        addition = additions.get(amount)
        if addition is not None and addition.fields.get("sum", total) != total:
            yield Violation(
                f"an addition made the counter {total}, but returned more or less", [addition]
            )
    yield from _check_exactly_once(additions, applied, "added")


def check_transfers(evidence: Evidence) -> Iterator[Violation]:
    """Check that each transfer is applied once, to current balances, and reads one revision."""
    transfers = _by_id(evidence, Action.TRANSFER)
    receipts = list(evidence.puts(RECEIPT_KEY))
    yield from _check_exactly_once(transfers, Counter(put.value for put in receipts), "applied")
    bank = evidence.timeline("transact/")
    expected = dict.fromkeys(ACCOUNTS, 0)
    for receipt in receipts:
        if (transfer := transfers.get(receipt.value)) is not None:
            expected[text(transfer.fields, "source")] -= integer(transfer.fields, "amount")
            expected[text(transfer.fields, "target")] += integer(transfer.fields, "amount")
            balances = _balances(bank.at(receipt.revision))
            if balances != expected:
                where = f"at revision {receipt.revision}"
                yield Violation(f"the balances {where} are {balances}, not {expected}", [transfer])
        expected = _balances(bank.at(receipt.revision))
    for transfer in transfers.values():
        if any(items(transfer.fields, "totals")):
            yield Violation("a transaction read balances that do not sum to 0", [transfer])


def _balances(state: State) -> dict[str, int]:
    return {key: int(state[key].value) if key in state else 0 for key in ACCOUNTS}


def check_cache(evidence: Evidence) -> Iterator[Violation]:
    """Check that caches show and announce only states of the store, in order, and catch up."""
    store = evidence.timeline("cache/")
    for follower in evidence.operations(Action.FOLLOW):
        yield from _check_snapshots(store, follower)
        yield from _check_changes(store, follower)


def _check_snapshots(store: Timeline, follower: Operation) -> Iterator[Violation]:
    previous = 0
    for snapshot in (mapping(item, "a snapshot") for item in items(follower.fields, "snapshots")):
        revision = integer(snapshot, "revision")
        least = max(previous, integer(snapshot, "at_least", 0))
        if revision < least:
            yield Violation(f"a cache is at revision {revision}, behind {least}", [follower])
        stored = {key: put.value for key, put in store.at(revision).items()}
        if snapshot["keys"] != stored:
            cached = f"a cache has {snapshot['keys']} at revision {revision}"
            yield Violation(f"{cached}, where the store had {stored}", [follower])
        previous = revision


def _check_changes(store: Timeline, follower: Operation) -> Iterator[Violation]:
    announced: dict[str, object] = {}
    for change in (mapping(item, "a change") for item in items(follower.fields, "changes")):
        key = text(change, "key")
        stored = store.at(integer(change, "revision")).get(key)
        if change["value"] != (stored and stored.value):
            yield Violation(f"a cache announced {change}, which did not happen", [follower])
        if change["previous"] != announced.get(key):
            yield Violation(f"a cache announced {change} after {announced.get(key)!r}", [follower])
        announced[key] = change["value"]
