"""The `etcd` check: revisions first, the search if they cannot decide, then watches and leases.

If all of these hold, a last search looks for one order that explains them together.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from kvstore.check.etcd_model import EtcdModel, SharedEtcdModel, keys_of
from kvstore.check.history import History, Operation, Outcome
from kvstore.check.json_value import Fields, Json, MalformedHistory, frozen, items
from kvstore.check.leases import check_leases
from kvstore.check.revisions import Replay, check_revisions
from kvstore.check.search_report import confirmed, linearizable, verdict_of
from kvstore.check.store_evidence import (
    LEASE_KINDS,
    REPLAYED,
    WRITES,
    is_serializable,
    key_values,
    mentions,
    past_revision,
    revision_of,
    sightings,
)
from kvstore.check.store_model import StoreModel
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.watches import check_watches
from kvstore.check.wording import described

_REVISIONS = frozenset({"mod_revision", "create_revision"})
_NOT_MODELED = (
    *("sort_by", "descending", "sort_order", "sort_target", "ignore_value", "ignore_lease"),
    *("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"),
)
"""Options of etcd's requests that change their effect or result, and that the model lacks."""
_SHARED_STORE_STEPS = 100_000
"""This search is exponential in the number of revisions named, so more steps would rarely help."""
_RECORD_REVISIONS = (
    "the history uses revisions, but no result has the header's; record `revision` in each "
    "result, and the history's `start_revision`"
)


def check_store(history: History, budget: Budget) -> list[Finding]:
    """Check the store's operations, watches and leases.

    Raises:
        MalformedHistory: an operation cannot be interpreted.
    """
    _require_valid_revisions(history)
    finding, replay = check_revisions(history)
    if finding.verdict is Verdict.VIOLATED and _has_unrecorded_lock_keys(history):
        history = replace(history, is_complete=False)
        finding, replay = check_revisions(history)
    findings = [finding]
    if finding.verdict is Verdict.UNKNOWN and history.is_complete:
        findings = [_searched(history, budget)]
        if findings[0].verdict is Verdict.UNKNOWN:
            findings.insert(0, finding)
    if findings[-1].verdict is Verdict.VIOLATED and (option := _option_not_modeled(history)):
        findings = [findings[-1].unproven(f"the model does not know the argument {option!r}")]
    known = None if finding.verdict is Verdict.VIOLATED else replay
    if history.watches:
        findings += check_watches(history, known)
    if any(o.kind in LEASE_KINDS for o in history.operations):
        findings.append(check_leases(history, known, budget))
    if all(finding.verdict is Verdict.HOLDS for finding in findings) and _needs_one_order(
        history, replay
    ):
        findings[0] = confirmed(findings[0], history.operations, StoreModel(history), budget)
    return findings


def _require_valid_revisions(history: History) -> None:
    """Refuse a header's revision that would only look like a violation."""
    for operation in history.operations:
        if operation.kind in REPLAYED and operation.outcome is Outcome.OK:
            revision = operation.fields.get("revision") or 0
            if not isinstance(revision, int | float) or revision < 0:
                raise MalformedHistory(
                    f"operation {operation.index}: the result's 'revision' must be a positive "
                    f"integer, not {revision!r}"
                )


def _needs_one_order(history: History, replay: Replay) -> bool:
    """Whether `StoreModel` applies, and may find what the separate checks cannot."""
    done = [o for o in history.operations if o.outcome is Outcome.OK]
    is_certain = replay.last >= max((seen.revision for seen in sightings(history)), default=0)
    compactions = sum(o.kind == "compact" for o in done)
    reads_the_past = any(past_revision(o) or is_serializable(o) for o in done)
    is_needed = (
        any(o.kind in LEASE_KINDS for o in done)
        or compactions + reads_the_past > 1
        or ((reads_the_past or bool(history.watches)) and not is_certain)
        or (reads_the_past and any(o.kind in REPLAYED and revision_of(o) is None for o in done))
    )
    return (
        is_needed
        and (_has_known_start(history) or not _revisions_used(history))
        and not _has_unrecorded_lock_keys(history)
        and _option_not_modeled(history) is None
    )


def _has_unrecorded_lock_keys(history: History) -> bool:
    """Whether a lock has written a key, and thus a revision, that no recorded request explains."""
    locks = [o.fields for o in history.operations if o.kind == "lock"]
    writes = [o for o in history.operations if locks and o.kind in {"put", "txn"}]
    keys = {key for write in writes for key in keys_of(write)}
    revisions = {None, *map(revision_of, writes)}
    return any(
        str(lock["key"]) not in keys
        if "key" in lock
        else frozen(lock.get("revision")) not in revisions
        for lock in locks
    )


def _option_not_modeled(history: History) -> str | None:
    names = frozenset(_NOT_MODELED)
    for operation in history.operations:
        if operation.kind in REPLAYED and mentions(operation.arguments, names):
            return next(n for n in _NOT_MODELED if mentions(operation.arguments, frozenset({n})))
    return None


def _has_known_start(history: History) -> bool:
    return history.start_revision != 1 or bool(sightings(history))


