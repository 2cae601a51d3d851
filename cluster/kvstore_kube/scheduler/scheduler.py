"""The scheduling loop: reads informers, and writes bindings, conditions and events."""

import asyncio
import logging
from collections.abc import Mapping, Sequence

from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    Ignoring,
    PatchKind,
    Ref,
    Unreachable,
    is_conflict,
    is_not_found,
    ref_to,
)
from kvstore_kube.informer.conditions import observed_generation
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import (
    NAMESPACES,
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    POD_DISRUPTION_BUDGETS,
    PODS,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    SERVICES,
    STATEFUL_SETS,
    STORAGE_CLASSES,
)
from kvstore_kube.informer.service_selection import services_for
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.informer.volume_matching import is_for, reserved
from kvstore_kube.kube_api.accessors import (
    condition,
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    owners_of,
    uid_of,
)
from kvstore_kube.kube_api.disruption import disruption_target
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import (
    LabelSelector,
    Requirement,
    equality_selector,
    label_selector,
)
from kvstore_kube.kube_api.times import timestamp
from kvstore_kube.kube_api.volume_claims import SELECTED_NODE
from kvstore_kube.scheduler.cache import Cache
from kvstore_kube.scheduler.decision import Decision, decide
from kvstore_kube.scheduler.node_info import Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo
from kvstore_kube.scheduler.preemption import Candidate, may_preempt, preempt
from kvstore_kube.scheduler.queue import SchedulingQueue
from kvstore_kube.scheduler.volumes import Arrangement, PodVolumes, arranged, volumes_of

logger = logging.getLogger(__name__)

DEFAULT_NAME = "default-scheduler"
_OWNERS: Mapping[str, Resource] = {
    "ReplicationController": REPLICATION_CONTROLLERS,
    "ReplicaSet": REPLICA_SETS,
    "StatefulSet": STATEFUL_SETS,
}
_BINDINGS_MAX = 64


