"""Checks a run: one finding per recipe, one for progress after the faults, and one for leaks."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

from kvstore.check import Finding, History, Operation, Outcome, Report, Verdict
from kvstore.check.json_value import integer, items
from kvstore.check.wording import operation_text, short
from kvstore.testing.chaos.recipes import data_checks, lock_checks
from kvstore.testing.chaos.recipes.evidence import Evidence, Violation
from kvstore.testing.chaos.recipes.lock_checks import check_holders
from kvstore.testing.chaos.recipes.plan import PARTIES, PERMITS, UNEXPECTED, Action, Control

_SHOWN_MAX = 3
"""The number of violations of a recipe that its finding explains."""


@dataclass(frozen=True, slots=True)
class _Guarantee:
    recipe: str
    text: str
    check: Callable[[Evidence], Iterable[Violation]]


_GUARANTEES = (
    _Guarantee(
        "lock",
        "one holder at a time, with growing tokens",
        lambda evidence: check_holders(evidence, Action.LOCK),
    ),
    _Guarantee(
        "read_write_lock",
        "a writer holds alone, with growing tokens",
        lambda evidence: check_holders(evidence, Action.READ, Action.WRITE),
    ),
    _Guarantee(
        "semaphore",
        f"at most {PERMITS} holders",
        lambda evidence: check_holders(evidence, Action.PERMIT),
    ),
    _Guarantee(
        "election",
        "one leader at a time, observed in order",
        lambda evidence: chain(
            check_holders(evidence, Action.LEAD), lock_checks.check_observers(evidence)
        ),
    ),
    _Guarantee(
        "gate",
        "nobody passes while it is held",
        lambda evidence: chain(
            check_holders(evidence, Action.CLOSE_GATE), lock_checks.check_gate(evidence)
        ),
    ),
    _Guarantee("barrier", f"parties pass in groups of {PARTIES}", lock_checks.check_barrier),
    _Guarantee("queue", "each item is acknowledged exactly once", data_checks.check_queue),
    _Guarantee("counter", "each addition is applied exactly once", data_checks.check_counter),
    _Guarantee("transact", "each transfer is applied exactly once", data_checks.check_transfers),
    _Guarantee("cache", "every state is one of the store's", data_checks.check_cache),
)


def check_recipes(history: History) -> Report:
    """Check the history of a run of the recipes workload."""
    evidence = Evidence(history)
    findings = [_judge(evidence, guarantee) for guarantee in _GUARANTEES]
    return Report(history, (*findings, _judge_progress(history.operations), _judge_leaks(evidence)))


def _judge(evidence: Evidence, guarantee: _Guarantee) -> Finding:
    recipe = guarantee.recipe
    actions = [action for action in Action if action.recipe == recipe]
    operations = evidence.operations(*actions)
    violations = [
        Violation("an operation raised an undocumented error", [operation])
        for operation in operations
        if operation.error.startswith(UNEXPECTED)
    ]
    missing = _missing_evidence(evidence)
    if not missing:
        violations += guarantee.check(evidence)
    if violations:
        return _violated(recipe, violations)
    completed = [operation.kind for operation in operations if operation.outcome is Outcome.OK]
    if idle := [action for action in actions if action not in completed]:
        missing = missing or f"no {idle[0]} completed"
    if missing:
        return _undecided(recipe, missing)
    summary = f"{guarantee.text} ({', '.join(_counts(operations))})"
    return Finding(guarantee=recipe, verdict=Verdict.HOLDS, summary=summary)


def _missing_evidence(evidence: Evidence) -> str:
    """Return why the store's history is incomplete; empty if it is complete."""
    inspections = evidence.operations(Control.INSPECT)
    if not inspections:
        return "the run did not reach its end"
    if evidence.gaps or evidence.revision < integer(inspections[-1].fields, "revision"):
        return f"no watch saw revision {min(evidence.gaps, default=evidence.revision + 1)}"
    return ""


def _counts(operations: Sequence[Operation]) -> Iterator[str]:
    """Show what the run exercised."""
    counts = {
        "completed": sum(call.outcome is Outcome.OK for call in operations),
        "lost": sum(call.error in {"LockLost", "ClaimLost"} for call in operations),
        "fenced off": sum("was_fenced_off" in call.fields for call in operations),
        "canceled": sum(call.error == "CancelledError" for call in operations),
    }
    counts["failed otherwise"] = len(operations) - sum(counts.values()) + counts["fenced off"]
    return (f"{count} {what}" for what, count in counts.items() if count)


def stuck_workers(operations: Sequence[Operation]) -> list[str] | None:
    """Return the workers without a success that began after the faults; None if they never end."""
    heal = next((call for call in operations if call.kind == Control.HEAL), None)
    if heal is None:
        return None
    recovered = {
        call.client
        for call in operations
        if call.outcome is Outcome.OK and call.invoked > heal.returned
    }
    return [str(worker) for worker in items(heal.arguments, "workers") if worker not in recovered]


def _judge_progress(operations: Sequence[Operation]) -> Finding:
    stuck = stuck_workers(operations)
    if stuck is None:
        return _undecided("progress", "the faults did not end")
    if stuck:
        return _violated(
            "progress", [Violation(f"{name} completed nothing after the faults") for name in stuck]
        )
    summary = "every worker completed an operation after the faults"
    return Finding(guarantee="progress", verdict=Verdict.HOLDS, summary=summary)


def _judge_leaks(evidence: Evidence) -> Finding:
    inspections = evidence.operations(Control.INSPECT)
    if not inspections:
        return _undecided("cleanup", "the run did not reach its end")
    left = inspections[-1].fields
    leaks = [
        Violation(f"{what} left: {short(left[name])}")
        for name, what in (("keys", "keys"), ("leases", "leases"), ("queued", "queued items"))
        if left[name]
    ]
    if leaks:
        return _violated("cleanup", leaks)
    summary = "no lock, lease or queued item is left"
    return Finding(guarantee="cleanup", verdict=Verdict.HOLDS, summary=summary)


def _undecided(guarantee: str, reason: str) -> Finding:
    return Finding(guarantee=guarantee, verdict=Verdict.UNKNOWN, summary=f"not decided: {reason}")


def _violated(guarantee: str, violations: Sequence[Violation]) -> Finding:
    shown = violations[:_SHOWN_MAX]
    more = f" (and {len(violations) - 1} more)" if len(violations) > 1 else ""
    return Finding(
        guarantee=guarantee,
        verdict=Verdict.VIOLATED,
        summary=violations[0].text + more,
        operations=tuple(sorted({call.index for each in shown for call in each.operations})),
        steps=tuple(
            line
            for violation in shown
            for line in (violation.text, *(f"  {operation_text(o)}" for o in violation.operations))
        ),
    )
