"""Runs a component with its own client, recorder and informers, without leader election."""

import asyncio
from collections.abc import Awaitable, Callable

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.recorder import Recorder

Work = Callable[[], Awaitable[object]]


async def run_component(  # noqa: PLR0913  # two are optional
    connection: Connection,
    name: str,
    prepare: Callable[[Environment, HttpApi], Awaitable[Work]],
    synced: Work,
    *,
    fields: dict[str, str] | None = None,
    host: str = "",
) -> None:
    """Run until cancelled.

    `prepare` subscribes to the informers, and returns the work. When they have synced, `synced` is
    awaited, and then the work.
    """
    clock, entropy = SystemClock(), SystemEntropy()
    async with HttpApi(connection, field_manager=name) as api, asyncio.TaskGroup() as tasks:
        recorder = Recorder(api, clock, entropy, name, host=host)
        informers = SharedInformers(api, entropy, fields=fields)
        work = await prepare(Environment(api, informers, recorder, clock, entropy), api)
        tasks.create_task(recorder.run())
        tasks.create_task(informers.run())
        await informers.synced()
        await synced()
        await work()
