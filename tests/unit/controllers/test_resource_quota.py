"""Deleting an object releases its share of an object count quota."""

import asyncio
from collections.abc import Sequence

from kvstore_kube.controllers.policy.resource_quota import ResourceQuotaController
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import DEPLOYMENTS, RESOURCE_QUOTAS
from kvstore_kube.kube_api.resource import Resource
from tests.support.kube_fake_api import FakeApi, SettableClock
from tests.support.kube_world import CountingEntropy, LateInformers, SilentRecorder


async def test_deleting_an_object_of_any_resource_releases_quota_immediately() -> None:
    async def discover() -> Sequence[Resource]:
        return [DEPLOYMENTS]

    clock = SettableClock()
    api = FakeApi(clock)
    informers = LateInformers(api)
    environment = Environment(api, informers, SilentRecorder(), clock, CountingEntropy())
    controller = ResourceQuotaController(environment, discover)
    limit = "count/deployments.apps"
    for name in ("one", "other"):
        api.put(DEPLOYMENTS, {"metadata": {"namespace": "default", "name": name}, "spec": {}})
    metadata = {"namespace": "default", "name": "few"}
    api.put(RESOURCE_QUOTAS, {"metadata": metadata, "spec": {"hard": {limit: "2"}}})
    informers.relist()

    def is_at_rest() -> bool:
        return not informers.behind() and (controller.queue.next_due() or 0) > clock.now + 200

    async def until_used(count: str) -> None:
        async with asyncio.timeout(30):
            while not is_at_rest() or api.objects(RESOURCE_QUOTAS)[0]["status"]["used"] != {
                limit: count
            }:
                for late in informers.behind():
                    informers.deliver(late)
                await asyncio.sleep(0.01)

    running = asyncio.ensure_future(controller.run())
    await until_used("2")
    api.remove(DEPLOYMENTS, "default/one")
    await until_used("1")
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
