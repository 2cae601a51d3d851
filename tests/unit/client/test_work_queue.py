"""The work queue, under lost and late requests, outages, dying consumers and cancellation."""

import asyncio
import contextlib
from collections import Counter

import pytest

from kvstore.base.errors import PermissionDenied, SpaceExceeded
from kvstore.client import (
    AsyncTransaction,
    AsyncWorkQueue,
    ClaimLost,
    ClientClosed,
    Put,
    WaitTimeout,
    prefix,
)
from kvstore.client.recipes import work_items
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.virtual_store import (
    Fate,
    VirtualStore,
    simulate,
    sweep,
)
from tests.unit.client.cancellation import cancel_at


async def drain(queue: AsyncWorkQueue) -> list[bytes]:
    values = []
    with contextlib.suppress(WaitTimeout):
        while True:
            async with await queue.get(timeout=0) as job:
                values.append(job.value)
    return values


def leftovers(store: VirtualStore) -> set[bytes]:
    kinds = (b"items", b"claims", b"tries", b"waiters")
    return {key for kind in kinds for key in store.contents(b"q/" + kind)}


async def fill(store: VirtualStore, count: int) -> None:
    queue = store.client().queue("q")
    for number in range(count):
        await queue.put(str(number))


@pytest.mark.slow
@pytest.mark.parametrize("arrives_s", [0, 0.5], ids=["backlog", "idle"])
def test_a_consumer_canceled_anywhere_leaves_no_claim_and_loses_no_item(arrives_s: float) -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        queue, processed = store.client().queue("q"), []

        async def consume(after_s: float) -> None:
            await asyncio.sleep(after_s)
            async with await queue.get() as job:
                await asyncio.sleep(0.001)
                processed.append(job.value)

        async def produce() -> None:
            await asyncio.sleep(arrives_s)
            await fill(store, 2)

        # The second consumer stands in line behind the one that is canceled.
        async with asyncio.timeout(2):
            is_canceled, *_ = await asyncio.gather(
                cancel_at(point, consume(0.1)), consume(0.2), produce()
            )
        await store.settle()
        assert {*processed, *await drain(queue)} == {b"0", b"1"}
        assert not leftovers(store)
        return is_canceled

    assert sweep(scenario) > 10


@pytest.mark.slow
def test_a_producer_canceled_anywhere_adds_its_item_at_most_once() -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        queue = store.client().queue("q")
        is_canceled = await cancel_at(point, queue.put("a"))
        await queue.put("b")
        assert await drain(queue) in ([[b"a", b"b"], [b"b"]] if is_canceled else [[b"a", b"b"]])
        return is_canceled

    assert sweep(scenario) > 8


def test_the_item_of_a_dead_consumer_goes_to_the_next_and_the_old_claim_is_fenced() -> None:
    async def scenario(store: VirtualStore) -> None:
        doomed, losses = store.client(), []
        await fill(store, 1)
        first = await doomed.queue("q", ttl=3).get()
        first.on_lost(lambda: losses.append(first.is_lost))
        store.cut_off(doomed)
        async with await store.client().queue("q").get(timeout=5) as second:
            assert (second.value, second.number, second.deliveries) == (b"0", first.number, 2)
            assert losses == [True]
            store.reconnect(doomed)
            with pytest.raises(ClaimLost):
                await first.ack(Put("result", "stale"))
        assert not leftovers(store) | store.contents(b"result").keys()

    simulate(scenario)


def test_a_dead_consumer_at_the_front_of_the_line_delays_the_others_by_its_ttl() -> None:
    async def scenario(store: VirtualStore) -> None:
        doomed = store.client()
        async with asyncio.TaskGroup() as group:
            front = group.create_task(doomed.queue("q", ttl=3).get())
            await asyncio.sleep(0.5)
            behind = group.create_task(store.client().queue("q").get())
            await asyncio.sleep(0.5)
            store.cut_off(doomed)
            await fill(store, 1)
            await (await asyncio.wait_for(behind, 4)).ack()
            front.cancel()

    simulate(scenario)


def test_closing_a_client_takes_its_idle_consumers_out_of_the_line() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        waiting = asyncio.gather(client.queue("q").get(), return_exceptions=True)
        await asyncio.sleep(0.5)
        assert leftovers(store)
        await client.close()
        assert not leftovers(store)
        assert isinstance((await waiting)[0], ClientClosed)

    simulate(scenario)


