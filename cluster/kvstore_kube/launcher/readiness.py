"""Waits until the nodes of a local cluster are ready. The store also has the last run's status."""

import asyncio
import time
from contextlib import suppress
from pathlib import Path

from kvstore.local.supervision import StopRequest
from kvstore_kube.controllers.nodes import node_health
from kvstore_kube.controllers.storage.default_class import ensure_default_class
from kvstore_kube.informer.api import Api, ApiError, Unreachable
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import LEASES, NODES, PODS
from kvstore_kube.kube_api.accessors import condition
from kvstore_kube.kube_api.objects import list_at, object_at, string_at
from kvstore_kube.kube_api.times import micro_timestamp
from kvstore_kube.kubelet.node import LEASE_NAMESPACE
from kvstore_kube.launcher import companion
from kvstore_kube.launcher.leftovers import exited_containers

_POLL_S = 0.2
_PODS_S_MAX = 30.0
"""Hundreds of pods, or those of a removed node, must not make the cluster's start time out."""
_NOT_READY = (node_health.NOT_READY, node_health.UNREACHABLE)


class Readiness:
    """Create it before the kubelets start."""

    def __init__(self, directory: Path, count: int) -> None:
        self._kubeconfig = directory / companion.KUBECONFIG
        self._count = count
        self._started_at = time.time()
        self._exited = exited_containers(directory)

    async def wait(self, stopping: StopRequest) -> list[str]:
        """Create the default StorageClass, and return the ready nodes; none if `stopping`."""
        async with HttpApi(from_kubeconfig(self._kubeconfig), field_manager="kvstore-local") as api:
            has_class = False
            while not stopping.is_set():
                with suppress(ApiError, Unreachable):
                    if not has_class:
                        await ensure_default_class(api)
                        has_class = True
                    ready = await self._ready_nodes(api)
                    if len(ready) >= self._count and not await self._has_stale_pods(api):
                        return sorted(ready)
                await asyncio.sleep(_POLL_S)
        return []

    async def _ready_nodes(self, api: Api) -> set[str]:
        serving = {  # a kubelet renews its Lease only once it serves
            string_at(lease, "metadata", "name")
            for lease in (await api.list(LEASES, namespace=LEASE_NAMESPACE)).items
            if string_at(lease, "spec", "renewTime") > micro_timestamp(self._started_at)
        }
        return serving & {
            string_at(node, "metadata", "name")
            for node in (await api.list(NODES)).items
            if condition(node, "Ready").get("status") == "True"
            and all(taint["key"] not in _NOT_READY for taint in list_at(node, "spec", "taints"))
        }

    async def _has_stale_pods(self, api: Api) -> bool:
        if not self._exited or time.time() > self._started_at + _PODS_S_MAX:
            return False
        return any(
            object_at(status, "state", "running")
            and string_at(status, "containerID") in self._exited
            for pod in (await api.list(PODS)).items
            for status in list_at(pod, "status", "containerStatuses")
        )
