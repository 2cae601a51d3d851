"""The PersistentVolume controllers: binding, provisioning and reclaiming."""

import asyncio
import shutil
from pathlib import Path

from kvstore_kube.controllers.storage import volume_plan as plan
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    Ref,
    delete_if_there,
    get_if_there,
    is_already_exists,
    ref_to,
    update_status,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import (
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    STORAGE_CLASSES,
)
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.informer.volume_matching import (
    annotated,
    chosen,
    freed,
    is_for,
    is_reached,
    is_reserved,
    reserved,
)
from kvstore_kube.kube_api.accessors import is_deleting, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.volume_claims import (
    SELECTED_NODE,
    claims_of,
    class_of,
    waits_for_consumer,
)

_REQUEUE_S = 15.0
_PROVISIONER_MARKS = (
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
)


class VolumeClaimsController(Controller):
    """Binds each claim to an existing volume, or provisions a new one.

    `directory` holds the volumes of the `kubernetes.io/host-path` provisioner; empty disables it.
    """

    name = "persistentvolume-binder"

    def __init__(self, environment: Environment, directory: str) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._directory = directory
        self._claims = environment.informers.store(PERSISTENT_VOLUME_CLAIMS)
        self._volumes = environment.informers.store(PERSISTENT_VOLUMES)
        self._classes = environment.informers.store(STORAGE_CLASSES)
        self._pods = environment.informers.store(PODS)
        self._nodes = environment.informers.store(NODES)
        self.follow(environment.informers, PERSISTENT_VOLUME_CLAIMS)
        environment.informers.subscribe(PERSISTENT_VOLUMES, self._volume_changed)
        environment.informers.subscribe(STORAGE_CLASSES, lambda _: self._wake_waiting())
        environment.informers.subscribe(PODS, self._pod_changed)

    async def reconcile(self, key: str) -> None:
        """Advance the binding of one claim by one step."""
        claim = self._claims.get(key)
        if claim is None or is_deleting(claim):
            return
        name = string_at(claim, "spec", "volumeName")
        if not name:
            await self._find(claim)
            return
        volume = self._volumes.get(name)
        if volume is not None and (
            not object_at(volume, "spec", "claimRef") or is_for(volume, claim)
        ):
            await self._bind(claim, volume)
        elif plan.BIND_COMPLETED in object_at(claim, "metadata", "annotations"):
            await self._lose(claim)
        else:
            text = f'volume "{name}" does not exist, or is bound to another claim'
            self._recorder.warning(claim, "FailedBinding", text)
            self.enqueue_after(key, _REQUEUE_S)

    async def _find(self, claim: JsonObject) -> None:
        storage_class = self._classes.get(class_of(claim))
        volumes = self._volumes.all()
        if not waits_for_consumer(storage_class):
            volume = chosen(volumes, claim)
        elif own := next((volume for volume in volumes if is_for(volume, claim)), None):
            volume = own  # pre-bound by the scheduler or a user
        elif node_name := self._node_of(claim):
            labels = object_at(self._nodes.get(node_name), "metadata", "labels")
            volume = chosen(volumes, claim, lambda volume: is_reached(volume, labels, node_name))
        else:
            text = "waiting for first consumer to be created before binding"
            self._recorder.normal(claim, "WaitForFirstConsumer", text)
            return
        if volume is not None:
            await self._bind(claim, volume)
        elif storage_class is not None:
            await self._provision(claim, storage_class)
        elif name := class_of(claim):
            text = f'storageclass.storage.k8s.io "{name}" not found'
            self._recorder.warning(claim, "ProvisioningFailed", text)
        else:
            text = "no persistent volumes available for this claim and no storage class is set"
            self._recorder.normal(claim, "FailedBinding", text)

    def _node_of(self, claim: JsonObject) -> str:
        """Return the node chosen for a claim, or that of a pod which uses it; empty if none."""
        if selected := object_at(claim, "metadata", "annotations").get(SELECTED_NODE):
            return str(selected)
        name = name_of(claim)
        pods = self._pods.in_namespace(namespace_of(claim))
        nodes = (string_at(pod, "spec", "nodeName") for pod in pods if name in claims_of(pod))
        return next(filter(None, nodes), "")

    async def _provision(self, claim: JsonObject, storage_class: JsonObject) -> None:
        provisioner = string_at(storage_class, "provisioner")
        if provisioner != plan.PROVISIONER or not self._directory:
            await self._leave_to(provisioner, claim)
            return
        volume = plan.provisioned(claim, storage_class, self._directory)
        await asyncio.to_thread(
            _make_directory, Path(string_at(volume, "spec", "hostPath", "path"))
        )
        try:
            volume = await self._api.create(PERSISTENT_VOLUMES, volume)
        except ApiError as error:
            if is_already_exists(error):
                return  # a watch event will follow
            raise
        name = name_of(volume)
        text = f"Successfully provisioned volume {name} using {provisioner}"
        self._recorder.normal(claim, "ProvisioningSucceeded", text)

    async def _leave_to(self, provisioner: str, claim: JsonObject) -> None:
        """Annotate the claim for an external provisioner."""
        annotations = object_at(claim, "metadata", "annotations")
        marks = dict.fromkeys(_PROVISIONER_MARKS, provisioner)
        if not marks.items() <= annotations.items():
            await self._api.update(PERSISTENT_VOLUME_CLAIMS, annotated(claim, marks))
        text = (
            "Waiting for a volume to be created either by the external provisioner"
            f" '{provisioner}' or manually by the system administrator"
        )
        self._recorder.normal(claim, "ExternalProvisioning", text)

    async def _bind(self, claim: JsonObject, volume: JsonObject) -> None:
        """Bind a claim and a volume to each other, resuming a partial binding if there is one."""
        volume = await self._write(PERSISTENT_VOLUMES, volume, reserved(volume, claim))
        status = {**object_at(volume, "status"), "phase": "Bound"}
        await update_status(self._api, PERSISTENT_VOLUMES, volume, status)
        claim = await self._write(PERSISTENT_VOLUME_CLAIMS, claim, plan.bound(claim, volume))
        await update_status(
            self._api, PERSISTENT_VOLUME_CLAIMS, claim, plan.bound_status(claim, volume)
        )

    async def _lose(self, claim: JsonObject) -> None:
        status = {**object_at(claim, "status"), "phase": "Lost"}
        if status != object_at(claim, "status"):
            text = "Bound claim has lost its PersistentVolume. Data on the volume is lost!"
            self._recorder.warning(claim, "ClaimLost", text)
            await update_status(self._api, PERSISTENT_VOLUME_CLAIMS, claim, status)

    async def _write(self, resource: Resource, old: JsonObject, new: JsonObject) -> JsonObject:
        return old if new == old else await self._api.update(resource, new)

    def _volume_changed(self, change: Change) -> None:
        reference = object_at(change.object, "spec", "claimRef")
        if reference:
            self.enqueue(f"{string_at(reference, 'namespace')}/{string_at(reference, 'name')}")
        else:
            self._wake_waiting()

    def _wake_waiting(self) -> None:
        for claim in self._claims.all():
            if not string_at(claim, "spec", "volumeName"):
                self.enqueue(key_of(claim))

    def _pod_changed(self, change: Change) -> None:
        was = string_at(change.old or {}, "spec", "nodeName")
        if string_at(change.object, "spec", "nodeName") != was:
            namespace = namespace_of(change.object)
            for name in claims_of(change.object):
                self.enqueue(f"{namespace}/{name}")


