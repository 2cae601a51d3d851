"""Validates the volumes whose files the kubelet writes from API objects."""

from collections.abc import Mapping

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, forbidden, invalid, required, too_long
from kvstore_kube.kube_api.metadata import ANNOTATIONS_BYTES_MAX
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.validation.pods.environment import field_reference, resource_reference
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    among,
    descending,
    each,
    formatted,
    in_range,
    needed,
    selector_errors,
    user_ids,
)
from kvstore_kube.kube_api.validation.signers import signer_name_errors
from kvstore_kube.kube_api.validation.volume_sources import SourceCheck

CERTIFICATE_PATHS = ("credentialBundlePath", "keyPath", "certificateChainPath")
_FIELDS = tuple(
    f"metadata.{name}" for name in ("annotations", "labels", "name", "namespace", "uid")
)
_KEY_TYPES = ("RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519")
_CERTIFICATE_S_MIN = 3600
_DAY_S = 86400


def _permissions(obj: JsonObject, path: str, mode: str, user: str) -> Errors:
    why = "must be a number between 0 and 0777 (octal), both inclusive"
    yield from in_range(f"{path}.{mode}", obj.get(mode), 0, 0o777, why)
    yield from user_ids(obj, path, user)


def _file_path(obj: JsonObject, path: str, name: str = "path") -> list[FieldError]:
    """Validate the path of a file; the kubelet keeps its own under names that start with `..`."""
    text, where = string_at(obj, name), f"{path}.{name}"
    errors = needed(obj, path, name) or descending(where, text)
    if text.startswith("..") and not text.startswith("../"):
        errors.append(invalid(where, text, "must not start with '..'"))
    return errors


def keyed(name: str) -> SourceCheck:
    """Return the check of a Secret or a ConfigMap, which the field `name` identifies."""

    def check(source: JsonObject, path: str) -> Errors:
        yield from needed(source, path, name)
        yield from _permissions(source, path, "defaultMode", "defaultUser")
        for item, where in each(source, path, "items"):
            yield from needed(item, where, "key")
            yield from _file_path(item, where)
            yield from _permissions(item, where, "mode", "user")

    return check


def downward(source: JsonObject, path: str) -> Errors:
    """Validate the downward API's files. As in Kubernetes, errors omit the item's index."""
    yield from _permissions(source, path, "defaultMode", "defaultUser")
    for item in list_at(source, "items"):
        yield from _file_path(item, path)
        if "fieldRef" in item:
            yield from field_reference(item["fieldRef"], f"{path}.fieldRef", _FIELDS)
            if "resourceFieldRef" in item:
                why = "fieldRef and resourceFieldRef can not be specified simultaneously"
                yield invalid(path, "resource", why)
        elif "resourceFieldRef" in item:
            where = f"{path}.resourceFieldRef"
            yield from resource_reference(item["resourceFieldRef"], where, needs_container=True)
        else:
            yield required(path, "one of fieldRef and resourceFieldRef is required")
        yield from _permissions(item, path, "mode", "user")


def projected(volume: JsonObject, path: str) -> Errors:
    """Validate a projected volume."""
    yield from _permissions(volume, path, "defaultMode", "defaultUser")
    taken = set()
    for source, where in each(volume, path, "sources"):
        kinds = [kind for kind in _PROJECTIONS if kind in source]
        for kind in kinds:
            yield from _PROJECTIONS[kind](source[kind], f"{where}.{kind}")
            if kind == "serviceAccountToken":  # its path is reported as the volume's
                yield from _file_path(source[kind], path)
            for file in _files(kind, source[kind]):
                if file in taken:
                    is_keyed = kind in ("secret", "configMap")
                    value = string_at(source, kind, "name") if is_keyed else file
                    yield invalid(path, value, "conflicting duplicate paths")
                taken.add(file)
        if len(kinds) > 1:
            yield forbidden(where, "may not specify more than 1 volume type per source")


