"""Faults that begin and end at other workers' requests, and threads that stay behind."""

import asyncio
import threading
import time
from contextlib import suppress
from functools import partial

import pytest

from kvstore.client import Put, RpcError, Version
from kvstore.simulation import Fault, Plan, SimulationFailed, simulate, simulated
from kvstore.simulation.fakes.priorities import PRIORITIES_SEED_MIN
from kvstore.simulation.routes import routes_of, situations


@pytest.fixture(autouse=True)
def one_search(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv("KVSTORE_SEARCH", "1")


def passes(test, plan=0):
    run = simulate(test, plan, members=1)
    assert run.error is None, run.error
    return run


# --- plans


@pytest.mark.parametrize(
    "fault",
    [
        "pause_worker@1.3..2.9/70",
        "kill_worker:w2@1.r3+1..3.r1+0.02/5",
        "partition:leader@1.1..1.2/0",
    ],
)
def test_a_plan_keeps_its_text(fault):
    assert str(Plan.parse(f"7 {fault}")) == f"7 {fault}"


@pytest.mark.parametrize(
    ("fault", "advice"),
    [
        ("pause_worker@1.3..2.9", "to end it early"),
        ("pause_worker:w0@1.3/1", "not a fault"),
        ("lose_request:w2@1.3", "remove :w2"),
        ("clock_ahead@1.3..2.1/5", "has no end"),
    ],
)
def test_a_fault_that_makes_no_sense_is_refused(fault, advice):
    with pytest.raises(ValueError, match=advice):
        Plan.parse(f"7 {fault}")


@pytest.mark.parametrize(
    ("fault", "order"),
    [
        ("pause_worker@1.1..2.2/60", "12w3"),
        ("pause_worker@1.1..2.1+2.5/60", "12w3"),
        ("pause_worker@1.1..2.3/3", "1w23"),
        ("pause_worker@1.1..9.9/3", "1w23"),
        ("kill_worker@1.1..2.2/60", "12w3"),
        ("lose_request@1.1..2.2/60", "12w3"),
        ("delay_request@1.2..2.2+0.1/60", "12w3"),
        ("pause_worker:w1@2.0..2.2/60", "12w3"),
        ("pause_worker:w9@2.0/60", "w123"),
    ],
)
def test_a_fault_ends_at_its_cue_or_when_its_time_is_up(fault, order):
    async def test(world):
        async def write():
            with suppress(RpcError):
                await world.client().get("w")
                await asyncio.sleep(0.1)
                await world.client().put("w", "")

        async def count():
            for key in "123":
                await asyncio.sleep(2)
                await world.client().put(key, "")

        await world.run(write, count)
        assert b"".join(event.kv.key for event in world.history()).decode() == order

    passes(test, f"0 {fault}")


# --- the search


async def collects_what_is_in_use(world):
    client = world.client()

    async def refer():
        await client.get("blob")
        await client.txn([Version("blob") > 0], [Put("reference", "")])

    async def collect():
        await asyncio.sleep(8)
        if not await client.get("reference"):
            await client.delete("blob")

    async def attempt(job):
        with suppress(RpcError):
            await job()

    await client.put("blob", "")
    await world.run(partial(attempt, refer), partial(attempt, collect))
    assert list(world.contents()) != [b"reference"], "a dangling reference"


@pytest.mark.slow
def test_the_search_lands_a_request_between_a_read_and_a_write():
    options = {"members": 1, "faults": Fault.DELAY_REQUEST, "max_faults": 1}
    with pytest.raises(SimulationFailed, match=r"delayed until request 2\.1") as found:
        simulated(**options)(collects_what_is_in_use)()
    assert "dangling" in str(
        simulate(collects_what_is_in_use, str(found.value.plan), members=1).error
    )


def test_a_takeover_is_a_new_situation_although_it_runs_the_same_lines():
    async def test(world):
        async def work():
            async with world.client().lock("lock", ttl=5):
                await world.client().put("a", "")
                await world.client().put("b", "")

        first = world.start(work())
        await asyncio.sleep(1)
        await world.run(work())
        await first

    def puts(plan):
        run = passes(test, plan)
        seen = situations(run, list(routes_of(run)))
        return {key: r.moment.trigger for key, r in seen if r.moment.trigger.site.method == "Put"}

    calm, takeover = puts(0), puts("0 kill_worker@1.3")
    assert len({trigger.site for key, trigger in takeover.items() if key not in calm}) == 2


# --- priorities


def order_of_threads(seed, first, second):
    order = []

    def work(world):
        lock, client = threading.Lock(), world.blocking_client()
        threads = [
            threading.Thread(target=step, args=(order, lock, client)) for step in (first, second)
        ]
        for thread in threads:
            thread.start()

    passes(lambda world: world.run(partial(work, world)), seed)
    return "".join(order)


def two_steps(order, lock, _):
    for step in "ab":
        with lock:
            order.append(step)


def two_requests(order, _, client):
    for step in "12":
        client.put("k", "")
        order.append(step)


@pytest.mark.slow
def test_only_new_seeds_keep_a_thread_behind_for_whole_requests_and_they_replay():
    def orders(start, count):
        return [order_of_threads(start + n, two_steps, two_requests) for n in range(count)]

    assert set(orders(PRIORITIES_SEED_MIN - 10, 10)) == {"ab12"}
    by_priorities = orders(PRIORITIES_SEED_MIN, 50)
    assert "a12b" in by_priorities
    assert by_priorities[:10] == orders(PRIORITIES_SEED_MIN, 10)


@pytest.mark.slow
def test_priorities_neither_starve_a_thread_nor_slow_it_down_by_much():
    def spin(order, lock, _):
        while not order:
            with lock:
                pass

    def count(order, lock, _):
        began = time.monotonic()
        time.sleep(0.01)
        for _ in range(100):
            two_steps([], lock, None)
        order.append(str(time.monotonic() - began < 1))

    assert {order_of_threads(PRIORITIES_SEED_MIN + n, spin, count) for n in range(8)} == {"True"}
