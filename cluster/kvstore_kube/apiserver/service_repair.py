"""Makes the allocated cluster IPs and node ports agree with the stored Services.

An allocation and the write of its Service are separate transactions, so a crash or a timeout
between them leaks the allocation. One that a request in flight has made looks the same, so a leak
is only released once it has lasted for several rounds. Every server runs this; all writes are
conditional.
"""

import asyncio
import contextlib
import logging
from collections.abc import Hashable, Iterable
from typing import Generic, TypeVar

from kvstore_kube.apiserver.context import READ_TIMEOUT_S, ServerContext
from kvstore_kube.apiserver.registry.strategies import cluster_ips, node_ports
from kvstore_kube.apiserver.storage.store import Modified, RpcError
from kvstore_kube.kube_api.built_in import SERVICES
from kvstore_kube.kube_api.objects import JsonObject, string_at

logger = logging.getLogger(__name__)

ROUND_S = 60.0
LEAKED_ROUNDS = 3
"""How many consecutive rounds must see a leak; together they outlast any request."""
_Key = TypeVar("_Key", bound=Hashable)


class _Leaks(Generic[_Key]):
    """Counts the consecutive rounds in which each allocation was unused."""

    def __init__(self) -> None:
        self._rounds: dict[_Key, int] = {}

    def lasting(self, unused: Iterable[_Key]) -> list[_Key]:
        """Record a round, and return the allocations that can be released."""
        self._rounds = {key: self._rounds.get(key, 0) + 1 for key in unused}
        return [key for key, rounds in self._rounds.items() if rounds >= LEAKED_ROUNDS]


class ServiceRepair:
    """Releases leaked allocations, and restores those that a Service has lost."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._addresses = _Leaks[tuple[str, int]]()
        self._ports = _Leaks[int]()

    async def run(self) -> None:
        """Repair periodically until cancelled; a failure waits for the next round."""
        while True:
            await asyncio.sleep(ROUND_S)
            try:
                await self.run_round()
            except RpcError as failure:
                logger.warning("repairing Services failed", extra={"failure": str(failure)})
            except Exception:  # a value that cannot be decoded must not stop the server
                logger.exception("repairing Services failed")

    async def run_round(self) -> None:
        """Compare allocations and Services once."""
        context = self._context
        # Read first: a port that is allocated after this fails the write of the bitmap.
        found = await node_ports.read(context)
        await context.cache.catch_up(timeout_s=READ_TIMEOUT_S)
        services = [entry.decoded() for entry in context.cache.range(context.prefix(SERVICES))]
        await self._repair_addresses(services)
        used = {port for service in services for port in node_ports.ports_of(service)}
        unused = (port for port in context.node_ports if port not in used and found.has(port))
        bits = found.bits & ~node_ports.bits_of(self._ports.lasting(unused))
        bits |= node_ports.bits_of([port for port in used if port in context.node_ports])
        if bits != found.bits:
            await node_ports.write(context, bits, found.revision)

    async def _repair_addresses(self, services: list[JsonObject]) -> None:
        context = self._context
        entries = list(context.cache.range(context.prefix(cluster_ips.IP_ADDRESSES)))
        users = {
            cluster_ips.key_of(context, address): service
            for service in services
            if (address := cluster_ips.address_of(service))
        }
        unused = [
            (entry.key, entry.revision)
            for entry in entries
            if entry.key not in users and cluster_ips.MANAGED_BY.items() <= entry.labels.items()
        ]
        allocated = {entry.key for entry in entries}
        for key, revision in self._addresses.lasting(unused):
            with contextlib.suppress(Modified):  # another server was first
                await context.store.delete(key, seen=revision)
        for key, service in users.items():
            if key not in allocated:
                owner = (string_at(service, "metadata", name) for name in ("namespace", "name"))
                await cluster_ips.claim(context, cluster_ips.address_of(service), *owner)
