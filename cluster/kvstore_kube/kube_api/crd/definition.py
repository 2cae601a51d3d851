"""Validates CustomResourceDefinitions.

Kubernetes validates its internal form of a CRD, in which whatever all versions share is at the top
of the spec. Error paths follow that form: `spec.validation`, `spec.subresources`.
"""

import re
from collections.abc import Iterator
from typing import Any

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.crd.conversion_checks import ca_bundle_errors, conversion_errors
from kvstore_kube.kube_api.crd.embedded import kind_errors
from kvstore_kube.kube_api.crd.nodes import subschemas
from kvstore_kube.kube_api.crd.schema_checks import schema_errors, selectable_field_errors
from kvstore_kube.kube_api.crd.status import APPROVAL, approval, is_established
from kvstore_kube.kube_api.field_errors import FieldError, invalid, not_supported, required
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, quoted, string_at
from kvstore_kube.kube_api.string_formats import is_known_format

_PARTS = {
    "schema": "validation",
    "subresources": "subresources",
    "additionalPrinterColumns": "additionalPrinterColumns",
    "selectableFields": "selectableFields",
}
"""The fields of a version that all versions may share, and their names in the spec if they do."""
_COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
_COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
_SCALE_PATHS = {
    "specReplicasPath": (".spec",),
    "statusReplicasPath": (".status",),
    "labelSelectorPath": (".spec", ".status"),
}
_WARNING_BYTES_MAX = 256


def definition_errors(definition: JsonObject, old: JsonObject | None = None) -> list[FieldError]:
    """Validate a new CRD, or an update of `old`.

    A stored CRD may predate today's rules, so an error that it already has is not reported.
    """
    spec, before = object_at(definition, "spec"), object_at(old, "spec")
    errors = []
    name = string_at(definition, "metadata", "name")
    wanted = f"{string_at(spec, 'names', 'plural')}.{string_at(spec, 'group')}"
    if old is None and name and name != wanted:
        errors.append(invalid("metadata.name", name, 'must be spec.names.plural+"."+spec.group'))
    if old is None or spec != before:
        spec_errors = list(_spec_errors(spec))
        known = (
            set(map(_identity, _spec_errors(before))) if spec_errors and old is not None else set()
        )
        errors += [error for error in spec_errors if _identity(error) not in known]
        errors += _change_errors(spec, old) if old is not None else ()
        errors += _stored_version_errors(definition)
    state = approval(definition)
    if state is not None and (old is None or (approval(old) or ("",))[0] != state[0]):
        where = f"metadata.annotations[{APPROVAL}]"
        if state[0] == "MissingAnnotation":
            errors.append(required(where, state[1]))
        elif state[0] == "InvalidAnnotation":
            errors.append(invalid(where, definition["metadata"]["annotations"][APPROVAL], state[1]))
    if spec.get("preserveUnknownFields") and not before.get("preserveUnknownFields"):
        why = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in"
        why += " spec.versions[*].schema instead"
        errors.append(invalid("spec.preserveUnknownFields", spec["preserveUnknownFields"], why))
    return errors


