"""The cache, under broken watches, outages, compactions and cancellation."""

import asyncio
import gc
from unittest import mock

import pytest

from kvstore.client import (
    AsyncCache,
    CacheChange,
    CacheFailed,
    ClientClosed,
    Unavailable,
    WaitTimeout,
)
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.virtual_store import (
    Fate,
    VirtualStore,
    simulate,
    sweep,
)
from tests.unit.client.cancellation import cancel_at


async def write(store: VirtualStore, changes: dict[bytes, bytes | None]) -> int:
    """Apply `changes` in one revision, where None deletes, and return the store's revision."""
    operations = [
        rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=key))
        if value is None
        else rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=value))
        for key, value in changes.items()
    ]
    assert isinstance(await store.call("KV/Txn", rpc_pb2.TxnRequest(success=operations)), bytes)
    return store.revision


@pytest.mark.slow
def test_a_cache_canceled_anywhere_stops_and_refuses_reads() -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        await write(store, {b"c/%d" % number: b"" for number in range(40)})
        cache = store.client().cache("c/")

        async def use() -> None:
            async with cache:
                changes = cache.changes()
                await write(store, {b"c/new": b"v"})
                await anext(changes)
                await write(store, {b"outside": b""})
                await cache.catch_up()

        is_canceled = await cancel_at(point, use())
        await store.settle()
        assert asyncio.all_tasks() == {asyncio.current_task()}
        with pytest.raises(CacheFailed, match="is closed"):
            len(cache)
        return is_canceled

    assert sweep(scenario) > 10


def test_after_a_compaction_exactly_the_differences_are_reported() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        changes: list[CacheChange] = []
        await write(store, {b"c/same": b"1", b"c/changed": b"1", b"c/deleted": b"1"})
        async with client.cache("c/", on_change=changes.append) as cache:
            changes.clear()
            store.cut_off(client)
            written = await write(store, {b"c/changed": b"2", b"c/new": b"", b"c/brief": b"1"})
            await write(store, {b"c/deleted": None, b"c/brief": None})
            await write(store, {b"outside": b""})
            await store.compact()
            await asyncio.sleep(9)
            assert (cache.is_connected, cache["c/changed"]) == (False, b"1")
            with pytest.raises(WaitTimeout):
                await cache.catch_up(written, timeout=1)
            store.reconnect(client)
            await cache.catch_up()
            assert cache.entry("c/changed") == await client.get("c/changed")
        assert changes == [
            CacheChange(b"c/deleted", None, b"1", store.revision),
            CacheChange(b"c/changed", b"2", b"1", written),
            CacheChange(b"c/new", b"", None, written),
        ]

    simulate(scenario)


def test_a_quiet_cache_keeps_ahead_of_compactions() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with store.client().cache("c/") as cache:
            await write(store, {b"outside": b"1"})
            await write(store, {b"outside": b"2"})
            await asyncio.sleep(6)
            assert cache.revision == store.revision

    simulate(scenario)


@pytest.mark.slow
def test_unread_changes_merge_and_survive_a_timeout() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with store.client().cache("c/") as cache:
            changes = cache.changes(timeout=1)
            with pytest.raises(WaitTimeout):
                await anext(changes)
            for step in range(50):
                await write(store, {b"c/hot": b"%d" % step, b"c/%d" % step: b""})
                await write(store, {b"c/%d" % step: None})
            await cache.catch_up()
            assert [len(each.unread) for each in cache._subscriptions] == [1]
            assert await anext(changes) == CacheChange(b"c/hot", b"49", None, store.revision - 1)
            del changes
            gc.collect()
            assert not cache._subscriptions

    simulate(scenario)


def test_a_loop_over_changes_ends_if_another_thread_closes_the_cache_during_a_read() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with store.client().cache("c/") as cache:
            changes, check = cache.changes(), cache._check

            def close_meanwhile() -> None:
                cache._stop("is closed")
                check()

            with mock.patch.object(cache, "_check", close_meanwhile):
                assert [change async for change in changes] == []

    simulate(scenario)


def test_a_permanent_failure_is_raised_to_every_kind_of_reader() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with client.cache("c/") as cache:
            changes = cache.changes()
            await client.close()
            with pytest.raises(CacheFailed) as raised:
                await anext(changes)
            assert isinstance(raised.value.__cause__, ClientClosed)
            for read in (len, list, AsyncCache.items, lambda c: c.get("c/k"), lambda c: "c/" in c):
                with pytest.raises(CacheFailed, match="no longer follows"):
                    read(cache)
            assert not cache.is_connected

    simulate(scenario)


def test_an_error_of_the_callback_is_raised_even_if_nobody_reads() -> None:
    def fail(change: CacheChange) -> None:
        raise Unavailable  # must not pass for an error of the cache's own requests

    async def scenario(store: VirtualStore) -> None:
        async with store.client().cache("c/", on_change=fail):
            await write(store, {b"c/k": b""})
            await asyncio.sleep(1)

    with pytest.raises(CacheFailed, match="on_change raised"):
        simulate(scenario)


def test_misuse_is_explained() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        with pytest.raises(TypeError, match="plain function"):
            client.cache("c/", on_change=scenario)  # type: ignore[arg-type]
        cache = client.cache("c/")
        with pytest.raises(CacheFailed, match="has not been loaded"):
            cache.get("c/k")
        async with cache:
            with pytest.raises(ValueError, match="use the full key, such as 'c/k'"):
                cache.get("k")
            with pytest.raises(RuntimeError, match="only once"):
                await cache.open()
        store.fate_of = lambda method, request: Fate.REQUEST_LOST
        with pytest.raises(Unavailable):
            await client.cache("c/").open()

    simulate(scenario)


def test_a_missing_key_is_a_key_error() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with store.client().cache("k") as cache:
            with pytest.raises(KeyError, match="k1"):
                cache["k1"]

    simulate(scenario)
