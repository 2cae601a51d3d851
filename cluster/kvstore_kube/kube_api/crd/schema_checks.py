"""Validates the schema of a CRD's version: its keywords, defaults and selectable fields.

As in Kubernetes, defaults are checked only in a structural schema, and CEL rules only if the
defaults are valid too.
"""

import re
from collections.abc import Iterator
from typing import Any

from kvstore_kube.kube_api.crd.embedded import TYPE_META, embedded_errors, with_decoded_metadata
from kvstore_kube.kube_api.crd.nodes import Node, subschemas
from kvstore_kube.kube_api.crd.rule_checks import malformed_rule_errors, rule_definition_errors
from kvstore_kube.kube_api.crd.shaping import pruned
from kvstore_kube.kube_api.crd.structural import (
    EMBEDDED,
    PRESERVES,
    Raw,
    alternatives,
    structural_errors,
)
from kvstore_kube.kube_api.crd.values import value_errors
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    aggregate,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
    too_many,
)
from kvstore_kube.kube_api.go_syntax import go_list, with_go_value
from kvstore_kube.kube_api.objects import JsonValue, list_at, object_at, string_at

SELECTABLE_FIELDS_MAX = 8
_TYPES = ("array", "boolean", "integer", "number", "object", "string")
_UNSUPPORTED = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")
_MAPS = ("patternProperties", "definitions", "dependencies")
"""These do no harm if they are empty, but the last is refused even then."""
_LIST_TYPE, _MAP_TYPE = "x-kubernetes-list-type", "x-kubernetes-map-type"
_KEYS = "x-kubernetes-list-map-keys"
_GO_NAMES_BESIDE_STATUS = (
    "Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength"
    " MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties"
    " ExternalDocs Example"
)
_BESIDE_STATUS = {
    **{name[0].lower() + name[1:]: name for name in _GO_NAMES_BESIDE_STATUS.split()},
    PRESERVES: "XPreserveUnknownFields",
    "x-kubernetes-validations": "XValidations",
}
"""The keywords that the root may have if there is a status subresource, and their names in Go."""


def schema_errors(schema: Raw, path: str, *, has_status: bool) -> list[FieldError]:
    """Validate an `openAPIV3Schema`."""
    errors = list(_root_errors(schema, path, has_status=has_status))
    unusable = next(filter(None, map(_unusable, subschemas(schema))), "")
    basic = [] if unusable else structural_errors(schema, path)
    if not unusable and not basic:
        root = Node({**schema, EMBEDDED: True})
        basic = [with_go_value(error) for error in _default_errors(root, path, None)]
    errors += basic
    for subschema, where, place in _walk(schema, path, "", is_root=True):
        errors += _keyword_errors(subschema, where, place)
        if basic or unusable:
            errors += malformed_rule_errors(subschema, where)
    if unusable:
        return errors or [invalid(path, "", unusable)]
    return errors if basic else errors + rule_definition_errors(schema, path)


def _root_errors(schema: Raw, path: str, *, has_status: bool) -> Iterator[FieldError]:
    if has_status and (kind := schema.get("type") or "object") != "object":
        why = 'only "object" is allowed as the type at the root of the schema'
        yield invalid(f"{path}.type", kind, f"{why} if the status subresource is enabled")
    elif has_status and schema.keys() - _BESIDE_STATUS.keys():
        why = f"only [{' '.join(_BESIDE_STATUS.values())}] fields are allowed at the root of the"
        yield invalid(path, schema, f"{why} schema if the status subresource is enabled")
    if schema.get("nullable"):
        yield forbidden(f"{path}.nullable", "nullable cannot be true at the root")


def _unusable(schema: Raw) -> str:
    """Return why a schema cannot even be checked for being structural, or ""."""
    for name in ("$schema", *_UNSUPPORTED):
        if schema.get(name) or (name in schema and name not in (*_MAPS, "$ref")):
            return f"OpenAPIV3Schema '{name.replace('$schema', 'schema')}' is not supported"
    if schema.get(PRESERVES) is False:
        return f"internal error: '{PRESERVES}' must be true or undefined"
    is_tuple = bool(list_at(schema, "items"))
    return "OpenAPIV3Schema 'items' must be a schema, but is an array" if is_tuple else ""


_IN_METADATA = "in metadata"


def _walk(
    schema: Raw, path: str, place: str, *, is_root: bool = False
) -> Iterator[tuple[Raw, str, str]]:
    """Yield a schema and those in it, each with its path and its place.

    The place is empty outside apiVersion, kind and metadata; else it may forbid defaults.
    """
    yield schema, path, place
    values, properties = schema.get("additionalProperties"), object_at(schema, "properties")
    if isinstance(values, dict):
        inner = place and "inside additionalProperties applying to object metadata"
        yield from _walk(values, f"{path}.additionalProperties", inner)
    for name, child in properties.items():
        inner = place
        if name in TYPE_META and (is_root or schema.get(EMBEDDED)):
            inner = f"in top-level {name}" if is_root else place or _IN_METADATA
        yield from _walk(child, f"{path}.properties[{name}]", inner)
    for child, where in alternatives(schema, path):
        yield from _walk(child, where, place)
    if isinstance(schema.get("items"), dict):
        yield from _walk(schema["items"], f"{path}.items", place)
    for keyword in ("definitions", "dependencies"):
        for name, child in object_at(schema, keyword).items():
            if isinstance(child, dict):
                yield from _walk(child, f"{path}.{keyword}[{name}]", place)