class VolumesController(Controller):
    """Applies the reclaim policy to volumes whose claims are gone."""

    name = "persistentvolume-reclaimer"

    def __init__(self, environment: Environment, directory: str) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._directory = directory
        self._volumes = environment.informers.store(PERSISTENT_VOLUMES)
        self._volumes.add_index("claim", _claim_key)
        self.follow(environment.informers, PERSISTENT_VOLUMES)
        environment.informers.subscribe(PERSISTENT_VOLUME_CLAIMS, self._claim_changed)

    async def reconcile(self, key: str) -> None:
        """Free or delete a volume whose claim is gone."""
        volume = self._volumes.get(key)
        if volume is None:
            return
        reference = object_at(volume, "spec", "claimRef")
        if not string_at(reference, "uid"):
            if not is_deleting(volume):
                await self._set_phase(volume, "Available")
            return
        claim = await self._claim_of(reference)
        is_provisioned = plan.PROVISIONED_BY in object_at(volume, "metadata", "annotations")
        is_used = string_at(volume, "status", "phase") in ("Bound", "Released")
        if claim is None and is_reserved(volume) and not (is_provisioned or is_used):
            await self._api.update(PERSISTENT_VOLUMES, freed(volume))
        elif claim is None:
            await self._set_phase(volume, "Released")
            if string_at(volume, "spec", "persistentVolumeReclaimPolicy") == "Delete":
                await self._remove(volume)
        elif string_at(claim, "spec", "volumeName") not in ("", key) and is_reserved(volume):
            # The scheduler pre-bound this volume before it saw the claim bound to another.
            await self._api.update(PERSISTENT_VOLUMES, freed(volume))

    async def _claim_of(self, reference: JsonObject) -> JsonObject | None:
        """Fetch the claim from the API server, because the cache may not have it yet."""
        namespace, name = string_at(reference, "namespace"), string_at(reference, "name")
        claim = await get_if_there(self._api, Ref(PERSISTENT_VOLUME_CLAIMS, namespace, name))
        return claim if claim and uid_of(claim) == string_at(reference, "uid") else None

    async def _set_phase(self, volume: JsonObject, phase: str) -> None:
        status = object_at(volume, "status")
        if string_at(status, "phase") != phase:
            body = {**volume, "status": {**status, "phase": phase}}
            await self._api.update(PERSISTENT_VOLUMES, body, subresource="status")

    async def _remove(self, volume: JsonObject) -> None:
        """Delete a volume and its files, unless an external provisioner created it."""
        annotations = object_at(volume, "metadata", "annotations")
        if annotations.get(plan.PROVISIONED_BY) != plan.PROVISIONER or not self._directory:
            return
        name = name_of(volume)
        # Use the name, which has no slash. The hostPath could point anywhere.
        await asyncio.to_thread(shutil.rmtree, Path(self._directory) / name, ignore_errors=True)
        options = DeleteOptions(uid=uid_of(volume))
        await delete_if_there(self._api, ref_to(PERSISTENT_VOLUMES, volume), options)

    def _claim_changed(self, change: Change) -> None:
        """Enqueue every volume that is reserved for the claim, since only one can be bound."""
        for volume in self._volumes.by_index("claim", key_of(change.object)):
            self.enqueue(key_of(volume))


def _claim_key(volume: JsonObject) -> list[str]:
    """Index function: the key of the claim that a volume is reserved for."""
    reference = object_at(volume, "spec", "claimRef")
    return [f"{string_at(reference, 'namespace')}/{string_at(reference, 'name')}"]


def _make_directory(path: Path) -> None:
    """Create a directory that containers of any user can write to."""
    path.mkdir(parents=True, exist_ok=True)
    path.chmod(0o777)
