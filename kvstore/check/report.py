"""Checks a history: selects the checks, runs them, and formats their findings."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from kvstore.check.history import History, Operation, Outcome
from kvstore.check.json_value import MalformedHistory, is_plain, mapping, plain
from kvstore.check.linearizability import SearchModel
from kvstore.check.locks import check_locks
from kvstore.check.model import AdaptedModel, Model
from kvstore.check.models import MutexModel, RegisterModel, TransactionModel
from kvstore.check.search_report import linearizable
from kvstore.check.store import check_store
from kvstore.check.store_evidence import LEASE_KINDS, REPLAYED
from kvstore.check.transactions import check_transactions
from kvstore.check.unsupported import unsupported
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.wording import printable

State = TypeVar("State")

_SHOWN_MAX = 10
"""The maximum number of violations that the text lists."""


@dataclass(frozen=True, slots=True)
class Report:
    """Every finding about a history, in the order of the checks."""

    history: History
    findings: tuple[Finding, ...]
    descriptions: Mapping[int, str] = field(default_factory=dict, compare=False)
    """How the user's model describes its operations, by index."""

    @property
    def verdict(self) -> Verdict:
        """`violated` if any finding is; otherwise `unknown` if any is undecided, else `holds`."""
        verdicts = {finding.verdict for finding in self.findings}
        for verdict in (Verdict.VIOLATED, Verdict.UNKNOWN):
            if verdict in verdicts:
                return verdict
        return Verdict.HOLDS

    @property
    def violation(self) -> Finding | None:
        """The first violation; None if there is none."""
        violated = (f for f in self.findings if f.verdict is Verdict.VIOLATED)
        return next(violated, None)

    @property
    def text(self) -> str:
        """The report as text: violations first, each with the operations that show it."""
        return printable("\n".join(self._lines()) + "\n")

    def _lines(self) -> Iterator[str]:
        counts = dict.fromkeys(Outcome, 0)
        for operation in self.history.operations:
            counts[operation.outcome] += 1
        yield (
            f"{len(self.history.operations)} operations "
            f"({', '.join(f'{count} {outcome}' for outcome, count in counts.items())}), "
            f"{len(self.history.watches)} watches"
        )
        violations = [f for f in self.findings if f.verdict is Verdict.VIOLATED]
        others = [f for f in self.findings if f.verdict is not Verdict.VIOLATED]
        for finding in (*violations[:_SHOWN_MAX], *others):
            yield f"{finding.verdict.value:>8}  {finding.guarantee}: {finding.summary}"
            for step in finding.steps:
                yield f"{'':>10}{step}"
        if len(violations) > _SHOWN_MAX:
            yield f"and {len(violations) - _SHOWN_MAX} more violations"
        yield f"verdict: {self.verdict.value}"


def check(
    history: History,
    *,
    models: Sequence[str] = (),
    model: Model[State] | None = None,
    budget: Budget | None = None,
) -> Report:
    """Check a history with the checks named in `models`, or with all that apply to it.

    `model` is the user's own. It takes the operations of its `kinds` from the built-in checks.

    Raises:
        MalformedHistory: a check cannot interpret an operation.
        ModelError: `model` raised an exception.
        KeyError: a name in `models` is unknown.
    """
    budget = budget or Budget()
    kinds = {operation.kind for operation in history.operations}
    findings: list[Finding] = []
    descriptions: dict[int, str] = {}
    own: set[str] = set()
    if model is not None:
        adapted = AdaptedModel(model)
        own = set(kinds if model.kinds is None else model.kinds)
        operations = [o for o in history.operations if o.kind in own]
        with budget.reserved_for(len(CHECKS) if kinds - own else 0):
            finding = linearizable(operations, adapted, budget, adapted.describe_operation)
        is_suspect = finding.verdict is Verdict.VIOLATED and model.kinds is None
        if is_suspect and (unrecognized := adapted.unrecognized_kinds(operations)):
            finding = finding.unproven(
                f"the model treats {', '.join(map(repr, unrecognized))} like any unknown kind; "
                "correct the spelling, or list the kinds that it covers in `kinds`"
            )
        findings.append(finding)
        if type(model).describe_operation is not Model.describe_operation:
            descriptions = {o.index: adapted.describe_operation(o) for o in operations}
    chosen = [CHECKS[name] for name in models] or [
        checker
        for checker in CHECKS.values()
        if checker.applies(history, kinds) and not checker.kinds & own
    ]
    if uncovered := _uncovered(history, chosen, own):
        why = f"{', '.join(map(repr, uncovered))} may change the model, but is not in its `kinds`"
        findings = [finding.unproven(why) for finding in findings]
    findings += _built_in(history, chosen, own, budget)
    if not history.has_evidence:
        findings = [_undecided("nothing was checked, because no operation succeeded")]
    return Report(history, tuple(findings), descriptions)