def _keyword_errors(schema: Raw, path: str, place: str) -> Iterator[FieldError]:
    yield from _own_keyword_errors(schema, path, place)
    if schema.get("properties") and schema.get("additionalProperties") not in (None, True):
        why = "additionalProperties and properties are mutual exclusive"
        yield forbidden(f"{path}.additionalProperties", why)
    if schema.get(PRESERVES) is False:
        yield invalid(f"{path}.{PRESERVES}", schema[PRESERVES], "must be true or undefined")
    if _MAP_TYPE in schema or _LIST_TYPE in schema or _KEYS in schema:
        yield from _topology_errors(schema, path)


def _own_keyword_errors(schema: Raw, path: str, place: str) -> Iterator[FieldError]:
    kind = schema.get("type")
    if kind and kind not in _TYPES:
        yield not_supported(f"{path}.type", kind, _TYPES)
    if place not in ("", _IN_METADATA) and schema.get("default") is not None:
        yield forbidden(f"{path}.default", f"must not be set {place}")
    for name in _UNSUPPORTED:
        if schema.get(name) or (name in schema and name not in _MAPS[:2]):
            yield forbidden(f"{path}.{name}", f"{name} is not supported")
    if kind == "null":
        why = "type cannot be set to null, use nullable as an alternative"
        yield forbidden(f"{path}.type", why)
    if list_at(schema, "items"):
        yield forbidden(f"{path}.items", "items must be a schema object and not an array")
    if place and schema.get(EMBEDDED):
        yield forbidden(f"{path}.{EMBEDDED}", "must not be used inside of resource meta")
    if schema.get("uniqueItems"):
        why = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        yield forbidden(f"{path}.uniqueItems", why)


def _must_be(schema: Raw, path: str, name: str, wanted: str, why: str) -> Iterator[FieldError]:
    actual, where, why = schema.get(name), f"{path}.{name}", f"must be {wanted} if {why}"
    if actual != wanted:
        is_given = actual or (actual is not None and name != "type")
        yield invalid(where, actual, why) if is_given else required(where, why)


def _topology_errors(schema: Raw, path: str) -> Iterator[FieldError]:
    """Check the keywords that say how server-side apply merges a map or a list."""
    for name, kind, allowed in (
        (_MAP_TYPE, "object", ("atomic", "granular")),
        (_LIST_TYPE, "array", ("atomic", "set", "map")),
    ):
        if name in schema:
            yield from _must_be(schema, path, "type", kind, f"{name} is specified")
            if schema[name] not in allowed:
                yield not_supported(f"{path}.{name}", schema[name], allowed)
    list_type, items = schema.get(_LIST_TYPE), object_at(schema, "items")
    if list_type == "set" and schema.get("type") == "array":
        why = f"must be atomic as item of a list with {_LIST_TYPE}=set"
        if items.get("type") == "array" and items.get(_LIST_TYPE, "atomic") != "atomic":
            yield invalid(f"{path}.items.{_LIST_TYPE}", items[_LIST_TYPE], why)
        if items.get("type") == "object" and items.get(_MAP_TYPE) != "atomic":
            yield invalid(f"{path}.items.{_MAP_TYPE}", items.get(_LIST_TYPE), why)
    if schema.get(_KEYS):
        yield from _must_be(schema, path, _LIST_TYPE, "map", f"{_KEYS} is non-empty")
    if list_type == "map":
        yield from _keyed_list_errors(schema, path)
    if list_type in ("map", "set"):
        yield from _presence_errors(schema, path)


def _keyed_list_errors(schema: Raw, path: str) -> Iterator[FieldError]:
    keys, items, why = list_at(schema, _KEYS), schema.get("items"), f"{_LIST_TYPE} is map"
    if not keys:
        yield required(f"{path}.{_KEYS}", f"must not be empty if {why}")
    if items is None:
        yield required(f"{path}.items", f"must have a schema if {why}")
    elif not isinstance(items, dict):
        yield invalid(f"{path}.items", items, f"must only have a single schema if {why}")
    elif (kind := string_at(items, "type")) != "object":
        yield invalid(f"{path}.items.type", kind, f"must be object if parent array's {why}")
    else:
        properties = object_at(items, "properties")
        for index, key in enumerate(keys):
            if key not in properties:
                problem = "entries must all be names of item properties"
                yield invalid(f"{path}.{_KEYS}", go_list(keys), problem)
            elif properties[key].get("type") in ("array", "object"):
                problem = f"must be a scalar type if parent array's {why}"
                yield invalid(f"{path}.items.properties[{key}].type", kind, problem)
            if keys.index(key) < index:
                yield invalid(
                    f"{path}.{_KEYS}", go_list(keys), "must not contain duplicate entries"
                )


