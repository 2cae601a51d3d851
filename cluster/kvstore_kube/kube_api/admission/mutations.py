"""Evaluates MutatingAdmissionPolicies, whose mutations are apply configurations or JSON patches.

See "Mutating Admission Policy" in the Kubernetes documentation.
"""

import base64
import math
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from kvstore_kube.kube_api.admission.expressions import Evaluation, ExpressionFailed, OutOfBudget
from kvstore_kube.kube_api.admission.matching import ConditionFailed, Request, meets_conditions
from kvstore_kube.kube_api.apply.shapes import Shape, StructureError, check, shape_of
from kvstore_kube.kube_api.apply.structure import merged
from kvstore_kube.kube_api.cel import COST_BUDGET, types
from kvstore_kube.kube_api.cel.effort import spend, spend_on_text
from kvstore_kube.kube_api.cel.time_text import duration_text, timestamp_text
from kvstore_kube.kube_api.cel.values import Duration, ObjectLiteral, Optional, Timestamp, type_name
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    list_at,
    object_at,
    quoted,
    string_at,
)
from kvstore_kube.kube_api.patches import json_patch
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import Schema

_DEPTH_MAX = 200
_UNITS_PER_VALUE = 20
"""Each value is converted, merged, decoded and defaulted."""


@dataclass(frozen=True, slots=True)
class Target:
    """The kind of the object to mutate."""

    kind: Kind
    schema: Schema
    decode: Callable[[JsonObject], JsonObject]
    """Checks the fields of a mutated object, and applies defaults."""


@dataclass(slots=True)
class Outcome:
    """The result of one invocation of a policy."""

    obj: JsonObject | None = None
    """The new object, if any mutation succeeded."""
    failures: list[str] = field(default_factory=list)


class _Failed(Exception):
    """A mutation cannot be applied."""


def mutate(policy: JsonObject, inputs: Mapping[str, Any], target: Target) -> Outcome:
    """Apply a policy's mutations in order. One that fails leaves the object as it is.

    Raises:
        ApiError: `target.decode` rejects a mutated object.
    """
    spec, outcome = object_at(policy, "spec"), Outcome()
    try:
        if not meets_conditions(spec, {**inputs, "namespaceObject": None}):
            return outcome
    except ConditionFailed as failure:
        return Outcome(failures=[str(failure)])
    obj = inputs["object"]
    for mutation in list_at(spec, "mutations") if obj is not None else ():
        _spend_on_copy(obj)
        evaluation = Evaluation(spec, {**inputs, "object": obj}, COST_BUDGET)
        try:
            if mutation.get("patchType") == "JSONPatch":
                text = string_at(mutation, "jsonPatch", "expression")
                changed = _patched(obj, evaluation.value(text, "jsonPatch"))
            else:
                text = string_at(mutation, "applyConfiguration", "expression")
                changed = _applied(obj, evaluation.value(text, "applyConfiguration"), target)
        except (ExpressionFailed, OutOfBudget, _Failed) as failure:
            outcome.failures.append(str(failure))
        else:
            outcome.obj = obj = target.decode(changed)
    return outcome


