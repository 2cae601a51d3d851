"""Whole API servers on a simulated store that refuses, loses responses, or is replaced."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from kvstore.base.clock import SystemClock
from kvstore.base.errors import SpaceExceeded, TooManyRequests
from kvstore.client import Header, prefix
from kvstore.simulation.cluster import PORT
from kvstore_kube.apiserver import server_leases
from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.server import ApiServer
from kvstore_kube.apiserver.storage.store import Replaced, Store
from kvstore_kube.apiserver.upkeep import ROUND_S
from kvstore_kube.informer import ApiError, Connection, HttpApi, Ref, resource
from kvstore_kube.informer.resources import ENDPOINTS, NAMESPACES
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate

CLASS = Ref(resource("scheduling.k8s.io/v1", "priorityclasses"), "", "system-node-critical")


@asynccontextmanager
async def serving(*, is_minimal: bool = True) -> AsyncIterator[tuple[ApiServer, HttpApi]]:
    server = ApiServer(
        Config(
            host="api.invalid",
            advertised_host="192.0.2.1",
            endpoints=f"m1:{PORT}",
            is_open=True,
            is_minimal=is_minimal,
        )
    )
    connection = Connection(f"http://api.invalid:{server.port}")
    async with server.running(), HttpApi(connection, field_manager="test") as api:
        yield server, api


def hitting(key: bytes, fault: Any) -> Callable[[str, bytes], Fate]:
    def fate_of(method: str, request: bytes) -> Fate:
        if method != "Txn" or key not in request:
            return Fate.SERVED
        if isinstance(fault, Fate):
            return fault
        raise fault

    return fate_of


@pytest.mark.slow
def test_only_a_request_without_effect_is_invited_to_come_again() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with serving() as (_, api):
            # A namespace is written first, and then its service account.
            for key, fault, expected in (
                (b"/namespaces/", TooManyRequests, (429, 1, 0)),
                (b"/namespaces/", SpaceExceeded, (500, 0, 0)),
                (b"/namespaces/", Fate.RESPONSE_LOST, (500, 0, 1)),
                (b"/serviceaccounts/", TooManyRequests, (500, 0, 1)),
            ):
                store.fate_of, before = hitting(key, fault), store.revision
                with pytest.raises(ApiError) as failed:
                    await api.create(NAMESPACES, {"metadata": {"generateName": "a-"}})
                writes = store.revision - before
                assert (failed.value.code, failed.value.retry_after_s, writes) == expected, fault

    simulate(scenario)


@pytest.mark.slow
def test_a_server_starts_on_a_new_full_store_and_completes_it_later() -> None:
    async def scenario(store: VirtualStore) -> None:
        store.fate_of = hitting(b"", SpaceExceeded)
        async with serving() as (server, api):
            assert not (await api.list(NAMESPACES)).items
            store.fate_of = hitting(b"", Fate.SERVED)
            await asyncio.sleep(2 * ROUND_S)
            assert await api.get(CLASS)
            assert await api.get(Ref(ENDPOINTS, "default", "kubernetes"))
            assert await server.context.store.get("/registry/kvstore.release")

    simulate(scenario)


@pytest.mark.slow
def test_after_a_restore_requests_wait_for_the_cache_and_bootstrap_begins_again() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with serving() as (server, api):
            await store.client().delete(prefix("/registry/priorityclasses/"))
            await asyncio.sleep(2 * ROUND_S)
            assert not (await api.list(CLASS.resource)).items

            store.fate_of = lambda *_: Fate.REQUEST_LOST
            server.context.store.on_replaced()
            with pytest.raises(ApiError, match="restored or replaced") as failed:
                await api.raw("/api/v1/namespaces?resourceVersion=0")
            assert failed.value.retry_after_s
            assert failed.value.code == 503
            store.fate_of = lambda *_: Fate.SERVED
            await asyncio.sleep(3 * ROUND_S)
            assert await api.get(CLASS)

    simulate(scenario)


@pytest.mark.slow
def test_the_service_leads_to_the_servers_that_renew_their_leases() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with serving(is_minimal=False) as (server, api):

            async def endpoints(after_s: float) -> list[str]:
                await asyncio.sleep(after_s)
                (subset,) = (await api.get(Ref(ENDPOINTS, "default", "kubernetes")))["subsets"]
                return [f"{to['ip']}:{subset['ports'][0]['port']}" for to in subset["addresses"]]

            own = ["192.0.2.1:6443"]
            await store.client().put("/registry/masterleases/junk", "[]")
            assert await endpoints(3 * ROUND_S) == own
            for port, expected in ((6443, [*own, "192.0.2.2:6443"]), (1, ["192.0.2.2:1"])):
                await server_leases.ServerLease(server.context, "192.0.2.2", port).renew()
                assert await endpoints(1) == expected
                assert await endpoints(server_leases.TTL_S + 1) == own

            await store.revoke(*await store.leases())
            assert await endpoints(2 * ROUND_S) == own
            assert len(await store.leases()) == 1
            idle = store.revision
            await asyncio.sleep(2 * server_leases.TTL_S)
            assert store.revision == idle
        assert not await store.leases()

    simulate(scenario)


@pytest.mark.parametrize(
    ("cluster_id", "revision", "restores"), [(1, 5, 0), (1, 4, 1), (2, 5, 1), (2, 900, 1)]
)
async def test_another_id_or_a_lower_revision_is_one_restore(
    cluster_id: int, revision: int, restores: int
) -> None:
    header, noticed = Header(1, 1, 5, 1), []

    async def read(*_: object, **__: object) -> object:
        await asyncio.sleep(0)
        return SimpleNamespace(header=header)

    client: Any = SimpleNamespace(range=read)
    store = Store(client, clock=SystemClock())
    store.on_replaced = lambda: noticed.append(header)
    await store.revision()
    header = Header(cluster_id, 1, revision, 1)
    results = await asyncio.gather(store.revision(), store.revision(), return_exceptions=True)
    assert [isinstance(result, Replaced) for result in results] == [bool(restores)] * 2
    assert (await store.revision(), len(noticed)) == (revision, restores)
