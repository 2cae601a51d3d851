"""Validates custom objects: schema constraints, list keys and CEL rules."""

from collections.abc import Mapping
from typing import Any

from kvstore_kube.kube_api.apply.structure import StructureError, elements
from kvstore_kube.kube_api.crd.definition import CustomResource
from kvstore_kube.kube_api.crd.embedded import embedded_errors
from kvstore_kube.kube_api.crd.former import ABSENT
from kvstore_kube.kube_api.crd.rules import has_rules, rules_errors
from kvstore_kube.kube_api.crd.values import inner_path, value_errors
from kvstore_kube.kube_api.field_errors import FieldError, Problem, duplicate, invalid
from kvstore_kube.kube_api.objects import JsonObject, JsonValue
from kvstore_kube.kube_api.schema import Schema

_BLOCKING = {
    Problem.NOT_SUPPORTED,
    Problem.REQUIRED,
    Problem.TOO_LONG,
    Problem.TOO_MANY,
    Problem.TYPE_INVALID,
}
"""Errors that prevent the evaluation of CEL rules, which rely on well-typed values."""


def custom_errors(
    obj: JsonObject, resource: CustomResource, old: JsonObject | None = None
) -> list[FieldError]:
    """Validate a custom object against its schema, list keys and CEL rules.

    Validation ratchets: unchanged invalid values are accepted, so that a stricter schema does not
    block updates to other fields.
    """
    raw, before = resource.open_api, ABSENT if old is None else old
    errors = value_errors(obj, raw, "", before) + embedded_errors(obj, raw, "")
    if old is None or not _list_errors(old, resource.schema, ""):
        errors += _list_errors(obj, resource.schema, "")
    if not has_rules(raw):
        return errors
    if any(error.problem in _BLOCKING for error in errors):
        why = (
            "some validation rules were not checked because the object was invalid; correct the"
            " existing errors to complete validation"
        )
        return [*errors, invalid("<nil>", "null", why)]
    return errors + rules_errors(obj, raw, before)


def _list_errors(value: JsonValue, schema: Schema, path: str) -> list[FieldError]:
    """Return an error for each duplicate item in a `set` or `map` list."""
    errors: list[FieldError] = []
    if isinstance(value, dict):
        for name, one in value.items():
            child = schema.properties.get(name)
            if child is None and isinstance(schema.raw.get("additionalProperties"), Mapping):
                child = schema.values
            if child is not None and name != "metadata":
                errors += _list_errors(one, child, inner_path(path, name))
    elif isinstance(value, list) and isinstance(schema.raw.get("items"), Mapping):
        for index, one in enumerate(value):
            errors += _list_errors(one, schema.items, f"{path}[{index}]")
        if schema.list_type in ("map", "set"):
            errors += _repeated(value, schema, path)
    return errors


def _repeated(value: list[Any], schema: Schema, path: str) -> list[FieldError]:
    errors, seen = [], set()
    for index, one in enumerate(value):
        try:
            ((element, _),) = elements([one], schema, ())
        except StructureError:
            continue  # the `required` check reports a missing key
        if element in seen:
            shown = one
            if schema.list_type == "map":
                shown = {key: one.get(key) for key in schema.list_keys}
            errors.append(duplicate(f"{path}[{index}]", shown))
        seen.add(element)
    return errors