def _presence_errors(schema: Raw, path: str) -> Iterator[FieldError]:
    """Check that what identifies the items of a list is never absent."""
    items, list_type = object_at(schema, "items"), schema[_LIST_TYPE]
    if items.get("nullable"):
        why = f"cannot be nullable when {_LIST_TYPE} is {list_type}"
        yield forbidden(f"{path}.items.nullable", why)
    for key in list_at(schema, _KEYS) if list_type == "map" else ():
        if (declared := object_at(items, "properties").get(key)) is None:
            continue
        where, why = f"{path}.items.properties[{key}]", f"this property is in {_KEYS}, so it"
        if key not in list_at(items, "required") and declared.get("default") is None:
            why_not = f"{why} must have a default or be a required property"
            yield required(f"{where}.default", why_not)
        if declared.get("nullable"):
            yield forbidden(f"{where}.nullable", f"{why} cannot be nullable")


_BARE_RESOURCE = Node({EMBEDDED: True})


def _default_errors(
    node: Node, path: str, in_metadata: tuple[str | None, ...] | None
) -> Iterator[FieldError]:
    """`in_metadata` leads from a resource to a node in its type or metadata; None is an item."""
    if node.is_embedded:
        in_metadata = None
    if node.default is not None:
        where = f"{path}.default"
        if in_metadata is None:
            unknown: list[str] = []
            pruned(node.default, node, unknown)
            if unknown:
                yield invalid(where, node.default, "must not have unknown fields")
            errors = _object_errors(node.default, node, where)
        else:
            errors = _metadata_default_errors(node.default, where, in_metadata)
        errors = errors or value_errors(node.default, node, where)
        # Kubernetes checks defaults against a form of the schema that lacks int-or-string.
        yield from (
            error for error in errors if "must be of type integer,string:" not in error.detail
        )
    if node.items is not None:
        yield from _default_errors(
            node.items, f"{path}.items", in_metadata and (*in_metadata, None)
        )
    for name, child in node.fields.items():
        inner = in_metadata and (*in_metadata, name)
        if node.is_embedded and name in TYPE_META:
            inner = (name,)
        yield from _default_errors(child, f"{path}.properties[{name}]", inner)


def _object_errors(value: JsonValue, node: Node, path: str) -> list[FieldError]:
    value, malformed = with_decoded_metadata(value, node, path, [])
    return [malformed] if malformed else list(embedded_errors(value, node, path))


def _metadata_default_errors(
    default: JsonValue, path: str, steps: tuple[str | None, ...]
) -> list[FieldError]:
    value = default
    for step in reversed(steps):
        value = [value] if step is None else {step: value}
    errors = _object_errors({"apiVersion": "v1", "kind": "Any"} | value, _BARE_RESOURCE, "")
    why = f"must result in valid metadata: {aggregate(map(with_go_value, errors))}"
    return [invalid(path, default, why)] if errors else []


def selectable_field_errors(fields: list[Any], schema: Raw, path: str) -> Iterator[FieldError]:
    """Validate the `selectableFields` of a version."""
    seen: set[str] = set()
    for index, selectable in enumerate(fields):
        text, where = string_at(selectable, "jsonPath"), f"{path}[{index}].jsonPath"
        if not text:
            yield required(where)
            continue
        selected = _selected(text, schema)
        if isinstance(selected, str):
            yield invalid(where, text, f"is an invalid path: {selected}")
            continue
        if text.split(".")[1] == "metadata":
            yield invalid(where, text, "must not point to fields in metadata")
        if selected.get("type") not in ("string", "boolean", "integer"):
            why = "must point to a field of type string, boolean or integer. Enum string fields"
            yield invalid(where, text, f"{why} and strings with formats are allowed.")
        if text in seen:
            yield duplicate(where, text)
        seen.add(text)
    if len(seen) > SELECTABLE_FIELDS_MAX:
        yield too_many(path, len(seen), SELECTABLE_FIELDS_MAX)


def _selected(text: str, schema: Raw) -> Raw | str:
    """Return the schema of the field at a path such as `.spec.color`, or why there is none."""
    tokens = iter(re.findall(r"[.\[\]]|[^.\[\]]+", text))
    for token in tokens:
        if token != ".":  # noqa: S105
            is_index = token == "["  # noqa: S105
            return (
                "array notation is not allowed" if is_index else f"expected [ or . but got: {token}"
            )
        if (name := next(tokens, None)) is None:
            return "unexpected end of JSON path"
        properties = object_at(schema, "properties")
        child = properties.get(name) if properties else schema.get("additionalProperties")
        if child is None:
            return "does not refer to a valid field"
        schema = child if isinstance(child, dict) else {}
    return schema
