"""The resources that a CustomResourceDefinition defines: one for each of its versions."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import count

from kvstore_kube.kube_api.catalogue import READ_WRITE, SCALE
from kvstore_kube.kube_api.crd.embedded import with_type_meta
from kvstore_kube.kube_api.crd.nodes import Node
from kvstore_kube.kube_api.crd.rule_tree import RuleTree, rule_tree
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.resource import Kind, Resource, Subresource
from kvstore_kube.kube_api.schema import Schema
from kvstore_kube.kube_api.tables import custom_printer
from kvstore_kube.kube_api.tables.cells import Printer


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
    root: Callable[[], Node] = field(compare=False, repr=False)
    """Returns the compiled `open_api`; most versions of most CRDs never need it."""
    rules: Callable[[], RuleTree | None] = field(compare=False, repr=False)
    """Returns the CEL rules of `open_api`."""
    versions: Mapping[str, "CustomResource"] = field(compare=False, repr=False)
    """All versions of the CRD, by apiVersion."""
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
    serial: int = field(default_factory=count().__next__, compare=False, repr=False)
    """Identifies this reading of the CRD. A generation recurs after a restore or a re-creation."""
    is_terminating: bool = False
    """Whether the CRD is being deleted, which forbids creating objects."""
    conversion: JsonObject = field(default_factory=dict)
    """The CRD's `spec.conversion` if it uses a webhook; otherwise empty."""


_VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")
"""In the order of discovery."""


def custom_resources(definition: JsonObject) -> list[CustomResource]:
    """Return one resource for each version of a CRD, in discovery's priority order."""
    versions: dict[str, CustomResource] = {}
    for version in list_at(definition, "spec", "versions"):
        resource = _version(definition, version, versions)
        versions[resource.api_version] = resource
    return sorted(versions.values(), key=lambda resource: version_priority(resource.version))


_VERSION = re.compile(r"v(\d+)(?:(alpha|beta)(\d+))?")
_STABILITY = {None: 0, "beta": 1, "alpha": 2}


def version_priority(version: str) -> tuple[int, int, int, str]:
    """Return a key that sorts versions as Kubernetes does: v2, v1, v1beta1, then by name."""
    match = _VERSION.fullmatch(version)
    if match is None:
        return len(_STABILITY), 0, 0, version
    return _STABILITY[match[2]], -int(match[1]), -int(match[3] or 0), ""


def _version(
    definition: JsonObject, version: JsonObject, versions: Mapping[str, CustomResource]
) -> CustomResource:
    spec = object_at(definition, "spec")
    accepted = object_at(definition, "status", "acceptedNames")
    if not (accepted.get("plural") and accepted.get("kind")):
        accepted = object_at(spec, "names")
    group, name = string_at(spec, "group"), string_at(version, "name")
    kind = Kind(group, name, string_at(accepted, "kind"))
    subresources = object_at(version, "subresources")
    paths = [string_at(field, "jsonPath") for field in list_at(version, "selectableFields")]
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
        root=cache(partial(Node, open_api)),
        rules=cache(partial(rule_tree, open_api)),
        versions=versions,
        printer=custom_printer(list_at(version, "additionalPrinterColumns")),
        scale=_scale(object_at(subresources, "scale")) if "scale" in subresources else None,
        is_served=version.get("served") is True,
        is_stored=version.get("storage") is True,
        deprecation=_deprecation(version, kind, list_at(spec, "versions")),
        conversion=_conversion(spec),
        generation=integer_at(definition, "metadata", "generation"),
        verbs=_VERBS,
        is_terminating=member(definition, "metadata", "deletionTimestamp") is not None,
    )


def _conversion(spec: JsonObject) -> JsonObject:
    conversion = object_at(spec, "conversion")
    return conversion if string_at(conversion, "strategy") == "Webhook" else {}


def _deprecation(version: JsonObject, kind: Kind, versions: list[JsonObject]) -> str:
    if version.get("deprecated") is not True:
        return ""
    current = [
        other["name"] for other in versions if other.get("served") and not other.get("deprecated")
    ]
    best = min([kind.version, *current], key=version_priority)
    advice = "" if best == kind.version else f"; use {kind.group}/{best} {kind.kind}"
    given = string_at(version, "deprecationWarning")
    return given or f"{kind.api_version} {kind.kind} is deprecated{advice}"


def _subresources(declared: JsonObject, kind: Kind) -> tuple[Subresource, ...]:
    result = []
    if declared.get("status") is not None:
        result.append(Subresource("status", READ_WRITE, kind))
    if declared.get("scale") is not None:
        result.append(Subresource("scale", READ_WRITE, SCALE))
    return tuple(result)


def _scale(paths: JsonObject) -> ScalePaths:
    return ScalePaths(
        *(
            tuple(filter(None, string_at(paths, name).split(".")))
            for name in ("specReplicasPath", "statusReplicasPath", "labelSelectorPath")
        )
    )
