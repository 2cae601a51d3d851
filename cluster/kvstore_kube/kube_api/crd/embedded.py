"""Embedded resources: full objects inside custom objects (x-kubernetes-embedded-resource).

Their apiVersion, kind and metadata are implicit. The schema's own `metadata` is ignored, because
authors write `metadata: {type: object}` to mean all of ObjectMeta.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.crd.nodes import Node
from kvstore_kube.kube_api.decoding import decoded, json_type
from kvstore_kube.kube_api.errors import Undecodable
from kvstore_kube.kube_api.field_errors import FieldError, invalid, required
from kvstore_kube.kube_api.metadata import metadata_errors
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, inner_path, object_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import OBJECT_META, definition

_ANY_RESOURCE = Resource(
    group="",
    version="v1",
    kind="Embedded",
    plural="embedded",
    key_prefix="",
    name_rule=names.path_segment,
)
_ANY_KIND = _ANY_RESOURCE.gvk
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
        name: with_type_meta(child) for name, child in object_at(result, "properties").items()
    }
    if is_root or is_embedded(result):
        properties |= TYPE_META
    if properties:
        result["properties"] = properties
    for name in ("items", "additionalProperties"):
        if isinstance(result.get(name), Mapping):
            result[name] = with_type_meta(result[name])
    return result


def with_decoded_metadata(
    value: JsonValue, node: Node, path: str, unknown: list[str]
) -> tuple[JsonValue, FieldError | None]:
    """Normalize the metadata of the embedded resources in a value, or return the first error.

    The paths of unknown fields are appended to `unknown`.
    """
    try:
        return _decoded(value, node, path, unknown), None
    except _Malformed as error:
        return value, error.args[0]


class _Malformed(Exception):
    """Carries a FieldError out of the recursion."""


def _decoded(value: JsonValue, node: Node | None, path: str, unknown: list[str]) -> JsonValue:
    if node is None or not node.has_embedded:
        return value
    if isinstance(value, list):
        return [
            _decoded(element, node.items, f"{path}[{at}]", unknown)
            for at, element in enumerate(value)
        ]
    if not isinstance(value, dict):
        return value
    result = {}
    for name, child in value.items():
        is_named = name in node.fields or node.values is None
        where = inner_path(path, name) if is_named else f"{path}[{name}]"
        if not node.is_embedded or name not in TYPE_META:
            result[name] = _decoded(child, node.fields.get(name, node.values), where, unknown)
        elif name == "metadata":
            result[name] = _metadata(child, where, unknown)
        elif isinstance(child, str):
            result[name] = child
        else:
            raise _Malformed(invalid(where, child, "must be a string"))
    return result


def _metadata(value: JsonValue, path: str, unknown: list[str]) -> JsonObject:
    if not isinstance(value, dict | None):
        why = f"json: cannot unmarshal {json_type(value)} into Go value of type v1.ObjectMeta"
        raise _Malformed(invalid(path, value, why))
    try:
        read, strange = decoded(value or {}, definition(OBJECT_META), _ANY_KIND)
    except Undecodable as error:
        raise _Malformed(invalid(path, value, error.why)) from None
    unknown += [f"{path}.{name}" for name in strange]
    return {
        name: child for name, child in read.items() if name not in TYPE_META and child is not None
    }


def embedded_errors(value: JsonValue, node: Node, path: str) -> Iterator[FieldError]:
    """Validate the apiVersion, kind and metadata of the embedded resources in a value."""
    if not node.has_embedded:
        return
    if node.is_embedded and isinstance(value, dict):
        yield from _type_errors(value, path)
        if "metadata" in value:
            yield from _metadata_errors(value["metadata"], inner_path(path, "metadata"))
    for part in node.children(value, path):
        yield from embedded_errors(*part)


def _type_errors(value: JsonObject, path: str) -> Iterator[FieldError]:
    for name in ("apiVersion", "kind"):
        where, text = inner_path(path, name), value.get(name)
        if name not in value:
            yield required(where, "" if release.since(34) else "must not be empty")
        elif not isinstance(text, str):
            yield invalid(where, text, "must be a string")
        elif not text:
            yield invalid(where, text, "must not be empty")
        elif name == "kind":
            yield from kind_errors(where, text)
        elif text.count("/") > 1:
            yield invalid(where, text, f"unexpected GroupVersion string: {text}")


def kind_errors(path: str, kind: str) -> list[FieldError]:
    """Validate the name of a kind."""
    problems = ",".join(names.dns_1035_label(kind.lower()))
    why = f"may have mixed case, but should otherwise match: {problems}"
    return [invalid(path, kind, why)] if problems else []


def _metadata_errors(value: JsonValue, path: str) -> list[FieldError]:
    try:
        metadata = _metadata(value, path, [])
    except _Malformed as error:
        return [error.args[0]]
    resource = replace(_ANY_RESOURCE, is_namespaced=bool(metadata.get("namespace")))
    errors = metadata_errors(resource, {"name": "unnamed"} | metadata)
    return [replace(error, path=path + error.path.removeprefix("metadata")) for error in errors]