def _searched(history: History, budget: Budget) -> Finding:
    operations = [o for o in history.operations if o.kind in REPLAYED]
    finding = linearizable(operations, EtcdModel(history), budget)
    if finding.verdict is not Verdict.VIOLATED or _has_known_start(history):
        return finding
    # Nothing says that the store started at revision 1.
    by_values = [part for operation in operations for part in _without_revisions(operation)]
    if by_values == operations:
        return finding
    if not any(_compares_revisions(operation.arguments) for operation in by_values):
        # This model has no observations of revisions, which would constrain it.
        stripped = tuple(replace(o, result=None) for o in history.operations)
        model = EtcdModel(replace(history, operations=stripped))
        outcome = linearizable(
            by_values, model, budget, lambda o: described(history.operations[o.index])
        )
        if outcome.verdict is Verdict.VIOLATED:
            return outcome
    return _from_any_start(history, operations, finding, budget)


def _from_any_start(
    history: History, operations: Sequence[Operation], violation: Finding, budget: Budget
) -> Finding:
    """Search from each start revision that can make a difference; `violation` is that from 1."""
    writes = sum(o.kind in WRITES | {"grant"} for o in operations)  # a grant may expire
    observed = [
        revision
        for o in operations
        for kv in key_values(o.fields)
        for name in sorted(_REVISIONS)
        if isinstance(revision := kv.get(name), int) and not history.start_keys
    ]
    if observed:  # each of these revisions was created within the history
        starts = list(range(min(observed) - 1, max(max(observed) - writes, 2) - 1, -1))
    else:
        near = {used - back for used in _revisions_used(history) for back in range(writes + 2)}
        starts = sorted(start + 1 for start in near if start > 0)
    for start in starts:
        # Building the model takes about one step per operation.
        if not budget.spend(len(operations)):
            return violation.unproven(_RECORD_REVISIONS)
        model = EtcdModel(replace(history, start_revision=start))
        verdict = verdict_of(operations, model, budget)
        if verdict is Verdict.HOLDS:
            summary = f"an order was found for a store that started at revision {start}"
            return Finding(guarantee=violation.guarantee, verdict=verdict, summary=summary)
        if verdict is Verdict.UNKNOWN:
            return violation.unproven(_RECORD_REVISIONS)
    if _has_unrecorded_lock_keys(history):
        return violation.unproven(_RECORD_REVISIONS)
    if not observed:
        return _on_a_shared_store(history, operations, violation, budget)
    return replace(violation, steps=(*violation.steps, "no other start revision explains it"))


def _on_a_shared_store(
    history: History, operations: Sequence[Operation], violation: Finding, budget: Budget
) -> Finding:
    """Search with gaps between revisions: results lack them if others write to the store too."""
    model = SharedEtcdModel(history, _revisions_used(history))
    match verdict_of(operations, model, budget.part(_SHARED_STORE_STEPS)):
        case Verdict.HOLDS:
            summary = "an order was found for a store in which other clients write to other keys"
            return Finding(guarantee=violation.guarantee, verdict=Verdict.HOLDS, summary=summary)
        case Verdict.VIOLATED:
            why = "neither another start revision nor writes to other keys explain it"
            return replace(violation, steps=(*violation.steps, why))
        case _:
            return violation.unproven(_RECORD_REVISIONS)


def _revisions_used(history: History) -> set[int]:
    """Return the revisions in the requests and results."""

    def inside(value: Json) -> Iterator[Json]:
        if isinstance(value, Mapping):
            yield from (value.get(name) for name in (*_REVISIONS, "revision"))
            if str(value.get("target")) in _REVISIONS:
                yield value.get("value")
            value = list(value.values())
        if isinstance(value, Sequence) and not isinstance(value, str):
            yield from (leaf for item in value for leaf in inside(item))

    leaves = inside([[o.arguments, o.result] for o in history.operations if o.kind in REPLAYED])
    return {revision for revision in leaves if isinstance(revision, int) and revision > 0}


def _without_revisions(operation: Operation) -> Iterator[Operation]:
    """Yield operations that allow all that this one does, whatever the store's revisions were."""
    if operation.kind == "compact":
        return
    operation = replace(operation, result=_stripped(operation.result))
    arguments = operation.arguments
    compares = items(arguments, "compare") if operation.kind == "txn" else ()
    others = [compare for compare in compares if not _compares_revisions(compare)]
    if len(others) == len(compares):
        yield operation
        return
    passing: Fields = {**arguments, "compare": others}
    failing: Fields = {"success": items(arguments, "failure")}
    match operation.fields.get("succeeded") if operation.outcome is Outcome.OK else None:
        case True:
            yield replace(operation, arguments=passing)
        case False:
            result = {**operation.fields, "succeeded": True}
            yield replace(operation, arguments=failing, result=result)
        case _ if operation.outcome is not Outcome.REFUSED:
            for branch in (passing, failing):
                yield replace(operation, arguments=branch, outcome=Outcome.UNKNOWN, result=None)
        case _:
            pass


def _compares_revisions(value: Json) -> bool:
    if isinstance(value, Mapping):
        # Equality with 0 tests whether the key exists, which holds at any revision.
        is_absolute = str(value.get("target")) in _REVISIONS and value.get("value") != 0
        return is_absolute or any(map(_compares_revisions, value.values()))
    if isinstance(value, Sequence) and not isinstance(value, str):
        return any(map(_compares_revisions, value))
    return False


def _stripped(value: Json) -> Json:
    if isinstance(value, Mapping):
        return {name: _stripped(item) for name, item in value.items() if name not in _REVISIONS}
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_stripped(item) for item in value]
    return value