def _files(kind: str, source: JsonObject) -> list[str]:
    """Return the paths of a projection that no other may have."""
    if kind == "clusterTrustBundle":
        return [string_at(source, "path")]
    files = [source.get(name) for name in CERTIFICATE_PATHS]
    return [
        file for file in (*files, *(item.get("path") for item in list_at(source, "items"))) if file
    ]


def _token(source: JsonObject, path: str) -> Errors:
    seconds, where = source.get("expirationSeconds", 0), f"{path}.expirationSeconds"
    yield from (invalid(where, seconds, problem) for problem in names.token_lifetime(seconds))
    yield from user_ids(source, path, "user")


def _trust_bundle(source: JsonObject, path: str) -> Errors:
    selector = source.get("labelSelector")
    if "name" in source and "signerName" in source:
        yield invalid(path, source, "only one of name and signerName may be used")
    elif "name" in source:
        yield from needed(source, path, "name", why="must be a valid object name")
        yield from formatted(f"{path}.name", source["name"], _bundle_name)
        if selector is not None:
            why = "labelSelector must be unset if name is specified"
            yield invalid(f"{path}.labelSelector", selector, why)
    elif "signerName" in source:
        yield from needed(source, path, "signerName", why="must be a valid signer name")
        yield from signer_name_errors(source["signerName"], f"{path}.signerName")
        yield from selector_errors(selector, f"{path}.labelSelector")
    else:
        yield required(path, "either name or signerName must be specified")
    yield from user_ids(source, path, "user")
    yield from _file_path(source, path)


def _bundle_name(name: str) -> list[str]:
    signer, colon, rest = name.rpartition(":")
    if colon and not signer:
        problems = ['ClusterTrustBundle without signer name must not have ":" in its name']
    elif "/" in signer:
        prefix = f"{signer.replace('/', ':')}:"
        signer = signer.replace(":", "/")
        problems = [
            f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
        ]
    else:
        problems = names.dns_subdomain(rest)
    return [f"not a valid clustertrustbundlename: {problem}" for problem in problems]


def _certificate(source: JsonObject, path: str) -> Errors:
    signer = string_at(source, "signerName")
    yield from signer_name_errors(signer, f"{path}.signerName")
    yield from _user_annotations(object_at(source, "userAnnotations"), f"{path}.userAnnotations")
    yield from user_ids(source, path, "user")
    yield from among({"keyType": ""} | source, path, "keyType", _KEY_TYPES)
    if (seconds := source.get("maxExpirationSeconds")) is not None:
        is_built_in = f".{signer.partition('/')[0]}".endswith(".kubernetes.io")
        most, where = _DAY_S if is_built_in else 91 * _DAY_S, f"{path}.maxExpirationSeconds"
        if not _CERTIFICATE_S_MIN <= seconds <= most:
            bound = f"<= {most}" if seconds > most else f">= {_CERTIFICATE_S_MIN}"
            yield invalid(where, seconds, f"if provided, maxExpirationSeconds must be {bound}")
    files = [name for name in CERTIFICATE_PATHS if source.get(name)]
    for name in files:
        yield from _file_path(source, path, name)
    if not files:
        why = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"
        yield required(path, why)


def _user_annotations(annotations: JsonObject, path: str) -> Errors:
    for key in map(str.lower, annotations):
        problems = formatted(path, key, names.qualified_name) if key else [required(path)]
        yield from problems
        if not problems and "/" not in key:
            yield invalid(path, key, 'must be a domain-prefixed key (such as "acme.io/foo")')
    size = sum(len(f"{key}{value}".encode()) for key, value in annotations.items())
    if size > ANNOTATIONS_BYTES_MAX:
        yield too_long(path, ANNOTATIONS_BYTES_MAX)


_PROJECTIONS: Mapping[str, SourceCheck] = {
    "secret": keyed("name"),
    "configMap": keyed("name"),
    "downwardAPI": downward,
    "serviceAccountToken": _token,
    "clusterTrustBundle": _trust_bundle,
    "podCertificate": _certificate,
}
