"""The CEL rules of CRDs: their checks when a CRD is written, and their evaluation."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.crd import rules
from kvstore_kube.kube_api.crd.former import ABSENT
from kvstore_kube.kube_api.crd.rule_checks import rule_definition_errors
from kvstore_kube.kube_api.crd.rule_tree import rule_tree

TEXT, NUMBER = {"type": "string", "maxLength": 9}, {"type": "integer"}
NUMBERS = {"type": "array", "items": NUMBER}
UNIQUE = "self.all(a, self.exists_one(b, a == b))"


def ruled(schema: dict[str, Any], rule: str, **more: Any) -> dict[str, Any]:
    return schema | {"x-kubernetes-validations": [{"rule": rule} | more]}


def struct(**properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties}


def refusal(spec: dict[str, Any]) -> str:
    errors = rule_definition_errors(struct(spec=spec), "")
    return "\n".join(str(error).removeprefix(".properties[spec].") for error in errors)


def validated(spec: dict[str, Any], value: Any, old: Any = ABSENT) -> rules.RuleRun:
    tree, run = rule_tree(struct(spec=spec)), rules.RuleRun()
    assert tree is not None
    run.validate({"spec": value}, old if old is ABSENT else {"spec": old}, tree)
    return run


def violations(spec: dict[str, Any], value: Any, old: Any = ABSENT) -> list[str]:
    return [str(error) for error in validated(spec, value, old).errors]


@pytest.mark.parametrize(
    ("spec", "path", "why"),
    [
        (ruled(NUMBER, "self == '3'"), "rule", "found no matching overload for '_==_'"),
        (ruled(NUMBERS | {"items": struct(a=TEXT)}, "self.all(x, has(x.b))"), "rule", "field 'b'"),
        (ruled(NUMBER, "self"), "rule", "cel expression must evaluate to a bool"),
        (ruled(NUMBERS, UNIQUE), "rule", "cost exceeds budget by factor of more than 100x"),
        (ruled(NUMBERS | {"maxItems": 2000}, UNIQUE), "rule", "by factor of 1.6x"),
        (ruled(NUMBER, "true", fieldPath=".a"), "fieldPath", "must be a valid path"),
        (ruled(NUMBER, "true", reason="Because"), "reason", "Unsupported value"),
        (ruled(NUMBER, "true", message="a\nb"), "message", "must not contain line breaks"),
        (ruled(NUMBER, "true &&\ntrue"), "message", "must be specified if rule contains line"),
        (ruled(NUMBER, "true", messageExpression="self"), "messageExpression", "to a string"),
        (
            ruled(NUMBER, "true", messageExpression="'a' + string(self)"),
            "messageExpression",
            "cost",
        ),
        (ruled(NUMBER, "true", optionalOldSelf=True), "optionalOldSelf", "may not be set"),
    ],
)
def test_a_mistake_in_a_rule_is_refused(spec: dict[str, Any], path: str, why: str) -> None:
    assert refusal(spec).startswith(f"x-kubernetes-validations[0].{path}: ")
    assert why in refusal(spec)


def test_a_bounded_rule_is_accepted_until_the_schema_has_too_many() -> None:
    costly = ruled(NUMBERS | {"maxItems": 1500}, UNIQUE)
    assert not refusal(costly)
    many = struct(**{f"a{index}": costly for index in range(12)})
    assert "cost total for entire OpenAPIv3 schema exceeds budget" in refusal(many)


def test_old_values_exist_only_in_lists_with_keys() -> None:
    items = {"type": "array", "maxItems": 3, "items": ruled(struct(a=TEXT), "self == oldSelf")}
    assert "oldSelf cannot be used on the uncorrelatable portion" in refusal(items)
    assert not refusal(items | {"x-kubernetes-list-type": "map"})


def test_a_default_must_pass_its_rule() -> None:
    assert refusal(ruled(NUMBER | {"default": 1}, "self > 1")).startswith("default: Invalid value")
    assert not refusal(ruled(NUMBER | {"default": 2}, "self > 1"))


@pytest.mark.parametrize("name", ["namespace", "__namespace__"])
def test_a_field_that_is_a_reserved_word_has_two_spellings(name: str) -> None:
    references = {"type": "array", "maxItems": 3, "items": struct(namespace=TEXT)}
    spec = ruled(references, f"self.all(one, !has(one.{name}))")
    assert not refusal(spec)
    assert violations(spec, [{"namespace": "a"}])
    assert not violations(spec, [{}])
    assert not violations(ruled(references, f"self[0].?{name}.hasValue()"), [{"namespace": "a"}])


def test_a_transition_rule_applies_inside_an_atomic_struct() -> None:
    spec = struct(a=ruled(TEXT, "self == oldSelf")) | {"x-kubernetes-map-type": "atomic"}
    assert violations(spec, {"a": "new"}, {"a": "old"})
    assert not violations(spec, {"a": "new"})


def test_sets_compare_in_any_order_and_null_fields_are_absent() -> None:
    spec = struct(tags=NUMBERS | {"x-kubernetes-list-type": "set"}, note=TEXT | {"nullable": True})
    rule = "self.tags == [2, 1] && self.tags + [1, 3] == [3, 2, 1] && !has(self.note)"
    assert not violations(ruled(spec, rule), {"tags": [1, 2], "note": None})


@pytest.mark.parametrize(
    ("rule", "detail"),
    [
        ("self.options == ''", "no such key: options evaluating rule: why"),
        ("self.text.split('-')[1] == ''", "index out of bounds: 1 evaluating rule: why"),
        ("self.when.getDate() == 1", "Invalid date-time formatted string tomorrow"),
        ("self.either > 1", "'no such overload': call arguments did not match a supported"),
    ],
)
def test_a_rule_that_cannot_be_evaluated_refuses_the_object(rule: str, detail: str) -> None:
    when, either = {"type": "string", "format": "date-time"}, {"x-kubernetes-int-or-string": True}
    spec = ruled(struct(options=TEXT, text=TEXT, when=when, either=either), rule, message="why")
    (error,) = violations(spec, {"text": "a", "when": "tomorrow", "either": "a"})
    assert error.startswith(f'spec: Invalid value: "object": {detail}')


@pytest.mark.parametrize(("minor", "shown"), [(34, '"string"'), (35, '"x"')])
def test_a_violation_shows_the_value_since_1_35(minor: int, shown: str) -> None:
    spec = {
        "type": "object",
        "additionalProperties": ruled(TEXT, "false", messageExpression="self"),
    }
    with release.serve(release.Release(minor)):
        assert violations(spec, {"a": "x"}) == [f"spec[a]: Invalid value: {shown}: x"]


def test_a_violation_has_the_path_and_the_reason_of_its_rule() -> None:
    spec = ruled(
        struct(a=struct(b=TEXT)), "false", fieldPath=".a['b']", reason="FieldValueRequired"
    )
    assert violations(spec, {}) == ["spec.a.b: Required value: failed rule: false"]


def test_a_violation_in_an_unchanged_value_is_only_a_warning() -> None:
    run = validated(struct(a=ruled(NUMBER, "self > 1"), b=NUMBER), {"a": 1, "b": 2}, {"a": 1})
    assert (run.errors, [error.path for error in run.ratcheted]) == ([], ["spec.a"])


def test_a_stored_rule_that_does_not_compile_refuses_only_changes() -> None:
    spec = ruled(NUMBER, "self > 0 || 3 == '3'")
    assert "rule compile error: compilation failed" in violations(spec, 1)[0]
    assert not violations(spec, 1, 1)


def test_a_stored_rule_that_does_not_fit_the_schemas_types_still_decides() -> None:
    spec = ruled({"type": "number"}, "self != 3")
    assert [len(violations(spec, value)) for value in (1.5, 3)] == [0, 1]


def test_rules_that_cost_too_much_refuse_only_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rules, "COST_BUDGET", 5)
    spec = struct(a=ruled(NUMBERS, UNIQUE), b=NUMBER)
    old = {"a": [1, 2, 3], "b": 1}
    assert [len(violations(spec, old | {"b": b}, old)) for b in (1, 2)] == [0, 1]


def test_no_rule_runs_after_the_budget_is_used_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rules, "COST_BUDGET", 5)
    errors = violations({"type": "array", "items": ruled(NUMBER, "self > 0")}, [1, 1, 1, 0])
    assert errors == [
        'spec[2]: Invalid value: "integer": validation failed due to running out of cost budget, no'
        " further validation rules will be run"
    ]
