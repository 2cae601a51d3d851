"""The `etcd` check: revisions first, the search if they cannot decide, then watches and leases."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from kvstore.check.etcd_model import EtcdModel, keys_of
from kvstore.check.history import History, Operation, Outcome
from kvstore.check.json_value import Fields, Json, frozen, items
from kvstore.check.leases import check_leases
from kvstore.check.revisions import check_revisions
from kvstore.check.search_report import linearizable
from kvstore.check.store_evidence import REPLAYED, mentions, revision_of, sightings
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.watches import check_watches
from kvstore.check.wording import described

LEASE_KINDS = frozenset({"grant", "revoke", "keep_alive", "time_to_live"})

_REVISIONS = frozenset({"mod_revision", "create_revision"})
_NOT_MODELED = (
    *("sort_by", "descending", "sort_order", "sort_target", "ignore_value", "ignore_lease"),
    *("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"),
)
"""Options of etcd's requests that change their effect or result, and that the model lacks."""


def check_store(history: History, budget: Budget) -> list[Finding]:
    """Check the store's operations, watches and leases.

    Raises:
        MalformedHistory: an operation cannot be interpreted.
    """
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
        findings = [findings[-1].doubted(f"the model does not know the argument {option!r}")]
    known = None if finding.verdict is Verdict.VIOLATED else replay
    if history.watches:
        findings += check_watches(history, known)
    if any(o.kind in LEASE_KINDS for o in history.operations):
        findings.append(check_leases(history, known))
    return findings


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
    for operation in history.operations:
        for name in _NOT_MODELED if operation.kind in REPLAYED else ():
            if mentions(operation.arguments, frozenset({name})):
                return name
    return None


def _searched(history: History, budget: Budget) -> Finding:
    operations = [o for o in history.operations if o.kind in REPLAYED]
    model = EtcdModel(history)
    finding = linearizable(operations, model, budget)
    is_anchored = history.start_revision != 1 or bool(sightings(history))
    if finding.verdict is not Verdict.VIOLATED or is_anchored:
        return finding
    # Nothing says that the store started at revision 1, so only values can prove a violation.
    blind = [one for operation in operations for one in _without_revisions(operation)]
    if blind == operations:
        return finding
    if not any(_compares_revisions(operation.arguments) for operation in blind):
        # This model has no history, whose observations of revisions would constrain it.
        by_values = linearizable(
            blind,
            EtcdModel(History(start_keys=history.start_keys)),
            budget,
            lambda o: described(history.operations[o.index]),
        )
        if by_values.verdict is Verdict.VIOLATED:
            return by_values
    return finding.doubted(
        "the history uses revisions, but no result has the header's; record `revision` in each "
        "result, and the history's `start_revision`"
    )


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