def test_a_job_is_released_in_its_place_unless_its_block_succeeds() -> None:
    async def fail(tx: AsyncTransaction) -> None:
        raise LookupError

    async def scenario(store: VirtualStore) -> None:
        queue = store.client().queue("q")
        await fill(store, 2)
        with pytest.raises(LookupError):
            async with await queue.get():
                raise LookupError
        async with await queue.get() as job:
            with pytest.raises(LookupError):
                await job.transact(fail)
        with pytest.raises(RuntimeError, match="already"):
            await job.ack()
        assert (await queue.size(), await drain(queue), await queue.size()) == (2, [b"0", b"1"], 0)

    simulate(scenario)


@pytest.mark.slow
def test_consumers_find_items_behind_gaps_and_in_a_queue_that_was_deleted() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        queue = client.queue("q")
        await queue.put("first")
        for _ in range(300):  # producers that died after drawing a number
            await store.call("KV/Put", rpc_pb2.PutRequest(key=b"q/tail"))
        await queue.put("second")
        assert await drain(queue) == [b"first", b"second"]
        await client.delete(prefix("q/"))
        await queue.put("again")
        assert await drain(queue) == [b"again"]

    simulate(scenario)


@pytest.mark.parametrize("delay_s", [0.002 * step for step in range(12)])
def test_the_floor_never_passes_the_item_of_a_slow_producer(
    delay_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The item arrives before, during or after the claim that would raise the floor over it."""
    monkeypatch.setattr(work_items, "_FLOOR_LAG", 0)

    async def scenario(store: VirtualStore) -> None:
        client, layout = store.client(), work_items.Layout("q")
        drawn = await client.txn(success=layout.draw_item_number().success)
        await fill(store, 1)
        late = layout.add(drawn, b"late")

        async def add() -> bool:
            await asyncio.sleep(delay_s)
            return (await client.txn(late.compare, late.success)).succeeded

        queue = store.client().queue("q")
        is_added, values = await asyncio.gather(add(), drain(queue))
        assert sorted(values + await drain(queue)) == [b"0", b"late"][: 1 + is_added]

    simulate(scenario)


@pytest.mark.slow
def test_the_cost_of_an_item_grows_neither_with_the_backlog_nor_with_the_past() -> None:
    async def scenario(store: VirtualStore) -> None:
        queue = store.client().queue("q")

        async def cost() -> Counter[str]:
            store.counts.clear()
            await queue.put("x")
            await (await queue.get()).ack()
            return store.counts.copy()

        await fill(store, 20)
        await cost()
        small = await cost()
        await fill(store, 300)
        large = await cost()
        assert small["requests"] == large["requests"] == 7
        assert large["keys scanned"] < 1.2 * small["keys scanned"]
        for _ in range(280):
            await (await queue.get()).ack()
        assert (await cost())["index scanned"] < 2 * 128 + small["index scanned"]

    simulate(scenario)


@pytest.mark.slow
def test_an_item_costs_the_same_with_many_idle_consumers_as_with_few() -> None:
    async def scenario(store: VirtualStore, consumers: int) -> Counter[str]:
        queue = store.client().queue("q", ttl=600)

        async def consume() -> None:
            while True:
                await (await queue.get()).ack()

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(consume()) for _ in range(consumers)]
            await asyncio.sleep(1)
            assert store.counts["keys scanned"] < 25 * consumers
            store.counts.clear()
            await asyncio.sleep(20)
            assert store.counts["requests"] == 0, "idle consumers poll"
            for _ in range(10):
                await queue.put("x")
                await asyncio.sleep(0.2)
            assert not store.contents(b"q/items/")
            counts = store.counts.copy()
            for task in tasks:
                task.cancel()
        return counts

    few, many = (simulate(lambda store, n=n: scenario(store, n)) for n in (20, 200))  # type: ignore[misc]
    for name in ("requests", "events", "keys scanned"):
        assert many[name] <= 1.2 * few[name], name


@pytest.mark.parametrize("refusal", [SpaceExceeded, PermissionDenied])
def test_an_acknowledgment_succeeds_although_its_lease_cannot_be_revoked(refusal) -> None:
    async def scenario(store: VirtualStore) -> None:
        def refuse(method: str, request: bytes) -> Fate:
            if method == "LeaseRevoke":
                raise refusal
            return Fate.SERVED

        queue = store.client().queue("q")
        await queue.put("item")
        store.fate_of = refuse
        await (await queue.get()).ack()
        assert await queue.size() == 0

    simulate(scenario)
