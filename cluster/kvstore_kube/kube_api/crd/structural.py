"""Checks that CRD schemas are structural: every node has a type, and junctors define no fields.

See "Specifying a structural schema" in the Kubernetes documentation. Everything that pruning and
defaulting need must be outside allOf, anyOf, oneOf and not.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from kvstore_kube.kube_api import patterns, release
from kvstore_kube.kube_api.cel import regexes
from kvstore_kube.kube_api.crd.nodes import JUNCTORS
from kvstore_kube.kube_api.field_errors import FieldError, forbidden, invalid, required
from kvstore_kube.kube_api.objects import list_at, object_at, string_at

Raw = Mapping[str, Any]

EMBEDDED = "x-kubernetes-embedded-resource"
PRESERVES = "x-kubernetes-preserve-unknown-fields"
_INT_OR_STRING = "x-kubernetes-int-or-string"
_ROOT, _ITEMS, _FIELDS = "at the root", "for specified array items", "for specified object fields"
_NOT_IN_JUNCTORS = {
    "type": "empty",
    "additionalProperties": "undefined",
    "default": "undefined",
    "title": "empty",
    "description": "empty",
    "nullable": "false",
    PRESERVES: "false",
    EMBEDDED: "false",
    _INT_OR_STRING: "false",
    "x-kubernetes-list-map-keys": "empty",
    "x-kubernetes-list-type": "undefined",
    "x-kubernetes-map-type": "undefined",
    "x-kubernetes-validations": "empty",
}
"""The keywords that a junctor must not have, and the word for their absence."""
_EITHER_TYPE = [{"type": "integer"}, {"type": "string"}]
"""The one anyOf that may name types."""
_DOCUMENTATION = frozenset({"example", "externalDocs"})
_TYPE_META = {"apiVersion": "string", "kind": "string", "metadata": "object"}


def structural_errors(schema: Raw, path: str) -> list[FieldError]:
    """Return an error for each violation of the structural schema rules, sorted by message."""
    errors = [*_node_errors(schema, path, _ROOT)]
    for alternative, where in alternatives(schema, path):
        errors += _undeclared(alternative, where, schema, path)
    return sorted(errors, key=str)


def alternatives(schema: Raw, path: str) -> Iterator[tuple[Raw, str]]:
    """Yield the schemas in a schema's junctors, with their paths."""
    if isinstance(schema.get("not"), dict):
        yield schema["not"], f"{path}.not"
    for name in JUNCTORS:
        for index, alternative in enumerate(schema.get(name) or ()):
            yield alternative, f"{path}.{name}[{index}]"


def _node_errors(schema: Raw, path: str, level: str) -> Iterator[FieldError]:
    yield from _type_errors(schema, path, level)
    if isinstance(schema.get("items"), dict):
        yield from _node_errors(schema["items"], f"{path}.items", _ITEMS)
    elif schema.get("type") == "array":
        yield required(f"{path}.items", "must be specified")
    for name, child in object_at(schema, "properties").items():
        yield from _node_errors(child, f"{path}.properties[{name}]", _FIELDS)
    if isinstance(values := schema.get("additionalProperties"), dict):
        yield from _node_errors(values, f"{path}.additionalProperties", _FIELDS)
    if schema.get(_INT_OR_STRING):
        why = f"must be false if {_INT_OR_STRING} is true"
        conflicting = [name for name in (PRESERVES, EMBEDDED) if schema.get(name)]
        yield from (invalid(f"{path}.{name}", schema[name], why) for name in conflicting)
    exempt = [part for part in (schema, *list_at(schema, "allOf")[:1]) if _is_either_type(part)]
    yield from _constraint_errors(schema, path, exempt)
    if level == _ROOT or schema.get(EMBEDDED):
        yield from _resource_errors(schema, path, level)


def _is_either_type(schema: Raw) -> bool:
    constraints = [
        {name: value for name, value in alternative.items() if name not in _DOCUMENTATION}
        for alternative in list_at(schema, "anyOf")
    ]
    return constraints == _EITHER_TYPE


