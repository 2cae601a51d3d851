"""A quota's usage is recounted after a deletion, but not between a charge and its write."""

import asyncio
from collections.abc import Sequence

from kvstore_kube.controllers.policy.resource_quota import QUIET_S, ResourceQuotaController
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import DEPLOYMENTS, RESOURCE_QUOTAS
from kvstore_kube.kube_api.objects import string_at
from kvstore_kube.kube_api.resource import Resource
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.world import CountingEntropy, LateInformers, SilentRecorder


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
        return not informers.behind() and (controller.queue.next_due() or 0) > clock.now

    def used() -> str:
        return string_at(api.objects(RESOURCE_QUOTAS)[0], "status", "used", limit)

    async def until_used(count: str) -> None:
        async with asyncio.timeout(30):
            while not is_at_rest() or used() != count:
                for late in informers.behind():
                    informers.deliver(late)
                await asyncio.sleep(0.01)

    running = asyncio.ensure_future(controller.run())
    await until_used("2")
    api.remove(DEPLOYMENTS, "default/one")
    await until_used("1")
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def test_a_charge_stays_until_the_quota_is_quiet() -> None:
    async def discover() -> Sequence[Resource]:
        return []

    clock = SettableClock()
    api = FakeApi(clock)
    informers = LateInformers(api)
    environment = Environment(api, informers, SilentRecorder(), clock, CountingEntropy())
    controller = ResourceQuotaController(environment, discover)

    async def used_after(seconds: float) -> str:
        clock.now += seconds
        while True:
            for late in informers.behind():
                informers.deliver(late)
            if (key := controller.queue.take(clock.monotonic())) is not None:
                await controller.reconcile(key)
                controller.reconciled(key, None)
            elif not informers.behind():
                return str(api.objects(RESOURCE_QUOTAS)[0]["status"]["used"]["pods"])

    metadata = {"namespace": "default", "name": "few"}
    api.put(RESOURCE_QUOTAS, {"metadata": metadata, "spec": {"hard": {"pods": "2"}}})
    informers.relist()
    assert await used_after(0) == "0"
    for count in "12":  # admission charges a pod that is not stored yet
        (quota,) = api.objects(RESOURCE_QUOTAS)
        api.put(RESOURCE_QUOTAS, {**quota, "status": quota["status"] | {"used": {"pods": count}}})
        assert await used_after(0) == await used_after(QUIET_S - 1) == count
    assert await used_after(1) == "0"
