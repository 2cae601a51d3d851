"""Validates PersistentVolumes and their claims."""

import posixpath
from collections.abc import Mapping
from functools import partial

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import Printed
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, copied, list_at, string_at
from kvstore_kube.kube_api.pod_resources import is_native
from kvstore_kube.kube_api.quantity import Quantity, parse_quantity
from kvstore_kube.kube_api.validation import volume_sources as sources
from kvstore_kube.kube_api.validation.claims import (
    NOT_POSITIVE,
    VOLUME_MODES,
    access_mode_errors,
    claim_spec_errors,
)
from kvstore_kube.kube_api.validation.fields import Field, reworded
from kvstore_kube.kube_api.validation.placement import node_selector_errors
from kvstore_kube.kube_api.validation.pods.status import health_condition_errors
from kvstore_kube.kube_api.validation.rules import Errors, equivalent, named, needed
from kvstore_kube.kube_api.volume_claims import OLDER_CLASS, with_both_sources

MOUNT_OPTIONS = "volume.beta.kubernetes.io/mount-options"
_ATTRIBUTES = "volumeAttributesClassName"
_RECLAIM = "persistentVolumeReclaimPolicy"
_INLINE = "in the context of inline volumes"
_WITH_MOUNT_OPTIONS = (
    *("gcePersistentDisk", "awsElasticBlockStore", "glusterfs", "nfs", "rbd", "quobyte", "iscsi"),
    *("cinder", "cephfs", "azureFile", "vsphereVolume", "azureDisk", "photonPersistentDisk"),
)
_STABLE_LABELS = {
    "failure-domain.beta.kubernetes.io/zone": "topology.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region": "topology.kubernetes.io/region",
    "beta.kubernetes.io/os": "kubernetes.io/os",
    "beta.kubernetes.io/arch": "kubernetes.io/arch",
    "beta.kubernetes.io/instance-type": "node.kubernetes.io/instance-type",
}
_RESIZE_STATES = (
    *("ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress"),
    *("NodeResizeInfeasible", "NodeResizePending"),
)


def _csi(source: JsonObject, path: str) -> Errors:
    yield from sources.csi_driver_errors(string_at(source, "driver"), f"{path}.driver")
    yield from needed(source, path, "volumeHandle")
    for step in ("controllerPublish", "controllerExpand", "nodePublish", "nodeExpand"):
        if (secret := source.get(f"{step}SecretRef")) is not None:
            yield from named(secret, f"{path}.{step}SecretRef", "name", names.dns_subdomain)
            yield from named(secret, f"{path}.{step}SecretRef", "namespace", names.dns_label)


_SOURCES: Mapping[str, sources.SourceCheck] = {
    "hostPath": sources.local,
    "gcePersistentDisk": sources.disk("pdName"),
    "awsElasticBlockStore": sources.disk("volumeID"),
    "glusterfs": sources.glusterfs,
    "flocker": sources.flocker,
    "nfs": sources.nfs,
    "rbd": sources.needs("monitors", "image"),
    "quobyte": sources.quobyte,
    "cephfs": sources.needs("monitors"),
    "iscsi": partial(sources.iscsi, is_persistent=True),
    "cinder": sources.cinder("name", "namespace"),
    "fc": sources.fibre_channel,
    "flexVolume": sources.flex,
    "azureFile": sources.azure_file,
    "vsphereVolume": sources.needs("volumePath"),
    "photonPersistentDisk": sources.needs("pdID"),
    "portworxVolume": sources.needs("volumeID"),
    "azureDisk": sources.azure_disk,
    "scaleIO": sources.needs("gateway", "system", "volumeName"),
    "local": sources.local,
    "storageos": sources.storageos("name", "namespace"),
    "csi": _csi,
}


def _check_source(spec: Field, name: str) -> None:
    given = dict(spec.value or {})
    present = [source for source in _SOURCES if source in given]
    if "flexVolume" in present[1:]:
        # Kubernetes lets a FlexVolume accompany the sources that it checks before it.
        spec.add(sources.flex(given.pop("flexVolume"), spec["flexVolume"].path))
    spec.add(sources.source_errors(given, spec.path, _SOURCES))
    if sources.is_long_iscsi_name(given, name):
        portal = spec["iscsi"]["targetPortal"].text
        spec["iscsi"]["targetportal"].invalid(sources.LONG_ISCSI_NAME, portal)
    if spec["local"].is_set:
        spec["nodeAffinity"].require_set("Local volume requires node affinity")
    if spec[_ATTRIBUTES].is_set:
        spec[_ATTRIBUTES].require_name(names.dns_subdomain, "an empty string is disallowed")
        spec["csi"].require_set("has to be specified when using volumeAttributesClassName")


