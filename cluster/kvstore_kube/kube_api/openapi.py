"""The published OpenAPI documents: one v3 document per group version, and one v2 document.

kubectl uses them to learn list merge keys, whether the server validates fields (PATCH has a
`fieldValidation` parameter), which patch types a kind supports, and the descriptions for `explain`.
Each kind therefore has its schema and a single path: the object's PATCH operation.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from kvstore_kube.kube_api import catalogue, release
from kvstore_kube.kube_api.go_fields import enum_values
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import (
    INT_OR_STRING,
    OBJECT_META,
    QUANTITY,
    Form,
    Schema,
    definition,
    definitions,
    references,
)

V2_PROTOBUF = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
"""The response's content type.

Clients request it with an `@` before `v1.0`, but kubectl rejects a response type with that `@`.
"""
_V2_REF, _V3_REF = "#/definitions/", "#/components/schemas/"
_PATCHES = (
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/apply-patch+yaml",
)
_STRATEGIC = "application/strategic-merge-patch+json"
_PARAMETERS = (
    ("dryRun", "string"),
    ("fieldManager", "string"),
    ("fieldValidation", "string"),
    ("force", "boolean"),
)
_EITHER = {INT_OR_STRING: ("integer", "string"), QUANTITY: ("string", "number")}
"""Types that version 2 can only describe as a string."""

_META = OBJECT_META.rpartition(".")[0]
_ZEROS: Mapping[Form, object] = {Form.STRING: "", Form.INTEGER: 0, Form.BOOLEAN: False}
_TYPE_META = ("apiVersion", "kind", "metadata")
_NOT_IN_V2 = ("allOf", "anyOf", "oneOf", "not", "nullable")
_PRESERVES = "x-kubernetes-preserve-unknown-fields"
_INTEGER_OR_STRING = [{"type": "integer"}, {"type": "string"}]


def group_version_path(group: str, version: str) -> str:
    """Return `api/v1` or `apis/apps/v1`: the key of a document in the index of v3."""
    return f"apis/{group}/{version}" if group else f"api/{version}"


def document_v3(
    resources: Sequence[Resource], custom_schemas: Mapping[str, JsonObject] | None = None
) -> JsonObject:
    """Return the OpenAPI v3 document of one group version.

    `custom_schemas` maps the plural of each custom resource to its `openAPIV3Schema`.
    """
    result = {
        _schema_name(resource): _of_kind(
            schema_v3((custom_schemas or {})[resource.plural]), resource
        )
        for resource in resources
        if resource.is_custom
    }
    schemas = _closure([*_published(resources), OBJECT_META]) | result
    return {
        "openapi": "3.0.0",
        "info": _info(),
        "paths": {_item_path(resource): _item_v3(resource) for resource in resources},
        "components": {
            "schemas": {name: _schema_v3(name, schema) for name, schema in schemas.items()}
        },
    }


def document_v2(
    custom: Sequence[Resource] = (), custom_schemas: Sequence[JsonObject] = ()
) -> JsonObject:
    """Return the OpenAPI v2 (Swagger) document of the built-in and `custom` resources.

    `custom_schemas` holds the `openAPIV3Schema` of each custom resource, in the same order.
    """
    result = {
        _schema_name(resource): _of_kind(schema_v2(schema), resource)
        for resource, schema in zip(custom, custom_schemas, strict=True)
    }
    built_in = catalogue.served()
    return {
        "swagger": "2.0",
        "info": _info(),
        "paths": {_item_path(resource): _item_v2(resource) for resource in (*built_in, *custom)},
        "definitions": _closure(_published(built_in)) | result,
    }


def _info() -> JsonObject:
    return {"title": "Kubernetes", "version": release.current().version}


def _published(resources: Iterable[Resource]) -> Iterator[str]:
    """Yield the definitions of what the built-in resources' endpoints take and return."""
    for resource in resources:
        if resource.is_custom:
            continue
        kinds = [resource.gvk, *(subresource.kind for subresource in resource.subresources)]
        names = [catalogue.definition_name(kind.group, kind.version, kind.kind) for kind in kinds]
        if "watch" in resource.verbs:
            names += [
                f"{_META}.{kind}" for kind in ("DeleteOptions", "Patch", "Status", "WatchEvent")
            ]
        names += [f"{resource.definition}List", f"{_META}.APIResourceList"]
        yield from (name for name in names if name in definitions())


