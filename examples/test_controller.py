"""Tests controller.py against an API server. The fixture `kubeconfig` has a new namespace."""

import asyncio
from pathlib import Path

from controller import CONFIG_MAPS, GREETINGS, TYPE, install, run

from kvstore_kube.informer import Api, HttpApi, Ref, from_kubeconfig


async def wait_for_text(api: Api, ref: Ref, text: str) -> None:
    async with asyncio.timeout(30):
        while True:
            found = await api.list(
                ref.resource, namespace=ref.namespace, fields=f"metadata.name={ref.name}"
            )
            if [config_map["data"] for config_map in found.items] == [{"text": text}]:
                return
            await asyncio.sleep(0.02)


def test_a_config_map_follows_its_greeting(kubeconfig: Path) -> None:
    connection = from_kubeconfig(kubeconfig)
    namespace = connection.namespace
    greeting, config_map = Ref(GREETINGS, namespace, "ann"), Ref(CONFIG_MAPS, namespace, "ann")

    async def scenario() -> None:
        async with HttpApi(connection, field_manager="test") as api, asyncio.TaskGroup() as tasks:
            await install(api, namespace)
            controller = tasks.create_task(run(connection))

            metadata = {"namespace": namespace, "name": "ann"}
            await api.create(GREETINGS, TYPE | {"metadata": metadata, "spec": {"who": "Ann"}})
            await wait_for_text(api, config_map, "Hello, Ann!")

            await api.patch(greeting, {"spec": {"who": "Bob"}})
            await wait_for_text(api, config_map, "Hello, Bob!")

            await api.delete(config_map)
            await wait_for_text(api, config_map, "Hello, Bob!")
            controller.cancel()

    asyncio.run(scenario())
