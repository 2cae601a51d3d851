"""Discovers the initial members of a cluster, through DNS or through another, running cluster.

The latter is etcd's v3 discovery protocol. It uses these keys, under a token that the operator
chose:

    /_etcd/registry/<token>/_config/size         the cluster size, set by the operator
    /_etcd/registry/<token>/members/<id in hex>  name=peer URL,name=peer URL, set by each member

The initial members are the first `size` members by the create revisions of their keys.
"""

import asyncio
import logging
from collections.abc import Iterable

from kvstore.base.errors import OutcomeUnknown, RpcError, Unavailable
from kvstore.base.ids import MemberId
from kvstore.client import Client, KeyValue, Timing, Tls, prefix
from kvstore.server.config.discovery import DiscoveryRefused, DiscoverySettings
from kvstore.server.discovery.srv import initial_cluster_by_dns

logger = logging.getLogger(__name__)

_BACKOFF_S_MIN, _BACKOFF_S_MAX = 2.0, 256.0
"""The bounds of the exponential backoff between attempts to reach the service."""

_PING_INTERVAL_S_MIN = 10.0
"""grpc-go's minimum; servers close connections that ping more often."""


async def discover(settings: DiscoverySettings, own: MemberId, own_urls: str) -> str:
    """Register this member, wait for the others, and return all in `--initial-cluster` syntax.

    `own_urls` is this member's entry in the same syntax.

    Raises:
        DiscoveryRefused: the token is unknown, the cluster is full, or access is denied.
        OSError, ValueError: the settings are unusable.
    """
    if settings.domain:
        return await asyncio.to_thread(
            initial_cluster_by_dns, settings.domain, settings.service_name, own_urls
        )
    backoff_s = _BACKOFF_S_MIN
    while True:
        client = _client(settings)
        try:
            return await asyncio.to_thread(_join, client, settings.token, own, own_urls)
        except (Unavailable, OutcomeUnknown) as problem:
            # Registration is idempotent: the key keeps its create revision.
            logger.warning(
                "cannot reach the discovery service",
                extra={
                    "endpoints": settings.endpoints,
                    "why": str(problem),
                    "again_in_s": backoff_s,
                },
            )
        except RpcError as refusal:
            raise DiscoveryRefused(f"discovery: {refusal.message}") from refusal
        finally:
            client.close()  # also stops the thread if this task was canceled
        await asyncio.sleep(backoff_s)
        backoff_s = min(2 * backoff_s, _BACKOFF_S_MAX)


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
    _check_not_full(client.range(prefix(members)).kvs, size, own_key)
    client.put(own_key, own_urls)
    registered = client.range(prefix(members))
    _check_not_full(registered.kvs, size, own_key)
    by_key = {kv.key: kv for kv in registered.kvs}
    if len(by_key) < size:
        logger.info("waiting for members", extra={"found": len(by_key), "wanted": size})
        start = registered.header.revision + 1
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


def _check_not_full(kvs: Iterable[KeyValue], size: int, own_key: bytes) -> None:
    """Raise DiscoveryRefused if other members have filled the cluster."""
    if len(first := _in_order(kvs)[:size]) == size and own_key not in {kv.key for kv in first}:
        raise DiscoveryRefused("discovery: cluster is full")


def _in_order(kvs: Iterable[KeyValue]) -> list[KeyValue]:
    return sorted(kvs, key=lambda kv: kv.create_revision)
