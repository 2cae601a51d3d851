"""Validates environment variables, and the downward API's references, which volumes share."""

import re
from collections.abc import Mapping, Sequence

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import invalid, not_found, not_supported, required
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at
from kvstore_kube.kube_api.pod_resources import HUGE_PAGES, containers_of
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    each,
    formatted,
    if_set,
    named,
    needed,
    no_backsteps,
)
from kvstore_kube.kube_api.validation.volume_sources import SourceCheck

_IN_VARIABLES = (
    *("metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName"),
    *("spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP"),
    "status.podIPs",
)
_KEYED = ("metadata.annotations", "metadata.labels")
_FIELDS = {*_IN_VARIABLES, *_KEYED, "spec.restartPolicy", "spec.schedulerName", "status.phase"}
"""The fields of a pod that references may name; each use allows some of them."""
_SUBSCRIPTED = re.compile(r"(.+?)\['(.*)'\]", re.DOTALL)
_BYTE_DIVISORS = ("1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei")
_MEASURED = {"cpu": "cpu", "ephemeral-storage": "local ephemeral storage", "memory": "memory"}
"""The resources that references may name besides huge pages, and what messages call them."""
_RESOURCES = tuple(f"{part}.{name}" for part in ("limits", "requests") for name in _MEASURED)
_SEVERAL = "may not have more than one field specified at a time"


def environment_errors(container: JsonObject, path: str) -> Errors:
    """Validate a container's `env` and `envFrom`."""
    for variable, where in each(container, path, "env"):
        yield from named(variable, where, "name", names.environment_name)
        if variable.get("valueFrom") is not None:
            yield from _value_source(variable, f"{where}.valueFrom")
    for source, where in each(container, path, "envFrom"):
        yield from if_set(source, where, "prefix", names.environment_name)
        kinds = [kind for kind in ("configMapRef", "secretRef") if kind in source]
        for kind in kinds:
            rule = names.as_prefix(names.dns_subdomain)
            yield from named(source[kind], f"{where}.{kind}", "name", rule)
        if len(kinds) != 1:
            why = _SEVERAL if kinds else "must specify one of: `configMapRef` or `secretRef`"
            yield invalid(f"{path}.envFrom", "", why)


def _value_source(variable: JsonObject, path: str) -> Errors:
    source = variable["valueFrom"]
    kinds = [kind for kind in _SOURCES if kind in source]
    for kind in kinds:
        yield from _SOURCES[kind](source[kind], f"{path}.{kind}")
    if not kinds:
        known = [kind for kind in _SOURCES if kind != "fileKeyRef" or release.enabled("EnvFiles")]
        *most, last = (f"`{kind}`" for kind in known)
        yield invalid(path, "", f"must specify one of: {', '.join(most)} or {last}")
    elif variable.get("value"):
        yield invalid(path, "", "may not be specified when `value` is not empty")
    elif len(kinds) > 1:
        yield invalid(path, "", _SEVERAL)


def field_reference(
    reference: JsonObject, path: str, allowed: Sequence[str] = _IN_VARIABLES
) -> Errors:
    """Validate a `fieldRef`, which names an allowed field, or one label or annotation."""
    text, where = string_at(reference, "fieldPath"), f"{path}.fieldPath"
    field = "spec.nodeName" if text == "spec.host" else text
    subscripted = _SUBSCRIPTED.fullmatch(text) if text.endswith("']") else None
    problem = ""
    if not text:
        yield required(where)
    elif (version := reference.get("apiVersion", "v1")) != "v1":
        problem = f"unsupported pod version: {version}"
    elif subscripted and subscripted[1] in _KEYED:
        key = subscripted[2] if subscripted[1] == "metadata.labels" else subscripted[2].lower()
        yield from formatted(path, key, names.qualified_name)
    elif subscripted:
        problem = f"field label does not support subscript: {text}"
    elif field not in _FIELDS:
        problem = f"field label not supported: {text}"
    elif field not in allowed:
        yield not_supported(where, field, allowed)
    if problem:
        yield invalid(where, text, f"error converting fieldPath: {problem}")


def resource_reference(
    reference: JsonObject, path: str, *, needs_container: bool = False
) -> Errors:
    """Validate a `resourceFieldRef`."""
    name = string_at(reference, "resource")
    is_pages = name.startswith((f"limits.{HUGE_PAGES}", f"requests.{HUGE_PAGES}"))
    is_known = is_pages or name in _RESOURCES
    if needs_container and not reference.get("containerName"):
        yield required(f"{path}.containerName")
    elif not is_known:
        unknown = not_supported(f"{path}.resource", name, _RESOURCES)
        yield from needed(reference, path, "resource") or [unknown]
    if is_known:
        what = "hugepages" if is_pages else _MEASURED[name.partition(".")[2]]
        divisors = ("1m", "1") if what == "cpu" else _BYTE_DIVISORS
        if reference.get("divisor", "0") not in ("0", *divisors):
            values = (" and " if what == "cpu" else ", ").join(divisors)
            why = f"only divisor's values {values} are supported with the {what} resource"
            yield invalid(f"{path}.divisor", name, why)


def _key_reference(reference: JsonObject, path: str) -> Errors:
    yield from formatted(f"{path}.name", string_at(reference, "name"), names.dns_subdomain)
    yield from named(reference, path, "key", names.config_key)


def _file_reference(reference: JsonObject, path: str) -> Errors:
    yield from named(reference, path, "key", names.environment_name)
    yield from named(reference, path, "volumeName", names.dns_label)
    yield from needed(reference, path, "path") or no_backsteps(f"{path}.path", reference["path"])


def file_volume_errors(spec: JsonObject, path: str) -> Errors:
    """Check that the files from which variables are read are in emptyDir volumes."""
    volumes = {string_at(volume, "name"): volume for volume in list_at(spec, "volumes")}
    for container, place in containers_of(spec, path):
        for variable, where in each(container, place, "env"):
            if "fileKeyRef" not in (variable.get("valueFrom") or ()):
                continue
            name = string_at(variable, "valueFrom", "fileKeyRef", "volumeName")
            field = f"{where}.valueFrom.fileKeyRef.volumeName"
            if name not in volumes:
                yield not_found(field, name)
            elif "emptyDir" not in volumes[name]:
                yield invalid(field, name, "referenced volume must be of type emptyDir")


_SOURCES: Mapping[str, SourceCheck] = {
    "fieldRef": field_reference,
    "resourceFieldRef": resource_reference,
    "configMapKeyRef": _key_reference,
    "secretKeyRef": _key_reference,
    "fileKeyRef": _file_reference,
}
