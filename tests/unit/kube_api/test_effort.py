"""Work that costs almost nothing in Kubernetes' model, but takes long, leaves the event loop."""

from collections.abc import Callable
from typing import Any

import pytest

from kvstore_kube.kube_api.admission.expressions import Evaluation, ExpressionFailed
from kvstore_kube.kube_api.admission.mutations import Target, mutate
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.cel import COST_BUDGET, Environment, compile_expression, regexes, types
from kvstore_kube.kube_api.cel.effort import Effort, Interrupted, bounded
from kvstore_kube.kube_api.crd import rules
from kvstore_kube.kube_api.crd.former import ABSENT
from kvstore_kube.kube_api.crd.rule_tree import rule_tree
from kvstore_kube.kube_api.patterns import PatternError
from kvstore_kube.kube_api.schema import schema_of

UNITS = 20_000
LONG = "0" * 400_000
ENVIRONMENT = Environment({"o": types.DYN}, has_patch_types=True)
OBJECT = {
    "times": [0] * 100,
    "long": LONG,
    "other": LONG[1:] + "1",
    "wide": "é" * 400_000,
    "short": "a" * 400,
    "keyed": {LONG: 1},
    "pattern": r"\pL{20}",
}


def is_interrupted(work: Callable[[], object], *, is_cautious: bool = True) -> bool:
    try:
        with bounded(Effort(UNITS, is_cautious=is_cautious)):
            work()
    except Interrupted:
        return True
    return False


def running(text: str) -> Callable[[], Any]:
    program = compile_expression(text, ENVIRONMENT, is_stored=True)
    return lambda: program.run({"o": OBJECT})


@pytest.mark.parametrize(
    "text",
    [
        "int(o.long)",
        "double(o.long)",
        "timestamp(o.long)",
        "bytes(o.long)",
        "o.long < o.other",
        "o.wide.lowerAscii()",
        "o.keyed[o.other]",
        "o.times.all(x, [o.long] != [o.other])",
        "o.times.all(x, !(o.long in [o.other]))",
        "o.times.all(x, o.keyed[o.long] == 1)",
        "o.times.all(x, o.keyed == o.keyed)",
        "dyn(o.times.map(x, o.long)).sort()",
        "[url('/' + o.short)].all(u, o.times.all(x, u.getHostname() == ''))",
        "[semver('1.0.0-' + o.short)].all(v, o.times.all(x, v.compareTo(v) == 0))",
        "o.short.matches('a.{999}b')",
        "o.short.findAll('(a{1,9})*b|a')",
        "''.matches(o.pattern)",
        pytest.param(
            f"({'true && ' * 100}true ? optional.of(1) : optional.none()){'.optMap(x, x)' * 8}",
            id="the receiver of optMap",
        ),
    ],
)
def test_an_expression_spends_effort_on_what_it_reads(text: str) -> None:
    assert is_interrupted(running(text))


@pytest.mark.parametrize(
    "text",
    [
        "o.times.all(x, size(o.long) > 0 && o.long != 'a' && !(o.long in ['a']))",
        "o.times.all(x, 'name'.matches('^[a-z]([-a-z0-9]{0,61}[a-z0-9])?$'))",
    ],
)
def test_quick_work_stays_on_the_loop(text: str) -> None:
    assert not is_interrupted(running(text))


def test_the_worst_case_of_a_search_does_not_fail_a_request() -> None:
    assert not is_interrupted(running("o.short.matches('a.{999}b')"), is_cautious=False)


def test_a_huge_type_takes_effort_each_time_that_it_is_used() -> None:
    text = "[1]" + ".map(x, {x: x})" * 4 + f".map(x, [{'x,' * 100}])"
    assert is_interrupted(lambda: compile_expression(text, ENVIRONMENT))


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("[1]" + ".map(x, dyn([x, x]))" * 20 + ".all(x, o.short[x])", "no such key: list"),
        (
            "[1]" + ".map(x, dyn([x, x]))" * 20 + ".all(x, x.join() == x)",
            "join: invalid input: list",
        ),
        ("dyn([Object.int{}, Object.int{}]).sort()", "list elements must be comparable"),
        ("timestamp(0).getHours('a.b/c')", "unknown time zone a.b/c"),
    ],
    ids=["index", "join", "sort", "zone"],
)
def test_an_odd_argument_gives_a_short_error(text: str, error: str) -> None:
    assert running(text)().error[:99] == error


def test_a_search_from_the_end_takes_linear_time() -> None:
    text = "o.long.lastIndexOf('01' + o.long.substring(200000)) + 'aba'.lastIndexOf('a', 1) == -1"
    assert running(text)().value is True  # a minute with `str.rfind`


@pytest.mark.parametrize(
    "pattern",
    [
        "a{0,1000}" * 11,
        "(a?b?){1000}" * 6,
        "a{1000}" * 200,
        r"\pL" * 1000,
        "a" * 100_001,
        "(?<a>)" * 201,
    ],
    ids=["optional", "groups", "repeated", "classes", "long", "named"],
)
def test_a_pattern_that_would_take_long_to_compile_is_refused(pattern: str) -> None:
    with pytest.raises(PatternError, match="expression too large"):
        regexes.check(pattern)


def test_the_variables_of_a_policy_are_a_map_like_any_other() -> None:
    variables = [{"name": "a", "expression": "1"}, {"name": "b", "expression": "2"}]
    evaluation = Evaluation({"variables": variables}, {}, COST_BUDGET)
    text = "variables.a == 1 && dyn(variables).exists(name, value, value == variables.b)"
    assert evaluation.value(text, "validation") is True
    with pytest.raises(ExpressionFailed, match="no such key"):
        evaluation.value("dyn(variables)[b'a'] == 1", "validation")


def test_a_mutation_spends_effort_on_the_object_that_it_copies() -> None:
    kind = BY_PLURAL["", "v1", "configmaps"].gvk
    schema, obj = schema_of(kind), {"data": {str(index): "" for index in range(2000)}}
    assert schema is not None
    policy = {
        "spec": {"mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": "[]"}}]}
    }
    assert is_interrupted(lambda: mutate(policy, {"object": obj}, Target(kind, schema, dict)))


def validated(item: dict[str, Any], value: list[Any], old: Any = ABSENT) -> list[str]:
    tree, run = rule_tree({"type": "array", "items": item}), rules.RuleRun()
    assert tree is not None
    run.validate(value, old, tree)
    return [error.detail for error in run.errors]


def ruled(*validations: dict[str, str], **schema: str) -> dict[str, Any]:
    return {"type": "integer", "x-kubernetes-validations": [*validations]} | schema


def test_a_long_message_takes_effort_for_each_item() -> None:
    item = ruled({"rule": "self > 0", "message": LONG[:1000]})
    assert is_interrupted(lambda: validated(item, [0] * 100))


def test_a_list_is_compared_with_its_old_value_once(monkeypatch: pytest.MonkeyPatch) -> None:
    compared: list[object] = []
    monkeypatch.setattr(rules, "is_unchanged", lambda value, _: compared.append(value))
    assert len(validated(ruled({"rule": "self > 0"}), [0] * 9, [1] * 9)) == 9
    assert len(compared) == 1


def test_a_duration_beyond_64_bits_is_invalid() -> None:
    item = ruled({"rule": "string(self) != ''"}, type="string", format="duration")
    assert validated(item, ["9" * 400 + " days"])[0].startswith("Invalid duration")
