"""Applies patches to objects."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.bodies import Parsed, Shape, parse_yaml, typed
from kvstore_kube.apiserver.request.negotiation import (
    APPLY_YAML,
    JSON_PATCH,
    MERGE_PATCH,
    STRATEGIC_PATCH,
)
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.apply import applied, check_configuration
from kvstore_kube.kube_api.apply.managers import APPLY
from kvstore_kube.kube_api.apply.versions import Convert
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.crd.shaping import custom_head_decoded
from kvstore_kube.kube_api.decoding import Reading, check_depth, json_problem, json_type
from kvstore_kube.kube_api.errors import (
    ApiError,
    Undecodable,
    bad_patch,
    bad_request,
    internal,
    invalid_options,
    name_missing,
    unsupported_media_type,
)
from kvstore_kube.kube_api.field_errors import forbidden, required
from kvstore_kube.kube_api.go_syntax import go_printed
from kvstore_kube.kube_api.objects import JsonObject, compact, read_json
from kvstore_kube.kube_api.patches import json_patch, merge_patch
from kvstore_kube.kube_api.resource import Kind, Resource
from kvstore_kube.kube_api.schema import Schema, schema_of
from kvstore_kube.kube_api.strategic_patch import strategic_merge_patch

PatchFunction = Callable[[JsonObject], JsonObject]
"""Takes an object in its served version, and returns the patched one."""


@dataclass(frozen=True, slots=True)
class Patch:
    """A patch that has been read, but not yet applied."""

    media_type: str
    value: Any
    repeated: str = ""
    """The error for duplicate YAML keys, worded as in Go; empty if there are none."""

    def reading(self, call: RegistryCall) -> Reading:
        """Return how to decode the patched object."""
        return Reading(call.empties, self.media_type in (STRATEGIC_PATCH, APPLY_YAML))


_SHAPES: Mapping[str, tuple[type, str]] = {
    JSON_PATCH: (list, "[]handlers.jsonPatchOp"),
    MERGE_PATCH: (dict, "map[string]interface {}"),
    STRATEGIC_PATCH: (dict, "map[string]interface {}"),
}
"""The Python type of each kind of patch, and its name in Go."""


def accepted(*, is_custom: bool) -> list[str]:
    """Return the media types of patches that a resource accepts."""
    types = [JSON_PATCH, MERGE_PATCH]
    return [*types, APPLY_YAML] if is_custom else [*types, STRATEGIC_PATCH, APPLY_YAML]


def read(body: bytes, media_type: str, *, kind: str, is_custom: bool) -> Patch:
    """Parse the patch in a request body.

    Raises:
        ApiError: 400, the patch is malformed; 415, its type is not accepted.
    """
    if media_type not in accepted(is_custom=is_custom):
        raise unsupported_media_type(accepted(is_custom=is_custom))
    if media_type == APPLY_YAML:
        return Patch(media_type, *parse_yaml(body, kind))
    before = "" if media_type == STRATEGIC_PATCH else "error decoding patch: "
    try:
        value = read_json(body)
    except (ValueError, RecursionError) as error:
        raise bad_request(f"{before}{json_problem(body, error)}") from None
    if value is None and media_type == MERGE_PATCH:
        raise bad_request("Invalid JSON Patch")
    wanted, go_type = _SHAPES[media_type]
    value = wanted() if value is None else value
    if not isinstance(value, wanted):
        why = f"json: cannot unmarshal {json_type(value)} into Go value of type {go_type}"
        raise bad_request(f"{before}{why}")
    check_depth(value, kind)
    return Patch(media_type, value)


@dataclass(frozen=True, slots=True)
class Target:
    """The kind of object to patch: the resource's own, or its scale."""

    kind: Kind
    schema: Schema
    shape: Shape

    @classmethod
    def of(cls, resource: Resource, reading: Reading | None = None) -> "Target":
        """Return the target for the resource's own kind."""
        return cls(resource.gvk, rules.schema(resource), rules.shape(resource, reading))

    @classmethod
    def built_in(cls, kind: Kind) -> "Target":
        """Return the target for a built-in subresource kind, such as Scale."""
        schema = schema_of(kind)
        assert schema is not None, f"{kind} has a schema"
        return cls(kind, schema, rules.shape_of(kind))


