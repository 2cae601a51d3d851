"""CustomResourceDefinitions: validation, status, and the resources that they define."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.catalogue import READ_WRITE, SCALE
from kvstore_kube.kube_api.crd.conversion import REVIEW_VERSIONS
from kvstore_kube.kube_api.crd.embedded import with_type_meta
from kvstore_kube.kube_api.crd.structural import structural_errors
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    same,
    string_at,
)
from kvstore_kube.kube_api.resource import Kind, Resource, Subresource
from kvstore_kube.kube_api.schema import Schema
from kvstore_kube.kube_api.tables import custom_printer
from kvstore_kube.kube_api.tables.cells import Printer

CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"


@dataclass(frozen=True, slots=True)
class ScalePaths:
    """The field paths behind the scale subresource; `label_selector` may be empty."""

    spec_replicas: tuple[str, ...]
    status_replicas: tuple[str, ...]
    label_selector: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class CustomResource(Resource):
    """One version of a custom resource."""

    schema: Schema
    """The object schema, including apiVersion, kind and metadata."""
    open_api: JsonObject
    """The `openAPIV3Schema` as written in the CRD."""
    printer: Printer
    scale: ScalePaths | None = None
    is_served: bool = True
    """Whether clients may use this version; if not, objects are still converted to and from it."""
    is_stored: bool = False
    """Whether objects are stored in this version."""
    deprecation: str = ""
    """The warning for clients if the version is deprecated."""
    generation: int = 0
    """The CRD's generation, which increases when its schemas or conversion change."""
    is_terminating: bool = False
    """Whether the CRD is being deleted, which forbids creating objects."""
    conversion: JsonObject = field(default_factory=dict)
    """The CRD's `spec.conversion` if it uses a webhook; otherwise empty."""


_VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")
"""In the order of discovery."""


def custom_resources(definition: JsonObject) -> list[CustomResource]:
    """Return one resource for each version of a CRD, in discovery's priority order."""
    versions = [
        _version(definition, version) for version in list_at(definition, "spec", "versions")
    ]
    return sorted(versions, key=lambda one: version_priority(one.version))


_VERSION = re.compile(r"v([1-9]\d*)(?:(alpha|beta)([1-9]\d*))?")
_STABILITY = {None: 0, "beta": 1, "alpha": 2}


def version_priority(version: str) -> tuple[int, int, int, str]:
    """Return a key that sorts versions as Kubernetes does: v2, v1, v1beta1, then by name."""
    found = _VERSION.fullmatch(version)
    if found is None:
        return len(_STABILITY), 0, 0, version
    return _STABILITY[found[2]], -int(found[1]), -int(found[3] or 0), ""


def _version(definition: JsonObject, version: JsonObject) -> CustomResource:
    spec = object_at(definition, "spec")
    accepted = object_at(definition, "spec", "names")
    group, name = string_at(spec, "group"), string_at(version, "name")
    kind = Kind(group, name, string_at(accepted, "kind"))
    subresources = object_at(version, "subresources")
    paths = [string_at(one, "jsonPath") for one in list_at(version, "selectableFields")]
    open_api = object_at(version, "schema", "openAPIV3Schema")
    return CustomResource(
        group=group,
        version=name,
        kind=kind.kind,
        plural=string_at(accepted, "plural"),
        singular=string_at(accepted, "singular") or kind.kind.lower(),
        list_kind=string_at(accepted, "listKind") or f"{kind.kind}List",
        short_names=tuple(list_at(accepted, "shortNames")),
        categories=tuple(list_at(accepted, "categories")),
        is_namespaced=string_at(spec, "scope") != "Cluster",
        subresources=_subresources(subresources, kind),
        key_prefix=f"{group}/{string_at(accepted, 'plural')}",
        fields={path.removeprefix("."): path.removeprefix(".") for path in paths},
        tracks_generation=True,
        needs_resource_version=True,
        schema=Schema(with_type_meta(open_api, is_root=True)),
        open_api=open_api,
        printer=custom_printer(list_at(version, "additionalPrinterColumns")),
        scale=_scale(object_at(subresources, "scale")) if "scale" in subresources else None,
        is_served=version.get("served") is True,
        is_stored=version.get("storage") is True,
        deprecation=_deprecation(version, kind),
        conversion=_conversion(spec),
        generation=integer_at(definition, "metadata", "generation"),
        verbs=_VERBS,
        is_terminating=member(definition, "metadata", "deletionTimestamp") is not None,
    )


def _conversion(spec: JsonObject) -> JsonObject:
    found = object_at(spec, "conversion")
    return found if string_at(found, "strategy") == "Webhook" else {}


def _deprecation(version: JsonObject, kind: Kind) -> str:
    if version.get("deprecated") is not True:
        return ""
    given = string_at(version, "deprecationWarning")
    return given or f"{kind.api_version} {kind.kind} is deprecated"