def _type_errors(schema: Raw, path: str, level: str) -> Iterator[FieldError]:
    kind, where = string_at(schema, "type"), f"{path}.type"
    if schema.get(EMBEDDED) and kind != "object":
        why = f"must be object if {EMBEDDED} is true"
        yield invalid(where, kind, why) if kind else required(where, why)
    elif not (kind or schema.get(_INT_OR_STRING) or schema.get(PRESERVES)):
        yield required(where, f"must not be empty {level}")
    if level == _ROOT and kind not in ("", "object"):
        yield invalid(where, kind, "must be object at the root")


def _resource_errors(schema: Raw, path: str, level: str) -> Iterator[FieldError]:
    """Check the schema of a whole object: the root, or an embedded resource."""
    properties, has_values = object_at(schema, "properties"), "additionalProperties" in schema
    for name, wanted in _TYPE_META.items():
        if name in properties and (kind := string_at(properties[name], "type")) != wanted:
            yield invalid(f"{path}.properties[{name}].type", kind, f"must be {wanted}")
    if level == _ROOT and has_values:
        yield forbidden(f"{path}.additionalProperties", "must not be used at the root")
    if level == _ROOT and _restricts_metadata(object_at(properties, "metadata")):
        why = "must not specify anything other than name and generateName, but metadata is"
        yield forbidden(f"{path}.properties[metadata]", f"{why} implicitly specified")
    if schema.get(EMBEDDED) and has_values:
        yield forbidden(f"{path}.additionalProperties", f"must not be used if {EMBEDDED} is set")
    if schema.get(EMBEDDED) and not (properties or schema.get(PRESERVES)):
        why = f"must not be empty if {EMBEDDED} is true without {PRESERVES}"
        yield required(f"{path}.properties", why)


def _restricts_metadata(schema: Raw) -> bool:
    allowed = {"type", "default", "properties"}
    if not release.since(36):
        allowed |= _DOCUMENTATION
    names = object_at(schema, "properties").keys()
    return bool(schema.keys() - allowed or names - {"name", "generateName"})


def _constraint_errors(schema: Raw, path: str, exempt: list[Raw]) -> Iterator[FieldError]:
    """Check a pattern and the junctors; the schemas in `exempt` may have an anyOf of types."""
    if pattern := schema.get("pattern"):
        try:
            regexes.check(pattern)
        except patterns.PatternError as error:
            why = f"must be a valid regular expression, but isn't: {error}"
            yield invalid(f"{path}.pattern", pattern, why)
    if any(schema is other for other in exempt):
        schema = {name: value for name, value in schema.items() if name != "anyOf"}
    for alternative, where in alternatives(schema, path):
        yield from _alternative_errors(alternative, where, exempt)


def _alternative_errors(schema: Raw, path: str, exempt: list[Raw]) -> Iterator[FieldError]:
    yield from _constraint_errors(schema, path, exempt)
    if isinstance(schema.get("items"), dict):
        yield from _alternative_errors(schema["items"], f"{path}.items", [])
    for name, child in object_at(schema, "properties").items():
        yield from _alternative_errors(child, f"{path}.properties[{name}]", [])
        if name == "metadata":
            why = "must not be specified in a nested context"
            yield forbidden(f"{path}.properties[metadata]", why)
    for name, absence in _NOT_IN_JUNCTORS.items():
        value = schema.get(name)
        is_set = value is not None if absence == "undefined" else bool(value)
        if is_set and not (name == "additionalProperties" and value is False):
            yield forbidden(f"{path}.{name}", f"must be {absence} to be structural")


def _undeclared(part: Raw, part_path: str, schema: Any, path: str) -> Iterator[FieldError]:
    """Yield an error for each field that a junctor constrains but the schema does not declare."""
    if not isinstance(schema, dict):
        yield required(path, f"because it is defined in {part_path}")
        return
    for alternative, where in alternatives(part, part_path):
        yield from _undeclared(alternative, where, schema, path)
    if isinstance(items := part.get("items"), dict):
        yield from _undeclared(items, f"{part_path}.items", schema.get("items"), f"{path}.items")
    for name, child in object_at(part, "properties").items():
        step, declared = f".properties[{name}]", object_at(schema, "properties").get(name)
        yield from _undeclared(child, part_path + step, declared, path + step)
