"""The kubelet's main loop: runs a worker for each pod on its node."""

import asyncio
from collections.abc import Mapping
from ipaddress import ip_network
from pathlib import Path

from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import uid_of
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at
from kvstore_kube.kubelet.node import NodeConfig
from kvstore_kube.kubelet.pods.dependencies import Node
from kvstore_kube.kubelet.pods.manifests import is_mirror
from kvstore_kube.kubelet.pods.pod_lifecycle import has_ended
from kvstore_kube.kubelet.pods.pod_status import latest_runs
from kvstore_kube.kubelet.pods.pod_worker import PodWorker
from kvstore_kube.kubelet.pods.resizing import Obstacle, why_pending
from kvstore_kube.kubelet.pods.static_pods import StaticPods
from kvstore_kube.kubelet.runtime.interface import Run, Runtime
from kvstore_kube.kubelet.sandbox.host_ports import clash, host_ports
from kvstore_kube.kubelet.sandbox.preparation import NodePreparation
from kvstore_kube.kubelet.sandbox.security import why_forbidden

_POLL_S = 0.1
_READ_MANIFESTS_EVERY_S = 1.0


class AddressesExhausted(Exception):
    """Every address in the node's pod CIDR is in use."""


class Addresses:
    """Allocates pod IPs from a CIDR, whose first address is reserved for the node."""

    def __init__(self, cidr: str) -> None:
        self._hosts = [str(host) for host in ip_network(cidr).hosts()][1:]
        self._taken: dict[str, str] = {}
        self._next = 0

    def take(self, uid: str, wanted: str = "") -> str:
        """Allocate a pod IP: `wanted` if it is free, otherwise the next free one, round robin.

        Raises:
            AddressesExhausted: no address is free.
        """
        if uid in self._taken:
            return self._taken[uid]
        used = set(self._taken.values())
        if wanted in self._hosts and wanted not in used:
            self._taken[uid] = wanted
            return wanted
        for offset in range(len(self._hosts)):
            address = self._hosts[(self._next + offset) % len(self._hosts)]
            if address not in used:
                self._next = (self._next + offset + 1) % len(self._hosts)
                self._taken[uid] = address
                return address
        raise AddressesExhausted

    def release(self, uid: str) -> None:
        """Release a pod's IP."""
        self._taken.pop(uid, None)


