"""CustomResourceDefinitions, and the objects that they allow."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.crd import (
    CustomResource,
    custom_decoded,
    custom_defaulted,
    custom_errors,
    custom_resources,
    definition_errors,
    established,
)
from kvstore_kube.kube_api.crd.resources import version_priority
from kvstore_kube.kube_api.field_errors import aggregate

NOW = "2026-11-25T12:00:00Z"
SPEC: dict[str, Any] = {
    "type": "object",
    "required": ["size"],
    "properties": {
        "size": {"type": "integer", "minimum": 0, "maximum": 9},
        "color": {"type": "string", "enum": ["red", "blue"], "default": "red"},
        "name": {"type": "string", "pattern": "^a", "maxLength": 4},
        "tags": {
            "type": "array",
            "maxItems": 3,
            "items": {"type": "string"},
            "x-kubernetes-list-type": "set",
        },
        "ports": {
            "type": "array",
            "items": {
                "type": "object",
                "required": ["port"],
                "properties": {
                    "port": {"type": "integer"},
                    "protocol": {"type": "string", "default": "TCP"},
                },
            },
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["port", "protocol"],
        },
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "share": {"x-kubernetes-int-or-string": True},
        "note": {"type": "string", "nullable": True},
    },
    "x-kubernetes-validations": [
        {"rule": "!has(self.name) || self.size < 9", "message": "named ones are small"},
        {
            "rule": "self.size >= oldSelf.size",
            "messageExpression": "'was %d'.format([oldSelf.size])",
        },
    ],
}


def crd(spec: dict[str, Any] = SPEC, **version: Any) -> dict[str, Any]:
    schema = {"type": "object", "properties": {"spec": spec, "status": {"type": "object"}}}
    served = {"name": "v1", "served": True, "storage": True}
    return {
        "metadata": {"name": "widgets.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {
                "plural": "widgets",
                "singular": "widget",
                "kind": "Widget",
                "listKind": "WidgetList",
                "shortNames": ["wd"],
            },
            "versions": [served | {"schema": {"openAPIV3Schema": schema}} | version],
        },
    }


@pytest.fixture(scope="module")
def version() -> CustomResource:
    (only,) = custom_resources(crd(subresources={"status": {}}))
    return only


def widget(**spec: Any) -> dict[str, Any]:
    return {"metadata": {"name": "w"}, "spec": spec}


def wrong(version: CustomResource, old: Any = None, **spec: Any) -> str:
    obj, _ = custom_decoded(widget(**spec), version)
    before = None if old is None else custom_decoded(widget(**old), version)[0]
    return aggregate(
        [error for error in custom_errors(obj, version, before) if error.path != "<nil>"]
    )


def test_a_crd_defines_a_resource(version: CustomResource) -> None:
    resource = version
    assert (resource.plural, resource.kind, resource.list_kind) == (
        "widgets",
        "Widget",
        "WidgetList",
    )
    assert resource.has_status
    assert resource.key_prefix == "example.com/widgets"
    assert not definition_errors(crd())


def test_unknown_fields_are_pruned_and_reported(version: CustomResource) -> None:
    body = widget(size=1, junk=1, free={"a": {"b": 1}}, ports=[{"port": 1, "x": 2}])
    obj, unknown = custom_decoded(body | {"top": 1}, version)
    assert obj == {
        "apiVersion": "example.com/v1",
        "kind": "Widget",
        "metadata": {"name": "w"},
        "spec": {"size": 1, "free": {"a": {"b": 1}}, "ports": [{"port": 1}]},
    }
    assert sorted(unknown) == ["spec.junk", "spec.ports[0].x", "top"]


def test_defaults_replace_absent_and_null_fields(version: CustomResource) -> None:
    obj, _ = custom_decoded(widget(size=1, color=None, ports=[{"port": 1}]), version)
    assert custom_defaulted(obj, version)["spec"] == {
        "size": 1,
        "color": "red",
        "ports": [{"port": 1, "protocol": "TCP"}],
    }


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({}, "spec.size: Required value"),
        (
            {"size": "x"},
            'spec.size: Invalid value: "string": spec.size in body must be of type integer:'
            ' "string"',
        ),
        (
            {"size": -1},
            "spec.size: Invalid value: -1: spec.size in body should be greater than or equal to 0",
        ),
        (
            {"size": 1, "color": "z"},
            'spec.color: Unsupported value: "z": supported values: "red", "blue"',
        ),
        (
            {"size": 1, "name": "b"},
            "spec.name: Invalid value: \"b\": spec.name in body should match '^a'",
        ),
        ({"size": 1, "name": "abcde"}, "spec.name: Too long: may not be more than 4 bytes"),
        (
            {"size": 1, "tags": ["a", "b", "c", "d"]},
            "spec.tags: Too many: 4: must have at most 3 items",
        ),
        ({"size": 1, "tags": ["a", "a"]}, 'spec.tags[1]: Duplicate value: "a"'),
        (
            {"size": 1, "ports": [{"port": 1, "protocol": "TCP"}] * 2},
            'spec.ports[1]: Duplicate value: {"port":1,"protocol":"TCP"}',
        ),
        (
            {"size": 1, "share": 1.5},
            'spec.share: Invalid value: "number": spec.share in body must be of type'
            ' integer,string: "number"',
        ),
        (
            {"size": 9, "name": "a"},
            "spec: Invalid value: named ones are small",
        ),
        ({"size": 1, "share": "5%", "note": None}, "[]"),
    ],
)
def test_a_value_that_the_schema_does_not_allow_is_an_error(
    version: CustomResource, spec: dict[str, Any], message: str
) -> None:
    assert wrong(version, **spec) == message


@release.serve(release.Release(33))
def test_rules_are_not_evaluated_for_values_of_the_wrong_type(version: CustomResource) -> None:
    obj, _ = custom_decoded(widget(size="1"), version)
    assert str(custom_errors(obj, version)[-1]).startswith(
        '<nil>: Invalid value: "null": some validation rules were not checked'
    )


TIGHT = {
    "type": "object",
    "properties": {
        "size": {"type": "integer", "maximum": 5},
        "names": {"type": "array", "items": {"type": "string", "maxLength": 2}},
        "ports": {
            "type": "array",
            "items": {
                "type": "object",
                "properties": {
                    "port": {"type": "integer"},
                    "name": {"type": "string", "enum": ["a"]},
                },
                "required": ["port"],
            },
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["port"],
        },
        "mode": {
            "type": "string",
            "x-kubernetes-validations": [
                {"rule": "self != 'old'", "message": "old is gone"},
                {"rule": "self == oldSelf", "message": "stays"},
            ],
        },
    },
}


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({}, "[]"),
        (
            {"size": 8},
            "spec.size: Invalid value: 8: spec.size in body should be less than or equal to 5",
        ),
        (
            {"names": ["long", "b"]},
            "spec.names[0]: Too long: may not be more than 2 bytes",
        ),
        ({"ports": [{"port": 2}, {"port": 1, "name": "b"}]}, "[]"),
        (
            {"ports": [{"port": 1, "name": "c"}]},
            'spec.ports[0].name: Unsupported value: "c": supported values: "a"',
        ),
        ({"mode": "new"}, 'spec.mode: Invalid value: "new": stays'),
    ],
)
def test_old_errors_are_accepted_until_the_value_changes(
    change: dict[str, Any], message: str
) -> None:
    """After a CRD becomes stricter, its objects can still be labeled, updated and finalized."""
    (strict,) = custom_resources(crd(TIGHT))
    old = {"size": 7, "names": ["long"], "ports": [{"port": 1, "name": "b"}], "mode": "old"}
    assert wrong(strict, old, **(old | change)) == message


def test_a_null_is_dropped_where_the_schema_does_not_allow_it() -> None:
    """Go serializes an unset time as null."""
    text = {"type": "string"}
    spec = {
        "type": "object",
        "properties": {
            "at": text | {"format": "date-time"},
            "color": text | {"default": "red"},
            "note": text | {"nullable": True},
            "map": {"type": "object", "additionalProperties": text},
            "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        },
    }
    (resource,) = custom_resources(crd(spec))
    sent = widget(at=None, color=None, note=None, map={"a": None, "b": "c"}, free={"x": None})
    obj, unknown = custom_decoded(sent, resource)
    made = custom_defaulted(obj, resource)
    assert made["spec"] == {"color": "red", "note": None, "map": {"b": "c"}, "free": {"x": None}}
    assert not unknown
    assert not custom_errors(made, resource)


EMBEDDED = {
    "type": "object",
    "properties": {
        "template": {
            "type": "object",
            "x-kubernetes-embedded-resource": True,
            "x-kubernetes-preserve-unknown-fields": True,
            "properties": {"metadata": {"type": "object"}},
        }
    },
}


def test_an_embedded_object_keeps_its_metadata() -> None:
    (resource,) = custom_resources(crd(EMBEDDED))
    metadata = {"name": "inner", "labels": {"a": "b"}, "creationTimestamp": None, "odd": 1}
    inner = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"x": 1}}
    obj, unknown = custom_decoded(widget(template=inner), resource)
    kept = {"name": "inner", "labels": {"a": "b"}}
    assert obj["spec"]["template"] == inner | {"metadata": kept}
    assert unknown == ["spec.template.metadata.odd"]
    assert not custom_errors(obj, resource)
    wrongs = widget(template={"kind": "a b", "metadata": {"labels": {"a": "b c"}}})
    errors = custom_errors(custom_decoded(wrongs, resource)[0], resource)
    paths = ("apiVersion", "kind", "metadata.labels")
    assert [error.path for error in errors] == [f"spec.template.{path}" for path in paths]


@pytest.mark.parametrize(
    "rule",
    [
        "self.since < timestamp('2026-01-01T00:00:00Z')",
        "self.since.getFullYear() == 2025",
        "self.wait == duration('90s')",
        "self.secret == b'ab'",
        "self.__namespace__ == 'n' && self.a__dash__b == 1 && self.x__dot__y__slash__z == 2",
        "self.some__underscores__thing == 3",
        "self.share > 0.5",
        "self.labels['a-b'] == 'c'",
        "self.inner.metadata.name == 'in' && self.inner.kind == 'Pod'",
        "!has(dyn(self.inner.metadata).labels)",
        "self.namespace == 'n' && self.?namespace.hasValue()",
        "!oldSelf.hasValue()",
    ],
)
def test_rules_see_cel_types_and_escaped_names(rule: str) -> None:
    text, whole = {"type": "string"}, {"type": "integer"}
    properties = {
        "since": text | {"format": "date-time"},
        "wait": text | {"format": "duration"},
        "secret": text | {"format": "byte"},
        "namespace": text,
        "a-b": whole,
        "x.y/z": whole,
        "some__thing": whole,
        "share": {"type": "number"},
        "labels": {"type": "object", "additionalProperties": text},
        "inner": EMBEDDED["properties"]["template"] | {"properties": {}},
    }
    rules = [{"rule": rule} | ({"optionalOldSelf": True} if "oldSelf" in rule else {})]
    spec = {"type": "object", "properties": properties, "x-kubernetes-validations": rules}
    definition = crd(spec)
    assert not definition_errors(definition)
    (resource,) = custom_resources(definition)
    metadata = {"name": "in", "labels": {"a": "b"}}
    values = {
        "since": "2025-06-01T12:00:00+02:00",
        "wait": "1m30s",
        "secret": "YWI=",
        "namespace": "n",
        "a-b": 1,
        "x.y/z": 2,
        "some__thing": 3,
        "share": 1,
        "labels": {"a-b": "c"},
        "inner": {"apiVersion": "v1", "kind": "Pod", "metadata": metadata},
    }
    assert wrong(resource, **values) == "[]"


def test_a_transition_rule_is_evaluated_only_on_update(version: CustomResource) -> None:
    assert wrong(version, size=1) == "[]"
    assert wrong(version, {"size": 1}, size=2) == "[]"
    assert wrong(version, {"size": 3}, size=2) == "spec: Invalid value: was 3"


@pytest.mark.parametrize("rule", ["self.", "self.x.strangeFunction()", "other.x"])
def test_a_rule_that_cannot_be_evaluated_is_refused_with_its_definition(rule: str) -> None:
    broken = SPEC | {"x-kubernetes-validations": [{"rule": rule}]}
    assert "compilation failed" in aggregate(definition_errors(crd(broken)))


@pytest.mark.parametrize(
    ("part", "path"),
    [
        ({"type": "integer", "default": "3"}, ".default"),
        ({"type": "string", "enum": ["a"], "default": "b"}, ".default"),
        (
            {
                "type": "object",
                "properties": {"a": {"type": "integer", "maximum": 1}},
                "default": {"a": 2},
            },
            ".default.a",
        ),
        ({"type": "string", "enum": ["a"], "default": "a"}, ""),
    ],
)
def test_a_definition_with_an_invalid_default_is_refused(part: dict[str, Any], path: str) -> None:
    errors = definition_errors(crd({"type": "object", "properties": {"part": part}}))
    where = "spec.validation.openAPIV3Schema.properties[spec].properties[part]"
    assert [error.path for error in errors] == ([where + path] if path else [])


@pytest.mark.parametrize(
    ("rule", "place"),
    [
        ("self.sise > 1", 5),
        ("has(self.size) && oldSelf.size > self.inner.nothing", 44),
        ("self.size > 1 && self.inner.a.size() > 0", 0),
        ("self.map.anything == 'a'", 0),
        ("self.free.x == 1", 10),
        ("self.name != 'self.nothing' // self.nothing", 0),
        ("self.list.all(x, x.nothing == 1)", 19),
    ],
)
def test_a_definition_whose_rule_misspells_a_field_is_refused(rule: str, place: int) -> None:
    text = {"type": "string"}
    inner = {"type": "object", "properties": {"a": text}}
    properties = {
        "size": {"type": "integer"},
        "name": text,
        "inner": inner,
        "map": {"type": "object", "additionalProperties": text},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "list": {"type": "array", "items": inner},
    }
    rules = [{"rule": rule}]
    spec = {"type": "object", "properties": properties, "x-kubernetes-validations": rules}
    message = aggregate(definition_errors(crd(spec)))
    assert message == "[]" if not place else f"ERROR: <input>:1:{place}: undefined field" in message


@pytest.mark.parametrize(
    "rule",
    [
        "self.l.isSorted() && self.l.sum() == 6 && self.l.indexOf(2) == 1",
        "self.s.find('[0-9]+') == '12' && self.s.upperAscii() == 'A12'",
        "self.s.matches('^[[:alpha:]]') && !matches(self.s, '^(a+)+$') && !'é'.matches('^\\\\w')",
        "quantity(self.q).isGreaterThan(quantity('1k')) && isQuantity('1Gi')",
        "isIP('::1') && isCIDR('10.0.0.0/8') && url('http://a:1/b').getPort() == '1'",
        "self.l.map(x, string(x)).join(',') == '1,2,3' && self.s.split('1').size() == 2",
        "!format.dns1123Label().validate('a-b').hasValue() && !format.named('none').hasValue()",
        "format.named('uuid').value().validate('x').value() == ['does not match the UUID format']",
        "'%s is %d, or %.2f%%: %s'.format(['a', 12, 1.5, [1]]) == 'a is 12, or 1.50%: [1]'",
    ],
)
def test_functions_of_kubernetes_are_supported(rule: str) -> None:
    spec = {
        "type": "object",
        "x-kubernetes-validations": [{"rule": rule}],
        "properties": {"l": {"type": "array", "items": {"type": "integer"}}}
        | {name: {"type": "string"} for name in "sq"},
    }
    (version,) = custom_resources(crd(spec))
    assert wrong(version, l=[1, 2, 3], s="a12", q="1Mi") == "[]"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"metadata": {"name": "x"}}, 'must be spec.names.plural+"."+spec.group'),
        ({"spec": crd(schema=None)["spec"]}, "schemas are required"),
        ({"spec": crd({"properties": {}})["spec"]}, "must not be empty"),
        ({"spec": crd({"type": "array"})["spec"]}, "spec].items: Required value"),
        (
            {"spec": crd({"type": "object", "allOf": [{"type": "object"}]})["spec"]},
            "allOf[0].type: Forbidden",
        ),
        ({"spec": crd(storage=False)["spec"]}, "exactly one version marked as storage"),
        (
            {"spec": crd({"type": "string", "pattern": "(?=a)"})["spec"]},
            'properties[spec].pattern: Invalid value: "(?=a)": must be a valid regular expression,'
            " but isn't: error parsing regexp: invalid or unsupported Perl syntax: `(?=`",
        ),
        (
            {"spec": crd({"type": "string", "not": {"allOf": [{"pattern": "("}]}})["spec"]},
            "properties[spec].not.allOf[0].pattern: Invalid value",
        ),
    ],
)
@release.serve(release.Release(33))
def test_an_invalid_definition_is_refused_with_the_reason(
    change: dict[str, Any], message: str
) -> None:
    assert message in aggregate(definition_errors(crd() | change))


def test_a_definition_is_established_once_and_keeps_the_time() -> None:
    first = established(crd(), [], NOW)
    assert first["status"]["storedVersions"] == ["v1"]
    assert [
        (condition["type"], condition["status"]) for condition in first["status"]["conditions"]
    ] == [
        ("NamesAccepted", "True"),
        ("Established", "True"),
    ]
    assert established(first, [], "2027-01-01T00:00:00Z") == first
    late = crd() | {"metadata": {"name": "others.example.com"}}
    refused = established(late, [first], NOW)["status"]["conditions"][0]
    assert (refused["status"], refused["message"]) == ("False", '"WidgetList" is already in use')


def test_group_scope_and_names_cannot_change() -> None:
    changed = crd()
    changed["spec"] = changed["spec"] | {"scope": "Cluster"}
    assert "spec.scope: Invalid value" in aggregate(
        definition_errors(changed, established(crd(), [], NOW))
    )


def test_versions_are_preferred_as_kubernetes_does() -> None:
    order = ["v10", "v2", "v1", "v11beta2", "v10beta3", "v3beta1", "v12alpha1", "foo1", "v0x"]
    assert sorted(sorted(order), key=version_priority) == order
