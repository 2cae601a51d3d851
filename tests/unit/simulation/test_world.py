"""Each fault does what it says, and the event loop behaves as asyncio's own."""

import asyncio
import contextlib
import time
from functools import partial

import pytest

from kvstore.client import AsyncClient, Compacted, OutcomeUnknown, RpcError, prefix
from kvstore.simulation import Fault, Plan, PlannedFault, TimeLimitExceeded, simulate


def passes(test, plan=0, **options):
    run = simulate(test, plan, **options)
    if run.error is not None:
        raise run.error
    return run


async def put_once(client):
    try:
        await client.put("k", "v")
    except OutcomeUnknown:
        return "unknown"
    return "ok"


@pytest.mark.parametrize(
    ("fault", "outcome", "at_once", "in_the_end"),
    [
        ("", "ok", True, True),
        ("lose_request@1.1", "unknown", False, False),
        ("lose_response@1.1/1", "unknown", True, True),
        ("lose_response@1.1/30", "unknown", True, True),
        ("delay_request@1.1/5", "unknown", False, True),
    ],
)
def test_the_fate_of_a_request(fault, outcome, at_once, in_the_end):
    async def test(world):
        assert await world.start(put_once(world.client())) == outcome
        assert bool(world.contents()) == at_once
        await world.heal()
        assert bool(world.contents()) == in_the_end

    assert str(passes(test, f"1 {fault}").plan) == f"1 {fault}".strip()


def test_a_paused_worker_loses_its_lease_while_another_with_the_same_client_keeps_its_own():
    async def hold(client, key):
        async with client.lease(3) as lease:
            await client.put(key, "", lease=lease.lease_id)
            await asyncio.sleep(20)
            return lease.is_lost

    async def test(world):
        client = world.client()
        assert await world.run(hold(client, "a"), hold(client, "b")) == [True, False]

    passes(test, "1 pause_worker@1.2/8")


@pytest.mark.parametrize("fault", ["expire_lease@1.2+0.5", "disconnect_worker@1.2+0.5/8"])
def test_a_worker_loses_its_lease(fault):
    async def hold(client):
        async with client.lease(3) as lease:
            await client.put("k", "", lease=lease.lease_id)
            await asyncio.sleep(12)
            return await client.get("k")

    async def test(world):
        assert await world.run(hold(world.client())) == [None]

    passes(test, f"1 {fault}")


def test_a_killed_worker_cleans_up_nothing_and_only_a_function_is_restarted():
    starts = []

    async def work(client, name):
        starts.append(name)
        try:
            await client.put(f"{name}/began", "")
            await asyncio.sleep(1)
        finally:
            await client.put(f"{name}/ended", "")
        return name

    async def test(world):
        client = world.client()
        assert await world.run(work(client, "a"), partial(work, client, "b")) == [None, "b"]
        assert [event.kv.key for event in world.history() if b"end" in event.kv.key] == [b"b/ended"]

    passes(test, "1 kill_worker@1.1+0.5 kill_worker@2.1+0.5/3")
    assert sorted(starts) == ["a", "b", "b"]


def test_a_watch_that_was_disconnected_during_a_compaction_ends():
    async def follow(client):
        async with client.watch(prefix("")) as watch:
            with pytest.raises(Compacted):
                async for _ in watch:
                    pass

    async def write(client):
        for number in range(10):
            await client.put("k", str(number))
            await asyncio.sleep(0.5)

    async def test(world):
        await world.run(follow(world.client()), write(world.client()))

    passes(test, "1 disconnect_worker@1.1+0.3/4 compact@1.1/4")


@pytest.mark.parametrize("fault", list(Fault.MEMBERS | Fault.POWER_CUT))
def test_a_fault_of_the_leader_causes_an_election_and_loses_no_write(fault):
    async def test(world):
        client = world.client()
        await client.put("k", "v")
        term = (await client.status()).raft_term
        world.inject(fault, duration=8)
        with contextlib.suppress(RpcError):  # a hung disk shows only when it is written
            await client.put("other", "v")
        await asyncio.sleep(6)
        await world.heal()
        assert (await client.status()).raft_term > term
        assert (await client.get("k")).value == b"v"

    passes(test)


def test_healing_ends_long_faults_and_disarms_the_rest():
    async def test(world):
        worker = world.start(count(world.client()))
        await asyncio.sleep(1)
        await world.heal()
        await worker
        assert world.now < 10

    async def count(client):
        for _ in range(5):
            await client.get("k")

    run = passes(test, "1 pause_worker@1.1/500 pause_member@1.1/500 kill_worker@1.4")
    assert [fault.kind for fault in run.plan.faults] == [Fault.PAUSE_WORKER, Fault.PAUSE_MEMBER]