def _built_in(
    history: History, chosen: Sequence["Check"], own: set[str], budget: Budget
) -> list[Finding]:
    """Run the chosen checks; operations of the kinds in `own` belong to the user's model."""
    history = replace(history, operations=tuple(map(_as_json, history.operations)))
    others = [o for o in history.operations if o.kind not in own]
    known = frozenset[str]().union(*(checker.kinds for checker in CHECKS.values()))
    reason = next(unsupported(others, known), None)
    findings: list[Finding] = []
    for number, checker in enumerate(chosen, 1):
        try:
            with budget.reserved_for(len(chosen) - number):
                findings += checker.run(history, budget)
        except MalformedHistory as problem:
            if reason is None:
                raise MalformedHistory(_located(str(problem), history, checker)) from problem
            findings.append(_undecided(str(problem)))  # it shares only a name with our operation
    if reason is not None:
        unproven = (finding.unproven("some operations are not understood") for finding in findings)
        return [_undecided(reason), *unproven]
    if uncovered := _uncovered(history, chosen, own):
        findings.append(
            _undecided(f"no check covers operations of the kinds {', '.join(uncovered)}")
        )
    return findings


def _located(problem: str, history: History, checker: "Check") -> str:
    """Add to a problem the first operation that causes it alone, unless it names one."""
    for operation in () if problem.startswith("operation ") else history.operations:
        try:
            checker.run(History(operations=(replace(operation, index=0),)), Budget())
        except MalformedHistory as own_problem:
            if str(own_problem).endswith(problem):
                return f"operation {operation.index}: {problem}"
    return problem


def _uncovered(history: History, chosen: Sequence["Check"], own: set[str]) -> list[str]:
    kinds = {o.kind for o in history.operations if o.outcome is not Outcome.REFUSED}
    return sorted(kinds.difference(own, *(checker.kinds for checker in chosen)))


def _as_json(operation: Operation) -> Operation:
    if is_plain(operation.arguments) and is_plain(operation.result):
        return operation
    arguments = mapping(plain(operation.arguments), "'arguments'")
    return replace(operation, arguments=arguments, result=plain(operation.result))


def _undecided(summary: str) -> Finding:
    return Finding(guarantee="all operations", verdict=Verdict.UNKNOWN, summary=summary)


@dataclass(frozen=True, slots=True)
class Check:
    """A check that users can select by name."""

    kinds: frozenset[str]
    """The kinds of operations that it covers."""
    run: Callable[[History, Budget], Sequence[Finding]]
    is_automatic: bool = True

    def applies(self, history: History, kinds: set[str]) -> bool:
        """Whether the history has operations for this check."""
        return self.is_automatic and (
            bool(self.kinds & kinds) or (self is CHECKS["etcd"] and bool(history.watches))
        )


def _searched(
    history: History, model: SearchModel[State], kinds: frozenset[str], budget: Budget
) -> list[Finding]:
    operations = [o for o in history.operations if o.kind in kinds]
    return [linearizable(operations, model, budget)]


_REGISTER = frozenset({"read", "write", "cas"})
_MUTEX = frozenset({"acquire", "release"})
_TRANSACTIONS = frozenset({"transaction"})

CHECKS: dict[str, Check] = {
    "etcd": Check(REPLAYED | LEASE_KINDS, check_store),
    "register": Check(
        _REGISTER, lambda history, budget: _searched(history, RegisterModel(), _REGISTER, budget)
    ),
    "mutex": Check(
        _MUTEX, lambda history, budget: _searched(history, MutexModel(), _MUTEX, budget)
    ),
    "transactions": Check(_TRANSACTIONS, check_transactions),
    "list-append": Check(
        _TRANSACTIONS,
        lambda history, budget: _searched(history, TransactionModel(), _TRANSACTIONS, budget),
        is_automatic=False,
    ),
    "locks": Check(
        frozenset({"lock", "unlock"}) | LEASE_KINDS,
        lambda history, budget: [check_locks(history, budget)],
    ),
}
"""The checks by name. `list-append` only searches; `transactions` looks for cycles first."""
