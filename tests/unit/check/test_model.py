"""A model of the user's own, from Python and from the command line."""

import sys
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kvstore.check import ANY, Model, ModelError, Operation, Verdict, check, timeline
from tests.unit.check.test_cli import run
from tests.unit.check.worlds import history, ok, refused, unknown


class Counter(Model[int]):
    kinds = frozenset({"add", "total"})

    def initial(self) -> int:
        return 0

    def step(self, state: int, operation: Operation) -> tuple[int, object] | None:
        if operation.kind == "total":
            return state, state
        after = state + operation.arguments["n"]
        return (after, ANY) if after >= 0 else None


class DescribedCounter(Counter):
    def describe_state(self, state: int) -> str:
        return f"{state} apples"

    def describe_operation(self, operation: Operation) -> str:
        return f"<{operation.kind} of apples>"


def add(n: int, begin: float) -> Operation:
    return ok("a", "add", (begin, begin + 0.5), "ignored", n=n)


def total(n: int, begin: float) -> Operation:
    return ok("b", "total", (begin, begin + 0.5), n)


STALE = history(add(1, 0), add(1, 1), total(1, 2))


@pytest.mark.parametrize(("totals", "holds"), [((0, 0), True), ((0, 5), True), ((5, 0), False)])
def test_an_unknown_outcome_takes_effect_late_or_never(
    totals: tuple[int, int], holds: bool
) -> None:
    lost, denied = unknown("a", "add", (0, 1), n=5), refused("a", "add", (0, 1), n=-5)
    tried = history(lost, denied, total(totals[0], 2), total(totals[1], 3))
    assert check(tried, model=Counter()).verdict == ("holds" if holds else "violated")


def test_a_step_that_cannot_happen_is_a_violation() -> None:
    assert check(history(add(-1, 0), add(1, 1)), model=Counter()).verdict is Verdict.VIOLATED


def test_the_report_and_the_timeline_use_the_descriptions() -> None:
    report = check(STALE, model=DescribedCounter())
    assert "b: <total of apples>  <- fails" in report.text
    assert "result in: 2 apples" in report.text
    assert "#2 would have returned 2" in report.text
    failing, whole = timeline(report).split("<h2>The history")
    assert "#2 &lt;total of apples&gt;" in failing
    assert "&lt;add of apples&gt;" in whole


@pytest.mark.parametrize(("read", "shown"), [(298, (297, 298, 300)), (301, (300,))])
def test_the_failing_part_of_a_long_history_is_small(read: int, shown: tuple[int, ...]) -> None:
    long = history(*(add(1, n) for n in range(300)), total(read, 300))
    operations = check(long, model=Counter()).violation.operations
    assert len(operations) == len(shown)
    assert (operations[0], operations[-1]) == (shown[0], shown[-1])


def test_other_kinds_of_operations_go_to_the_built_in_checks() -> None:
    mixed = history(add(1, 0), ok("a", "write", (1, 2), value=1), ok("a", "read", (3, 4)))
    own, register = check(mixed, model=Counter()).findings
    assert (own.verdict, register.verdict) == (Verdict.HOLDS, Verdict.VIOLATED)
    assert check(history(add(1, 0), ok("a", "dance", (0, 1))), model=Counter()).verdict == "unknown"


class DefaultBranch(Counter):
    kinds = None

    def step(self, state: int, operation: Operation) -> tuple[int, object] | None:
        return (state + 1, ANY) if operation.kind == "add" else (state, state)


class NoDefaultBranch(DefaultBranch):
    def step(self, state: int, operation: Operation) -> tuple[int, object] | None:
        return super().step(state, operation) if operation.kind in {"add", "total"} else None


@pytest.mark.parametrize("model", [Counter(), DefaultBranch(), NoDefaultBranch()])
def test_a_misspelled_kind_is_not_a_violation(model: Model[int]) -> None:
    report = check(history(add(1, 0), ok("a", "addd", (1, 1), n=1), total(2, 2)), model=model)
    assert report.verdict is Verdict.UNKNOWN
    assert "'addd'" in report.text
    assert check(STALE, model=model).verdict is Verdict.VIOLATED


