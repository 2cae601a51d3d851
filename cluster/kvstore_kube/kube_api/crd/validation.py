"""Validates custom objects: schema constraints, scale, list keys and CEL rules."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from kvstore_kube.kube_api.accessors import finalizers_of
from kvstore_kube.kube_api.crd.embedded import embedded_errors
from kvstore_kube.kube_api.crd.former import ABSENT, former_member
from kvstore_kube.kube_api.crd.nodes import Node
from kvstore_kube.kube_api.crd.resources import CustomResource, ScalePaths
from kvstore_kube.kube_api.crd.rules import RuleRun
from kvstore_kube.kube_api.crd.values import value_errors
from kvstore_kube.kube_api.field_errors import FieldError, Problem, duplicate, invalid
from kvstore_kube.kube_api.go_syntax import go_printed, go_type, with_go_value
from kvstore_kube.kube_api.names import STANDARD_FINALIZERS
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, compact, quoted

_BLOCKING = {
    Problem.NOT_SUPPORTED,
    Problem.REQUIRED,
    Problem.TOO_LONG,
    Problem.TOO_MANY,
    Problem.TYPE_INVALID,
}
"""Errors that prevent the evaluation of CEL rules, which rely on well-typed values."""
_REPLICAS_MAX = 2**31 - 1


def custom_errors(
    obj: JsonObject,
    resource: CustomResource,
    old: JsonObject | None = None,
    *,
    is_status: bool = False,
    warnings: list[str] | None = None,
) -> list[FieldError]:
    """Validate a custom object; with `is_status`, a write to its status subresource.

    Validation ratchets: unchanged invalid values are accepted, so that a stricter schema does not
    block updates to other fields. The rules that they violate are added to `warnings`.
    """
    root, before = resource.root(), ABSENT if old is None else old
    errors = []
    if not is_status:
        errors += value_errors(obj, root, "", before)
    elif "status" in obj and "status" in root.fields:
        status = root.fields["status"]
        errors += value_errors(obj["status"], status, "status", former_member(before, "status"))
    if resource.scale is not None:
        errors += _scale_errors(obj, old, resource.scale, is_status=is_status)
    if not is_status:
        errors += _new_errors(obj, old, root)
    repeated = list(_list_errors(obj, root, ""))
    if repeated and not any(_list_errors(old, root, "")):
        errors += repeated
    return [*map(with_go_value, errors), *_rules_errors(obj, resource, before, errors, warnings)]


def _rules_errors(
    obj: JsonObject,
    resource: CustomResource,
    old: Any,
    errors: list[FieldError],
    warnings: list[str] | None,
) -> list[FieldError]:
    tree = resource.rules()
    if tree is None:
        return []
    if any(error.problem in _BLOCKING for error in errors):
        why = (
            "some validation rules were not checked because the object was invalid; correct the"
            " existing errors to complete validation"
        )
        return [invalid("<nil>", None, why)]
    run = RuleRun()
    run.validate(obj, old, tree)
    if warnings is not None:
        warnings += map(str, run.ratcheted)
    return run.errors


def _new_errors(obj: JsonObject, old: JsonObject | None, root: Node) -> list[FieldError]:
    """Return the errors in embedded resources that the old object did not have."""
    errors = list(embedded_errors(obj, root, ""))
    known = list(embedded_errors(old, root, "")) if errors else []
    return [error for error in errors if error not in known]


def _scale_errors(
    obj: JsonObject, old: JsonObject | None, paths: ScalePaths, *, is_status: bool
) -> Iterator[FieldError]:
    fields: list[tuple[tuple[str, ...], int | str]] = [
        (paths.status_replicas, 0),
        (paths.label_selector, ""),
    ]
    for path, zero in fields if is_status else [(paths.spec_replicas, 0), *fields]:
        error = _scale_error(obj, path, zero) if path else None
        if error is not None and (old is None or error != _scale_error(old, path, zero)):
            yield error


def _scale_error(obj: JsonObject, path: tuple[str, ...], zero: int | str) -> FieldError | None:
    where = "".join(f".{name}" for name in path)
    value: Any = obj
    for depth, name in enumerate(path, 1):
        if value is None or (isinstance(value, dict) and name not in value):
            return None
        if not isinstance(value, dict):
            return invalid(where, zero, _accessor_error(path[:depth], value, {}))
        value = value[name]
    if type(value) is not type(zero):
        return invalid(where, zero, _accessor_error(path, value, zero))
    if isinstance(value, str) or 0 <= value <= _REPLICAS_MAX:
        return None
    bound = "a non-negative integer" if value < 0 else f"less than or equal to {_REPLICAS_MAX}"
    return invalid(where, value, f"should be {bound}")


def _accessor_error(path: tuple[str, ...], value: JsonValue, wanted: JsonValue) -> str:
    detail = f"{go_printed(value)} is of the type {go_type(value)}"
    return f".{'.'.join(path)} accessor error: {detail}, expected {go_type(wanted)}"


def _list_errors(value: JsonValue, node: Node, path: str) -> Iterator[FieldError]:
    """Yield an error for each key that is repeated in a `set` or `map` list."""
    if isinstance(value, list) and node.list_type in ("map", "set"):
        yield from _repeated(value, node, path)
    for inner, child, where in node.children(value, path):
        if child.has_unique_items:
            yield from _list_errors(inner, child, where)


def _repeated(items: list[Any], node: Node, path: str) -> Iterator[FieldError]:
    if node.list_type == "map":
        for index, item in enumerate(items):
            if item is not None and not isinstance(item, dict):
                why = "must be an object for an array of list-type map"
                yield invalid(f"{path}[{index}]", item, why)
                return
        items = [{key: item[key] for key in node.keys if key in (item or ())} for item in items]
    seen: Counter[str] = Counter()
    for index, item in enumerate(items if len(items) > 1 else ()):
        seen[text := compact(item)] += 1
        if seen[text] == 2:  # noqa: PLR2004
            yield duplicate(f"{path}[{index}]", item)


def finalizer_warnings(obj: JsonObject, old: JsonObject | None) -> list[str]:
    """Warn of new finalizers without a domain, which built-in kinds refuse."""
    added = set(finalizers_of(obj))
    added -= {*finalizers_of(old), *STANDARD_FINALIZERS}
    return [
        f"metadata.finalizers: {quoted(name)}: prefer a domain-qualified finalizer name"
        f"{' including a path (/)' if '.' in name else ''} to avoid accidental conflicts with"
        " other finalizer writers"
        for name in sorted(added)
        if "/" not in name
    ]
