"""The work queue behind long jobs, as a copy, and beside producers of earlier releases."""

import asyncio

import pytest

from kvstore.client import Put, prefix
from kvstore.client.recipes import work_items
from kvstore.client.recipes.work_gaps import Gaps
from tests.support.clients.earlier_producer import draw_as_before
from tests.support.simulated.virtual_store import simulate
from tests.unit.client.test_locks import simulated
from tests.unit.client.test_work_queue import drain, fill

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def short_lag(monkeypatch):
    monkeypatch.setattr(work_items, "_FLOOR_LAG", 2)


async def churn(queue, count):
    for _ in range(count):
        await queue.put("quick")
        await (await queue.get()).ack()


def gaps(store):
    return Gaps.decoded(store.contents("q/gaps")[b"q/gaps"]).spans


@simulated
async def test_long_jobs_add_no_cost_to_later_items_and_keep_their_places(store, client):
    queue, jobs = client.queue("q"), []

    async def cost():
        store.counts.clear()
        for _ in range(6):
            await churn(client.queue("q"), 1)
        return store.counts["index scanned"]

    for value in "ab":
        await queue.put(value)
        jobs.append(await queue.get())
        await churn(queue, 12)
    early = await cost()
    await churn(queue, 24)
    assert await cost() < 1.2 * early
    await queue.put("c")
    for job in jobs:
        await job.release()
    assert await drain(queue) == [b"a", b"b", b"c"]


@pytest.mark.parametrize("is_earlier_release", [False, True])
def test_no_gap_hides_the_item_of_a_slow_producer(is_earlier_release):
    async def scenario(store):
        client, layout = store.client(), work_items.Layout("q")
        queue = client.queue("q")
        await queue.put("long")
        async with await queue.get():
            await churn(queue, 8)
            if is_earlier_release:
                late = await draw_as_before(client, b"late")
            else:
                draw = layout.draw_item_number()
                late = layout.add(await client.txn(success=draw.success), b"late")
            await churn(queue, 12)
            assert gaps(store)
            assert (await client.txn(late.compare, late.success)).succeeded == is_earlier_release
            assert await drain(queue) == [b"late"] * is_earlier_release

    simulate(scenario)


async def copy(client):
    kvs = (await client.range(prefix("q/"))).kvs
    await client.delete(prefix("q/"))
    await client.txn(success=[Put(kv.key, kv.value) for kv in kvs if not kv.lease])


@pytest.mark.parametrize(("finished", "backlog"), [(0, 5), (1, 0), (2, 0), (12, 0), (12, 18)])
def test_a_copy_continues_in_order_and_so_does_its_copy(finished, backlog):
    async def scenario(store):
        client = store.client()
        queue = client.queue("q")
        await churn(queue, finished)
        await fill(store, backlog)
        for value in "ab":
            await copy(client)
            await asyncio.gather(*(client.queue("q").put(value) for _ in range(3)))
            await queue.put(value.upper(), timeout=0)
        assert (
            b"".join(await drain(queue)).decode() == "".join(map(str, range(backlog))) + "aaaAbbbB"
        )

    simulate(scenario)


@simulated
async def test_a_copy_delivers_claimed_items_and_those_behind_unused_numbers(store, client):
    queue = client.queue("q")
    await queue.put("claimed")
    job = await queue.get()
    await churn(queue, 10)
    for _ in range(40):
        await client.txn(success=work_items.Layout("q").draw_item_number().success)
    await queue.put("far")
    await copy(client)
    assert await drain(client.queue("q")) == [b"claimed", b"far"]
    await job.release()