def check_inline_volume(spec: Field) -> None:
    """Check the spec of a PersistentVolume that a VolumeAttachment has inline."""
    for name in ("claimRef", "capacity", "nodeAffinity", "storageClassName"):
        if spec[name].is_set:
            spec[name].forbidden(f"may not be specified {_INLINE}")
    spec["csi"].require_set(f"has to be specified {_INLINE}")
    spec["accessModes"].require()
    spec.add(access_mode_errors(spec.value, spec.path))
    if spec[_RECLAIM].text not in ("", "Retain"):
        spec[_RECLAIM].forbidden(f"may only be Retain {_INLINE}")
    _check_source(spec, "")
    if spec["volumeMode"].value not in (None, "Filesystem"):
        spec["volumeMode"].forbidden(f"may not specify volumeMode other than Filesystem {_INLINE}")


def volume(new: Field, old: Field) -> None:
    """Check a PersistentVolume."""
    spec, affinity = new["spec"], new["spec"]["nodeAffinity"]
    spec["accessModes"].require()
    spec.add(access_mode_errors(spec.value, "spec"))
    _check_capacity(spec["capacity"])
    spec[_RECLAIM].one_of_if_set(("Delete", "Recycle", "Retain"))
    if affinity.is_set and affinity["required"].require_set(
        "must specify required node constraints"
    ):
        spec.add(node_selector_errors(affinity["required"].value, affinity["required"].path))
    _check_source(spec, new["metadata"]["name"].text)
    is_root = not posixpath.normpath(spec["hostPath"]["path"].text).strip("/")
    if is_root and spec[_RECLAIM].text == "Recycle":
        spec[_RECLAIM].forbidden("may not be 'recycle' for a hostPath mount of '/'")
    spec["storageClassName"].follows_if_set(names.dns_subdomain)
    spec["volumeMode"].one_of_if_set(VOLUME_MODES)
    options = new["metadata"]["annotations"][MOUNT_OPTIONS]
    if options.is_set and not any(spec[name].is_set for name in _WITH_MOUNT_OPTIONS):
        options.forbidden("may not specify mount options for this volume type")
    if old.is_set:
        _volume_update(spec, old["spec"])


def _check_capacity(capacity: Field) -> None:
    capacity.require()
    if list(capacity.value or ()) != ["storage"]:
        is_plain = capacity.is_set or release.since(34)
        capacity.unsupported(
            ("storage",), capacity.value if is_plain else Printed("core.ResourceList(nil)")
        )
    for _, amount in capacity.entries():
        _check_basic(amount)
        if parse_quantity(amount.text).nano <= 0:
            amount.invalid(NOT_POSITIVE)


