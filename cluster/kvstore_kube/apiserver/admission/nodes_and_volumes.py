"""Small plugins: the taint on new nodes, volume protection finalizers, and PVC resizing."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api.built_in import STORAGE_CLASSES
from kvstore_kube.kube_api.errors import forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.quantity import Quantity, parse_quantity
from kvstore_kube.kube_api.volume_claims import class_of

NOT_READY = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}
_PROTECTION = {
    ("", "persistentvolumeclaims"): "kubernetes.io/pvc-protection",
    ("", "persistentvolumes"): "kubernetes.io/pv-protection",
    ("storage.k8s.io", "volumeattributesclasses"): "kubernetes.io/vac-protection",
}


class TaintNodesByCondition(Plugin):
    """Taints new nodes, so that they get no pods before they are ready."""

    async def mutate(self, attributes: Attributes) -> None:
        """Add the taint."""
        resource, node = attributes.resource, attributes.obj
        if (resource.group, resource.plural) != ("", "nodes") or node is None:
            return
        if attributes.operation is Operation.CREATE:
            spec = node.setdefault("spec", {})
            taints = list_at(spec, "taints")
            if not any(taint.get("key") == NOT_READY["key"] for taint in taints):
                spec["taints"] = [*taints, dict(NOT_READY)]


class StorageObjectInUseProtection(Plugin):
    """Delays the removal of a PersistentVolume, PVC or VolumeAttributesClass until it is unused."""

    async def mutate(self, attributes: Attributes) -> None:
        """Add the protection finalizer, which a controller removes."""
        finalizer = _PROTECTION.get((attributes.resource.group, attributes.resource.plural))
        obj = attributes.obj
        if finalizer is None or obj is None:
            return
        if attributes.operation is Operation.CREATE:
            finalizers = list_at(obj, "metadata", "finalizers")
            obj["metadata"]["finalizers"] = list(dict.fromkeys([*finalizers, finalizer]))


class PersistentVolumeClaimResize(Plugin):
    """Allows a PVC to grow only if its StorageClass allows volume expansion."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context

    async def validate(self, attributes: Attributes) -> None:
        """Reject a larger size for a claim whose volume cannot be expanded."""
        resource, claim, old = attributes.resource, attributes.obj, attributes.old
        place = resource.group, resource.plural, attributes.subresource
        if place != ("", "persistentvolumeclaims", "") or claim is None or old is None:
            return
        if _size(claim) <= _size(old):
            return
        why = ""
        if string_at(old, "status", "phase") != "Bound":
            why = "Only bound persistent volume claims can be expanded"
        elif not self._can_grow(claim):
            why = (
                "only dynamically provisioned pvc can be resized and the storageclass that"
                " provisions the pvc must support resize"
            )
        if why:
            raise forbidden(resource.plural, "", attributes.name, why)

    def _can_grow(self, claim: JsonObject) -> bool:
        name = class_of(claim)
        entry = self._context.find(STORAGE_CLASSES, "", name) if name else None
        return entry is not None and member(entry.decoded(), "allowVolumeExpansion") is True


def _size(claim: JsonObject) -> Quantity:
    return parse_quantity(string_at(claim, "spec", "resources", "requests", "storage") or "0")
