"""The sync loop of kube-proxy: turns informer state into rules for the data plane."""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Protocol

from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import ENDPOINT_SLICES, SERVICES
from kvstore_kube.kube_proxy.rules import Frontend, Rule, rules, without_loopback

logger = logging.getLogger(__name__)

_BATCH_DELAY_S = 0.05
_RESYNC_S = 30.0
_RETRY_S = 1.0


class DataPlane(Protocol):
    """Forwards connections from Service addresses to endpoints."""

    async def apply(self, rules: Mapping[Frontend, Rule]) -> list[str]:
        """Install `rules`, and return an error message for each failure."""
        ...

    async def close(self) -> None:
        """Stop forwarding, and remove everything that was installed."""
        ...


class Proxy:
    """Keeps a node's data plane in sync with Services and EndpointSlices.

    With `only_loopback_port`, Services lead to no other port on loopback. `machine` is the address
    of the machine, if the node has its own network.
    """

    def __init__(  # noqa: PLR0913  # injected dependencies
        self,
        environment: Environment,
        plane: DataPlane,
        *,
        node_name: str,
        node_addresses: Sequence[str],
        only_loopback_port: int | None = None,
        machine: str = "",
    ) -> None:
        self._machine = machine
        self._only_loopback_port = only_loopback_port
        self._restricted: set[str] = set()
        self._plane = plane
        self._node_name = node_name
        self._node_addresses = node_addresses
        self._services = environment.informers.store(SERVICES)
        self._slices = environment.informers.store(ENDPOINT_SLICES)
        self._wake = asyncio.Event()
        for resource in (SERVICES, ENDPOINT_SLICES):
            environment.informers.subscribe(resource, lambda _: self._wake.set())

    async def run(self) -> None:
        """Sync on every change until canceled, batching changes that arrive together."""
        while True:
            self._wake.clear()
            failures = await self.sync()
            for failure in failures:
                logger.warning("failed to sync proxy rules: %s", failure)
            try:
                async with asyncio.timeout(_RETRY_S if failures else _RESYNC_S):
                    await self._wake.wait()
            except TimeoutError:
                continue
            await asyncio.sleep(_BATCH_DELAY_S)

    async def sync(self) -> list[str]:
        """Apply the rules for the current contents of the informer caches."""
        wanted = rules(
            self._services.all(),
            self._slices.all(),
            node_name=self._node_name,
            node_addresses=self._node_addresses,
            machine=self._machine,
        )
        if self._only_loopback_port is not None:
            allowed = without_loopback(wanted, self._only_loopback_port, self._machine)
            restricted = {
                rule.service
                for frontend, rule in wanted.items()
                if frontend not in allowed or len(allowed[frontend].backends) < len(rule.backends)
            }
            for service in sorted(restricted - self._restricted):
                logger.warning("ignoring the loopback addresses of Service %s", service)
            wanted, self._restricted = allowed, restricted
        return await self._plane.apply(wanted)
