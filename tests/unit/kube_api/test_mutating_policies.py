"""The mutations of MutatingAdmissionPolicies."""

from typing import Any

import pytest

from kvstore_kube.kube_api.admission.mutations import Outcome, Target, mutate
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.schema import schema_of

KIND = BY_PLURAL["", "v1", "pods"].gvk
MAIN = {"name": "main", "image": "a"}
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": [MAIN]}}


def mutated(*expressions: str, **spec: Any) -> Outcome:
    mutations = [
        {"patchType": "JSONPatch", "jsonPatch": {"expression": text}}
        if text.startswith("[")
        else {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": text}}
        for text in expressions
    ]
    schema = schema_of(KIND)
    assert schema is not None
    policy = {"spec": {"mutations": mutations} | spec}
    return mutate(policy, {"object": POD}, Target(KIND, schema, lambda obj: obj))


def test_an_apply_configuration_merges_lists_by_their_keys() -> None:
    items = "Object.spec.containers{name: 'main', tty: true}, Object.spec.containers{name: 'side'}"
    outcome = mutated(f"Object{{spec: Object.spec{{containers: [{items}]}}}}")
    assert outcome == Outcome(
        POD | {"spec": {"containers": [MAIN | {"tty": True}, {"name": "side"}]}}
    )


def test_each_mutation_and_its_variables_see_the_one_before() -> None:
    outcome = mutated(
        "[JSONPatch{op: 'add', path: '/metadata/labels', value: {'n': variables.count}}]",
        "[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a/b'),"
        " value: variables.count}]",
        variables=[{"name": "count", "expression": "string(object.metadata.size())"}],
    )
    assert outcome == Outcome(POD | {"metadata": {"name": "p", "labels": {"n": "1", "a/b": "2"}}})


def test_a_failed_test_or_match_condition_leaves_the_object_alone() -> None:
    remove = "JSONPatch{op: 'remove', path: '/spec'}"
    test = "JSONPatch{op: 'test', path: '/metadata/name', value: 'other'}"
    assert mutated(f"[{remove}, {test}]") == Outcome(POD)
    assert mutated(f"[{remove}]", matchConditions=[{"expression": "false"}]) == Outcome()


@pytest.mark.parametrize(
    ("expression", "failure"),
    [
        ("Object{spec: object.none}", "resulted in error: no such key: none"),
        ("Object{spec: Object.status{}}", 'unexpected type name "Object.status", expected'),
        ("Object{spec: Object.spec{hostname: null}}", ".spec.hostname: expected a value"),
        ("Object{spec: Object.spec{none: 1}}", ".spec.none: field not declared in schema"),
        (
            "Object{spec: Object.spec{tolerations: [Object.spec.tolerations{key: 'a'}]}}",
            "may not mutate atomic arrays, maps or structs: .spec.tolerations",
        ),
        ("[JSONPatch{op: 'add', path: '/a/b', value: 1}]", 'doc is missing path: "/a/b"'),
        ("[JSONPatch{op: 'add', path: '/a', value: dyn({1: 2})}]", "could not marshal to JSON"),
    ],
)
def test_a_mutation_that_fails_changes_nothing(expression: str, failure: str) -> None:
    outcome = mutated(expression)
    assert outcome.obj is None
    assert failure in outcome.failures[0]
