"""Delays the deletion of PVCs and PVs while they are in use."""

from kvstore_kube.controllers.common.pod_state import is_deleting, is_finished
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.volume_claims import claims_of

CLAIM_FINALIZER = "kubernetes.io/pvc-protection"
VOLUME_FINALIZER = "kubernetes.io/pv-protection"


class _Protection(Controller):
    """Removes a finalizer from deleted objects that are unused."""

    resource: Resource
    finalizer: str

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._objects = environment.informers.store(self.resource)
        self.follow(environment.informers, self.resource)

    async def _is_used(self, value: JsonObject) -> bool:
        raise NotImplementedError

    async def reconcile(self, key: str) -> None:
        """Remove the finalizer of one object if it is deleted and unused."""
        value = self._objects.get(key)
        if value is None or not is_deleting(value):
            return
        finalizers = list_at(value, "metadata", "finalizers")
        if self.finalizer in finalizers and not await self._is_used(value):
            left = [one for one in finalizers if one != self.finalizer]
            metadata = {**object_at(value, "metadata"), "finalizers": left}
            await self._api.update(self.resource, {**value, "metadata": metadata})


class ClaimProtectionController(_Protection):
    """Protects PVCs that a scheduled, non-terminated pod uses."""

    name = "persistentvolumeclaim-protection"
    resource = PERSISTENT_VOLUME_CLAIMS
    finalizer = CLAIM_FINALIZER

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        environment.informers.subscribe(PODS, self._pod_changed)

    async def _is_used(self, value: JsonObject) -> bool:
        """Check pods from the API server: the cache may lack a new pod that uses the claim."""
        name, namespace = (string_at(value, "metadata", at) for at in ("name", "namespace"))
        pods = (await self._api.list(PODS, namespace=namespace)).items
        return any(
            string_at(pod, "spec", "nodeName") and not is_finished(pod) and name in claims_of(pod)
            for pod in pods
        )

    def _pod_changed(self, change: Change) -> None:
        if change.new is None or is_finished(change.new):
            namespace = string_at(change.object, "metadata", "namespace")
            for name in claims_of(change.object):
                self.enqueue(f"{namespace}/{name}")


class VolumeProtectionController(_Protection):
    """Protects PVs that are bound to a claim."""

    name = "persistentvolume-protection"
    resource = PERSISTENT_VOLUMES
    finalizer = VOLUME_FINALIZER

    async def _is_used(self, value: JsonObject) -> bool:
        return string_at(value, "status", "phase") == "Bound"