def _subresources(declared: JsonObject, kind: Kind) -> tuple[Subresource, ...]:
    result = []
    if declared.get("scale") is not None:
        result.append(Subresource("scale", READ_WRITE, SCALE))
    if declared.get("status") is not None:
        result.append(Subresource("status", READ_WRITE, kind))
    return tuple(result)


def _scale(paths: JsonObject) -> ScalePaths:
    return ScalePaths(
        *(
            tuple(filter(None, string_at(paths, name).split(".")))
            for name in ("specReplicasPath", "statusReplicasPath", "labelSelectorPath")
        )
    )


def definition_errors(definition: JsonObject) -> list[FieldError]:
    """Validate a CRD."""
    spec = object_at(definition, "spec")
    group, plural = string_at(spec, "group"), string_at(spec, "names", "plural")
    errors = []
    name = string_at(definition, "metadata", "name")
    if name and name != f"{plural}.{group}":
        errors.append(invalid("metadata.name", name, 'must be spec.names.plural+"."+spec.group'))
    errors += _group_errors(group)
    scope = string_at(spec, "scope")
    if not scope:
        errors.append(required("spec.scope"))
    elif scope not in ("Cluster", "Namespaced"):
        errors.append(not_supported("spec.scope", scope, ("Cluster", "Namespaced")))
    errors += _conversion_errors(object_at(spec, "conversion"), "spec.conversion")
    if spec.get("preserveUnknownFields") is True:
        errors.append(invalid("spec.preserveUnknownFields", True, "must be false"))  # noqa: FBT003
    errors += _versions_errors(list_at(spec, "versions"))
    return errors + _names_errors(object_at(spec, "names"))


def _group_errors(group: str) -> list[FieldError]:
    if not group:
        return [required("spec.group")]
    problems = names.dns_subdomain(group)
    if not problems and "." not in group:
        problems = ["should be a domain with at least one dot"]
    return [invalid("spec.group", group, one) for one in problems]


def _conversion_errors(conversion: JsonObject, path: str) -> list[FieldError]:
    strategy, webhook = string_at(conversion, "strategy") or "None", member(conversion, "webhook")
    if strategy not in ("None", "Webhook"):
        return [not_supported(f"{path}.strategy", strategy, ("None", "Webhook"))]
    if strategy == "None":
        why = "should not be set when strategy is not set to Webhook"
        return [] if webhook is None else [forbidden(f"{path}.webhookClientConfig", why)]
    client, errors = member(webhook, "clientConfig"), []
    if not client:
        why = "required when strategy is set to Webhook"
        errors.append(required(f"{path}.webhookClientConfig", why))
    elif bool(string_at(client, "url")) == bool(member(client, "service")):
        why = "exactly one of url or service is required"
        errors.append(required(f"{path}.webhookClientConfig", why))
    versions = list_at(webhook, "conversionReviewVersions")
    if not set(versions) & set(REVIEW_VERSIONS):
        why = f"must include at least one of {', '.join(REVIEW_VERSIONS)}"
        errors.append(invalid(f"{path}.conversionReviewVersions", versions, why))
    return errors


def _names_errors(declared: JsonObject) -> list[FieldError]:
    errors = []
    for name in ("plural", "singular"):
        value = string_at(declared, name)
        problems = names.dns_1035_label(value)
        errors += (
            [invalid(f"spec.names.{name}", value, one) for one in problems]
            if value
            else [required(f"spec.names.{name}")]
        )
    for name in ("kind", "listKind"):
        value = string_at(declared, name)
        mixed = "may have mixed case, but should otherwise match: "
        problems = names.dns_1035_label(value.lower())
        errors += (
            [invalid(f"spec.names.{name}", value, mixed + one) for one in problems]
            if value
            else [required(f"spec.names.{name}")]
        )
    if string_at(declared, "kind") == string_at(declared, "listKind") != "":
        why = "kind and listKind may not be the same"
        errors.append(invalid("spec.names.listKind", string_at(declared, "listKind"), why))
    return errors


def _versions_errors(versions: list[Any]) -> list[FieldError]:
    errors = []
    seen: set[str] = set()
    stored = [version for version in versions if version.get("storage") is True]
    if len(stored) != 1:
        why = "must have exactly one version marked as storage version"
        errors.append(invalid("spec.versions", versions, why))
    for index, version in enumerate(versions):
        path = f"spec.versions[{index}]"
        name = string_at(version, "name")
        errors += [invalid(f"{path}.name", name, one) for one in names.dns_1035_label(name)]
        if name in seen:
            errors.append(duplicate(f"{path}.name", name))
        seen.add(name)
        errors += _path_errors(version, path)
    return errors + _schema_errors(versions)


