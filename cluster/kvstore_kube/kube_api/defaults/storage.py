"""Defaults for StorageClasses and CSIDrivers."""

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.defaults.setting import default, struct
from kvstore_kube.kube_api.objects import JsonObject


def _storage_class(obj: JsonObject) -> None:
    default(obj, reclaimPolicy="Delete", volumeBindingMode="Immediate")


def _driver(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    default(
        spec,
        attachRequired=True,
        podInfoOnMount=False,
        storageCapacity=False,
        fsGroupPolicy="ReadWriteOnceWithFSType",
        requiresRepublish=False,
    )
    if release.enabled("SELinuxMountReadWriteOncePod"):
        default(spec, seLinuxMount=False)
    if release.enabled("VolumeLimitScaling"):
        default(spec, preventPodSchedulingIfMissing=False)
    if not spec.get("volumeLifecycleModes"):
        spec["volumeLifecycleModes"] = ["Persistent"]


def _node(obj: JsonObject) -> None:
    if release.since(37):
        struct(obj, "status")


SETTERS = {
    ("storage.k8s.io", "CSINode"): _node,
    ("storage.k8s.io", "StorageClass"): _storage_class,
    ("storage.k8s.io", "CSIDriver"): _driver,
}