def definition_status_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a write to the status of a CRD."""
    accepted = object_at(new, "status", "acceptedNames")
    if accepted == object_at(old, "status", "acceptedNames"):
        return []
    return list(_names_errors(accepted, "status.acceptedNames"))


def _identity(error: FieldError) -> tuple[str, str]:
    """Identify an error whichever version it is in, because adding a version moves the others."""
    path = re.sub(r"^spec\.versions\[\d+\]\.", "spec.", error.path)
    return re.sub(r"^spec\.schema\.", "spec.validation.", path), error.body


def _change_errors(spec: JsonObject, old: JsonObject) -> Iterator[FieldError]:
    fixed: list[tuple[str, ...]] = [("group",), ("names", "plural")]
    if is_established(old):
        fixed = [("scope",), ("names", "kind"), *fixed]
        if not ca_bundle_errors(object_at(old, "spec")):
            yield from ca_bundle_errors(spec)
    for path in fixed:
        if (value := member(spec, *path)) != member(old, "spec", *path):
            yield invalid(f"spec.{'.'.join(path)}", value, IMMUTABLE)


def _stored_version_errors(definition: JsonObject) -> Iterator[FieldError]:
    path, stored = "status.storedVersions", list_at(definition, "status", "storedVersions")
    versions = list_at(definition, "spec", "versions")
    declared = {string_at(version, "name"): version.get("storage") for version in versions}
    if not stored and not any(version.get("storage") for version in versions):
        yield invalid(path, go_list(None), "must have at least one stored version")
    for name, is_storage in declared.items():
        if is_storage and stored and name not in stored:
            yield invalid(path, go_list(stored), f"must have the storage version {name}")
    for index, name in enumerate(stored):
        if name not in declared:
            why = (
                f"missing from spec.versions; {name} was previously a storage version, and must"
                " remain in spec.versions until a storage migration ensures no data remains"
                f" persisted in {name} and removes {name} from status.storedVersions"
            )
            yield invalid(f"{path}[{index}]", name, why)


def _spec_errors(spec: JsonObject) -> Iterator[FieldError]:
    group, scope = string_at(spec, "group"), string_at(spec, "scope")
    if not group:
        yield required("spec.group")
    elif problems := names.dns_subdomain(group):
        yield invalid("spec.group", group, ",".join(problems))
    elif "." not in group:
        yield invalid("spec.group", group, "should be a domain with at least one dot")
    if not scope:
        yield required("spec.scope")
    elif scope not in ("Cluster", "Namespaced"):
        yield not_supported("spec.scope", scope, ("Cluster", "Namespaced"))
    versions = list_at(spec, "versions")
    shared = [part for part in _PARTS if versions and _is_shared(part, versions)]
    yield from _versions_errors(spec, shared)
    for name in ("plural", "singular", "kind", "listKind"):
        if not string_at(spec, "names", name):
            yield required(f"spec.names.{name}")
    yield from _names_errors(object_at(spec, "names"), "spec.names")
    for part in shared:
        yield from _part_errors(part, versions, f"spec.{_PARTS[part]}", shared)
    yield from conversion_errors(spec)


def _is_shared(part: str, versions: list[Any]) -> bool:
    return all(version.get(part) == versions[0].get(part) for version in versions[1:])


def _versions_errors(spec: JsonObject, shared: list[str]) -> Iterator[FieldError]:
    versions = list_at(spec, "versions")
    for index, version in enumerate(versions):
        if member(version, "schema", "openAPIV3Schema") is None:
            why = "" if release.since(34) else "schemas are required"
            yield required(f"spec.versions[{index}].schema.openAPIV3Schema", why)
    if spec.get("preserveUnknownFields") and any("default" in schema for schema in _schemas(spec)):
        why = "must be false in order to use defaults in the schema"
        yield invalid("spec.preserveUnknownFields", spec["preserveUnknownFields"], why)
    for index, version in enumerate(versions):
        path = f"spec.versions[{index}]"
        yield from _label_errors(f"{path}.name", string_at(version, "name"))
        warning = version.get("deprecationWarning")
        for why in _warning_problems(warning, version) if warning is not None else ():
            yield invalid(f"{path}.deprecationWarning", warning, why)
        for part in _PARTS:
            if part not in shared:
                yield from _part_errors(part, [version], f"{path}.{part}", shared)
    yield from _version_list_errors(versions)


def _version_list_errors(versions: list[Any]) -> Iterator[FieldError]:
    declared = [string_at(version, "name") for version in versions]
    if len(set(declared)) < len(declared):
        yield invalid("spec.versions", versions, "must contain unique version names")
    if sum(version.get("storage") is True for version in versions) != 1:
        why = "must have exactly one version marked as storage version"
        yield invalid("spec.versions", versions, why)
    if declared and declared[0]:
        yield from _label_errors("spec.version", declared[0])


def _warning_problems(warning: str, version: JsonObject) -> Iterator[str]:
    if not version.get("deprecated"):
        yield "can only be set for deprecated versions"
        return
    if len(warning.encode()) > _WARNING_BYTES_MAX:
        yield f"must be <= {_WARNING_BYTES_MAX} characters long"
    if not warning:
        yield "must not be an empty string"
    elif not warning.isprintable():
        first = next(at for at, character in enumerate(warning) if not character.isprintable())
        detail = f"non-printable character found at index {len(warning[:first].encode())}"
        yield f"must only contain printable UTF-8 characters; {detail}"


def _part_errors(
    part: str, versions: list[Any], path: str, shared: list[str]
) -> Iterator[FieldError]:
    """Validate one of `_PARTS`, which `versions` share."""
    value, schema = versions[0].get(part), member(versions[0], "schema", "openAPIV3Schema")
    if part == "schema" and schema is not None:
        has_status = any(
            member(version, "subresources", "status") is not None for version in versions
        )
        yield from schema_errors(schema, f"{path}.openAPIV3Schema", has_status=has_status)
    elif part == "subresources" and member(value, "scale") is not None:
        yield from _scale_errors(value["scale"], f"{path}.scale")
    elif part == "additionalPrinterColumns":
        for index, column in enumerate(value or ()):
            yield from _column_errors(column, f"{path}[{index}]")
    elif part == "selectableFields" and value:
        yield from _selectable_errors(value, schema, path, shared)


def _selectable_errors(
    fields: list[Any], schema: JsonObject | None, path: str, shared: list[str]
) -> Iterator[FieldError]:
    """Kubernetes finds the schema only if the versions share both it and the fields, or neither."""
    if schema is not None and ("schema" in shared) == ("selectableFields" in shared):
        yield from selectable_field_errors(fields, schema, path)
    elif "selectableFields" in shared:
        yield invalid(path, "", "may only be set when validations.schema is included")
    else:
        why = "may only be set when `version.schema.openAPIV3Schema` is not included"
        yield invalid(path, "", why)


def _label_errors(path: str, name: str) -> Iterator[FieldError]:
    if problems := names.dns_1035_label(name):
        yield invalid(path, name, ",".join(problems))


def _names_errors(declared: JsonObject, path: str) -> Iterator[FieldError]:
    for name in ("plural", "singular", "kind", "listKind"):
        if value := string_at(declared, name):
            check = _label_errors if name in ("plural", "singular") else kind_errors
            yield from check(f"{path}.{name}", value)
    for index, value in enumerate(list_at(declared, "shortNames")):
        yield from _label_errors(f"{path}.shortNames[{index}]", value)
    if (kind := string_at(declared, "kind")) and kind == declared.get("listKind"):
        yield invalid(f"{path}.listKind", kind, "kind and listKind may not be the same")
    for index, value in enumerate(list_at(declared, "categories")):
        yield from _label_errors(f"{path}.categories[{index}]", value)


def _column_errors(column: JsonObject, path: str) -> Iterator[FieldError]:
    if not column.get("name"):
        yield required(f"{path}.name")
    for name, allowed in (("type", _COLUMN_TYPES), ("format", _COLUMN_FORMATS)):
        value, why = string_at(column, name), f"must be one of {','.join(allowed)}"
        if value and value not in allowed:
            yield invalid(f"{path}.{name}", value, why)
        elif not value and name == "type":
            yield required(f"{path}.type", why)
    yield from _json_path_errors(string_at(column, "jsonPath"), f"{path}.JSONPath", ("",))


def _scale_errors(scale: JsonObject, path: str) -> Iterator[FieldError]:
    for name, roots in _SCALE_PATHS.items():
        if (text := string_at(scale, name)) or name != "labelSelectorPath":
            yield from _json_path_errors(text, f"{path}.{name}", roots)


def _json_path_errors(text: str, path: str, roots: tuple[str, ...]) -> Iterator[FieldError]:
    if not text:
        yield required(path)
    elif not text.startswith("."):
        yield invalid(path, text, "must be a simple json path starting with .")
    elif not any(text.startswith(f"{root}.") for root in roots):
        shown = roots[0] if len(roots) == 1 else f"either {' or '.join(roots)}"
        yield invalid(path, text, f"should be a json path under {shown}")


def _schemas(spec: JsonObject) -> Iterator[Any]:
    for version in list_at(spec, "versions"):
        yield from subschemas(object_at(version, "schema", "openAPIV3Schema"))


def definition_warnings(definition: JsonObject, old: JsonObject | None) -> list[str]:
    """Warn of what a write newly puts into the schemas and Kubernetes will ignore."""
    spec, before = object_at(definition, "spec"), object_at(old, "spec")
    if not release.since(34) or spec == before:
        return []
    warnings = _warnings(spec)
    known = _warnings(before) if warnings else []
    return [warning for warning in warnings if warning not in known]


def _warnings(spec: JsonObject) -> list[str]:
    formats: dict[str, None] = {}
    item_types = set()
    for schema in _schemas(spec):
        name, kind = schema.get("format"), schema.get("type", "")
        if name and (kind == "string" or release.since(36)) and not is_known_format(name, kind):
            formats[f"unrecognized format {quoted(name)}"] = None
        if schema.get("x-kubernetes-list-type") == "set" and release.since(37):
            item_types.add(string_at(schema, "items", "type"))
    return [*formats] + [
        f'x-kubernetes-list-type: set for items of type "{kind}" is not supported by server-side'
        " apply or CEL validation rules"
        for kind in ("array", "object")
        if kind in item_types
    ]
