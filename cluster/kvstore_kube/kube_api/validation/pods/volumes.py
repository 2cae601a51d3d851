"""Validates a pod's volumes."""

from collections.abc import Mapping

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    required,
)
from kvstore_kube.kube_api.metadata import annotation_errors, label_errors
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, string_at
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation import volume_sources as sources
from kvstore_kube.kube_api.validation.claims import claim_spec_errors
from kvstore_kube.kube_api.validation.pods import projections
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    chosen,
    descending,
    each,
    formatted,
    in_range,
    named,
    needed,
)

PULL_POLICIES = ("Always", "IfNotPresent", "Never")


def volumes_errors(
    spec: JsonObject, path: str, pod_name: str | None
) -> tuple[list[FieldError], dict[str, JsonObject]]:
    """Return the errors of a spec's volumes, and the valid volumes by name.

    `pod_name` is None for a template.
    """
    errors: list[FieldError] = []
    valid: dict[str, JsonObject] = {}
    generated = {
        f"{pod_name}-{volume['name']}"
        for volume in list_at(spec, "volumes")
        if pod_name and "ephemeral" in volume
    }
    for volume, where in each(spec, path, "volumes"):
        own_errors = list(_volume(volume, where, pod_name))
        name = string_at(volume, "name")
        if name in valid:
            own_errors.append(duplicate(f"{where}.name", name))
        if not own_errors:
            valid[name] = volume
        errors += own_errors
        if (claim := string_at(volume, "persistentVolumeClaim", "claimName")) in generated:
            why = "must not reference a PVC that gets created for an ephemeral volume"
            errors.append(invalid(f"{where}.persistentVolumeClaim.claimName", claim, why))
    return errors, valid


def _volume(volume: JsonObject, path: str, pod_name: str | None) -> Errors:
    name = string_at(volume, "name")
    if "image" in volume and (pod_name is not None or release.since(37)):
        yield from needed(volume["image"], f"{path}.image", "reference")
    yield from sources.source_errors(volume, path, _SOURCES)
    if sources.is_long_iscsi_name(volume, name):
        yield invalid(f"{path}.name", name, sources.LONG_ISCSI_NAME)
    if "ephemeral" in volume and pod_name and name:
        claim = f"{pod_name}-{name}"
        for problem in names.dns_subdomain(claim):
            yield invalid(f"{path}.name", name, f"PVC name {quoted(claim)}: {problem}")
    yield from named(volume, path, "name", names.dns_label)


def _empty_dir(source: JsonObject, path: str) -> Errors:
    if parse_quantity(source.get("sizeLimit", "0")).nano < 0:
        yield forbidden(f"{path}.sizeLimit", "SizeLimit field must be a valid resource quantity")
    why = "must be a number between 0 and 01777 (octal), both inclusive"
    yield from in_range(f"{path}.mode", source.get("mode"), 0, 0o1777, why)


def _git_repo(source: JsonObject, path: str) -> Errors:
    yield from needed(source, path, "repository")
    yield from descending(f"{path}.directory", string_at(source, "directory"))


def _csi(source: JsonObject, path: str) -> Errors:
    yield from sources.csi_driver_errors(string_at(source, "driver"), f"{path}.driver")
    if (secret := source.get("nodePublishSecretRef")) is not None:
        yield from needed(secret, f"{path}.nodePublishSecretRef", "name") or formatted(
            f"{path}.name", secret["name"], names.dns_subdomain
        )


def _ephemeral(source: JsonObject, path: str) -> Errors:
    template, path = source.get("volumeClaimTemplate"), f"{path}.volumeClaimTemplate"
    if template is None:
        yield required(path)
        return
    metadata, where = object_at(template, "metadata"), f"{path}.metadata"
    yield from annotation_errors(f"{where}.annotations", object_at(metadata, "annotations"))
    yield from label_errors(f"{where}.labels", object_at(metadata, "labels"))
    for name, value in metadata.items():
        if value is not None and name not in ("annotations", "labels"):
            yield forbidden(f"{where}.{'uID' if name == 'uid' else name}", "cannot be set")
    yield from claim_spec_errors(object_at(template, "spec"), f"{path}.spec")


_SOURCES: Mapping[str, sources.SourceCheck] = {
    "emptyDir": _empty_dir,
    "hostPath": sources.local,
    "gitRepo": _git_repo,
    "gcePersistentDisk": sources.disk("pdName"),
    "awsElasticBlockStore": sources.disk("volumeID"),
    "secret": projections.keyed("secretName"),
    "nfs": sources.nfs,
    "iscsi": sources.iscsi,
    "glusterfs": sources.glusterfs,
    "flocker": sources.flocker,
    "persistentVolumeClaim": sources.needs("claimName"),
    "rbd": sources.needs("monitors", "image"),
    "cinder": sources.cinder("name"),
    "cephfs": sources.needs("monitors"),
    "quobyte": sources.quobyte,
    "downwardAPI": projections.downward,
    "fc": sources.fibre_channel,
    "flexVolume": sources.flex,
    "configMap": projections.keyed("name"),
    "azureFile": sources.azure_file,
    "vsphereVolume": sources.needs("volumePath"),
    "photonPersistentDisk": sources.needs("pdID"),
    "portworxVolume": sources.needs("volumeID"),
    "azureDisk": sources.azure_disk,
    "storageos": sources.storageos("name"),
    "projected": projections.projected,
    "scaleIO": sources.needs("gateway", "system", "volumeName"),
    "csi": _csi,
    "ephemeral": _ephemeral,
    "image": lambda source, path: chosen(source, path, "pullPolicy", PULL_POLICIES),
}
