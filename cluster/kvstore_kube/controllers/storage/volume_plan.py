"""Builds provisioned volumes and bound claims. Pure."""

from kvstore_kube.informer.volume_matching import BOUND_BY_US, annotated, reserved
from kvstore_kube.kube_api.accessors import name_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at

BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
PROVISIONER = "kubernetes.io/host-path"
"""The name of kube-controller-manager's hostPath provisioner."""


def bound(claim: JsonObject, volume: JsonObject) -> JsonObject:
    """Return the claim with `spec.volumeName` and the binding annotations set."""
    spec, name = object_at(claim, "spec"), name_of(volume)
    marks = {BIND_COMPLETED: "yes"}
    if string_at(spec, "volumeName") != name:
        marks[BOUND_BY_US] = "yes"
    return annotated({**claim, "spec": {**spec, "volumeName": name}}, marks)


def bound_status(claim: JsonObject, volume: JsonObject) -> JsonObject:
    """Return the status of a bound claim."""
    spec = object_at(volume, "spec")
    has = {"accessModes": list_at(spec, "accessModes"), "capacity": object_at(spec, "capacity")}
    return {**object_at(claim, "status"), "phase": "Bound", **has}


def provisioned(claim: JsonObject, storage_class: JsonObject, directory: str) -> JsonObject:
    """Build a hostPath volume for a claim, in its own subdirectory of `directory`."""
    name = f"pvc-{uid_of(claim)}"
    requests = object_at(claim, "spec", "resources", "requests")
    spec: JsonObject = {
        "accessModes": list_at(claim, "spec", "accessModes"),
        "capacity": {"storage": requests.get("storage", "0")},
        "hostPath": {"path": f"{directory}/{name}", "type": "DirectoryOrCreate"},
        "persistentVolumeReclaimPolicy": string_at(storage_class, "reclaimPolicy") or "Delete",
        "storageClassName": name_of(storage_class),
    }
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "annotations": {PROVISIONED_BY: PROVISIONER}},
        "spec": spec,
    }
    return reserved(volume, claim)