def _check_basic(amount: Field) -> None:
    if (nano := parse_quantity(amount.text).nano) < 0:
        amount.invalid("must be a valid resource quantity", nano // 10**9)


def _volume_update(spec: Field, before: Field) -> None:
    source, former = (
        {name: volume_spec[name].value for name in _SOURCES} for volume_spec in (spec, before)
    )
    expansion = "controllerExpandSecretRef"
    if source["csi"] and not before["csi"][expansion].is_set:  # it may be added
        source["csi"] = source["csi"] | {expansion: None}
    if not equivalent(source, former):
        why = "spec.persistentvolumesource is immutable after creation"
        spec["persistentvolumesource"].forbidden(why)
    spec["volumeMode"].at("volumeMode").keeps(before["volumeMode"])
    affinity, had = spec["nodeAffinity"].at("nodeAffinity"), before["nodeAffinity"]
    is_fixed = had.is_set and not release.enabled("MutablePVNodeAffinity")
    if is_fixed and not _is_relabeled(affinity.value, had.value):
        affinity.invalid(f"{IMMUTABLE}, except for updating from beta label to GA")
    if before[_ATTRIBUTES].is_set and not spec[_ATTRIBUTES].is_set:
        spec[_ATTRIBUTES].forbidden("update from non-nil value to nil is forbidden")
    _check_attributes_gate(spec, before)


def _is_relabeled(affinity: JsonValue, former: JsonObject) -> bool:
    """Whether node affinities are equal, but for beta labels that became their stable ones."""
    former = copied(former)
    new, old = (
        [
            requirement
            for term in list_at(node_affinity, "required", "nodeSelectorTerms")
            for requirement in list_at(term, "matchExpressions")
        ]
        for node_affinity in (affinity, former)
    )
    for after, before in zip(new, old, strict=False):
        if _STABLE_LABELS.get(before["key"]) == after["key"]:
            before["key"] = after["key"]
    return equivalent(affinity, former)


def _check_attributes_gate(spec: Field, before: Field) -> None:
    is_changed = spec[_ATTRIBUTES].value != before[_ATTRIBUTES].value
    if is_changed and not release.enabled("VolumeAttributesClass"):
        why = "update is forbidden when the VolumeAttributesClass feature gate is disabled"
        spec[_ATTRIBUTES].forbidden(why)


def claim(new: Field, old: Field) -> None:
    """Check a PersistentVolumeClaim."""
    spec, before = new["spec"], old["spec"]
    new.add(claim_spec_errors(with_both_sources(spec.value or {}), "spec"))
    if not old.is_set:
        return
    free = _check_class(new, old) | ({} if before["volumeName"] else {"volumeName": None})
    if new["status"]["phase"].text == "Bound":
        free |= {"resources": None, _ATTRIBUTES: None}
    fixed, former = (
        with_both_sources(claim_spec.value) | free | {"others": _other_resources(claim_spec)}
        for claim_spec in (spec, before)
    )
    if not equivalent(fixed, former):
        spec.forbidden(
            "spec is immutable after creation except resources.requests and"
            " volumeAttributesClassName for bound claims"
        )
    size = spec["resources"]["requests"]["storage"]
    if _amount(size) < _amount(before["resources"]["requests"]["storage"]):
        if not release.enabled("RecoverVolumeExpansionFailure"):
            size.forbidden("field can not be less than previous value")
        elif _amount(size) <= _amount(old["status"]["capacity"]["storage"]):
            size.forbidden("field can not be less than status.capacity")
    spec["volumeMode"].at("volumeMode").keeps(before["volumeMode"])
    _check_attributes_gate(spec, before)
    _check_attributes_kept(spec[_ATTRIBUTES], old)


def _amount(field: Field) -> Quantity:
    return parse_quantity(field.text or "0")


def _other_resources(spec: Field) -> JsonObject:
    requests = (spec["resources"]["requests"].value or {}) | {"storage": "0"}
    return {"requests": requests, "limits": spec["resources"]["limits"].value}


def _check_class(new: Field, old: Field) -> JsonObject:
    """Check the class annotation. Return the class field if it may be set, as it may be once."""
    annotation, former = (obj["metadata"]["annotations"][OLDER_CLASS] for obj in (new, old))
    name = new["spec"]["storageClassName"]
    is_first = name.is_set and not old["spec"]["storageClassName"].is_set
    is_allowed = is_first and former.value in (None, name.text)
    is_moved = is_allowed and not annotation.is_set
    if annotation.text != former.text and not is_moved:
        annotation.invalid(IMMUTABLE, annotation.text)
    return {"storageClassName": None} if is_allowed else {}


def _check_attributes_kept(name: Field, old: Field) -> None:
    if name or name.value == old["spec"][_ATTRIBUTES].value:
        return
    if release.since(34) and old["status"]["currentVolumeAttributesClassName"].is_set:
        name.forbidden(
            f"update to {'empty string' if name.is_set else 'nil'} is forbidden when"
            " status.currentVolumeAttributesClassName is not nil"
        )
    elif not release.since(34) and old["spec"][_ATTRIBUTES].is_set:
        what = "an empty string" if name.is_set else "nil"
        name.forbidden(f"update from non-nil value to {what} is forbidden")


def claim_status(new: Field, _: Field) -> None:
    """Check the status of a PersistentVolumeClaim."""
    status = new["status"]
    for _, amount in status["capacity"].entries():
        _check_basic(amount)
    new.add(health_condition_errors(status["healthStatus"].value or {}, "status.healthStatus"))
    states = status["allocatedResourceStatuses"]
    field = states.at(reworded(34, "status.allocatedResourceStatus", states.path))
    for name, state in states.entries():
        _check_resource(field.holding(name.text))
        if state.text not in _RESIZE_STATES:
            field.unsupported(_RESIZE_STATES, name.text)
    for name, amount in status["allocatedResources"].entries():
        if _check_resource(name.at("status.allocatedResources")):
            _check_basic(amount)


def _check_resource(name: Field) -> bool:
    return name.follows(names.qualified_name) and (
        not is_native(name.text) or name.one_of(("storage",))
    )
