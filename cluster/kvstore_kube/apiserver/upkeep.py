"""The one owner of the bootstrap objects, and of the endpoints of the `kubernetes` Service.

The system namespaces, the Service and its endpoints are checked in every round, against the cache.
The rest is provided once for each history of the store, so a default role that an administrator
deletes stays deleted until a restart. A step that fails is tried again in the next round, and never
stops the server: an administrator needs it to remove the cause, such as a webhook or a full store.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from itertools import chain

from kvstore_kube.apiserver import bootstrap, server_leases, stored_release
from kvstore_kube.apiserver.admission.chain import SERVICE_ACCOUNT
from kvstore_kube.apiserver.authorization import default_roles
from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.proxy.aggregation import client_cas
from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.apiserver.storage.store import (
    OutcomeUnknown,
    RpcError,
    TooManyRequests,
    Unavailable,
)
from kvstore_kube.kube_api import default_levels
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject

logger = logging.getLogger(__name__)

ROUND_S = server_leases.TTL_S / 3
_RETRY_PAUSE_S = 0.5
_REPEATED_WARNING_S = 60.0
Step = Callable[[], Awaitable[None]]
"""An idempotent write, which several servers may make at the same time."""


class Upkeep:
    """Call `prepare` before the server listens, and then `advertise` and `run`."""

    def __init__(self, context: ServerContext, config: Config) -> None:
        self._context = context
        self._config = config
        self._host = config.advertised_host or config.host
        self._port = config.port
        self._client_cas = list(client_cas(config))
        self._lease: server_leases.ServerLease | None = None
        self._history = 0
        self._pending: list[Step] = []
        self._warned_at: dict[str, float] = {}

    async def prepare(self) -> None:
        """Provide what the first request may need, and leave the rest to `run`."""
        self._history, self._pending = self._context.cache.history, []
        for stage in self._stages():
            are_done = await asyncio.gather(*map(self._attempt, stage))
            self._pending += [
                step for step, is_done in zip(stage, are_done, strict=True) if not is_done
            ]
        if not self._config.is_minimal:
            self._pending += self._ensuring(
                default_roles.objects_of_controllers(),
                bootstrap.api_services(),
                default_levels.objects(),
            )

    async def advertise(self, port: int) -> None:
        """Make this server, which now listens on `port`, an endpoint of the Service."""
        self._port = port
        if not server_leases.is_endpoint(self._host):
            logger.warning(
                "the Service kubernetes cannot lead to %s: pass --advertise-address", self._host
            )
        elif not self._config.is_minimal:
            self._lease = server_leases.ServerLease(self._context, self._host, port)
            await self._attempt(self._lease.renew)
        await self._attempt(self._write_endpoints)

    async def run(self) -> None:
        """Run rounds until cancelled: periodically, and when a server comes or goes."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keep_lease())  # apart, since a round may wait for webhooks
            cache = self._context.cache
            while True:
                await cache.is_ready.wait()
                watcher = cache.watch(f"{self._context.root}{server_leases.PREFIX}", after=None)
                assert watcher is not None
                while not watcher.has_ended:
                    await self._run_round()
                    await watcher.take(ROUND_S)

    async def withdraw(self) -> None:
        """Tell the other servers that this one stops. Call it after cancelling `run`."""
        if self._lease is not None:
            await self._lease.release()

    async def _keep_lease(self) -> None:
        while self._lease is not None:
            await asyncio.sleep(ROUND_S)
            await self._attempt(self._lease.renew)

    async def _run_round(self) -> None:
        if self._history != self._context.cache.history:
            await self.prepare()
        for step in self._ensuring(bootstrap.namespaces(), self._service_objects()):
            await self._attempt(step)
        await self._attempt(self._write_endpoints)
        self._pending = [step for step in self._pending if not await self._attempt(step)]

    def _stages(self) -> list[list[Step]]:
        """Return the steps of `prepare`. Each stage needs the ones before it."""
        context, config = self._context, self._config
        binds_nodes = not config.authorizes_nodes
        roles = [] if config.is_minimal else list(default_roles.objects(binds_nodes=binds_nodes))
        if config.serves_resource_metrics:
            roles.append(default_roles.metrics_reader())
        last: list[Step] = [partial(bootstrap.remove_stale_api_services, context)]
        last += [partial(bootstrap.write, context, obj) for obj in self._client_cas]
        if config.authorizes_nodes:
            last.append(partial(bootstrap.revoke, context, default_roles.binding_of_nodes()))
        if config.creates_accounts and SERVICE_ACCOUNT not in config.disabled_plugins:
            last += self._ensuring(bootstrap.default_accounts())
        return [
            [partial(stored_release.ensure, context, config)],
            self._ensuring(bootstrap.namespaces(), roles),
            self._ensuring(self._service_objects(), bootstrap.priority_classes()),
            last,
        ]

    def _service_objects(self) -> Iterable[JsonObject]:
        return bootstrap.service_objects(self._context.service_network, self._config.port)

    def _ensuring(self, *objects: Iterable[JsonObject]) -> list[Step]:
        return [partial(bootstrap.ensure_one, self._context, obj) for obj in chain(*objects)]

    async def _write_endpoints(self) -> None:
        hosts, port = server_leases.running_servers(self._context, self._port)
        if self._config.is_minimal:
            hosts = [self._host]
        for obj in bootstrap.endpoint_objects(hosts, port) if hosts else ():
            await bootstrap.write(self._context, obj)

    async def _attempt(self, step: Step) -> bool:
        """Take a step, waiting for a store that is away; return False if it is refused."""
        while True:
            await self._context.cache.is_ready.wait()
            try:
                await step()
            except (Unavailable, OutcomeUnknown, TooManyRequests) as failure:
                self._warn(failure)
                await asyncio.sleep(_RETRY_PAUSE_S)
            except Exception as failure:  # also a stored value that cannot be decoded
                self._warn(failure)
                return False
            else:
                return True

    def _warn(self, failure: Exception) -> None:
        now = self._context.clock.monotonic()
        self._warned_at = {
            text: at for text, at in self._warned_at.items() if now - at < _REPEATED_WARNING_S
        }
        if str(failure) not in self._warned_at:
            self._warned_at[str(failure)] = now
            logger.warning(
                "a bootstrap object cannot be written yet: %s",
                failure,
                exc_info=None if isinstance(failure, ApiError | RpcError | Unreadable) else failure,
            )