def test_an_application_may_create_its_own_client_and_use_the_time_module():
    async def application(endpoints):
        began = time.monotonic()
        async with AsyncClient(endpoints) as client, client.lease(5) as lease:
            await asyncio.sleep(60)
            lease.check()
        return time.monotonic() - began

    async def test(world):
        [elapsed] = await world.run(application(world.endpoints))
        assert 60 < elapsed < 61

    passes(test, members=1)


def test_workers_talk_to_each_other_through_asyncio_streams():
    async def shout(reader, writer):
        writer.write((await reader.read()).upper())
        writer.close()

    async def call():
        reader, writer = await asyncio.open_connection("localhost", 8080)
        writer.writelines([b"he", b"llo"])
        writer.write_eof()
        try:
            return await reader.read()
        finally:
            writer.close()

    async def test(world):
        async with await asyncio.start_server(shout, "0.0.0.0", 8080):
            assert await world.run(call) == [b"HELLO"]
        with pytest.raises(ConnectionRefusedError):
            await call()

    passes(test, members=1)


def test_executors_timeouts_task_groups_and_polling_work():
    async def test(world):
        assert await asyncio.to_thread(sum, [1, 2]) == 3
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(5), asyncio.TaskGroup() as group:
                group.create_task(asyncio.sleep(100))
        until = world.now + 2
        while world.now < until:  # noqa: ASYNC110
            await asyncio.sleep(0)

    passes(test, members=1)


def test_the_ground_truth_includes_compacted_revisions():
    async def test(world):
        client = world.client()
        await client.put("a/1", "x")
        await client.put("b", "y")
        await client.delete("a/1")
        await client.compact(world.revision)
        assert world.contents() == {b"b": b"y"}
        assert world.contents("a/", revision=3) == {b"a/1": b"x"}
        [put, deletion] = world.history("a/")
        assert (put.is_create, deletion.is_delete, deletion.previous.value) == (True, True, b"x")

    passes(test, members=1)


async def crash():
    raise KeyError("lost")


async def forget_a_task():
    asyncio.ensure_future(crash())  # noqa: RUF006
    await asyncio.sleep(1)


async def fail_in_a_callback():
    asyncio.get_running_loop().call_soon({}.__getitem__, "lost")
    await asyncio.sleep(1)


@pytest.mark.parametrize("job", [crash, forget_a_task, fail_in_a_callback])
def test_no_exception_goes_unnoticed(job):
    async def test(world):
        world.start(job)
        await asyncio.sleep(2)

    assert isinstance(simulate(test, members=1).error, KeyError)


def test_a_stuck_test_says_where_its_workers_wait_and_leaves_nothing_running():
    unwound = []

    async def stuck():
        try:
            await asyncio.Event().wait()
        finally:
            unwound.append(True)

    async def test(world):
        await world.run(stuck())

    error = simulate(test, members=1, time_limit=5).error
    assert isinstance(error, TimeLimitExceeded)
    assert "w1 waits at" in str(error)
    assert ", in stuck" in str(error)
    assert unwound


def test_a_plan_is_read_back_from_its_text():
    plan = Plan(7, (PlannedFault(Fault.PARTITION, 2, 31, 0.02, 9.5, hits_leader=True),))
    assert str(plan) == "7 partition:leader@2.31+0.02/9.5"
    assert Plan.parse(str(plan)) == plan


@pytest.mark.parametrize("text", ["", "x", "1 pause", "1 all@1.1", "1 explode@1.1", "1 compact@1"])
def test_a_malformed_plan_is_refused_with_an_example(text):
    with pytest.raises(ValueError, match="such as"):
        Plan.parse(text)


def test_a_timeout_of_the_test_runner_is_not_taken_for_the_result_of_a_run():
    async def interrupted():
        pytest.fail("Timeout (>90.0s) from pytest-timeout.")

    with pytest.raises(pytest.fail.Exception, match="Timeout"):
        simulate(lambda world: world.run(interrupted), members=1)


@pytest.mark.parametrize("fault", ["lose_response", "lose_request", "delay_request"])
def test_with_request_ids_a_write_that_times_out_is_applied_once(fault):
    async def test(world):
        await world.use_request_ids()
        await world.run(world.client().put("k", "v"))
        assert len(list(world.history())) == 1

    run = simulate(test, f"0 {fault}@1.2/1")  # the first request gets a ticket
    assert run.error is None
    assert sum("put 'k' = 'v'" in str(entry) for entry in run.timeline) == 2
