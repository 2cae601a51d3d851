"""The built-in controllers and the scheduler, as programs in a simulation."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from functools import partial

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.simulation import World
from kvstore_kube.controllers.catalogue import CONTROLLERS, Setting
from kvstore_kube.informer import ObjectList, SharedInformers, WatchEvent, run_controllers
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.discovery import discover
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.recorder import Recorder
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.scheduler.scheduler import Scheduler
from kvstore_kube.simulation.objects import ROOT, prefix_of

_POLL_S = 0.05


async def run_component(
    world: World, connection: Connection, name: str, controllers: Sequence[str]
) -> None:
    """Run built-in controllers, or the scheduler if there are none, without leader election."""
    clock, entropy = SystemClock(), SystemEntropy()
    async with _LazyApi(world, connection, name) as api, asyncio.TaskGroup() as tasks:
        informers, recorder = SharedInformers(api, entropy), Recorder(api, clock, entropy, name)
        environment = Environment(api, informers, recorder, clock, entropy)
        setting = Setting(partial(discover, api), api.raw)
        made = [CONTROLLERS[name](environment, setting) for name in controllers]
        run = partial(run_controllers, made) if made else Scheduler(environment, name=name).run
        tasks.create_task(api.follow_store())
        tasks.create_task(recorder.run())
        tasks.create_task(informers.run())
        await informers.synced()
        await run()


class _LazyApi(HttpApi):
    """Sends no list or watch for a resource until it has had an object.

    The garbage collector follows every resource, and a test uses few. Those requests would take
    half of a short run's time. To the caller, the first event is only a little late.
    """

    def __init__(self, world: World, connection: Connection, name: str) -> None:
        super().__init__(connection, field_manager=name)
        self._world = world
        self._revision = 0
        self._is_used: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)

    async def follow_store(self) -> None:
        while True:
            self._refresh()
            await asyncio.sleep(_POLL_S)

    def _refresh(self) -> None:
        for event in self._world.history(ROOT, after=self._revision):
            # A resource's prefix has one or two segments.
            segments = event.kv.key.decode().removeprefix(ROOT).split("/")
            for length in (1, 2):
                self._is_used[f"{ROOT}{'/'.join(segments[:length])}/"].set()
        self._revision = self._world.revision

    async def list(self, resource: Resource, **selection: str) -> ObjectList:
        self._refresh()
        if not self._is_used[prefix_of(resource)].is_set():
            return ObjectList([], str(self._revision))
        return await super().list(resource, **selection)

    async def watch(self, resource: Resource, **options: str) -> AsyncIterator[WatchEvent]:
        await self._is_used[prefix_of(resource)].wait()
        async for event in super().watch(resource, **options):
            yield event
