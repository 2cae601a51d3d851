"""Helpers for PVCs and StorageClasses, shared by the scheduler, controllers and kubelet. Pure."""

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at, without_member

SELECTED_NODE = "volume.kubernetes.io/selected-node"
"""The annotation that names the node for which a claim's volume should be provisioned."""
OLDER_CLASS = "volume.beta.kubernetes.io/storage-class"


def class_of(value: JsonObject) -> str:
    """Return the storage class of a claim or a volume; empty if it has none."""
    older = object_at(value, "metadata", "annotations").get(OLDER_CLASS)
    return str(older) if older else string_at(value, "spec", "storageClassName")


def claim_of(pod: JsonObject, volume: JsonObject) -> str:
    """Return the name of the claim of a pod's volume; empty if it has none."""
    if "ephemeral" in volume:
        return f"{string_at(pod, 'metadata', 'name')}-{string_at(volume, 'name')}"
    return string_at(volume, "persistentVolumeClaim", "claimName")


def claims_of(pod: JsonObject) -> list[str]:
    """Return the names of a pod's claims."""
    return [name for volume in list_at(pod, "spec", "volumes") if (name := claim_of(pod, volume))]


def waits_for_consumer(storage_class: JsonObject | None) -> bool:
    """Whether a StorageClass delays binding until a pod is scheduled (WaitForFirstConsumer)."""
    return string_at(storage_class, "volumeBindingMode") == "WaitForFirstConsumer"


def with_both_sources(spec: JsonObject) -> JsonObject:
    """Return a claim's spec with `dataSource` and `dataSourceRef` filled from each other."""
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source is not None and reference is None:
        return spec | {"dataSourceRef": dict(source)}
    if reference is not None and source is None and not reference.get("namespace"):
        return spec | {"dataSource": without_member(reference, ["namespace"])}
    return spec
