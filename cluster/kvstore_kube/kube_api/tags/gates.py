"""Drops the fields of feature gates that are off, unless the stored object uses the feature."""

from collections.abc import Iterator, Mapping
from functools import cache

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import Schema, schema_of
from kvstore_kube.kube_api.tags.outline import Outline, Outliner
from kvstore_kube.kube_api.tags.pod_gates import drop_disabled_features

_CORRECTIONS = {
    "apps.v1.DeploymentStatus.terminatingReplicas": "DeploymentReplicaSetTerminatingReplicas",
    "apps.v1.ReplicaSetStatus.terminatingReplicas": "DeploymentReplicaSetTerminatingReplicas",
    "apps.v1.RollingUpdateStatefulSetStrategy.maxUnavailable": "MaxUnavailableStatefulSet",
    "batch.v1.JobSpec.managedBy": "JobManagedBy",
    "batch.v1.JobSpec.podReplacementPolicy": "JobPodReplacementPolicy",
    "core.v1.ContainerStatus.allocatedResources": "InPlacePodVerticalScaling",
    "core.v1.ContainerStatus.stopSignal": "",
    "core.v1.Lifecycle.stopSignal": "ContainerStopSignals",
    "core.v1.NodeStatus.runtimeHandlers": "",  # either of its gates suffices, and one is locked on
    "core.v1.PodSpec.hostUsers": "UserNamespacesSupport",
    "core.v1.TopologySpreadConstraint.matchLabelKeys": "MatchLabelKeysInPodTopologySpread",
    "core.v1.TypedObjectReference.namespace": "",  # the whole reference is dropped
    "core.v1.VolumeProjection.podCertificate": "PodCertificateRequest",
    "core.v1.VolumeMountStatus.volumeStatus": "ImageVolumeWithDigest",
    "core.v1.VolumeStatus.image": "",  # the whole status is dropped
    "storage.v1.CSIDriverSpec.storageCapacity": "",  # its gate is long gone
}
"""The fields that kube-apiserver treats differently from what their tags say."""
_WITH_VOLUME_CLASS = ("PersistentVolume", "PersistentVolumeClaim")


def drop_disabled(kind: Kind, new: JsonObject, old: JsonObject | None) -> None:
    """Remove fields from `new` in place."""
    drop_disabled_features(kind, new, old)
    schema = schema_of(kind)
    outline = None if schema is None else _outliner(release.current()).of(schema)
    if outline is None or not (uses := list(_uses(outline, new))):
        return
    if kind.kind not in _WITH_VOLUME_CLASS:  # the templates of claims keep the field
        uses = [use for use in uses if use[1] != "volumeAttributesClassName"]
    in_use = {gate for _, _, gate in _uses(outline, old)}
    for struct, name, gate in uses:
        if gate not in in_use:
            del struct[name]


def _uses(outline: Outline[str], obj: JsonObject | None) -> Iterator[tuple[JsonObject, str, str]]:
    for struct, part in outline.structs(obj):
        yield from ((struct, name, gate) for name, gate in part.tags.items() if name in struct)


def field_gates(minor: int) -> Mapping[str, str]:
    """Return the gates that each field needs, separated by spaces, by `definition.field`."""
    corrected = {f"io.k8s.api.{key}": gate for key, gate in _CORRECTIONS.items()}
    return {**release.table("field_gates", minor), **corrected}


@cache
def _outliner(current: release.Release) -> Outliner[str]:
    gates = field_gates(current.minor)

    def disabled_gate(key: str, _: Schema) -> str | None:
        return next(
            (gate for gate in gates.get(key, "").split() if not current.enabled(gate)), None
        )

    return Outliner(disabled_gate)
