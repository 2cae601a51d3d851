"""Values of custom objects; verdicts and messages are those of a real API server."""

from typing import Any

import pytest

from kvstore_kube.apiserver.registry.rules import served_form
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.crd import custom_errors, custom_resources
from kvstore_kube.kube_api.crd.nodes import Node
from kvstore_kube.kube_api.crd.shaping import custom_stored
from kvstore_kube.kube_api.crd.values import value_errors
from kvstore_kube.kube_api.field_errors import aggregate
from kvstore_kube.kube_api.release import Release
from tests.unit.kube_api.test_custom_resources import crd

TEXT, WHOLE, NUMBER = {"type": "string"}, {"type": "integer"}, {"type": "number"}


def struct(**properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties}


def wrong(schema: dict[str, Any], value: Any) -> str:
    return aggregate(value_errors({"a": value}, Node(struct(a=schema))))


@pytest.mark.parametrize(
    ("name", "valid", "invalid"),
    [
        ("byte", ["YQ=="], ["", "YQ", "a-b_"]),
        ("cidr", ["01.2.3.4/08", "::/0"], ["1.2.3.4", "1.2.3.4/33", "1.2.3.4/255.0.0.0"]),
        ("creditcard", ["4111-1111-1111-1111"], ["4111111111111112"]),
        ("date", ["2024-02-29"], ["2023-02-29", "20240101"]),
        ("date-time", ["2024-01-01t23:59:59,5+99:00"], ["", "2024-01-01T00:00:00"]),
        ("duration", ["0", "1d", "3 weeks", "-.5s"], ["", "1", "1y"]),
        ("email", ["a@b", "A. B <a@b>", '"a b"@c'], ["a", "a..b@c", "a b@c"]),
        ("hostname", ["a-b", "my-host.example.com"], ["ab-c", "a_b.com", "a.com.", "1.2.3.4"]),
        ("ipv4", ["01.2.3.4", "::ffff:1.2.3.4"], ["1.2.3", "::1"]),
        ("ipv6", ["::1"], ["1.2.3.4", "::1%e"]),
        ("isbn", ["0321751043", "978-0321751041"], ["1"]),
        ("mac", ["00:11:22:33:44:55", "0011.2233.4455"], ["00:11-22:33:44:55"]),
        ("uri", ["/a", "a:b", "http://[::1]:1/"], ["", "a", "http://a b", "http://a:x"]),
        ("uuid4", ["aaaaaaaa-aaaa-4aaa-aaaa-aaaaaaaaaaaa"], ["a" * 32]),
        ("unknown", ["anything"], []),
    ],
)
def test_formats(name: str, valid: list[str], invalid: list[str]) -> None:
    schema = TEXT | {"format": name}
    assert [value for value in valid + invalid if wrong(schema, value) != "[]"] == invalid


@pytest.mark.parametrize(
    ("schema", "value", "message"),
    [
        (NUMBER | {"multipleOf": 0.1}, 0.3, "[]"),
        (
            {"type": "array", "minItems": 1},
            [],
            "a: Invalid value: 0: a in body should have at least 1 items",
        ),
        (
            {"type": "object", "minProperties": 1},
            {},
            "a: Invalid value: 0: a in body should have at least 1 properties",
        ),
        (
            TEXT | {"oneOf": [{"format": "ipv4"}, {"format": "ipv6"}]},
            "x",
            '[<nil>: Invalid value: "": "a" must validate one and only one schema (oneOf). Found'
            ' none valid, a: Invalid value: "x": a in body must be of type ipv4: "x"]',
        ),
        (
            TEXT | {"allOf": [{"pattern": "^b"}, {}]},
            "x",
            "[a: Invalid value: \"x\": a in body should match '^b',"
            ' <nil>: Invalid value: "": "a" must validate all the schemas (allOf)]',
        ),
        (
            struct(b=WHOLE)
            | {"anyOf": [{"required": ["c"]}, {"properties": {"b": {"enum": [2]}}}]},
            {"b": 1},
            '[<nil>: Invalid value: "": "a" must validate at least one schema (anyOf),'
            ' a.b: Unsupported value: 1: supported values: "2"]',
        ),
    ],
)
def test_messages(schema: dict[str, Any], value: Any, message: str) -> None:
    assert wrong(schema, value) == message


@pytest.mark.parametrize(
    ("schema", "value", "first"),
    [(TEXT | {"format": "k8s-short-name"}, "A", 35), (WHOLE | {"format": "int32"}, 2**31, 36)],
)
def test_formats_that_came_with_a_release(schema: dict[str, Any], value: Any, first: int) -> None:
    for minor in release.MINORS:
        with release.serve(Release(minor)):
            assert (wrong(schema, value) != "[]") == (minor >= first)


def test_a_mac_address_needs_no_separators_since_1_36() -> None:
    for minor in (35, 36):
        with release.serve(Release(minor)):
            assert (wrong(TEXT | {"format": "mac"}, "001122334455") == "[]") == (minor == 36)


def test_a_status_is_validated_on_its_own() -> None:
    schema = struct(status=struct(ready=WHOLE | {"minimum": 0})) | {"required": ["spec"]}
    (resource,) = custom_resources(crd(schema={"openAPIV3Schema": schema}))
    errors = custom_errors({"status": {"ready": -1}}, resource, {}, is_status=True)
    assert aggregate(errors) == (
        "status.ready: Invalid value: -1: ready in body should be greater than or equal to 0"
    )


def test_replicas_must_fit_a_scale() -> None:
    scale = {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}
    (resource,) = custom_resources(crd(struct(size=WHOLE), subresources={"scale": scale}))
    obj = {"spec": {"size": -1}}
    assert aggregate(custom_errors(obj, resource)) == (
        ".spec.size: Invalid value: -1: should be a non-negative integer"
    )
    assert not custom_errors(obj, resource, obj)


def test_the_storage_version_prunes_and_defaults() -> None:
    definition = crd(struct(size=WHOLE, old=WHOLE | {"default": 1}))
    newer = crd(struct(size=WHOLE, new=WHOLE | {"default": 2}), name="v2", storage=False)
    definition["spec"]["versions"] += newer["spec"]["versions"]
    v2, v1 = custom_resources(definition)
    head = {"apiVersion": v1.api_version, "kind": v1.kind, "metadata": {}}
    stored = custom_stored(head | {"spec": {"size": 3.0, "new": 5}}, v1)
    assert repr(stored["spec"]) == "{'size': 3}"
    assert served_form(v1, stored)["spec"] == {"size": 3, "old": 1}
    assert served_form(v2, stored)["spec"] == {"size": 3}
    assert served_form(v1, head | {"spec": {"removed": 1}})["spec"] == {"old": 1}
