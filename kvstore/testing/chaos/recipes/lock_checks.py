"""Checks locks, semaphores, elections, gates and barriers.

Exclusion is checked twice. In revisions, a holder's tenure lasts from its first fenced write to the
deletion of its key. In time, it lasts while the holder believes that it holds, or until the run
revokes its lease, which no holder can know at once.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise, permutations

from kvstore.check import FOREVER, Operation, Outcome
from kvstore.check.json_value import integer, items, mapping, number, text
from kvstore.testing.chaos.recipes.evidence import Evidence, Violation
from kvstore.testing.chaos.recipes.plan import FENCED_PREFIX, PARTIES, PERMITS, Action, Control

_EXCLUSIVE = frozenset({Action.LOCK, Action.WRITE, Action.LEAD})


@dataclass(frozen=True, slots=True)
class _Tenure:
    start: float
    end: float
    holder: Operation


def check_holders(evidence: Evidence, *actions: Action) -> Iterator[Violation]:
    """Check the holders of one recipe: fencing, exclusion, and the announcement of a loss."""
    recipe = actions[0].recipe
    holders: dict[int, Operation] = {}
    for holder in evidence.operations(*actions):
        if "token" in holder.fields:
            token = integer(holder.fields, "token")
            if holders.setdefault(token, holder) is not holder:
                yield Violation(f"two holders have the token {token}", [holders[token], holder])
            yield from _check_loss(holder)
    yield from _check_fenced_writes(evidence, recipe, holders)
    yield from _check_overlap(_believed_tenures(evidence, list(holders.values())), "time")


def _check_loss(holder: Operation) -> Iterator[Violation]:
    if holder.fields.get("was_told") is False:
        yield Violation("a holder was fenced off, but its loss was not announced", [holder])
    if holder.fields.get("was_fenced_off") and holder.outcome is Outcome.OK:
        yield Violation("a holder was fenced off, but its release succeeded", [holder])
    if integer(holder.fields, "announcements", 0) > 1:
        yield Violation("a loss was announced more than once", [holder])


def _check_fenced_writes(
    evidence: Evidence, recipe: str, holders: dict[int, Operation]
) -> Iterator[Violation]:
    entries = evidence.timeline(f"{recipe}/")
    deleted_at = {e.key: e.revision for e in evidence.events(f"{recipe}/") if e.is_delete}
    tenures: dict[int, _Tenure] = {}
    newest = newest_exclusive = 0
    for write in evidence.puts(FENCED_PREFIX + recipe):
        token = int(write.value)
        where = f"the write with token {token} at revision {write.revision}"
        if (holder := holders.get(token)) is None:
            yield Violation(f"{where} came from no holder")
            continue
        key = text(holder.fields, "key")
        entry = entries.at(write.revision).get(key)
        if entry is None or entry.create_revision != token:
            yield Violation(f"{where} was accepted without its key {key}", [holder])
        is_exclusive = holder.kind in _EXCLUSIVE
        if token < (later := newest if is_exclusive else newest_exclusive):
            yield Violation(f"{where} follows one with token {later}", [holders[later], holder])
        newest = max(newest, token)
        newest_exclusive = max(newest_exclusive, token if is_exclusive else 0)
        tenures.setdefault(token, _Tenure(write.revision, deleted_at.get(key, FOREVER), holder))
    yield from _check_overlap(list(tenures.values()), "revision")


def _believed_tenures(evidence: Evidence, holders: Sequence[Operation]) -> list[_Tenure]:
    revoked_at = {
        integer(revoke.arguments, "lease"): revoke.invoked
        for revoke in reversed(evidence.operations(Control.REVOKE))
    }
    return [
        _Tenure(
            number(holder.fields, "since"),
            min(
                number(holder.fields, "until"),
                revoked_at.get(integer(holder.fields, "lease"), FOREVER),
            ),
            holder,
        )
        for holder in holders
        if "until" in holder.fields
    ]


def _check_overlap(tenures: Sequence[_Tenure], unit: str) -> Iterator[Violation]:
    current: list[_Tenure] = []
    for tenure in sorted(tenures, key=lambda tenure: tenure.start):
        current = [other for other in (*current, tenure) if other.end > tenure.start]
        holders = [other.holder for other in current]
        if tenure.end > tenure.start and len(holders) > min(map(_limit, holders)):
            yield Violation(f"{len(holders)} holders at {unit} {tenure.start}", holders)


def _limit(holder: Operation) -> float:
    """Return how many may hold at the same time as `holder`, including itself."""
    if holder.kind in _EXCLUSIVE:
        return 1
    return PERMITS if holder.kind == Action.PERMIT else FOREVER


def check_observers(evidence: Evidence) -> Iterator[Violation]:
    """Check that observers see only values that leaders had, in order and without repeats."""
    leaders = {
        min((put.create_revision, put.revision, put.value) for put in state.values())
        for state in evidence.timeline("election/").states
        if state
    }
    for observer in evidence.operations(Action.OBSERVE):
        seen = [
            (integer(leader, "token"), integer(leader, "revision"), text(leader, "value"))
            for leader in (mapping(item, "a leader") for item in items(observer.fields, "leaders"))
        ]
        for leader in seen:
            if leader not in leaders:
                yield Violation(f"an observer saw {leader}, which never led", [observer])
        for earlier, later in pairwise(seen):
            if later <= earlier:
                yield Violation(f"an observer saw {later} after {earlier}", [observer])


def check_gate(evidence: Evidence) -> Iterator[Violation]:
    """Check that the gate had no holder at some revision of each wait that returned."""
    holders = evidence.timeline("gate/")
    for wait in evidence.operations(Action.WAIT_AT_GATE):
        if wait.outcome is Outcome.OK and all(holders.between(*_revisions(evidence, wait))):
            yield Violation("a waiter passed while the gate was held", [wait])


def check_barrier(evidence: Evidence) -> Iterator[Violation]:
    """Check that each party passed in a full group, and that none counted for two groups."""
    parties = evidence.timeline("barrier/")
    passed: dict[int, list[Operation]] = {index: [] for index in range(PARTIES)}
    undecided: list[Operation] = []
    for wait in evidence.operations(Action.MEET):
        if "index" not in wait.fields:
            # Only a timeout promises that the party is in no group.
            undecided += [wait] if wait.error != "WaitTimeout" else []
        elif (index := integer(wait.fields, "index")) not in passed:
            yield Violation(f"a party has the index {index}", [wait])
        else:
            passed[index].append(wait)
            present = max(map(len, parties.between(*_revisions(evidence, wait))))
            if present < PARTIES:
                yield Violation(f"a party passed when {present} of {PARTIES} had arrived", [wait])
    for own, other in permutations(passed, 2):
        for wait in _unmatched(passed[own], [*passed[other], *undecided]):
            yield Violation(f"a party passed without a companion of index {other}", [wait])


def _revisions(evidence: Evidence, wait: Operation) -> tuple[int, int]:
    """Return the store's revisions before and after a wait."""
    return integer(wait.fields, "before"), integer(wait.fields, "after", evidence.revision)


def _unmatched(waits: Sequence[Operation], companions: Sequence[Operation]) -> Iterator[Operation]:
    """Give each wait its own concurrent companion, and yield the waits that get none.

    Serving the earliest end first, with the companion that ends first, finds a maximum matching.
    """
    free = sorted(companions, key=lambda companion: companion.completed)
    for wait in sorted(waits, key=lambda wait: wait.returned):
        for place, companion in enumerate(free):
            if companion.invoked <= wait.returned and companion.completed >= wait.invoked:
                del free[place]
                break
        else:
            yield wait