class Kubelet:
    """Runs the pods that are bound to one node."""

    def __init__(
        self,
        environment: Environment,
        runtime: Runtime,
        preparation: NodePreparation,
        config: NodeConfig,
    ) -> None:
        self._runtime = runtime
        self._preparation = preparation
        self._pod_cidr = config.pod_cidr
        self._addresses = Addresses(config.pod_cidr)
        self._node = Node(
            environment.api,
            runtime,
            preparation,
            environment.recorder,
            environment.clock,
            config.address,
            config.runs_probes,
            self._admit_resize,
        )
        self._clock = environment.clock
        self._pods = environment.informers.store(PODS)
        self._static = StaticPods(config.manifests, config.name, environment.api, self._pods)
        self._workers: dict[str, PodWorker] = {}
        self._done: set[str] = set()
        """Pods that are cleaned up on this node, but that finalizers keep in the API."""
        self._tasks: asyncio.TaskGroup | None = None
        environment.informers.subscribe(PODS, self._pod_changed)

    async def run(self) -> None:
        """Run all pods until canceled. The informers must have synced."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            # Start with the pods that have an IP, so that no newer pod is allocated it.
            for pod in sorted(self._pods.all(), key=lambda pod: not self._last_address(pod)):
                if not is_mirror(pod):
                    self._add_pod(pod)
            self._follow_manifests()
            await self._preparation.remove_orphaned_networks(self._pod_cidr)
            self._kill_orphans()
            tasks.create_task(self._keep_static_pods())
            while True:
                self._poll_runtime()
                await asyncio.sleep(_POLL_S)

    def worker(self, key: str) -> PodWorker | None:
        """Return the worker of a pod, by namespace and name."""
        for worker in self._workers.values():
            if key_of(worker.pod) == key:
                return worker
        return None

    def namespace(self, worker: PodWorker) -> Path | None:
        """Return the path of a pod's network namespace; None if it uses the host network."""
        return self._preparation.namespace(uid_of(worker.pod))

    def pods(self) -> list[JsonObject]:
        """Return the pods that have a worker."""
        return [worker.pod for worker in self._workers.values()]

    def _admit_resize(self, pod: JsonObject, runs: Mapping[str, Run]) -> Obstacle | None:
        others = [
            worker.allocated
            for uid, worker in self._workers.items()
            if uid != uid_of(pod) and not worker.has_ended
        ]
        return why_pending(pod, runs, others, self._preparation.allocatable)

    async def _keep_static_pods(self) -> None:
        while True:
            self._follow_manifests()
            workers = [worker for worker in self._workers.values() if worker.is_static]
            await self._static.mirror({key_of(worker.pod): worker.pod for worker in workers})
            await asyncio.sleep(_READ_MANIFESTS_EVERY_S)

    def _follow_manifests(self) -> None:
        """Terminate static pods whose manifests were removed or changed, and start new ones.

        A new pod waits until its predecessor of the same name has terminated.
        """
        wanted = self._static.read()
        for uid, worker in self._workers.items():
            if worker.is_static and uid not in wanted:
                worker.end(self._clock.unix())
        for uid, pod in wanted.items():
            key = key_of(pod)
            if uid not in self._workers and self.worker(key) is None:
                mirror = self._static.mirror_of(pod)
                self._add_pod({**pod, "status": object_at(mirror, "status")}, is_static=True)
                if uid in self._workers and mirror is not None:
                    self._workers[uid].mirrored(mirror)

    def _poll_runtime(self) -> None:
        """Poll the runtime, and send every worker the state of its containers."""
        by_pod: dict[str, dict[str, Run]] = {}
        for run in self._runtime.runs():
            by_pod.setdefault(run.id.pod_uid, {})[run.id.name] = run
        for uid, worker in self._workers.items():
            worker.runs_changed(by_pod.get(uid, {}))
            if worker.has_ended and uid in self._preparation.pod_ips and self._tasks is not None:
                self._tasks.create_task(self._release(uid))

    def _kill_orphans(self) -> None:
        """Kill the containers of pods that were deleted while the kubelet was down."""
        known = set(self._workers)
        for uid in {run.id.pod_uid for run in self._runtime.runs()} - known:
            metadata = {"uid": uid, "name": uid, "namespace": "default"}
            pod: JsonObject = {"kind": "Pod", "metadata": metadata, "spec": {}}
            worker = self._begin(uid, pod, "")
            worker.vanish()

    def _pod_changed(self, change: Change) -> None:
        if self._tasks is None:
            return  # `run` starts with the cache's contents
        if is_mirror(change.object):
            worker = self.worker(key_of(change.object))
            if worker is not None and worker.is_static:
                worker.mirrored(change.new)
            return
        uid = uid_of(change.object)
        if change.old is not None and uid_of(change.old) != uid:
            self._vanish(uid_of(change.old))
        if change.new is None:
            self._vanish(uid)
        elif uid in self._workers:
            self._workers[uid].update(change.new)
        else:
            self._add_pod(change.new)

    def _vanish(self, uid: str) -> None:
        worker = self._workers.get(uid)
        if worker is not None:
            worker.vanish()
        self._done.discard(uid)

    def _add_pod(self, pod: JsonObject, *, is_static: bool = False) -> None:
        uid = uid_of(pod)
        if uid in self._done:
            return
        if has_ended(pod):
            is_deleting = bool(string_at(pod, "metadata", "deletionTimestamp"))
            if is_deleting or self._runtime.runs(uid):  # keep its logs until the pod is deleted
                self._begin(uid, pod, string_at(pod, "status", "podIP"), is_static=is_static)
            return
        try:
            address = self._address_of(uid, pod)
        except AddressesExhausted:
            self._node.recorder.warning(
                pod, "FailedCreatePodSandBox", "no address is left in the node's range"
            )
            return
        self._preparation.pod_ips[uid] = address
        is_known = bool(self._runtime.runs(uid))
        others = [other.pod for other in self._workers.values() if not other.has_ended]
        taken = [port for other in others for port in host_ports(other)]
        worker = self._begin(uid, pod, address, is_static=is_static)
        if not is_known and clash(host_ports(pod), taken):
            worker.evict("NodePorts", "Pod was rejected: Predicate NodePorts failed")
        elif not is_known and (why := why_forbidden(pod)):
            worker.evict("SysctlForbidden", f"Pod was rejected: {why}")

    def _address_of(self, uid: str, pod: JsonObject) -> str:
        if member(pod, "spec", "hostNetwork") is True:
            return self._node.host_ip
        return self._addresses.take(uid, self._last_address(pod))

    def _last_address(self, pod: JsonObject) -> str:
        """Return the IP that a pod had before, if any. Its status may not have been written."""
        sandbox = self._runtime.sandbox(uid_of(pod))
        return (sandbox.pod_ip if sandbox else "") or string_at(pod, "status", "podIP")

    def _begin(
        self, uid: str, pod: JsonObject, address: str, *, is_static: bool = False
    ) -> PodWorker:
        worker = PodWorker(self._node, pod, address, is_static=is_static)
        self._workers[uid] = worker
        worker.runs_changed(latest_runs(self._runtime.runs(uid), uid))
        assert self._tasks is not None, "begun before run"
        self._tasks.create_task(self._run_worker(uid, worker))
        return worker

    async def _run_worker(self, uid: str, worker: PodWorker) -> None:
        await worker.run()
        await self._release(uid)
        self._preparation.forget(uid)
        del self._workers[uid]
        shown = self._pods.get(key_of(worker.pod))
        if shown is not None and uid_of(shown) == uid:
            self._done.add(uid)

    async def _release(self, uid: str) -> None:
        """Release the network and IP of a terminated pod."""
        if uid in self._preparation.pod_ips:  # otherwise it is already being released
            await self._preparation.release(uid)
            self._addresses.release(uid)
            for pod in self._pods.all():  # a pod may be waiting for an IP
                if uid_of(pod) not in self._workers and not is_mirror(pod):
                    self._add_pod(pod)
