"""Programs on unmodified Kubernetes clients. Each fails unless it gets its work done."""

import asyncio
import socket
import sys

import kopf
import lightkube
from kubernetes import config
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.configmaplock import ConfigMapLock
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import ConfigMap

from kvstore_kube.informer.resources import CONFIG_MAPS
from kvstore_kube.simulation import start_cluster

ORDER = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}}


async def kopf_operator(world):
    """An operator handles a new object."""
    kube = await start_cluster(world, controllers="")

    def main():
        registry = kopf.OperatorRegistry()

        @kopf.on.login(registry=registry)
        def login(**_):
            return kopf.ConnectionInfo(server=kube.connection.server)

        @kopf.on.create("configmaps", registry=registry)
        def created(patch, **_):
            patch["data"] = {"handled": "yes"}

        kopf.run(registry=registry, namespaces=["default"])
        sys.exit()

    await kube.api.create(CONFIG_MAPS, ORDER)
    kube.start(main, restart=True)
    return await kube.until(lambda: "data" in kube.objects(CONFIG_MAPS, "default")[0])


async def kubernetes_election(world):
    """Of two candidates, which exit when they stop leading, one leads after the faults."""
    kube, leaders = await start_cluster(world, controllers=""), set()

    def main():
        config.load_kube_config(str(kube.kubeconfig))
        name = socket.gethostname()
        lock = ConfigMapLock("leader", "default", name)
        settings = electionconfig.Config(lock, 17, 15, 5, lambda: leaders.add(name), sys.exit)
        try:
            leaderelection.LeaderElection(settings).run()
        finally:
            leaders.discard(name)

    kube.start(main, restart=True)
    kube.start(main, restart=True)
    await asyncio.sleep(20)
    return await kube.until(lambda: len(leaders) == 1)


async def async_lightkube(world):
    """A watch of lightkube, which is built on httpx and anyio, sees what it has applied."""
    kube = await start_cluster(world, controllers="")

    async def main():
        settings = lightkube.KubeConfig.from_file(kube.kubeconfig)
        client = lightkube.AsyncClient(settings, field_manager="test")
        await client.apply(ConfigMap(metadata=ObjectMeta(name="a")))
        _, seen = await anext(aiter(client.watch(ConfigMap)))
        return seen.metadata.name == "a"

    return await kube.start(main, restart=True)
