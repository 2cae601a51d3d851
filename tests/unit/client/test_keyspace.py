"""Results, namespaces, scans, watches and closing, against a member on virtual time."""

import asyncio
import contextlib
import warnings
from datetime import UTC, datetime
from typing import Any

import pytest

from kvstore.client import (
    EVERYTHING,
    AsyncClient,
    AsyncTransaction,
    ClientClosed,
    ClientClosedWarning,
    Compacted,
    Delete,
    Get,
    LeaseNotFound,
    Put,
    RequestRefused,
    TimeNotInHistory,
    Txn,
    Value,
    Version,
    between,
    from_key,
    prefix,
)
from tests.support.simulated.virtual_store import VirtualStore, simulate, sweep
from tests.unit.client.cancellation import cancel_at


def keys(kvs: Any) -> list[bytes]:
    return [kv.key for kv in kvs]


async def fill(client: AsyncClient, *names: str | bytes) -> None:
    await client.txn(success=[Put(name, "v") for name in names])


def test_a_result_is_true_if_something_was_found_or_done() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await fill(client, "a", "b")
        assert await client.txn([Version("a") >= 1, Version("a") <= 1, Value("a") <= "v"])
        for false in (Version("a") >= 2, Version("a") <= 0, Value("a") <= "u"):
            assert not await client.txn([false], failure=[Get("a")])
        found = await client.range(EVERYTHING)
        assert (len(found), keys(found), found[-1].key) == (2, [b"a", b"b"], b"b")
        assert not await client.range(prefix("c"))
        assert await client.range(EVERYTHING, count_only=True)
        assert not await client.range(EVERYTHING, min_mod_revision=99)
        counted, filtered, nested = await client.txn(
            success=[
                Get(EVERYTHING, count_only=True),
                Get(EVERYTHING, max_create_revision=1),
                Txn(success=[Get(EVERYTHING, sort_by="key", descending=True, limit=1)]),
            ]
        )
        assert (bool(counted), bool(filtered), keys(nested[0])) == (True, False, [b"b"])
        assert await client.delete("a")
        assert not await client.delete("a")
        with pytest.warns(RuntimeWarning, match=r"use range\(\)"):
            assert await client.get(prefix("b")) == found[-1]

    simulate(scenario)


@pytest.mark.parametrize(("outer", "inner"), [(b"n/", b"m/"), (b"n", b"\xff"), (b"\xff", b"\xff")])
def test_a_namespace_sees_and_changes_only_its_own_keys(outer: bytes, inner: bytes) -> None:
    async def scenario(store: VirtualStore) -> None:
        root = store.client()
        outside = [b"a", outer, outer + b"a", outer + inner, b"z"]
        await fill(root, *outside)
        client = root.namespace(outer).within(5).namespace(inner)
        assert client.key_prefix == outer + inner
        async with client.lease(60) as lease, client.watch(EVERYTHING, previous=True) as watch:
            await fill(client, "a", b"\xff\xff")
            await root.put("z", "v", lease=lease)
            put = await client.put("a", "w", lease=lease, previous=True)
            assert put.previous.key == b"a"
            assert (await client.put("b", "v", previous=True)).previous is None
            assert (await client.time_to_live(lease, keys=True)).keys == (b"a",)
            assert keys(await client.range(from_key("b"))) == [b"b", b"\xff\xff"]
            assert keys(await client.range(between("", "b"))) == [b"a"]
            scanned = [kv.key async for kv in client.scan(EVERYTHING, page_size=1)]
            assert scanned == [b"a", b"b", b"\xff\xff"]
            with pytest.raises(RequestRefused, match="key is not provided"):
                await client.put("", "v")
            ((read, deleted),) = await client.txn(
                [Value("a") == "w", Version(prefix("")) > 0],
                [Txn([Version("z") == 0], [Get("a"), Delete(EVERYTHING, previous=True)])],
            )
            assert (keys(read), keys(deleted.previous)) == ([b"a"], scanned)
            events = [await anext(watch) for _ in range(7)]
            assert [event.kv.key for event in events] == [b"a", b"\xff\xff", b"a", b"b", *scanned]
            before = [event.previous and event.previous.key for event in events]
            assert before == [None, None, b"a", None, *scanned]
            assert store.contents().keys() == set(outside)

    simulate(scenario)


def test_a_scan_stays_at_one_revision_until_that_is_compacted() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await fill(client, "a", "b", "c")
        scan = client.scan(EVERYTHING, page_size=1, keys_only=True)
        assert (await anext(scan)).value == b""
        assert scan.revision == store.revision
        await client.delete("b")
        await fill(client, "a2")
        assert (await anext(scan)).key == b"b"
        await store.compact()
        with pytest.raises(Compacted, match=r"compacted$"):
            await anext(scan)
        empty = client.scan(prefix("none"))
        assert ([kv async for kv in empty], empty.revision) == ([], store.revision)

    simulate(scenario)


def test_a_watch_that_times_out_stays_usable() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with client.watch(EVERYTHING, timeout=2) as watch:
            began = store.clock.monotonic()
            asyncio.get_running_loop().call_later(1, watch.request_progress)
            with pytest.raises(TimeoutError, match="nothing within 2 s"):
                await anext(watch)
            assert store.clock.monotonic() - began == pytest.approx(2)
            with pytest.raises(TimeoutError):
                await anext(watch.batches())
            await fill(client, "a")
            assert (await anext(watch)).kv.key == b"a"

    simulate(scenario)