def _spend_on_copy(value: JsonValue) -> None:
    """Account for the object that a mutation changes, which may be much larger than the change."""
    if isinstance(value, dict | list):
        spend(_UNITS_PER_VALUE * len(value))
        for child in value.values() if isinstance(value, dict) else value:
            _spend_on_copy(child)
    elif isinstance(value, str):
        spend(len(value) // 64)


def _json(value: Any, type_path: str, depth: int = 0) -> JsonValue:
    """Convert a CEL value. An object literal must be named after its place, if that is known."""
    spend(_UNITS_PER_VALUE)
    if depth > _DEPTH_MAX:
        raise _Failed("the value is nested too deeply")
    if type(value) is ObjectLiteral:
        own = type_path or value.type_name
        if value.type_name != own:
            why = f"unexpected type name {quoted(value.type_name)}, expected {quoted(own)}, which"
            raise _Failed(f"type mismatch: {why} matches field name path from root Object type")
        return {name: _json(child, f"{own}.{name}", depth + 1) for name, child in value.items()}
    if isinstance(value, list):
        return [_json(element, type_path, depth + 1) for element in value]
    if isinstance(value, dict) and all(isinstance(key, str) for key in value):
        spend_on_text(sum(map(len, value)))
        return {key: _json(child, type_path, depth + 1) for key, child in value.items()}
    if type(value) is Optional:
        return _json(value.value, type_path, depth + 1)
    return _scalar(value)


def _scalar(value: Any) -> JsonValue:
    if isinstance(value, str | bytes):
        spend(len(value))  # the same string may be used many times
        return value if isinstance(value, str) else base64.b64encode(value).decode()
    if isinstance(value, Duration | Timestamp):
        return duration_text(value) if isinstance(value, Duration) else timestamp_text(value)
    if value is None or type(value) is bool:
        return value
    if isinstance(value, int | float) and math.isfinite(value):
        return int(value) if value == int(value) else value
    raise _Failed(f"a value of type {type_name(value)} could not marshal to JSON")


def _applied(obj: JsonObject, value: Any, target: Target) -> JsonObject:
    if type(value) is not ObjectLiteral:
        why = "unsupported return type from ApplyConfiguration expression"
        raise _Failed(f"{why}: {type_name(value)}")
    kind = {"apiVersion": target.kind.api_version, "kind": target.kind.kind}
    config, shape = _json(value, types.OBJECT.name) | kind, shape_of(target.schema)
    if null := next(_null_paths(value, ""), ""):
        why = f"failed to convert patch object to typed object: {null}: expected a value, got null"
        raise _Failed(f"error applying patch: {why}")
    _check(config, shape, "patch")
    if atomic := ", ".join(_atomic_paths(config, shape, "")):
        why = f"invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {atomic}"
        raise _Failed(f"error applying patch: {why}")
    _check(obj, shape, "original")
    result: JsonObject = merged(obj, config, shape)
    return result


def _null_paths(value: Any, path: str) -> Iterator[str]:
    """Yield the fields of object literals that are null: a configuration cannot remove a field."""
    if value is None:
        yield path
    elif type(value) is ObjectLiteral:
        for name, child in value.items():
            yield from _null_paths(child, f"{path}.{name}")
    elif isinstance(value, list):
        for index, element in enumerate(value):
            yield from _null_paths(element, f"{path}[{index}]")


def _check(value: JsonObject, shape: Shape, role: str) -> None:
    try:
        check(value, shape, allows_duplicates=role == "original")
    except StructureError as error:
        why = f"failed to convert {role} object to typed object: {error}"
        raise _Failed(f"error applying patch: {why}") from None


def _atomic_paths(value: JsonValue, shape: Shape, path: str) -> Iterator[str]:
    """Yield the parts of a configuration that would replace a whole value, and so lose fields."""
    if isinstance(value, dict):
        if shape.is_atomic:
            yield path
        for name, inner in value.items():
            child = shape.field(name) if name in shape.named else None
            if child is not None:
                yield from _atomic_paths(inner, child, f"{path}.{name}")
    elif isinstance(value, list):
        if not shape.is_associative:
            yield path
        for index, element in enumerate(value):
            yield from _atomic_paths(element, shape.item, f"{path}[{index}]")


def _operation(literal: Any) -> JsonObject:
    if type_name(literal) != types.JSON_PATCH.name:
        raise _Failed(
            "type mismatch: JSONPatchType.expression should evaluate to array of JSONPatch"
        )
    return {"op": "", "path": ""} | {name: _json(value, "") for name, value in literal.items()}


def _patched(obj: JsonObject, value: Any) -> JsonObject:
    if not isinstance(value, list):
        raise _Failed("type mismatch: JSONPatchType.expression should evaluate to array")
    operations = [_operation(literal) for literal in value]
    patched = _attempt(obj, operations)
    if isinstance(patched, dict):
        return patched
    if patched is not _REFUSED:
        raise _Failed("JSON Patch: the result is not an object")
    # The index of the first operation that fails; each attempt copies the object.
    at = bisect_left(
        range(len(operations)),
        1,
        key=lambda last: _attempt(obj, operations[: last + 1]) is _REFUSED,
    )
    name = string_at(operations[at], "op")
    path = string_at(operations[at], "from" if name in ("move", "copy") else "path")
    parent = _found(_attempt(obj, operations[:at]), path.rpartition("/")[0])
    if name == "test" and isinstance(parent, dict | list):
        return obj  # a test guards the other operations
    raise _Failed(f"JSON Patch: {_problem(name, path, parent)}")


_REFUSED = object()


def _attempt(obj: JsonObject, operations: Sequence[JsonObject]) -> Any:
    spend(100 + _UNITS_PER_VALUE * len(operations))
    try:
        return json_patch(obj, operations)
    except ApiError:
        return _REFUSED


def _found(value: JsonValue, pointer: str) -> JsonValue:
    """Return the value at a JSON pointer, or None."""
    for token in pointer.split("/")[1:]:
        if isinstance(value, list):
            value = {str(index): element for index, element in enumerate(value)}
        value = (
            value.get(token.replace("~1", "/").replace("~0", "~"))
            if isinstance(value, dict)
            else None
        )
    return value


def _problem(name: str, path: str, parent: JsonValue) -> str:
    """Word a failed operation as Go's library does for the common mistakes."""
    if name not in ("add", "remove", "replace", "move", "copy", "test"):
        return f"Unexpected kind: {name}"
    if not isinstance(parent, dict | list):
        shown = quoted(path) if name in ("add", "remove") else path
        what = "is missing path" if name == "test" else "doc is missing path"
        return f"{name} operation does not apply: {what}: {shown}: missing value"
    if name == "replace":
        return f"replace operation does not apply: doc is missing key: {path}: missing value"
    key = path.rpartition("/")[2]
    why = f"Unable to remove nonexistent key: {key}: missing value"
    if isinstance(parent, list):
        why = f"Unable to access invalid index: {key}: invalid index referenced"
    return f"error in {name} for path: '{key if name == 'move' else path}': {why}"


def refusal(request: Request, messages: Sequence[str], *, is_misconfigured: bool) -> ApiError:
    """Return the error for a request whose mutations failed. Its code is 403 for any reason."""
    error = forbidden(request.own.plural, request.own.group, request.name or "Unknown", "")
    details = (error.details or {}) | {"causes": [{"message": message} for message in messages]}
    reason = "Forbidden" if is_misconfigured else "Invalid"
    return ApiError(HTTPStatus.FORBIDDEN, reason, messages[0], details=details)
