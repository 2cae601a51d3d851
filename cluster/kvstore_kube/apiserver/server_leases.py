"""The running API servers: each keeps a leased key with its address, as kube-apiserver does."""

import asyncio
import json
import logging
from ipaddress import ip_address

from kvstore_kube.apiserver.context import READ_TIMEOUT_S, ServerContext
from kvstore_kube.apiserver.storage.codec import Unreadable, stored_bytes
from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.kube_api.objects import integer_at, list_at, string_at

logger = logging.getLogger(__name__)

PREFIX = "masterleases/"
TTL_S = 15
_RELEASE_TIMEOUT_S = 1.0


class ServerLease:
    """This server's key. A renewal writes nothing, so an idle cluster's revision stands still."""

    def __init__(self, context: ServerContext, host: str, port: int) -> None:
        self._context = context
        self._key = f"{context.root}{PREFIX}{host}:{port}"
        subset = {"addresses": [{"ip": host}], "ports": [{"port": port}]}
        self._value = stored_bytes(
            {"apiVersion": "v1", "kind": "Endpoints", "metadata": {}, "subsets": [subset]}
        )
        self._lease = 0

    async def renew(self) -> None:
        """Renew the lease, or write the key with a new one if either is gone."""
        store, cache = self._context.store, self._context.cache
        if not (self._lease and cache.get(self._key) and await store.renew(self._lease)):
            self._lease, revision = await store.hold(self._key, self._value, ttl_s=TTL_S)
            await cache.wait_until(revision, timeout_s=READ_TIMEOUT_S)

    async def release(self) -> None:
        """Delete the key, so that the other servers need not wait for it to expire."""
        if not self._lease:
            return
        try:
            async with asyncio.timeout(_RELEASE_TIMEOUT_S):
                await self._context.store.release(self._lease)
        except (RpcError, TimeoutError) as failure:
            logger.info("this server's address is left to expire: %r", failure)


def running_servers(context: ServerContext, own_port: int) -> tuple[list[str], int]:
    """Return the addresses of the running servers, and their port.

    An EndpointSlice has one port for all addresses. So that all servers agree, it is that of the
    newest key, and servers on other ports are left out.
    """
    entries = context.cache.range(f"{context.root}{PREFIX}")
    found = [_address(entry) for entry in sorted(entries, key=lambda entry: entry.revision)]
    # The keys of kube-apiserver have no port: it requires all servers to have the same.
    servers = [(host, port or own_port) for host, port in found if is_endpoint(host)]
    newest_port = servers[-1][1] if servers else own_port
    return sorted({host for host, port in servers if port == newest_port}), newest_port


def is_endpoint(host: str) -> bool:
    """Whether a Service can lead to `host`."""
    try:
        return not ip_address(host).is_unspecified
    except ValueError:
        return False


def _address(entry: Entry) -> tuple[str, int]:
    """Return the host and port in a key; no host if another program has written something else."""
    try:
        subset = list_at(json.loads(entry.value), "subsets")[0]
        ports = list_at(subset, "ports") or [{}]
        return string_at(list_at(subset, "addresses")[0], "ip"), integer_at(ports[0], "port")
    except (Unreadable, ValueError, IndexError):
        return "", 0