def _schema_errors(versions: list[Any]) -> list[FieldError]:
    """Validate the versions' schemas. Errors in a schema shared by all are reported once."""
    schemas = [member(version, "schema", "openAPIV3Schema") for version in versions]
    if schemas and schemas[0] and all(same(schema, schemas[0]) for schema in schemas):
        return structural_errors(schemas[0], "spec.validation.openAPIV3Schema")
    errors = []
    for index, schema in enumerate(schemas):
        path = f"spec.versions[{index}].schema.openAPIV3Schema"
        if isinstance(schema, Mapping):
            errors += structural_errors(schema, path)
        else:
            errors.append(required(path, "schemas are required"))
    return errors


def _path_errors(version: JsonObject, path: str) -> list[FieldError]:
    errors = []
    for index, column in enumerate(list_at(version, "additionalPrinterColumns")):
        where = f"{path}.additionalPrinterColumns[{index}].JSONPath"
        text = string_at(column, "jsonPath")
        if not text:
            errors.append(required(where))
        elif not text.startswith("."):
            errors.append(invalid(where, text, "must be a simple json path starting with ."))
    scale = member(version, "subresources", "scale")
    for name in ("specReplicasPath", "statusReplicasPath") if scale is not None else ():
        text = string_at(scale, name)
        root = "." + name.partition("Replicas")[0] + "."
        if not text.startswith(root):
            where = f"{path}.subresources.scale.{name}"
            errors.append(invalid(where, text, f"should be a json path under {root[:-1]}"))
    return errors


def definition_update_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate an update of a CRD."""
    errors = definition_errors(new)
    for path in (("group",), ("scope",), ("names", "plural"), ("names", "kind")):
        value = member(new, "spec", *path)
        if value != member(old, "spec", *path):
            errors.append(invalid(f"spec.{'.'.join(path)}", value, IMMUTABLE))
    served = {string_at(version, "name") for version in list_at(new, "spec", "versions")}
    for index, version in enumerate(list_at(new, "status", "storedVersions")):
        if version not in served:
            why = f"must appear in spec.versions: {version}"
            errors.append(invalid(f"status.storedVersions[{index}]", version, why))
    return errors


def established(definition: JsonObject, others: Iterable[JsonObject], now: str) -> JsonObject:
    """Return a CRD with its status, after checking its names against the `others`.

    An established CRD keeps its names; a later one with the same names gets NamesAccepted=False.
    """
    spec = object_at(definition, "spec")
    wanted = object_at(spec, "names")
    clash = _clash(definition, others)
    stored = [string_at(one, "name") for one in list_at(spec, "versions") if one.get("storage")]
    before = object_at(definition, "status")
    versions = list(dict.fromkeys([*list_at(before, "storedVersions"), *stored]))
    accepted = {
        "NamesAccepted": ("True", "NoConflicts", "no conflicts found"),
        "Established": ("True", "InitialNamesAccepted", "the initial names have been accepted"),
    }
    if clash:
        accepted = {
            "NamesAccepted": ("False", "KindConflict", clash),
            "Established": ("False", "NotAccepted", "not all names are accepted"),
        }
    conditions = [_condition(before, (kind, *values), now) for kind, values in accepted.items()]
    kept = [one for one in list_at(before, "conditions") if one.get("type") not in accepted]
    status = {
        "conditions": conditions + kept,
        "acceptedNames": {"plural": "", "kind": ""} if clash else wanted,
        "storedVersions": versions,
    }
    return definition | {"status": status}


def is_established(definition: JsonObject) -> bool:
    """Whether a CRD is established, so that its resources are served."""
    return any(
        one.get("type") == "Established" and one.get("status") == "True"
        for one in list_at(definition, "status", "conditions")
    )


def _condition(before: JsonObject, values: tuple[str, str, str, str], now: str) -> JsonObject:
    """Build a condition from (type, status, reason, message), keeping its transition time."""
    names = ("type", "status", "reason", "message")
    for one in list_at(before, "conditions"):
        if (one.get("type"), one.get("status")) == values[:2]:
            now = string_at(one, "lastTransitionTime") or now
    return dict(zip(names, values, strict=True)) | {"lastTransitionTime": now}


def _clash(definition: JsonObject, others: Iterable[JsonObject]) -> str:
    group = string_at(definition, "spec", "group")
    name = string_at(definition, "metadata", "name")
    kind = string_at(definition, "spec", "names", "kind")
    for other in others:
        is_other = string_at(other, "metadata", "name") != name
        if is_other and string_at(other, "spec", "group") == group and is_established(other):
            taken = object_at(other, "status", "acceptedNames")
            if string_at(taken, "kind") == kind or string_at(taken, "listKind") == kind:
                return f'"{kind}" is already in use'
    return ""