def patcher(call: RegistryCall, patch: Patch, target: Target) -> PatchFunction:
    """Return a function that applies a patch, and decodes the result like a request body.

    Raises:
        ApiError: 422, the options are invalid.
    """
    if call.options.force is not None and patch.media_type != APPLY_YAML:
        raise invalid_options(
            "PatchOptions", [forbidden("force", "may not be specified for non-apply patch")]
        )

    def apply(obj: JsonObject) -> JsonObject:
        patched = _applied(obj, patch, target.schema)
        if not isinstance(patched, dict):
            raise bad_request("a patch must leave an object")
        if not call.resource.is_custom:
            patched = _with_type(call, patched, patch, target.kind)
        elif target.kind == call.resource.gvk:
            _check_custom_type(patched)
        try:
            result = _decoded(call, patched, target)
        except Undecodable as error:
            if patch.media_type == STRATEGIC_PATCH:
                raise bad_patch(go_printed(patch.value), error.in_patch) from None
            raise bad_patch(compact(patched), error.why) from None
        call.check_identity(result)
        return result

    return apply


def _check_custom_type(patched: JsonObject) -> None:
    if not patched.get("kind"):
        raise bad_patch(compact(patched), "Object 'Kind' is missing")
    if not patched.get("apiVersion"):
        raise internal("Object 'apiVersion' is missing in 'object has no apiVersion field'")


def _with_type(call: RegistryCall, patched: JsonObject, patch: Patch, kind: Kind) -> JsonObject:
    """Check the apiVersion and kind of a patched built-in object; a strategic patch has no say."""
    head = {"apiVersion": kind.api_version, "kind": kind.kind}
    if not all(isinstance(patched.get(name), str | None) for name in head):
        raise bad_patch(compact(patched), "apiVersion and kind must be strings")
    if patch.media_type == STRATEGIC_PATCH:
        return patched | head
    api_version, name = patched.get("apiVersion"), patched.get("kind") or kind.kind
    if name != kind.kind or (api_version and api_version != kind.api_version):
        why = f'no kind "{name}" is registered for version "{api_version}"'
        raise bad_patch(compact(patched), why)
    if not api_version:  # kube-apiserver then decodes into a type without `metadata`
        raise name_missing(call.name)
    return patched


ApplyFunction = Callable[[JsonObject | None, Convert | None], JsonObject]
"""Takes the live object, or None if there is none; returns the result with its managedFields."""


def applier(call: RegistryCall, patch: Patch, target: Target) -> ApplyFunction:
    """Return a function that performs a server-side apply.

    Raises:
        ApiError: 400 or 422, the body is invalid.
    """
    options = call.options
    if not options.field_manager:
        problem = required("fieldManager", "is required for apply patch")
        raise invalid_options("PatchOptions", [problem])
    check_configuration(patch.value, target.kind)

    def apply(live: JsonObject | None, convert: Convert | None) -> JsonObject:
        writer = rules.writer(call, APPLY, target.kind, convert)
        result = applied(patch.value, live, target.schema, writer, force=bool(options.force))
        result = _decoded_result(call.resource, result, target)
        repeated = patch.repeated and f"error converting YAML to JSON: {patch.repeated}"
        if repeated and options.field_validation == "Strict":
            raise bad_request(f"error strict decoding YAML: {repeated}")
        if repeated and options.field_validation == "Warn":
            call.warnings[:] = dict.fromkeys([*call.warnings, repeated])
        call.check_identity(result)
        return result

    return apply


def _decoded_result(resource: Resource, obj: JsonObject, target: Target) -> JsonObject:
    """Decode the result of an apply. A custom object keeps its nulls, which validation refuses."""
    try:
        if isinstance(resource, CustomResource) and target.kind == resource.gvk:
            return custom_head_decoded(obj, resource)[0]
        return target.shape(obj)[0]
    except Undecodable as error:
        name = f"{namespace_of(obj)}/{name_of(obj)}"
        kind = f"{target.kind.group}/{target.kind.version}, Kind={target.kind.kind}"
        what = f"new object ({name}; {kind})"
        why = f"unable to convert unstructured object to {kind}: {error.in_patch}"
        raise ApiError(500, "", f"failed to convert {what} to proper version: {why}") from None


def _applied(obj: JsonObject, patch: Patch, schema: Schema) -> Any:
    if patch.media_type == JSON_PATCH:
        return json_patch(obj, patch.value)
    if patch.media_type == MERGE_PATCH:
        return merge_patch(obj, patch.value)
    return strategic_merge_patch(obj, patch.value, schema)


def _decoded(call: RegistryCall, patched: JsonObject, target: Target) -> JsonObject:
    check_depth(patched, target.kind.kind)
    warnings: list[str] = []
    obj = typed(
        Parsed(patched),
        target.kind,
        shape=target.shape,
        field_validation=call.options.field_validation,
        warnings=warnings,
    )
    # A conflict makes the patch run again, so remove duplicate warnings.
    call.warnings[:] = dict.fromkeys([*call.warnings, *warnings])
    return obj