@dataclass
class Box:
    items: list[int] = field(default_factory=list)


class Plain:
    def __init__(self) -> None:
        self.items: list[int] = []


@pytest.mark.parametrize(
    ("new", "items_of"),
    [
        (list, lambda state: state),
        (deque, lambda state: state),
        (lambda: {"k": []}, lambda state: state["k"]),
        (lambda: ({1}, []), lambda state: state[1]),
        (Box, lambda state: state.items),
        (Plain, lambda state: state.items),
    ],
)
def test_a_state_may_be_mutable(new: Callable[[], Any], items_of: Callable[[Any], Any]) -> None:
    class Log(Model[Any]):
        def initial(self) -> Any:
            return new()

        def step(self, state: Any, operation: Operation) -> tuple[Any, object]:
            if operation.kind == "add":
                items_of(state).append(operation.arguments["n"])
            return state, ANY if operation.kind == "add" else items_of(state)

    for read, verdict in (([3, 2, 1], "holds"), ([3, 1], "violated")):
        tried = history(add(1, 0), add(2, 0), add(3, 0), ok("b", "all", (2, 3), read))
        assert check(tried, model=Log()).verdict == verdict


@pytest.mark.parametrize(
    ("method", "body", "message"),
    [
        ("step", lambda *_: 1 / 0, r"Broken.step failed on #0 \(add .*ZeroDivisionError"),
        ("step", lambda *_: 5, r"must return \(state, result\) or None, not 5"),
        ("initial", lambda _: object(), "cannot be compared if they hold a value of type object"),
        ("partition", lambda _, o: o.arguments["key"], "Broken.partition failed.*KeyError"),
        ("partition", lambda *_: SimpleNamespace(), "cannot be compared; record it as JSON"),
        ("is_read_only", lambda *_: True, "but its step changed the state"),
        ("kinds", "add", "must be a set of names"),
    ],
)
def test_a_mistake_in_the_model_is_reported_as_such(method: str, body: Any, message: str) -> None:
    with pytest.raises(ModelError, match=message):
        check(STALE, model=type("Broken", (Counter,), {method: body})())


MODULE = """
from tests.unit.check.test_model import Counter
instance = Counter()
class Broken(Counter):
    def step(self, state, operation):
        return state, operation.arguments["missing"]
"""


@pytest.mark.parametrize(
    ("reference", "code", "message"),
    [
        ("own_models:Counter", 1, "linearizable (Counter)"),
        ("own_models.py:instance", 1, "linearizable (Counter)"),
        ("own_models:Broken", 2, 'own_models.py", line 6, in step'),
        ("own_models:Absent", 2, "own_models has no 'Absent'"),
        ("absent_models:Counter", 2, "No module named 'absent_models'"),
        ("os:sep", 2, "is not a kvstore.check.Model"),
        ("registers", 2, "expected one of etcd"),
    ],
)
def test_the_command_loads_a_model(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reference: str, code: int, message: str
) -> None:
    (tmp_path / "own_models.py").write_text(MODULE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    result = run(tmp_path, STALE, "--model", reference)
    sys.modules.pop("own_models", None)
    assert result.exit_code == code
    assert message in result.output


def test_the_class_of_a_model_is_not_a_model() -> None:
    model: Any = Counter
    with pytest.raises(ModelError, match="expected an instance"):
        check(STALE, model=model)


def test_a_model_may_raise_on_kinds_that_the_history_does_not_have() -> None:
    class Strict(Model[int]):
        def initial(self) -> int:
            return 0

        def step(self, state: int, operation: Operation) -> tuple[int, object] | None:
            return {"add": (state + 1, ANY), "total": (state, state)}[operation.kind]

    assert check(history(add(1, 0), total(1, 1)), model=Strict()).verdict == "holds"
    assert check(STALE, model=Strict()).verdict == "violated"
