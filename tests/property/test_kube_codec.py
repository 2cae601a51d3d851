"""Decoding JSON and protobuf, for every built-in kind."""

import contextlib
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.kube_api import protobuf
from kvstore_kube.kube_api.catalogue import BY_KIND, served
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import Form, Schema, definition
from tests.property.schema_values import values


@st.composite
def objects(draw: st.DrawFn) -> tuple[Resource, dict[str, Any]]:
    resource = draw(st.sampled_from(served()))
    return resource, draw(values(definition(resource.definition)))


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(objects())
def test_decoding_a_decoded_object_changes_nothing(drawn: tuple[Resource, Any]) -> None:
    resource, body = drawn
    schema = definition(resource.definition)
    once, unknown = decoded(body, schema, resource.gvk)
    again, _ = decoded(once, schema, resource.gvk)
    assert again == once
    assert not unknown


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(objects())
def test_a_protobuf_body_decodes_to_the_same_object_as_json(drawn: tuple[Resource, Any]) -> None:
    resource, body = drawn
    schema = definition(resource.definition)
    json_form, _ = decoded(body, schema, resource.gvk)
    raw = protobuf.encode(json_form, schema)
    envelope = protobuf.Envelope(resource.api_version, resource.kind, raw)
    assert protobuf.opened(protobuf.sealed(envelope)) == envelope
    from_protobuf, _ = decoded(protobuf.decode(raw, schema), schema, resource.gvk)
    assert without_empty(from_protobuf) == without_empty(json_form)


def without_empty(value: Any) -> Any:
    """Drop empty values, because protobuf cannot distinguish an empty list from a missing one."""
    if isinstance(value, dict):
        bare = {name: without_empty(child) for name, child in value.items()}
        return {name: child for name, child in bare.items() if child not in (None, [], {})}
    return [without_empty(item) for item in value] if isinstance(value, list) else value


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(objects(), st.data())
def test_truncated_or_mutated_protobuf_never_crashes_the_decoder(
    drawn: tuple[Resource, Any], data: st.DataObject
) -> None:
    resource, body = drawn
    schema = definition(resource.definition)
    raw = bytearray(protobuf.encode(decoded(body, schema, resource.gvk)[0], schema))
    at = data.draw(st.integers(0, max(0, len(raw) - 1)))
    raw[at : at + 1] = data.draw(st.binary(max_size=2))
    with contextlib.suppress(protobuf.ProtobufError, ApiError):
        decoded(protobuf.decode(bytes(raw), schema), schema, resource.gvk)


WRONG = {Form.STRING: 5, Form.INTEGER: "x", Form.BOOLEAN: "x", Form.LIST: {}, Form.MAP: 5}


@settings(max_examples=60, deadline=None)
@given(st.data())
def test_the_error_of_a_wrong_type_has_its_path(data: st.DataObject) -> None:
    resource = data.draw(st.sampled_from(served()))
    schema = definition(resource.definition)
    path, value = data.draw(wrong_fields(schema))
    body: dict[str, Any] = {}
    at = body
    for name in path[:-1]:
        at[name] = at = {}
    at[path[-1]] = value
    with pytest.raises(ApiError) as refused:
        decoded(body, schema, BY_KIND[resource.gvk].gvk)
    assert refused.value.code == 400
    assert f".{'.'.join(path)} of type " in refused.value.message


@st.composite
def wrong_fields(draw: st.DrawFn, schema: Schema) -> tuple[list[str], Any]:
    """Draw a path of named fields, and a value that the last one cannot hold."""
    path: list[str] = []
    while fields := strict_fields(schema):
        name = draw(st.sampled_from(sorted(fields)))
        path.append(name)
        schema = fields[name]
    return path, WRONG.get(schema.form, 5)


def strict_fields(schema: Schema) -> dict[str, Schema]:
    """Return the fields for which an invalid value exists; there may be none."""
    if schema.form is not Form.STRUCT:
        return {}
    return {
        name: child
        for name, child in schema.properties.items()
        if child.form is Form.STRUCT or child.form in WRONG
    }


def test_an_object_with_only_untyped_fields_still_rejects_a_number() -> None:
    deployment = next(each for each in served() if each.kind == "Deployment")
    body = {"spec": {"strategy": {"rollingUpdate": 5}}}
    with pytest.raises(ApiError, match=r"\.spec\.strategy\.rollingUpdate of type"):
        decoded(body, definition(deployment.definition), BY_KIND[deployment.gvk].gvk)
