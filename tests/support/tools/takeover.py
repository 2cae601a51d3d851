"""Runs a migration in this process, with a fault at a chosen request."""

from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from kvstore.base.errors import Corrupt, Standby
from kvstore.client import (
    AsyncClient,
    Client,
)
from kvstore.client.calls import Call
from kvstore.migration.destination import Destination
from kvstore.migration.migration import Migration, Options
from kvstore.wire.pb import rpc_pb2
from tests.support.clusters.process import ClusterProcess

Send = Callable[[], Awaitable[Any]]
Fault = Callable[[Any, Send], Awaitable[Any]]
"""Gets each request to either cluster, and a function that sends it."""


async def no_fault(_: object, send: Send) -> object:
    return await send()


@dataclass
class Pair:
    """An etcd and its standby, each with a client."""

    etcd: ClusterProcess
    standby: ClusterProcess
    old: Client
    new: Client
    reports: list[str] = field(default_factory=list)

    async def migrate(
        self,
        fault: Fault = no_fault,
        when: Callable[[], bool] = lambda: True,
        pause_max_s: float = 30.0,
    ) -> None:
        class Source(AsyncClient):
            async def exchange(self, call: Call[Any, Any]) -> Any:
                return await fault(call.request, lambda: AsyncClient.exchange(self, call))

        class Target(Destination):
            async def exchange(self, call: Call[Any, Any]) -> Any:
                return await fault(call.request, lambda: Destination.exchange(self, call))

        options = Options(
            should_take_over=when, report=self.reports.append, pause_max_s=pause_max_s
        )
        async with Source(self.etcd.endpoints) as old, Target(self.standby.endpoints) as new:
            with closing(await Migration.start(old, new, options)) as migration:
                await migration.run()

    def writable(self) -> list[str]:
        """Return which of the two accept a write."""
        found = []
        for name, client in (("etcd", self.old), ("standby", self.new)):
            with suppress(Corrupt, Standby):
                client.delete("absent")
                found.append(name)
        return found


def is_freeze(request: object) -> bool:
    return isinstance(request, rpc_pb2.AlarmRequest) and request.action == request.ACTIVATE


def once(action: Callable[[], object], *, then: bool) -> Callable[[], bool]:
    """Return a `should_take_over` that first runs `action`, and afterwards returns `then`."""
    calls = count()

    def should_take_over() -> bool:
        if next(calls):
            return then
        action()
        return False

    return should_take_over
