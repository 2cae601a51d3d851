"""Creates the PVCs of generic ephemeral volumes, which share their pod's lifetime."""

from kvstore_kube.controllers.common.ownership import controller_of, controller_ref
from kvstore_kube.controllers.common.pod_state import is_active
from kvstore_kube.informer.api import Ignoring, is_already_exists
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PERSISTENT_VOLUME_CLAIMS, PODS
from kvstore_kube.kube_api.accessors import namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.volume_claims import claim_of


class EphemeralVolumesController(Controller):
    """Creates PVCs from pods' claim templates; the garbage collector deletes them with the pods."""

    name = "ephemeral-volume"

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._pods = environment.informers.store(PODS)
        self._claims = environment.informers.store(PERSISTENT_VOLUME_CLAIMS)
        self.follow(environment.informers, PODS)

    async def reconcile(self, key: str) -> None:
        """Create the missing claims of one pod."""
        pod = self._pods.get(key)
        if pod is None or not is_active(pod):
            return
        for volume in list_at(pod, "spec", "volumes"):
            if "ephemeral" in volume:
                await self._ensure(pod, volume)

    async def _ensure(self, pod: JsonObject, volume: JsonObject) -> None:
        namespace = namespace_of(pod)
        name = claim_of(pod, volume)
        present = self._claims.get(f"{namespace}/{name}")
        if present is not None:
            if string_at(controller_of(present) or {}, "uid") != uid_of(pod):
                text = f"the claim {name} was not created for this pod"
                self._recorder.warning(pod, "FailedBinding", text)
            return
        template = object_at(volume, "ephemeral", "volumeClaimTemplate")
        metadata = {
            **object_at(template, "metadata"),
            "name": name,
            "namespace": namespace,
            "ownerReferences": [controller_ref(pod)],
        }
        kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        claim = {**kind, "metadata": metadata, "spec": object_at(template, "spec")}
        with Ignoring(is_already_exists):
            await self._api.create(PERSISTENT_VOLUME_CLAIMS, claim)
