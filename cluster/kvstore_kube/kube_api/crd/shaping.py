"""Prunes and defaults the custom objects that clients send."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from kvstore_kube.kube_api.crd.definition import CustomResource
from kvstore_kube.kube_api.crd.embedded import TYPE_META, is_embedded
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, copied, object_at
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import OBJECT_META, definition


def custom_decoded(
    body: Mapping[str, Any], resource: CustomResource
) -> tuple[JsonObject, list[str]]:
    """Return the object in a body, and the paths of the fields that were pruned.

    Raises:
        ApiError: 400; a field of its metadata has the wrong type.
    """
    unknown: list[str] = []
    others = {name: value for name, value in body.items() if name not in TYPE_META}
    pruned = _Pruner(resource.gvk, unknown).pruned(others, resource.open_api, "")
    metadata = _metadata(body, resource.gvk, unknown)
    head = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}
    return head | pruned, unknown


def _metadata(
    body: Mapping[str, Any], kind: Kind, unknown: list[str], path: str = ""
) -> JsonObject:
    read, strange = decoded(object_at(body, "metadata"), definition(OBJECT_META), kind)
    unknown += [f"{path}metadata.{one}" for one in strange if one not in ("kind", "apiVersion")]
    return {
        name: value
        for name, value in read.items()
        if name not in ("kind", "apiVersion")
        and not (name == "creationTimestamp" and value is None)
    }


@dataclass(frozen=True, slots=True)
class _Pruner:
    """Drops fields that are not in the schema, and nulls that it does not allow."""

    kind: Kind
    unknown: list[str]
    """The paths of the unknown fields that were pruned."""

    def pruned(self, value: JsonValue, schema: Mapping[str, Any], path: str) -> Any:
        """Return a value without the fields that its schema does not allow."""
        if isinstance(value, dict):
            return self._object(value, schema, path)
        items = schema.get("items")
        if isinstance(value, list) and isinstance(items, Mapping):
            return [self.pruned(one, items, f"{path}[{at}]") for at, one in enumerate(value)]
        return value

    def _object(self, value: JsonObject, schema: Mapping[str, Any], path: str) -> JsonObject:
        properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
        is_kept = values is True or schema.get("x-kubernetes-preserve-unknown-fields") is True
        is_whole = is_embedded(schema)
        kept: JsonObject = {}
        for name, one in value.items():
            inner = f"{path}.{name}" if path else name
            child = properties.get(name, values)
            if is_whole and name in TYPE_META:
                if name != "metadata" or not isinstance(one, dict):
                    kept[name] = one
                else:
                    kept[name] = _metadata(value, self.kind, self.unknown, f"{path}.")
            elif isinstance(child, Mapping):
                if one is not None or child.get("nullable") or "default" in child:
                    kept[name] = self.pruned(one, child, inner)
            elif is_kept:
                kept[name] = one
            else:
                self.unknown.append(inner)
        return kept


def custom_defaulted(obj: JsonObject, resource: CustomResource) -> JsonObject:
    """Return a copy of an object with the defaults of its schema, which also replace nulls."""
    result = _defaulted(obj, resource.open_api)
    assert isinstance(result, dict)
    return result


def _defaulted(value: JsonValue, schema: Mapping[str, Any]) -> JsonValue:
    if value is None and "default" in schema and not schema.get("nullable"):
        value = copied(schema["default"])
    if isinstance(value, dict):
        return _defaulted_object(value, schema)
    items = schema.get("items")
    if isinstance(value, list) and isinstance(items, Mapping):
        return [_defaulted(one, items) for one in value]
    return value


def _defaulted_object(value: JsonObject, schema: Mapping[str, Any]) -> JsonObject:
    properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
    result = dict(value)
    for name, child in properties.items():
        if "default" in child and name not in result:
            result[name] = copied(child["default"])
    for name, one in result.items():
        child = properties.get(name, values)
        if isinstance(child, Mapping):
            result[name] = _defaulted(one, child)
    return result