def _closure(names: Iterable[str]) -> JsonObject:
    """Return the definitions of `names`, and all that they reference transitively."""
    reached: JsonObject = {}
    waiting = list(names)
    while waiting:
        name = waiting.pop()
        if name not in reached:
            reached[name] = definitions()[name]
            waiting += references(reached[name])
    return dict(sorted(reached.items()))


def _schema_v3(name: str, schema: JsonObject) -> JsonObject:
    """Convert a definition to OpenAPI v3, adding union types, defaults and enums."""
    if name in _EITHER:
        return {"oneOf": [{"type": type_name} for type_name in _EITHER[name]]} | {
            key: value for key, value in schema.items() if key != "type"
        }
    result: JsonObject = _referring(_with_defaults(name) if name in definitions() else schema)
    for field, child in object_at(result, "properties").items():
        if texts := enum_values(name, field):
            holder = child.get("items") or child.get("additionalProperties") or child
            holder["enum"] = texts
    return result


def _with_defaults(name: str) -> JsonObject:
    """Return a definition with its `+default`s, and the zero values that Go never leaves out."""
    struct, declared = definition(name), release.table("field_defaults", release.current().minor)
    properties = {}
    for key, field in struct.properties.items():
        published = properties[key] = dict(struct.raw["properties"][key])
        if f"{name}.{key}" in declared:
            published["default"] = json.loads(declared[f"{name}.{key}"])
        elif (
            (go := field.go)
            and not go.is_pointer
            and (go.is_always_printed or field.form is Form.STRUCT)
        ):
            published |= _zero(field)
        if field.form is Form.LIST and not release.since(37):
            published["items"] = published["items"] | _zero(field.items)
        elif field.form is Form.MAP and not release.since(37):
            values = published["additionalProperties"]
            published["additionalProperties"] = values | _zero(field.values)
    return {**struct.raw, **({"properties": properties} if properties else {})}


def _zero(field: Schema) -> JsonObject:
    zero = {} if field.form is Form.STRUCT else _ZEROS.get(field.form)
    return {} if zero is None else {"default": zero}


def _referring(value: Any) -> Any:
    """Return a copy with v3-style references, which may not have sibling fields."""
    if isinstance(value, list):
        return [_referring(element) for element in value]
    if not isinstance(value, dict):
        return value
    reference = value.get("$ref")
    if not isinstance(reference, str):
        return {name: _referring(child) for name, child in value.items()}
    result = {"$ref": reference.replace(_V2_REF, _V3_REF)}
    siblings = {name: child for name, child in value.items() if name != "$ref"}
    return siblings | {"allOf": [result]} if siblings else result


def _schema_name(resource: Resource) -> str:
    """Return `com.example.v1.Widget` for a Widget of example.com."""
    if not resource.is_custom:
        return resource.definition
    return ".".join([*reversed(resource.group.split(".")), resource.version, resource.kind])


def _of_kind(schema: JsonObject, resource: Resource) -> JsonObject:
    return schema | {"x-kubernetes-group-version-kind": [_kind(resource)]}


def _kind(resource: Resource) -> JsonObject:
    return {"group": resource.group, "version": resource.version, "kind": resource.kind}


def _item_path(resource: Resource) -> str:
    namespace = "namespaces/{namespace}/" if resource.is_namespaced else ""
    root = group_version_path(resource.group, resource.version)
    return f"/{root}/{namespace}{resource.plural}/{{name}}"


def _patch_types(resource: Resource) -> list[str]:
    return list(_PATCHES) if resource.is_custom else [*_PATCHES, _STRATEGIC]


