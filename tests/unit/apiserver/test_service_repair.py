"""Allocations without a Service are released, and those that a Service lacks are restored."""

import asyncio

import pytest

from kvstore.base.entropy import SystemEntropy
from kvstore_kube.apiserver.context import Resources, ServerContext
from kvstore_kube.apiserver.registry import writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies import cluster_ips, node_ports
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.apiserver.service_repair import LEAKED_ROUNDS, ROUND_S, ServiceRepair
from kvstore_kube.apiserver.storage.codec import stored_bytes
from kvstore_kube.apiserver.storage.store import Store
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.kube_api.catalogue import BY_PLURAL, served
from kvstore_kube.kube_api.objects import JsonObject, with_member
from tests.support.simulated.virtual_store import VirtualStore, simulate

SERVICES = BY_PLURAL["", "v1", "services"]
USED, LEAKED = ("10.96.0.1", 30001), ("10.96.0.2", 30002)
SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web", "namespace": "default"},
    "spec": {"type": "NodePort", "clusterIP": USED[0], "ports": [{"port": 1, "nodePort": USED[1]}]},
}


def context_in(world: VirtualStore) -> ServerContext:
    store = Store(world.client(), clock=world.clock)
    return ServerContext(
        store=store,
        cache=WatchCache(store, root="/registry/"),
        clock=world.clock,
        entropy=SystemEntropy(),
        resources=Resources(served()),
    )


async def allocated(context: ServerContext, address: str, port: int) -> list[bool]:
    stored = await context.store.get(cluster_ips.key_of(context, address))
    return [stored is not None, (await node_ports.read(context)).has(port)]


def test_a_leak_is_released_once_no_request_can_be_in_flight_and_a_loss_is_restored() -> None:
    async def scenario(world: VirtualStore) -> None:
        context = context_in(world)
        await context.store.create(context.key(SERVICES, "default", "web"), stored_bytes(SERVICE))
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


def test_a_value_that_cannot_be_decoded_does_not_stop_the_repair(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scenario(world: VirtualStore) -> None:
        context = context_in(world)
        await context.store.create(context.key(SERVICES, "default", "web"), b"k8s\0")
        async with asyncio.TaskGroup() as tasks:
            running = [
                tasks.create_task(part.run()) for part in (context.cache, ServiceRepair(context))
            ]
            await asyncio.sleep(2.5 * ROUND_S)
            for task in running:
                task.cancel()

    simulate(scenario)
    assert caplog.messages.count("repairing Services failed") == 2


def test_an_update_that_conflicts_releases_only_what_it_allocated() -> None:
    async def scenario(world: VirtualStore) -> None:
        context = context_in(world)
        call = RegistryCall(
            context=context, resource=SERVICES, user=LOOPBACK_USER, namespace="default", name="web"
        )
        revision = await context.store.create(call.key, stored_bytes(SERVICE))
        await cluster_ips.claim(context, USED[0], "default", "next-owner")
        await node_ports.write(context, node_ports.bits_of([USED[1]]), 0)

        async def change(live: JsonObject) -> JsonObject:
            if live["spec"]["type"] == "NodePort":  # meanwhile, another writer gives up both
                external = SERVICE | {"spec": {"type": "ExternalName"}}
                await context.store.update(call.key, stored_bytes(external), seen=revision)
            return with_member(live, ("metadata", "labels"), {"a": "b"})

        await writing.modify(call, change)
        assert await allocated(context, *USED) == [True, True]

    simulate(scenario)