def test_short_timeouts_do_not_keep_a_watch_from_reconnecting() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with client.watch("a") as watch:
            store.reset_connections()
            await fill(store.client(), "a")
            assert not watch.is_connected
            batches = [await watch.next_batch(0.0001) for _ in range(1000)]
            assert [len(batch.events) for batch in batches if batch] == [1]
            assert watch.is_connected

    simulate(scenario)


def test_no_cancellation_loses_an_event() -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        client, seen = store.client(), []
        async with client.watch(EVERYTHING) as watch:
            store.reset_connections()
            await fill(store.client(), "a", "b")
            await fill(store.client(), "c")

            async def read() -> None:
                while len(seen) < 3:
                    seen.append((await anext(watch)).kv.key)

            was_canceled = await cancel_at(point, read())
            await read()
        assert seen == [b"a", b"b", b"c"]
        return was_canceled

    assert sweep(scenario) > 2


@pytest.mark.parametrize("is_reconnecting", [False, True])
@pytest.mark.parametrize("closed", ["watch", "client"])
def test_closing_ends_an_iteration(closed: str, is_reconnecting: bool) -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with client.watch("a") as watch:
            if is_reconnecting:
                store.cut_off(client)
                store.reset_connections()
            reader = asyncio.ensure_future(anext(watch, None))
            await asyncio.sleep(5)
            await (watch if closed == "watch" else client).aclose()
            assert await asyncio.wait_for(reader, 0.01) is None

    simulate(scenario)


def test_until_closed_raises_until_it_is_entered_again() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with contextlib.aclosing(store.client()) as client:
            async with client.namespace("n/") as view:
                await fill(view, "a")
            await fill(client, "a")
        strict, view = client.until_closed(), view.until_closed()
        for use in (strict.get("a"), view.put("a", ""), anext(strict.watch("a"))):
            with pytest.raises(ClientClosed) as raised:
                await use
            assert raised.type is ClientClosed
        async with client:
            assert await view.get("a") is not None

    simulate(scenario)


def test_a_call_after_close_warns_and_revives_nothing_else() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        counter, lock = client.counter("count"), client.lock("lock", ttl=3)
        await lock.acquire()
        async with client.lease(3) as lease:
            await client.close()
            with pytest.warns(ClientClosedWarning) as warned:
                await client.namespace("n/").put("a", "")
            assert [warning.filename for warning in warned] == [__file__]
            with warnings.catch_warnings(action="ignore"), pytest.raises(ClientClosed):
                await counter.add(1)
            await asyncio.sleep(2)
            assert (lease.is_lost, lock.is_lost) == (True, True)
            with warnings.catch_warnings(action="error"), pytest.raises(ClientClosed):
                await client.get("a")

    simulate(scenario)


def test_a_recipe_that_is_made_after_close_connects_again_until_the_next_close() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await client.close()
        with pytest.warns(ClientClosedWarning):
            counter = client.counter("count")
        assert await counter.add(1) == 1
        with warnings.catch_warnings(action="ignore"):
            await client.close()
        with pytest.raises(ClientClosed):
            await counter.add(1)

    simulate(scenario)


def test_check_after_the_block_passes_only_for_a_lease_that_would_still_last() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with client.lease(3) as lost:
            await client.revoke(lost)
            await lost.wait_lost()
        with pytest.raises(LeaseNotFound):
            lost.check()
        async with client.lease(3) as lease:
            pass
        with pytest.warns(RuntimeWarning, match="check it inside"):
            lease.check()

        async def check() -> None:
            lease.check()

        with pytest.raises(LeaseNotFound):
            await asyncio.create_task(check())
        await asyncio.sleep(3)
        with pytest.raises(LeaseNotFound):
            lease.check()

    simulate(scenario)


def test_recipes_ignore_the_attributes_of_a_subclass() -> None:
    async def scenario(store: VirtualStore) -> None:
        client: Any = store.client().namespace("n/")
        with pytest.warns(RuntimeWarning, match="has no effect on calls"):
            client.clock, client.timeout_s, client.key_prefix = None, None, b"other/"
        async with client.lock("lock") as lock:
            assert await client.txn([lock.held])
        assert await client.counter("count").add(1) == 1

    simulate(scenario)


@pytest.mark.parametrize("holder", ["", "a/", "a/b/", "c/"])
@pytest.mark.parametrize("writer", ["", "a/"])
def test_a_fence_means_the_same_in_every_namespace(holder: str, writer: str) -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        holding, writing = client.namespace(holder), client.namespace(writer)

        async def write(tx: AsyncTransaction) -> None:
            tx.put("transact", "v")

        await holding.queue("queue").put("item")
        async with holding.lock("lock") as lock, await holding.queue("queue").get() as job:
            fences = [lock.held, job.held]
            nested = Txn([*fences, Version("k") == 0], [Put("nested", "v"), Get("nested")])
            result: Any = await writing.txn(fences, [Put("k", "v"), nested])
            assert keys(result[1][1]) == [b"nested"]
            assert await writing.txn([*fences, Value("k") == "v"])
            await writing.transact(write, conditions=fences)
        for fence in fences:
            assert not await writing.txn([fence])
        written = {f"{writer}{key}".encode() for key in ("k", "nested", "transact")}
        assert written <= store.contents().keys()

    simulate(scenario)


def test_a_store_without_writes_has_no_revision_for_a_past_time() -> None:
    async def scenario(store: VirtualStore) -> None:
        with pytest.raises(TimeNotInHistory, match="no revision times have been recorded yet"):
            await store.client().revision_at(datetime(2001, 1, 1, tzinfo=UTC))

    simulate(scenario)
