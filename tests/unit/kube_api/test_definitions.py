"""Which CustomResourceDefinitions are valid; the messages are those of a real API server."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release, validation
from kvstore_kube.kube_api.crd import custom_resources, established
from kvstore_kube.kube_api.field_errors import aggregate
from kvstore_kube.kube_api.release import Release
from kvstore_kube.kube_api.resource import Kind
from tests.unit.kube_api.test_custom_resources import NOW, crd

KIND = Kind("apiextensions.k8s.io", "v1", "CustomResourceDefinition")
TEXT, WHOLE = {"type": "string"}, {"type": "integer"}
PAIR = {"type": "object", "properties": {"a": TEXT, "b": WHOLE}}
PAIRS = {"type": "array", "items": PAIR}
LIST_TYPE, KEYS = "x-kubernetes-list-type", "x-kubernetes-list-map-keys"
EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True}
EITHER = {"x-kubernetes-int-or-string": True}
SET_OF_OBJECTS = PAIRS | {LIST_TYPE: "set"}
APPROVAL = "api-approved.kubernetes.io"


def wrong(definition: dict[str, Any], old: Any = None) -> str:
    errors = (
        validation.create_errors(KIND, definition)
        if old is None
        else validation.update_errors(KIND, definition, old)
    )
    return aggregate(errors).replace("spec.validation.openAPIV3Schema.properties[spec]", "")


def with_spec(definition: dict[str, Any], **spec: Any) -> dict[str, Any]:
    return definition | {"spec": definition["spec"] | spec}


def webhook(**client: Any) -> dict[str, Any]:
    hook = {"clientConfig": client, "conversionReviewVersions": ["v1"]}
    return with_spec(crd(PAIR), conversion={"strategy": "Webhook", "webhook": hook})


@pytest.mark.parametrize(
    ("schema", "message"),
    [
        (SET_OF_OBJECTS, "must be atomic as item of a list with x-kubernetes-list-type=set"),
        (PAIRS | {KEYS: ["a"]}, f".{LIST_TYPE}: Required value: must be map if"),
        (PAIRS | {LIST_TYPE: "map", KEYS: ["a"]}, ".items.properties[a].default: Required value"),
        (PAIRS | {LIST_TYPE: "map", KEYS: ["z"]}, '["z"]: entries must all be names of item'),
        (TEXT | {LIST_TYPE: "set"}, '.type: Invalid value: "string": must be array if'),
        (PAIR | {"x-kubernetes-map-type": "x"}, 'supported values: "atomic", "granular"'),
        (PAIR | {"default": {"z": 1}}, '.default: Invalid value: {"z":1}: must not have unknown'),
        (PAIR | {"additionalProperties": False}, "and properties are mutual exclusive"),
        (PAIR | {"x-kubernetes-preserve-unknown-fields": False}, "must be true or undefined"),
        (PAIR | {"oneOf": [{"nullable": True}]}, ".nullable: Forbidden: must be false to be"),
        (PAIR | {"not": TEXT}, ".not.type: Forbidden: must be empty to be structural"),
        ({"type": "array", "items": {}}, "must not be empty for specified array items"),
        ({"type": "array", "items": [TEXT]}, "items must be a schema object and not an array"),
        (EMBEDDED, ".properties: Required value: must not be empty if"),
        (EMBEDDED | {"properties": {"kind": WHOLE}}, '"integer": must be string'),
        (
            EMBEDDED | {"properties": {"kind": TEXT | {"default": "a b"}}},
            'must result in valid metadata: kind: Invalid value: "a b"',
        ),
        (EITHER | {"anyOf": [TEXT, WHOLE]}, ".anyOf[0].type: Forbidden"),
        (EITHER | {"anyOf": [WHOLE, TEXT]}, "[]"),
        (EITHER | {"default": 0.5}, "[]"),
        (EITHER | {"allOf": [{"anyOf": [WHOLE, TEXT]}, {"pattern": "a"}]}, "[]"),
        (PAIR | {"additionalProperties": True}, "[]"),
    ],
)
def test_schemas(schema: dict[str, Any], message: str) -> None:
    assert message in wrong(crd(schema))


def root(**schema: Any) -> dict[str, Any]:
    return {"schema": {"openAPIV3Schema": {"type": "object"} | schema}}


@pytest.mark.parametrize(
    ("version", "message"),
    [
        (
            {"additionalPrinterColumns": [{"name": "A", "type": "bool", "jsonPath": ".a"}]},
            'spec.additionalPrinterColumns[0].type: Invalid value: "bool": must be one of',
        ),
        ({"selectableFields": [{"jsonPath": ".spec.z"}]}, "does not refer to a valid field"),
        ({"selectableFields": [{"jsonPath": ".spec"}]}, "must point to a field of type string"),
        ({"selectableFields": [{"jsonPath": ".spec.a"}] * 2}, "[1].jsonPath: Duplicate value"),
        ({"subresources": {"scale": {}}}, "spec.subresources.scale.specReplicasPath: Required"),
        ({"deprecationWarning": "old"}, "can only be set for deprecated versions"),
        (root(properties={"metadata": PAIR}), "must not specify anything other than name and"),
        (root(properties={"kind": TEXT | {"default": "A"}}), "must not be set in top-level kind"),
        (root(anyOf=[{"properties": {"a": {}}}]), "Required value: because it is defined in"),
        (
            root(maxProperties=9) | {"subresources": {"status": {}}},
            "fields are allowed at the root",
        ),
    ],
)
def test_versions(version: dict[str, Any], message: str) -> None:
    assert message in wrong(crd(PAIR, **version))


def test_names_and_webhooks() -> None:
    names = crd()["spec"]["names"] | {"shortNames": ["W"]}
    assert "spec.names.shortNames[0]: Invalid value" in wrong(with_spec(crd(PAIR), names=names))
    assert "'https' is the only allowed URL scheme" in wrong(webhook(url="http://a"))
    assert wrong(webhook(url="https://a")) == "[]"


@pytest.mark.parametrize(
    ("annotations", "message"),
    [
        ({}, "Required value: protected groups must have approval annotation"),
        ({APPROVAL: "yes"}, 'with either a URL or a reason starting with "unapproved"'),
        ({APPROVAL: "unapproved, a test"}, "[]"),
        ({APPROVAL: "https://example.com/1"}, "[]"),
    ],
)
def test_groups_of_kubernetes_need_approval(annotations: dict[str, str], message: str) -> None:
    metadata = {"name": "widgets.a.k8s.io", "annotations": annotations}
    assert message in wrong(with_spec(crd(PAIR), group="a.k8s.io") | {"metadata": metadata})


def test_a_definition_that_predates_a_rule_can_be_updated_but_not_made_worse() -> None:
    metadata = {"name": "widgets.a.k8s.io"}
    stored = with_spec(crd(SET_OF_OBJECTS), group="a.k8s.io") | {"metadata": metadata}
    old = established(stored, [], NOW)
    assert wrong(old | {"metadata": metadata | {"labels": {"a": "b"}}}, old) == "[]"
    assert not validation.update_errors(KIND, old, old, subresource="status")
    for schema, message in ((PAIR, "[]"), (EMBEDDED, "must not be empty if")):
        added = crd(schema, name="v2", storage=False)["spec"]["versions"]
        assert message in wrong(with_spec(old, versions=added + old["spec"]["versions"]), old)


def test_a_stored_version_cannot_be_removed() -> None:
    old = established(crd(PAIR), [], NOW)
    new = old | {"spec": crd(PAIR, name="v2")["spec"]}
    assert 'storedVersions[0]: Invalid value: "v1": missing from spec.versions' in wrong(new, old)


def test_an_established_definition_keeps_its_names_if_it_asks_for_taken_ones() -> None:
    first = established(crd(PAIR), [], NOW)
    names = {"plural": "others", "singular": "other", "kind": "Other", "listKind": "OtherList"}
    second = with_spec(crd(PAIR), names=names) | {"metadata": {"name": "others.example.com"}}
    second = with_spec(established(second, [first], NOW), names=names | {"shortNames": ["wd"]})
    second = established(second, [first], NOW)
    reasons = [condition["reason"] for condition in second["status"]["conditions"]]
    assert reasons == ["ShortNamesConflict", "InitialNamesAccepted"]
    assert custom_resources(second)[0].short_names == ()


def test_a_definition_with_an_unreadable_ca_bundle_is_not_established() -> None:
    status = established(webhook(url="https://a", caBundle="Cg=="), [], NOW)["status"]
    assert status["conditions"][-1]["reason"] == "InvalidCABundle"


@pytest.mark.parametrize(("minor", "count"), [(33, 0), (34, 1), (36, 2), (37, 3)])
def test_warnings_depend_on_the_release(minor: int, count: int) -> None:
    fields = {"a": TEXT | {"format": "x"}, "b": WHOLE | {"format": "y"}, "c": SET_OF_OBJECTS}
    with release.serve(Release(minor)):
        assert (
            len(validation.write_warnings(KIND, crd(PAIR | {"properties": fields}), None)) == count
        )
