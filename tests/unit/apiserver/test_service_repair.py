"""Allocations without a Service are released, and those that a Service lacks are restored."""

import asyncio

from kvstore.base.entropy import SystemEntropy
from kvstore_kube.apiserver.context import Resources, ServerContext
from kvstore_kube.apiserver.registry.strategies import cluster_ips, node_ports
from kvstore_kube.apiserver.service_repair import LEAKED_ROUNDS, ServiceRepair
from kvstore_kube.apiserver.storage.codec import stored_bytes
from kvstore_kube.apiserver.storage.store import Store
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.kube_api.catalogue import BY_PLURAL, served
from tests.support.virtual_store import VirtualStore, simulate

USED, LEAKED = ("10.96.0.1", 30001), ("10.96.0.2", 30002)
SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web", "namespace": "default"},
    "spec": {"type": "NodePort", "clusterIP": USED[0], "ports": [{"port": 1, "nodePort": USED[1]}]},
}


async def allocated(context: ServerContext, address: str, port: int) -> list[bool]:
    stored = await context.store.get(cluster_ips.key_of(context, address))
    return [stored is not None, (await node_ports.read(context)).has(port)]


def test_a_leak_is_released_once_no_request_can_be_in_flight_and_a_loss_is_restored() -> None:
    async def scenario(world: VirtualStore) -> None:
        store = Store(world.client(), clock=world.clock)
        context = ServerContext(
            store=store,
            cache=WatchCache(store, root="/registry/"),
            clock=world.clock,
            entropy=SystemEntropy(),
            resources=Resources(served()),
        )
        key = context.key(BY_PLURAL["", "v1", "services"], "default", "web")
        await store.create(key, stored_bytes(SERVICE))
        await cluster_ips.claim(context, LEAKED[0], "default", "crashed")
        await node_ports.write(context, node_ports.bits_of([LEAKED[1]]), 0)
        repair = ServiceRepair(context)
        async with asyncio.TaskGroup() as tasks:
            following = tasks.create_task(context.cache.run())
            await context.cache.is_ready.wait()
            for _ in range(LEAKED_ROUNDS):
                assert await allocated(context, *LEAKED) == [True, True]
                await repair.run_round()
                assert await allocated(context, *USED) == [True, True]
            assert await allocated(context, *LEAKED) == [False, False]
            following.cancel()

    simulate(scenario)
