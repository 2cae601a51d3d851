"""Prunes and defaults custom objects: those that clients send, and those in the store."""

from collections.abc import Mapping
from typing import Any

from kvstore_kube.kube_api.crd.embedded import TYPE_META, with_decoded_metadata
from kvstore_kube.kube_api.crd.nodes import Node
from kvstore_kube.kube_api.crd.resources import CustomResource
from kvstore_kube.kube_api.decoding import decoded, json_type
from kvstore_kube.kube_api.errors import Undecodable
from kvstore_kube.kube_api.go_syntax import with_go_value
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, copied, inner_path
from kvstore_kube.kube_api.schema import OBJECT_META, definition

_NOTHING = Node({})
"""The schema of a value that has none: all fields of its objects are unknown."""
_PLAIN_MAX = 1e21
"""Go writes smaller whole numbers without a point or an exponent."""


def custom_decoded(
    body: Mapping[str, Any], resource: CustomResource
) -> tuple[JsonObject, list[str]]:
    """Return the object in a body, and the paths of the fields that were pruned.

    Raises:
        ApiError: 400; a field of its metadata, or of an embedded object's, has the wrong type.
    """
    obj, strange = custom_head_decoded(body, resource)
    unknown: list[str] = []
    node, kind = resource.root(), resource.gvk
    obj = pruned(obj, node, unknown, is_resource=True)
    unknown.sort()
    obj, problem = with_decoded_metadata(obj, node, "", unknown)
    if problem is not None:
        raise Undecodable(kind.kind, kind.version, str(with_go_value(problem)))
    return obj, strange + unknown


def custom_head_decoded(
    body: Mapping[str, Any], resource: CustomResource
) -> tuple[JsonObject, list[str]]:
    """Like `custom_decoded`, but only for apiVersion, kind and metadata."""
    head = {"apiVersion": resource.api_version, "kind": resource.kind}
    sent = body.get("metadata")
    if not isinstance(sent, dict | None):
        why = f"json: cannot unmarshal {json_type(sent)} into Go value of type v1.ObjectMeta"
        raise Undecodable(resource.kind, resource.version, why)
    read, strange = decoded(sent or {}, definition(OBJECT_META), resource.gvk)
    metadata = {
        name: value for name, value in read.items() if name not in head and value is not None
    }
    others = {name: value for name, value in body.items() if name not in TYPE_META}
    unknown = [f"metadata.{name}" for name in strange]
    return head | {"metadata": metadata} | others, unknown


def custom_pruned(obj: JsonObject, resource: CustomResource) -> JsonObject:
    """Return an object without the fields and nulls that a version's schema does not allow."""
    result: JsonObject = pruned(obj, resource.root(), [], is_resource=True)
    return result


def custom_stored(obj: JsonObject, resource: CustomResource) -> JsonObject:
    """Return an object of the storage version as it is written to the store."""
    result: JsonObject = _with_integers(custom_pruned(obj, resource))
    return result


def custom_loaded(obj: JsonObject, resource: CustomResource) -> JsonObject:
    """Prune and default a stored object by today's schema of the version that it was stored in."""
    version = resource.versions.get(obj["apiVersion"], resource)
    return custom_defaulted(custom_pruned(obj, version), version)


def _with_integers(value: JsonValue) -> JsonValue:
    """Write 3.0 as 3, which a Go client can read into an integer field."""
    if type(value) is dict:
        return {
            name: child if type(child) is str else _with_integers(child)
            for name, child in value.items()
        }
    if type(value) is list:
        return [_with_integers(element) for element in value]
    is_whole = type(value) is float and value.is_integer() and abs(value) < _PLAIN_MAX
    return int(value) if is_whole else value


def pruned(
    value: JsonValue, node: Node, unknown: list[str], *, is_resource: bool = False
) -> JsonValue:
    """Drop unknown fields, whose paths are appended to `unknown`, and forbidden nulls."""
    if isinstance(value, dict):
        return _pruned_object(value, node, "", unknown, (is_resource, False))
    return _pruned(value, node, "", unknown, keeps=False)


def _pruned(
    value: JsonValue, node: Node, path: str, unknown: list[str], *, keeps: bool
) -> JsonValue:
    """`keeps` says that an enclosing list preserves unknown fields."""
    if isinstance(value, dict):
        return _pruned_object(value, node, path, unknown, (False, keeps))
    if not isinstance(value, list):
        return value
    items, keeps = node.items or _NOTHING, keeps or node.keeps_unknown
    return [
        _pruned(element, items, f"{path}[{at}]", unknown, keeps=keeps)
        for at, element in enumerate(value)
    ]


def _pruned_object(
    value: JsonObject, node: Node, path: str, unknown: list[str], inherited: tuple[bool, bool]
) -> JsonObject:
    is_resource, keeps = inherited[0] or node.is_embedded, inherited[1] or node.keeps_unknown
    fields, values = node.fields, node.values
    kept: JsonObject = {}
    for name, field_value in value.items():
        child = fields.get(name, values)
        if (
            field_value is None
            and child is not None
            and not child.is_nullable
            and child.default is None
        ):
            continue
        if is_resource and name in TYPE_META:
            kept[name] = field_value
        elif child is not None or "additionalProperties" in node.raw:
            is_leaf = type(field_value) is str or not isinstance(field_value, dict | list)
            kept[name] = (
                field_value
                if is_leaf
                else _pruned(
                    field_value, child or _NOTHING, inner_path(path, name), unknown, keeps=False
                )
            )
        elif keeps:
            kept[name] = field_value
        else:
            unknown.append(inner_path(path, name))
    return kept


def custom_defaulted(obj: JsonObject, resource: CustomResource) -> JsonObject:
    """Return an object with the defaults of its schema, which also replace nulls.

    The result shares the parts that have no defaults with `obj`.
    """
    result: JsonObject = _defaulted(dict(obj), resource.root())
    return result


def _defaulted(value: JsonValue, node: Node) -> JsonValue:
    if value is None and not node.is_nullable:
        value = copied(node.default)
    if not node.has_defaults:
        return value
    if isinstance(value, list) and node.items is not None:
        return [_defaulted(element, node.items) for element in value]
    if not isinstance(value, dict):
        return value
    result = dict(value)
    for name, default in node.defaults.items():
        if name not in result:
            result[name] = copied(default)
    for name, field_value in result.items():
        child = node.fields.get(name, node.values)
        if child is not None and (field_value is None or child.has_defaults):
            result[name] = _defaulted(field_value, child)
    return result
