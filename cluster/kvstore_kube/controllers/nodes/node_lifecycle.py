"""The node lifecycle controller: taints unresponsive nodes and evicts their pods."""

from kvstore_kube.controllers.nodes import node_health
from kvstore_kube.controllers.nodes.node_health import Heartbeat
from kvstore_kube.informer.api import DeleteOptions, Ignoring, PatchKind, is_not_found, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import LEASES, NODES, PODS
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import (
    condition,
    conditions_of,
    has_condition,
    is_deleting,
    name_of,
    uid_of,
)
from kvstore_kube.kube_api.disruption import disruption_target
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.times import timestamp

LEASE_NAMESPACE = "kube-node-lease"
_MONITOR_PERIOD_S = 5.0
_ORPHANED_AFTER_S = 40.0


class NodeLifecycleController(Controller):
    """Monitors node heartbeats, and evicts pods from unhealthy nodes."""

    name = "node-lifecycle"

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._nodes = environment.informers.store(NODES)
        self._leases = environment.informers.store(LEASES)
        self._pods = environment.informers.store(PODS)
        self._pods.add_index("node", lambda pod: [string_at(pod, "spec", "nodeName")])
        self._heartbeats: dict[str, Heartbeat] = {}
        self._missing_since: dict[str, float] = {}
        self.follow(environment.informers, NODES)
        environment.informers.subscribe(LEASES, self._lease_changed)
        environment.informers.subscribe(PODS, self._pod_changed)

    async def reconcile(self, key: str) -> None:
        """Update one node's conditions and taints, and evict its pods if necessary."""
        node = self._nodes.get(key)
        if node is None:
            await self._collect_orphans(key)
            return
        self._missing_since.pop(key, None)
        now, unix = self.clock.monotonic(), self.clock.unix()
        sign = node_health.sign_of(node, self._leases.get(f"{LEASE_NAMESPACE}/{key}"))
        known = self._heartbeats.get(key)
        if known is None or known.sign != sign:
            known = self._heartbeats[key] = Heartbeat(sign, now)
        if node_health.is_silent(node, known, unix=unix, now=now):
            node = await self._mark_unknown(node, unix)
        node = await self._taint(node, unix)
        await self._evict(node, unix)
        self.enqueue_after(key, _MONITOR_PERIOD_S)

    async def _mark_unknown(self, node: JsonObject, unix: float) -> JsonObject:
        wanted = node_health.silent_conditions(node, unix)
        if wanted == conditions_of(node):
            return node
        status = {**object_at(node, "status"), "conditions": wanted}
        written = await self._api.update(NODES, {**node, "status": status}, subresource="status")
        name = name_of(node)
        self._recorder.normal(node, "NodeNotReady", f"Node {name} status is now: NodeNotReady")
        for pod in self._pods.by_index("node", name):
            await self._mark_pod_not_ready(pod, unix)
        return written

    async def _mark_pod_not_ready(self, pod: JsonObject, unix: float) -> None:
        ready = condition(pod, "Ready")
        if string_at(ready, "status") != "True":
            return
        with_transition_time = {**ready, "status": "False", "lastTransitionTime": timestamp(unix)}
        patch = {"status": {"conditions": [with_transition_time]}}
        with Ignoring(is_not_found):
            await self._api.patch(
                ref_to(PODS, pod), patch, kind=PatchKind.STRATEGIC, subresource="status"
            )

    async def _taint(self, node: JsonObject, unix: float) -> JsonObject:
        is_any_healthy = any(map(self._is_healthy, self._nodes.all()))
        wanted = node_health.taints(node, evicts=is_any_healthy, stamp=timestamp(unix))
        if wanted == list_at(node, "spec", "taints"):
            return node
        spec = {**object_at(node, "spec"), "taints": wanted}
        return await self._api.update(NODES, {**node, "spec": spec})

    def _is_healthy(self, node: JsonObject) -> bool:
        """Whether a node is ready and has sent a heartbeat within half the grace period.

        When all nodes stop responding together, one exceeds the full grace period slightly before
        the others, which must not count as healthy at that point.
        """
        heartbeat = self._heartbeats.get(name_of(node))
        is_recent = (
            heartbeat is None
            or self.clock.monotonic() - heartbeat.seen_at < node_health.GRACE_S / 2
        )
        return is_recent and has_condition(node, "Ready")

    async def _evict(self, node: JsonObject, unix: float) -> None:
        taints = list_at(node, "spec", "taints")
        name = name_of(node)
        is_out_of_service = node_health.is_out_of_service(node)
        for pod in self._pods.by_index("node", name):
            if is_out_of_service and is_deleting(pod):
                await self._collect(pod, "PodGC: node is out of service")
                continue
            due = node_health.evictable_at(pod, taints)
            if due is None or is_deleting(pod) or is_finished(pod):
                continue
            if due > unix:
                self.enqueue_after(name, due - unix)
                continue
            why = "Taint manager: deleting due to NoExecute taint"
            condition_now = disruption_target("DeletionByTaintManager", why, timestamp(unix))
            await self._delete_pod(pod, condition_now, DeleteOptions(uid=uid_of(pod)))
            self._recorder.normal(
                pod, "TaintManagerEviction", f"Marking for deletion Pod {key_of(pod)}"
            )

    async def _collect_orphans(self, name: str) -> None:
        """Delete the pods of a deleted node, unless the node reappears within a grace period."""
        pods = self._pods.by_index("node", name)
        self._heartbeats.pop(name, None)
        if not pods or not name:
            self._missing_since.pop(name, None)
            return
        now = self.clock.monotonic()
        due = self._missing_since.setdefault(name, now) + _ORPHANED_AFTER_S
        if due > now:
            self.queue.add_at(name, due)
            return
        for pod in pods:
            await self._collect(pod, "PodGC: node no longer exists")

    async def _collect(self, pod: JsonObject, why: str) -> None:
        """Force-delete a pod whose kubelet can no longer finish the deletion."""
        now = timestamp(self.clock.unix())
        condition_now = disruption_target("DeletionByPodGC", why, now)
        await self._delete_pod(pod, condition_now, DeleteOptions(uid=uid_of(pod), grace_s=0))

    async def _delete_pod(self, pod: JsonObject, why: JsonObject, options: DeleteOptions) -> None:
        status: JsonObject = {"conditions": [why]}
        if options.grace_s == 0 and not is_finished(pod):
            status["phase"] = "Failed"
        with Ignoring(is_not_found):
            await self._api.patch(
                ref_to(PODS, pod),
                {"status": status},
                kind=PatchKind.STRATEGIC,
                subresource="status",
            )
            await self._api.delete(ref_to(PODS, pod), options)

    def _lease_changed(self, change: Change) -> None:
        ref = ref_to(LEASES, change.object)
        if ref.namespace == LEASE_NAMESPACE:
            self.enqueue(ref.name)

    def _pod_changed(self, change: Change) -> None:
        name = string_at(change.object, "spec", "nodeName")
        if name:
            self.enqueue(name)
