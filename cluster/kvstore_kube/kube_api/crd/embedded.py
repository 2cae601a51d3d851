"""Embedded resources: full objects inside custom objects (x-kubernetes-embedded-resource).

Their apiVersion, kind and metadata are implicit. The schema's own `metadata` is ignored, because
authors write `metadata: {type: object}` to mean all of ObjectMeta.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, invalid, required
from kvstore_kube.kube_api.metadata import annotation_errors, label_errors
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, object_at, string_at
from kvstore_kube.kube_api.schema import OBJECT_META

TYPE_META = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {"$ref": f"#/definitions/{OBJECT_META}"},
}
"""The fields that every object has."""


def is_embedded(schema: Mapping[str, Any]) -> bool:
    """Whether a schema describes an embedded resource."""
    return schema.get("x-kubernetes-embedded-resource") is True


def with_type_meta(schema: Mapping[str, Any], *, is_root: bool = False) -> JsonObject:
    """Add apiVersion, kind and metadata to embedded resources' schemas, and to the root's."""
    result = dict(schema)
    properties = {
        name: with_type_meta(one) for name, one in object_at(result, "properties").items()
    }
    if is_root or is_embedded(result):
        properties |= TYPE_META
    if properties:
        result["properties"] = properties
    for name in ("items", "additionalProperties"):
        if isinstance(result.get(name), Mapping):
            result[name] = with_type_meta(result[name])
    return result


def embedded_errors(value: JsonValue, schema: Mapping[str, Any], path: str) -> list[FieldError]:
    """Validate the apiVersion, kind and metadata of the embedded resources in a value."""
    return list(_errors(value, schema, path))


def _errors(value: JsonValue, schema: Mapping[str, Any], path: str) -> Iterator[FieldError]:
    if isinstance(value, dict):
        if path and is_embedded(schema):
            yield from _type_errors(value, path)
            yield from _metadata_errors(object_at(value, "metadata"), f"{path}.metadata")
        properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
        for name, one in value.items():
            child = properties.get(name, values)
            if isinstance(child, Mapping):
                yield from _errors(one, child, f"{path}.{name}" if path else name)
    elif isinstance(value, list) and isinstance(schema.get("items"), Mapping):
        for index, one in enumerate(value):
            yield from _errors(one, schema["items"], f"{path}[{index}]")


def _type_errors(value: JsonObject, path: str) -> Iterator[FieldError]:
    for name in ("apiVersion", "kind"):
        where, text = f"{path}.{name}", value.get(name)
        if text is None:
            yield required(where, "must not be empty")
        elif not isinstance(text, str):
            yield invalid(where, text, "must be a string")
        elif not text:
            yield invalid(where, text, "must not be empty")
    if string_at(value, "apiVersion").count("/") > 1:
        text = string_at(value, "apiVersion")
        yield invalid(f"{path}.apiVersion", text, f"unexpected GroupVersion string: {text}")
    if kind := string_at(value, "kind"):
        mixed = "may have mixed case, but should otherwise match: "
        if problems := names.dns_1035_label(kind.lower()):
            yield invalid(f"{path}.kind", kind, mixed + ",".join(problems))


def _metadata_errors(metadata: JsonObject, path: str) -> list[FieldError]:
    errors = [
        invalid(f"{path}.name", string_at(metadata, "name"), problem)
        for problem in names.path_segment(string_at(metadata, "name"))
    ]
    errors += label_errors(f"{path}.labels", object_at(metadata, "labels"))
    return errors + annotation_errors(f"{path}.annotations", object_at(metadata, "annotations"))
