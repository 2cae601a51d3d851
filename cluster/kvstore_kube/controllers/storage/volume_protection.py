"""Delays the deletion of PVCs, PVs and VolumeAttributesClasses while they are in use."""

import asyncio
from collections.abc import Sequence

from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.reflector import OptionalReflector
from kvstore_kube.informer.resources import (
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    VOLUME_ATTRIBUTES_CLASSES,
)
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.kube_api.accessors import finalizers_of, is_deleting, name_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.volume_claims import claims_of

CLAIM_FINALIZER = "kubernetes.io/pvc-protection"
VOLUME_FINALIZER = "kubernetes.io/pv-protection"
CLASS_FINALIZER = "kubernetes.io/vac-protection"
_CLASS_FIELDS = (
    ("spec", "volumeAttributesClassName"),
    ("status", "currentVolumeAttributesClassName"),
    ("status", "modifyVolumeStatus", "targetVolumeAttributesClassName"),
)


class _Protection(Controller):
    """Removes a finalizer from deleted objects that are unused."""

    resource: Resource
    finalizer: str

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._objects = self._followed(environment)

    def _followed(self, environment: Environment) -> Store:
        self.follow(environment.informers, self.resource)
        return environment.informers.store(self.resource)

    async def _is_used(self, value: JsonObject) -> bool:
        raise NotImplementedError

    async def reconcile(self, key: str) -> None:
        """Remove the finalizer of one object if it is deleted and unused."""
        value = self._objects.get(key)
        if value is None or not is_deleting(value):
            return
        finalizers = finalizers_of(value)
        if self.finalizer in finalizers and not await self._is_used(value):
            left = [finalizer for finalizer in finalizers if finalizer != self.finalizer]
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
            namespace = namespace_of(change.object)
            for name in claims_of(change.object):
                self.enqueue(f"{namespace}/{name}")


class VolumeProtectionController(_Protection):
    """Protects PVs that are bound to a claim."""

    name = "persistentvolume-protection"
    resource = PERSISTENT_VOLUMES
    finalizer = VOLUME_FINALIZER

    async def _is_used(self, value: JsonObject) -> bool:
        return string_at(value, "status", "phase") == "Bound"


class AttributesClassProtectionController(_Protection):
    """Protects VolumeAttributesClasses that a PV or a PVC names.

    Kubernetes 1.33 lacks the kind, so it has its own reflector: a shared one would never sync.
    """

    name = "volumeattributesclass-protection"
    resource = VOLUME_ATTRIBUTES_CLASSES
    finalizer = CLASS_FINALIZER

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self._entropy = environment.entropy
        for users in (PERSISTENT_VOLUMES, PERSISTENT_VOLUME_CLAIMS):
            environment.informers.subscribe(users, self._user_changed)

    def _followed(self, environment: Environment) -> Store:
        return Store()

    async def run(self) -> None:
        """Follow the kind, once it is served."""
        reflector = OptionalReflector(
            self._api, self.resource, self._objects, self._changed, self._entropy
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(reflector.run())
            await super().run()

    def _changed(self, changes: Sequence[Change]) -> None:
        for change in changes:
            self.enqueue(key_of(change.object))

    def _user_changed(self, change: Change) -> None:
        for name in filter(None, _classes_of(change.old)):
            self.enqueue(name)

    async def _is_used(self, value: JsonObject) -> bool:
        """Check the API server: the caches may lack a new user of the class."""
        for users in (PERSISTENT_VOLUMES, PERSISTENT_VOLUME_CLAIMS):
            listed = await self._api.list(users)
            if any(name_of(value) in _classes_of(user) for user in listed.items):
                return True
        return False


def _classes_of(user: JsonObject | None) -> list[str]:
    return [string_at(user, *path) for path in _CLASS_FIELDS]