class Scheduler:
    """Binds pods that name this scheduler to nodes, one decision at a time.

    A pod that was just bound is *assumed* on its node until the watch shows it there.
    """

    def __init__(self, environment: Environment, *, name: str = DEFAULT_NAME) -> None:
        informers = environment.informers
        self._api = environment.api
        self._recorder = environment.recorder
        self._clock = environment.clock
        self._entropy = environment.entropy
        self._name = name
        self._queue = SchedulingQueue()
        self._cache = Cache(self._labels_of_namespaces)
        self._unknown: set[str] = set()
        self._wake = asyncio.Event()
        self._bindings = asyncio.Semaphore(_BINDINGS_MAX)
        self._pods = informers.store(PODS)
        self._nodes = informers.store(NODES)
        self._namespaces = informers.store(NAMESPACES)
        self._budgets = informers.store(POD_DISRUPTION_BUDGETS)
        self._services = informers.store(SERVICES)
        self._owners = {kind: informers.store(resource) for kind, resource in _OWNERS.items()}
        self._claims = informers.store(PERSISTENT_VOLUME_CLAIMS)
        self._volumes = informers.store(PERSISTENT_VOLUMES)
        self._classes = informers.store(STORAGE_CLASSES)
        for resource in (PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, STORAGE_CLASSES):
            informers.subscribe(resource, lambda _: self._cluster_changed(self._clock.monotonic()))
        informers.subscribe(PODS, self._pod_changed)
        informers.subscribe(NODES, self._node_changed)
        for resource in (NAMESPACES, POD_DISRUPTION_BUDGETS, SERVICES, *_OWNERS.values()):
            informers.subscribe(resource, lambda _: None)

    async def run(self) -> None:
        """Schedule pods until canceled."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                await asyncio.sleep(0)  # yield, so that a long queue cannot starve lease renewal
                pod = self._queue.take(self._clock.monotonic())
                if pod is None:
                    await self._wait_for_work()
                    continue
                node_name = await self.schedule(pod)
                if node_name is not None:
                    await self._bindings.acquire()
                    tasks.create_task(self._bind_and_release(pod, node_name))

    async def step(self) -> bool:
        """Schedule and bind the next ready pod. Return whether there was one."""
        pod = self._queue.take(self._clock.monotonic())
        if pod is None:
            return False
        node_name = await self.schedule(pod)
        if node_name is not None:
            await self.bind(pod, node_name)
        return True

    async def schedule(self, pod: JsonObject) -> str | None:
        """Choose a node for a pod and assume the pod on it. Return the node's name, if any."""
        key = key_of(pod)
        if not await self._settle_unknown(pod):
            self._queue.retry(key, self._clock.monotonic())
            return None
        current = self._pods.get(key)
        if current is None or not self._is_ours(current):
            self._queue.park(key, self._clock.monotonic())
            self._queue.remove(key)
            return None
        info = PodInfo(current, volumes=self._volumes_of(current))
        snapshot = self.snapshot(info)
        decision = decide(info, snapshot, self._kind_of(current))
        best = decision.best
        if not best:
            await self._failed(info, snapshot, decision)
            return None
        chosen = best[int(self._entropy.fraction() * len(best))]
        self._cache.assume(PodInfo(current, chosen))
        return chosen

    async def bind(self, pod: JsonObject, node_name: str) -> None:
        """Send the binding to the API server, and requeue the pod if that fails."""
        key, uid = key_of(pod), uid_of(pod)
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {**_named(pod), "uid": uid},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node_name},
        }
        try:
            if not await self._has_volumes(pod, node_name):
                self._cache.forget(uid)
                self._wait_for_volumes(pod)
                return
            await self._api.post(ref_to(PODS, pod), "binding", binding)
        except Unreachable as error:
            # The binding may have succeeded: keep the pod assumed until its outcome is known.
            self._unknown.add(uid)
            self._not_bound(key, node_name, error)
            return
        except ApiError as error:
            self._cache.forget(uid)
            self._not_bound(key, node_name, error)
            return
        self._recorder.normal(pod, "Scheduled", f"Successfully assigned {key} to {node_name}")

    async def _has_volumes(self, pod: JsonObject, node_name: str) -> bool:
        """Return whether all of a pod's claims are bound; if not, start binding them for its node.

        A pod is bound only after its claims, so that it never waits on a node for a volume that
        cannot be provided there.
        """
        volumes = self._volumes_of(pod)
        if not volumes.undecided:
            return True
        labels = object_at(self._nodes.get(node_name), "metadata", "labels")
        arrangement = arranged(volumes, labels, node_name) or Arrangement()
        for volume, claim in arrangement.reserve:
            if not is_for(volume, claim):
                try:
                    await self._api.update(PERSISTENT_VOLUMES, reserved(volume, claim))
                except ApiError as error:
                    if is_conflict(error):  # another claim won, or the cache is stale
                        return False
                    raise
        for claim in arrangement.provision:
            if SELECTED_NODE not in object_at(claim, "metadata", "annotations"):
                patch = {"metadata": {"annotations": {SELECTED_NODE: node_name}}}
                ref = ref_to(PERSISTENT_VOLUME_CLAIMS, claim)
                await self._api.patch(ref, patch, kind=PatchKind.MERGE)
        return False

    def _wait_for_volumes(self, pod: JsonObject) -> None:
        """Park a pod until its claims change, or retry it if that may already have happened."""
        volumes = self._volumes_of(pod)
        is_requested = all(
            SELECTED_NODE in object_at(wanted.claim, "metadata", "annotations")
            or any(is_for(volume, wanted.claim) for volume in volumes.present)
            for wanted in volumes.undecided
        )
        wait = self._queue.park if volumes.undecided and is_requested else self._queue.retry
        wait(key_of(pod), self._clock.monotonic())
        self._wake.set()

    def _not_bound(self, key: str, node_name: str, error: ApiError | Unreachable) -> None:
        logger.warning("not bound", extra={"pod": key, "node": node_name, "why": str(error)})
        if isinstance(error, ApiError) and (is_not_found(error) or is_conflict(error)):
            self._queue.park(key, self._clock.monotonic())  # a watch event will follow
        else:
            self._queue.retry(key, self._clock.monotonic())
        self._wake.set()

    async def _settle_unknown(self, pod: JsonObject) -> bool:
        """Resolve a binding with an unknown outcome by reading the pod.

        Return whether it worked.
        """
        uid = uid_of(pod)
        if uid not in self._unknown:
            return True
        try:
            live = await self._api.get(ref_to(PODS, pod))
        except Unreachable:
            return False
        except ApiError as error:
            if not is_not_found(error):
                return False
            live = {}
        self._unknown.discard(uid)
        if not string_at(live, "spec", "nodeName"):
            self._cache.forget(uid)
        return True

    async def _bind_and_release(self, pod: JsonObject, node_name: str) -> None:
        try:
            await self.bind(pod, node_name)
        finally:
            self._bindings.release()

    async def _wait_for_work(self) -> None:
        self._wake.clear()
        due = self._queue.next_due()
        try:
            async with asyncio.timeout(
                None if due is None else max(due - self._clock.monotonic(), 0)
            ):
                await self._wake.wait()
        except TimeoutError:
            return

    # --- snapshots

    def snapshot(self, incoming: PodInfo) -> Snapshot:
        """Return the current snapshot for scheduling a pod."""
        return self._cache.snapshot(incoming)

    def _volumes_of(self, pod: JsonObject) -> PodVolumes:
        return volumes_of(pod, self._claims.get, self._volumes, self._classes.get)

    def _labels_of_namespaces(self) -> Mapping[str, JsonObject]:
        return {name_of(namespace): labels_of(namespace) for namespace in self._namespaces.all()}

    def _kind_of(self, pod: JsonObject) -> LabelSelector | None:
        """Return the combined selector of a pod's Services and controller, if it has any."""
        namespace = namespace_of(pod)
        requirements: list[Requirement] = []
        for service in services_for(pod, self._services):
            requirements += equality_selector(member(service, "spec", "selector")).requirements
        for reference in owners_of(pod):
            store = self._owners.get(string_at(reference, "kind"))
            owner = store.get(f"{namespace}/{string_at(reference, 'name')}") if store else None
            if owner is not None and reference.get("controller") is True:
                spec = member(owner, "spec", "selector")
                is_label_map = reference["kind"] == "ReplicationController"
                requirements += (
                    equality_selector(spec) if is_label_map else label_selector(spec)
                ).requirements
        return LabelSelector(tuple(requirements)) if requirements else None

    # --- unschedulable pods

    async def _failed(self, info: PodInfo, snapshot: Snapshot, decision: Decision) -> None:
        message = decision.why()
        nominated = ""
        try:
            if snapshot.nodes and may_preempt(info, snapshot):
                preemption = preempt(info, snapshot, decision, self._budgets.all())
                if preemption.chosen is None:
                    message += f" {preemption.why}"
                else:
                    nominated = preemption.chosen.node_name
                    await self._evict_victims(info, preemption.chosen)
            self._recorder.warning(info.pod, "FailedScheduling", message)
            await self._set_unschedulable(info.pod, message, nominated)
        except (ApiError, Unreachable) as error:
            logger.warning("status not written", extra={"pod": info.name, "why": str(error)})
        self._queue.park(key_of(info.pod), self._clock.monotonic())

    async def _evict_victims(self, info: PodInfo, candidate: Candidate) -> None:
        why = f"{self._name}: preempting to accommodate a higher priority pod"
        for victim in candidate.victims:
            now = timestamp(self._clock.unix())
            target = disruption_target("PreemptionByScheduler", why, now)
            with Ignoring(is_not_found):
                await self._set_condition(victim.pod, target)
                await self._api.delete(ref_to(PODS, victim.pod), DeleteOptions(uid=victim.uid))
            text = f"Preempted by pod {info.uid} on node {candidate.node_name}"
            self._recorder.normal(victim.pod, "Preempted", text)

    async def _set_unschedulable(self, pod: JsonObject, message: str, nominated: str) -> None:
        before = condition(pod, "PodScheduled")
        # A release that does not track generations drops the field.
        generation = pod["metadata"].get("generation")
        is_current = before.get("observedGeneration", generation) == generation
        is_same = string_at(before, "message") == message and is_current
        if is_same and (
            not nominated or string_at(pod, "status", "nominatedNodeName") == nominated
        ):
            return
        unscheduled = {
            "type": "PodScheduled",
            "status": "False",
            "reason": "Unschedulable",
            "message": message,
            "lastTransitionTime": string_at(before, "lastTransitionTime")
            or timestamp(self._clock.unix()),
        }
        more = {"nominatedNodeName": nominated} if nominated else {}
        await self._set_condition(pod, unscheduled, more)

    async def _set_condition(
        self, pod: JsonObject, new: JsonObject, more: JsonObject | None = None
    ) -> None:
        observed = observed_generation(pod)
        patch = {"status": {"conditions": [new | observed], **(more or {})}}
        await self._api.patch(
            ref_to(PODS, pod), patch, kind=PatchKind.STRATEGIC, subresource="status"
        )

    # --- informer events

    def _is_ours(self, pod: JsonObject) -> bool:
        """Whether a pod is pending, ungated and assigned to this scheduler."""
        return (
            not string_at(pod, "spec", "nodeName")
            and (string_at(pod, "spec", "schedulerName") or DEFAULT_NAME) == self._name
            and not is_deleting(pod)
            and not list_at(pod, "spec", "schedulingGates")
            and not self._cache.is_assumed(uid_of(pod))
        )

    def _pod_changed(self, change: Change) -> None:
        now = self._clock.monotonic()
        pod = change.object
        uid = uid_of(pod)
        if change.old is not None and uid_of(change.old) != uid:
            self._cache.remove_pod(uid_of(change.old))  # it was recreated under the same name
        if change.new is not None:
            self._cache.set_pod(change.new)
        if change.new is None:
            self._cache.remove_pod(uid)
            self._unknown.discard(uid)
            self._queue.remove(key_of(pod))
            self._cluster_changed(now)
        elif string_at(pod, "spec", "nodeName"):
            self._unknown.discard(uid)
            self._queue.remove(key_of(pod))
            if is_finished(pod) or _labels_changed(change):
                self._cluster_changed(now)
            elif change.old is None or not string_at(change.old, "spec", "nodeName"):
                self._cluster_changed(now)  # it may satisfy other pods' affinity
        elif self._is_ours(pod):
            if change.old is None or _spec_changed(change):
                self._queue.put(pod, now)
                self._wake.set()
        elif not self._cache.is_assumed(uid):
            self._queue.remove(key_of(pod))

    def _node_changed(self, change: Change) -> None:
        if change.new is None:
            self._cache.remove_node(key_of(change.object))
            return
        self._cache.set_node(change.new)
        if change.old is None or _scheduling_fields(change.old) != _scheduling_fields(change.new):
            self._cluster_changed(self._clock.monotonic())

    def _cluster_changed(self, now: float) -> None:
        self._queue.changed(now)
        self._wake.set()


def _named(pod: JsonObject) -> JsonObject:
    ref: Ref = ref_to(PODS, pod)
    return {"namespace": ref.namespace, "name": ref.name}


def _labels_changed(change: Change) -> bool:
    old: JsonObject = change.old or {}
    return labels_of(old) != labels_of(change.object)


def _spec_changed(change: Change) -> bool:
    """Whether a pending pod's labels or spec changed."""
    old: JsonObject = change.old or {}
    return _labels_changed(change) or old.get("spec") != change.object.get("spec")


def _scheduling_fields(node: JsonObject) -> Sequence[object]:
    """Return the fields of a node that affect scheduling."""
    return (labels_of(node), object_at(node, "spec"), object_at(node, "status", "allocatable"))
