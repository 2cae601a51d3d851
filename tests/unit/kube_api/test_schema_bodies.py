"""The JSON schemas inside CRD bodies, encoded as JSON or protobuf."""

from typing import Any

import pytest

from kvstore_kube.apiserver.request.bodies import parse
from kvstore_kube.apiserver.request.negotiation import PROTOBUF
from kvstore_kube.kube_api import protobuf
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.schema import definition

DEFINITIONS = BY_PLURAL["apiextensions.k8s.io", "v1", "customresourcedefinitions"]
SCHEMA = definition(DEFINITIONS.definition)


def body(**schema: Any) -> dict[str, Any]:
    version = {"name": "v1", "schema": {"openAPIV3Schema": schema}}
    return {"spec": {"versions": [version]}}


def read(obj: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON schema of a definition as it is stored."""
    made, unknown = decoded(obj, SCHEMA, DEFINITIONS.gvk)
    assert not unknown
    found: dict[str, Any] = made["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return found


@pytest.mark.parametrize(
    "schema",
    [
        {"additionalProperties": False},
        {"additionalProperties": True},
        {"additionalProperties": {"type": "string"}},
        {"items": {"type": "object", "properties": {"a": {"items": {"type": "integer"}}}}},
        {"items": [{"type": "string"}, {}]},
        {"dependencies": {"a": ["b"], "c": {"required": ["d"]}}},
        {"default": {"a": [None, 1.5]}, "enum": ["x", None, 0], "maximum": 3, "minLength": 0},
    ],
)
def test_a_schema_means_the_same_in_json_and_protobuf(schema: dict[str, Any]) -> None:
    assert read(body(**schema)) == schema
    raw = protobuf.encode(body(**schema), SCHEMA)
    assert read(protobuf.decode(raw, SCHEMA)) == schema


def test_unknown_fields_of_an_inner_schema_are_dropped() -> None:
    assert read(body(items={"type": "string", "colour": "red"})) == {"items": {"type": "string"}}
    assert read(body(items=[])) == {}


def test_a_schema_or_other_value_of_the_wrong_type_is_refused() -> None:
    with pytest.raises(ApiError, match="boolean or JSON schema expected"):
        read(body(additionalProperties="yes"))


def nested(levels: int) -> list[Any]:
    return [nested(levels - 1)] if levels else []


@pytest.mark.parametrize(
    ("schema", "problem"),
    [
        ({"maximum": float("nan")}, "unsupported value"),
        ({"default": nested(600)}, "exceeded max depth"),
    ],
)
def test_protobuf_is_refused_where_json_would_be(schema: dict[str, Any], problem: str) -> None:
    raw = protobuf.encode(body(**schema), SCHEMA)
    sent = protobuf.sealed(protobuf.Envelope(DEFINITIONS.api_version, DEFINITIONS.kind, raw))
    with pytest.raises(ApiError, match=problem):
        parse(sent, PROTOBUF, DEFINITIONS.gvk)