def _item_v3(resource: Resource) -> JsonObject:
    reference = {"$ref": f"{_V3_REF}{_schema_name(resource)}"}
    content = {media_type: {"schema": {"type": "object"}} for media_type in _patch_types(resource)}
    response = {"description": "OK", "content": {"application/json": {"schema": reference}}}
    return {
        "patch": {
            "parameters": [
                {"name": name, "in": "query", "schema": {"type": kind}}
                for name, kind in _PARAMETERS
            ],
            "requestBody": {"content": content, "required": True},
            "responses": {"200": response},
            "x-kubernetes-action": "patch",
            "x-kubernetes-group-version-kind": _kind(resource),
        }
    }


def _item_v2(resource: Resource) -> JsonObject:
    reference = {"$ref": f"{_V2_REF}{_schema_name(resource)}"}
    body = {"name": "body", "in": "body", "required": True, "schema": {"type": "object"}}
    query = [{"name": name, "in": "query", "type": kind} for name, kind in _PARAMETERS]
    return {
        "patch": {
            "consumes": _patch_types(resource),
            "produces": ["application/json"],
            "parameters": [body, *query],
            "responses": {"200": {"description": "OK", "schema": reference}},
            "x-kubernetes-action": "patch",
            "x-kubernetes-group-version-kind": _kind(resource),
        }
    }


def schema_v3(schema: Mapping[str, Any]) -> JsonObject:
    """Convert a CRD schema to OpenAPI v3, leaving its references in v2 form."""
    return _typed(_with_embedded(schema)) | {"type": "object"}


def schema_v2(schema: Mapping[str, Any]) -> JsonObject:
    """Convert a CRD schema to OpenAPI v2.

    kubectl assumes that an object with `properties` has no other fields. Where unknown fields or
    null are allowed, the schema therefore omits the contents.
    """
    if not schema or schema.get(_PRESERVES) is True:
        return {"type": "object"}
    return _typed(_in_v2(_with_embedded(schema)))


def _typed(schema: JsonObject) -> JsonObject:
    """Add the standard apiVersion, kind and metadata properties to a schema."""
    known = object_at(definitions()["io.k8s.api.core.v1.ConfigMap"], "properties")
    properties = object_at(schema, "properties") | {name: known[name] for name in _TYPE_META}
    return schema | {"properties": properties}


def _children(schema: JsonObject, change: Any) -> JsonObject:
    """Return a copy of a schema with `change` applied to its direct subschemas."""
    result = dict(schema)
    if isinstance(result.get("properties"), Mapping):
        result["properties"] = {name: change(child) for name, child in result["properties"].items()}
    for name in ("items", "additionalProperties"):
        if isinstance(result.get(name), Mapping):
            result[name] = change(result[name])
    return result


def _with_embedded(schema: Mapping[str, Any]) -> JsonObject:
    """Expand the embedded-resource and int-or-string extensions in a schema."""
    result = _children(dict(schema), _with_embedded)
    if result.get("x-kubernetes-int-or-string") is True:
        result.setdefault("anyOf", _INTEGER_OR_STRING)
    if result.get("x-kubernetes-embedded-resource") is True:
        result = _typed(result)
        result["required"] = list(
            dict.fromkeys([*list_at(result, "required"), "kind", "apiVersion"])
        )
    return result


def _in_v2(schema: JsonObject) -> JsonObject:
    properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
    result = {name: value for name, value in schema.items() if name not in _NOT_IN_V2}
    needed = [
        name
        for name in list_at(schema, "required")
        if not object_at(properties, name).get("nullable")
    ]
    if isinstance(values, Mapping) and values.get("nullable"):
        needed = []
    result.pop("required", None)
    if needed:
        result["required"] = needed
    is_preserved = schema.get(_PRESERVES) is True
    if schema.get("nullable") or is_preserved:
        result.pop("items", None)
        result.pop("properties", None)
    is_open = schema.get("nullable") or (is_preserved and schema.get("type") == "object")
    if is_open or (schema.get("type") == "array" and "items" not in result):
        result.pop("type", None)
    return _children(result, _in_v2)
