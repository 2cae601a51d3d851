"""Finding the other founders of a cluster: by DNS, or through a cluster that runs already.

The latter is etcd's discovery of version 3. The keys there, for a token that the operator chose:

    /_etcd/registry/<token>/_config/size         how many members found the cluster (the operator)
    /_etcd/registry/<token>/members/<id in hex>  name=peer URL,name=peer URL        (each member)

The founders are the first `size` members by the create revisions of their keys.
"""

import asyncio
import logging
from collections.abc import Iterable

from kvstore.base.errors import OutcomeUnknown, RpcError, Unavailable
from kvstore.base.ids import MemberId
from kvstore.client import Client, KeyValue, Timing, Tls, prefix
from kvstore.server.config.discovery import DiscoveryRefused, DiscoverySettings
from kvstore.server.discovery.srv import founders_by_dns

logger = logging.getLogger(__name__)

_PAUSE_S_MIN, _PAUSE_S_MAX = 2.0, 256.0
"""The pause after a failed attempt to reach the service; it doubles each time."""

_PING_INTERVAL_S_MIN = 10.0
"""grpc-go does not ping more often either, and servers close connections that do."""


async def discovered(settings: DiscoverySettings, own: MemberId, own_urls: str) -> str:
    """Return all founders as `--initial-cluster` has them; register, and wait for the others.

    `own_urls`: this member alone, written in the same way.

    Raises:
        DiscoveryRefused: the token is unknown or used up, or this member may not use it.
        OSError, ValueError: the settings cannot be used.
    """
    if settings.domain:
        return await asyncio.to_thread(
            founders_by_dns, settings.domain, settings.service_name, own_urls
        )
    pause_s = _PAUSE_S_MIN
    while True:
        client = _client(settings)
        try:
            return await asyncio.to_thread(_join, client, settings.token, own, own_urls)
        except (Unavailable, OutcomeUnknown) as problem:
            # Registering twice is harmless: the key keeps its place.
            logger.warning(
                "cannot reach the discovery service",
                extra={"endpoints": settings.endpoints, "why": str(problem), "again_in_s": pause_s},
            )
        except RpcError as refusal:
            raise DiscoveryRefused(f"discovery: {refusal.message}") from refusal
        finally:
            client.close()  # ends the thread, if this task was cancelled
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, _PAUSE_S_MAX)


def _client(settings: DiscoverySettings) -> Client:
    tls = Tls.from_files(
        ca=settings.ca,
        certificate=settings.certificate,
        key=settings.key,
        verifies=settings.verifies,
    )
    return Client(
        settings.endpoints,
        tls=tls if settings.is_tls else None,
        user=settings.user or None,
        password=settings.password,
        timing=Timing(
            timeout_s=settings.timeout_s,
            connect_timeout_s=settings.connect_timeout_s,
            keepalive_time_s=max(settings.keepalive_time_s, _PING_INTERVAL_S_MIN),
            keepalive_timeout_s=settings.keepalive_timeout_s,
        ),
    )


def _join(client: Client, token: str, own: MemberId, own_urls: str) -> str:
    registry = f"/_etcd/registry/{token}"
    members = f"{registry}/members/"
    own_key = f"{members}{own:x}".encode()
    size = _size(client.get(f"{registry}/_config/size"))
    _check_place(client.range(prefix(members)).kvs, size, own_key)
    client.put(own_key, own_urls)
    found = client.range(prefix(members))
    _check_place(found.kvs, size, own_key)
    by_key = {kv.key: kv for kv in found.kvs}
    if len(by_key) < size:
        logger.info("waiting for members", extra={"found": len(by_key), "wanted": size})
        start = found.header.revision + 1
        with client.watch(prefix(members), start_revision=start, no_deletes=True) as watch:
            for event in watch:
                by_key.setdefault(event.kv.key, event.kv)
                if len(by_key) >= size:
                    break
    return ",".join(kv.value.decode() for kv in _in_order(by_key.values())[:size])


def _size(stored: KeyValue | None) -> int:
    if stored is None:
        raise DiscoveryRefused("discovery: size key not found")
    if not stored.value.isdigit() or int(stored.value) == 0:
        raise DiscoveryRefused("discovery: size key is bad")
    return int(stored.value)


def _check_place(found: Iterable[KeyValue], size: int, own_key: bytes) -> None:
    """Raise DiscoveryRefused if others have taken every place."""
    if len(founders := _in_order(found)[:size]) == size and own_key not in {
        kv.key for kv in founders
    }:
        raise DiscoveryRefused("discovery: cluster is full")


def _in_order(found: Iterable[KeyValue]) -> list[KeyValue]:
    return sorted(found, key=lambda kv: kv.create_revision)
