"""Faults reach recovery code, renewals, background workers and clocks, whatever the client."""

import asyncio
import contextlib
import json
import re
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random

import grpc
import pytest

from kvstore.client import Delete, Put, RpcError, Unavailable, Version
from kvstore.simulation import Fault, Plan, SimulationFailed, simulate, simulated
from kvstore.simulation.campaign import Campaign
from kvstore.simulation.dozing import DOZING_SEED_MIN
from kvstore.simulation.planning import Planner
from kvstore.wire.pb import rpc_pb2
from tests.support.tools.inner_pytest import run_in_process

pytest_plugins = ["pytester"]


@pytest.fixture(autouse=True)
def one_search(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv("KVSTORE_SEARCH", "1")


def passes(test, plan=0, members=1):
    run = simulate(test, plan, members=members)
    if run.error is not None:
        raise run.error
    return run


def failing_plan(test, symptom, **options):
    with pytest.raises(SimulationFailed, match=symptom) as found:
        simulated(members=1, **options)(test)()
    return found.value.plan


# --- what the search finds


async def unfenced_write(world):
    added = []

    async def add():
        client = world.client()
        async with client.lock("lock", ttl=300):
            old = await client.get("count")
            await asyncio.sleep(0.5)
            await client.put("count", str(int(old.value) + 1))
            added.append(1)

    async def try_to_add():
        with contextlib.suppress(Exception):
            await add()

    await world.client().put("count", "0")
    await world.run(try_to_add, try_to_add)
    assert int(world.contents("count")[b"count"]) >= len(added), "a lost update"


async def unfenced_claim(world):
    async def work():
        client = world.client()
        while job := await client.get("job"):
            claim = [Version("job") == job.version], [Put("job", str(time.time() + 60))]
            if time.time() > float(job.value) and await client.txn(*claim):
                await asyncio.sleep(1)
                await client.txn([], [Put("paid", ""), Delete("job")])
            await asyncio.sleep(10)

    async def keep_working():
        while world.contents("job"):
            with contextlib.suppress(RpcError):
                await work()

    await world.client().put("job", "0")
    await world.run(keep_working, keep_working)
    assert len(list(world.history("paid"))) == 1, "paid twice"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("test", "symptom", "timeout_s"),
    [(unfenced_write, "a lost update", 300), (unfenced_claim, "paid twice", 60)],
)
def test_a_pause_outlasts_a_lease_or_a_timestamp(test, symptom, timeout_s):
    [fault] = failing_plan(test, symptom, faults=Fault.PAUSE_WORKER).faults
    assert fault.duration_s > timeout_s


async def repair_in_two_writes(world):
    async def work():
        client = world.client()
        if await client.get("dirty"):
            for part in range(3):
                await client.get(f"parts/{part}")
            await client.delete("dirty")
            await client.put("repaired", "")
        elif await client.txn([Version("begun") == 0], [Put("begun", ""), Put("dirty", "")]):
            await client.txn([], [Delete("dirty"), Put("repaired", "")])

    await world.run(work)
    assert world.contents("repaired") or world.contents("dirty"), "the repair was lost"


@pytest.mark.slow
def test_code_that_runs_only_after_a_fault_gets_faults_too():
    plan = failing_plan(repair_in_two_writes, "the repair was lost", faults=Fault.KILL_WORKER)
    assert len(plan.faults) == 2


@pytest.mark.slow
def test_the_same_number_gives_the_same_search():
    def plans_of(number):
        tried = []

        def run(plan):
            result = simulate(unfenced_write, plan, members=1)
            tried.append(result.plan)
            return result

        Campaign(Fault.REQUESTS, 5, 2.0).search(run, run(Plan(0)), 2, Random(number))
        return tried

    first = plans_of(1)
    assert first == plans_of(1) != plans_of(2)
    assert 0 < max(fault.duration_s for plan in first for fault in plan.faults) <= 2


def test_durations_span_milliseconds_to_minutes_and_plans_keep_their_text():
    plans = list(map(Planner(passes(unfenced_write)).plan, range(300)))
    durations_s = sorted(fault.duration_s for plan in plans for fault in plan.faults)
    assert durations_s[0] < 0.01
    assert durations_s[-1] > 300
    assert all(Plan.parse(str(plan)) == plan for plan in plans)


# --- where faults can begin


def test_a_background_worker_gets_faults_in_a_later_phase_but_not_between_phases():
    outcomes = []

    async def test(world):
        orders = asyncio.Queue()

        async def serve():
            while await orders.get():
                try:
                    outcomes.append(bool(await world.client().put("paid", "")))
                except RpcError:
                    outcomes.append(False)
                orders.task_done()

        async def order():
            orders.put_nowait(True)
            await orders.join()

        world.start(serve)
        await world.run(order)
        await order()
        await world.run(order)

    passes(test, "0 lose_response@1.2")
    assert outcomes == [True, True, False]


@pytest.mark.parametrize(
    ("fault", "keeps_it"),
    [
        ("lose_request@1.r1/1", True),
        ("lose_response@1.r1/1", True),
        ("delay_request@1.r1/1", True),
        ("pause_worker@1.r2/20", False),
    ],
)
def test_a_renewal_triggers_faults_and_shifts_no_request(fault, keeps_it):
    async def test(world):
        async def hold():
            client = world.client()
            async with client.lease(9) as lease:
                await client.put("k", "", lease=lease)
                await asyncio.sleep(12)
                assert bool(await client.get("k")) == keeps_it

        await world.run(hold)

    run = passes(test, f"0 {fault}")
    assert str(run.plan) == f"0 {fault}"
    assert [(t.request, t.site.method) for t in run.triggers][2] == (3, "Range")


def test_a_wall_clock_is_skewed_and_stepped_until_it_is_healed():
    offsets = []

    async def test(world):
        start = time.time() - time.monotonic()

        async def work():
            for _ in range(3):
                offsets.append(round(time.time() - time.monotonic() - start))
                await world.client().get("k")
                await asyncio.sleep(1)

        world.start(work)
        await asyncio.sleep(1.5)
        assert round(time.time() - time.monotonic() - start) == 0
        await world.heal()
        await asyncio.sleep(2)

    passes(test, "0 clock_ahead@1.0/30 clock_behind@1.1/100")
    assert offsets == [30, -70, 0]


@pytest.mark.slow
def test_the_search_steps_clocks_if_a_worker_reads_one():
    async def trusts_clocks(world):
        stamps = []

        async def write():
            with contextlib.suppress(RpcError):
                await world.client().get("k")
            stamps.append(time.time())

        await world.run(write, write)
        assert stamps == sorted(stamps), "an earlier time"

    [fault] = failing_plan(trusts_clocks, r"(?s)an earlier time.*world\.now").faults
    assert fault.kind in Fault.CLOCKS
    assert Fault.CLOCK_AHEAD not in Planner(passes(unfenced_write)).kinds


# --- call sites


def put_by_client(world, key):
    world.blocking_client().put(key, "")


def put_by_async_client(world, key):
    async def put():
        await asyncio.gather(world.client().put(key, ""))

    world.wait(put())


def put_by_gateway(world, key):
    body = json.dumps({"key": key * 4}).encode()
    urllib.request.urlopen(f"http://{world.endpoints[0]}/v3/kv/put", body, timeout=5).close()


def put_by_grpcio(world, key):
    with grpc.insecure_channel(world.endpoints[0]) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put", rpc_pb2.PutRequest.SerializeToString)
        put(rpc_pb2.PutRequest(key=key.encode()), timeout=5)


@pytest.mark.parametrize("put", [put_by_client, put_by_async_client, put_by_gateway, put_by_grpcio])
def test_each_client_has_call_sites_and_suffers_faults(put):
    failed = []

    def work(world):
        def first():
            put(world, "a")

        def second():
            put(world, "b")

        for step in (first, second, first):
            try:
                step()
            except (RpcError, OSError, grpc.RpcError) as error:
                getattr(error, "close", lambda: None)()
                failed.append(step.__name__)

    run = passes(lambda world: world.run(partial(work, world)), "0 lose_response@1.2")
    assert failed == ["second"]
    assert all(str(t.site).startswith("Put at test_reach.py:") for t in run.triggers)
    if put is not put_by_async_client:  # whose task has only its own frames
        one, two, three = (trigger.site for trigger in run.triggers)
        assert one == three != two


def test_concurrent_requests_keep_their_own_call_sites():
    def test(world):
        def work():
            client = world.blocking_client()
            threads = [
                threading.Thread(target=lambda: client.put("a", "")),
                threading.Thread(target=lambda: client.put("b", "")),
            ]
            for thread in threads:
                thread.start()

        world.run(work)

    for seed in range(3):
        lines = {t.entry.description[5]: t.site.stack[0][1] for t in passes(test, seed).triggers}
        assert lines["b"] == lines["a"] + 1


def test_a_kill_does_not_erase_the_failure_of_a_call_in_a_pool():
    def work(world):
        ThreadPoolExecutor().submit({}.__getitem__, "lost")
        world.blocking_client().get("k")
        time.sleep(10)

    async def test(world):
        world.start(partial(work, world))
        await asyncio.sleep(5)

    assert isinstance(simulate(test, "0 kill_worker@1.1+1/60", members=1).error, KeyError)


# --- cost and reports


@pytest.mark.slow
def test_a_dozing_cluster_is_cheap_and_still_expires_leases_and_elects_leaders():
    async def test(world):
        client = world.client()
        await client.put("k", "", lease=await client.grant(100))
        await asyncio.sleep(99.5)
        assert world.contents()
        await asyncio.sleep(2)
        assert not world.contents()
        world.inject(Fault.KILL_MEMBER, duration=6)
        await asyncio.sleep(5)
        assert (await client.status()).raft_term == 2

    assert passes(test, DOZING_SEED_MIN, members=3).events < passes(test, members=3).events * 0.6


async def gives_up(world):
    async def put():
        while True:
            try:
                return await world.client().within(20).put("k", "")
            except RpcError as error:
                if isinstance(error, Unavailable):
                    raise

    await world.run(put)


@pytest.mark.slow
def test_giving_up_in_a_long_outage_fails_only_a_test_that_limits_durations(capsys):
    options = {"faults": Fault.DISCONNECT_WORKER, "max_faults": 1, "seeds": 3}
    simulated(members=1, **options)(gives_up)()
    assert re.search(r"not judged: \d+ runs .* disconnect_worker@", capsys.readouterr().err)
    failing_plan(gives_up, "ConnectionFailed", max_duration=200, **options)


@pytest.mark.slow
def test_pytest_shows_what_a_passing_test_covered(pytester):
    pytester.makepyfile(
        test_it="""
        from kvstore.simulation import Fault, simulated

        @simulated(members=1, seeds=2, faults=Fault.KILL_WORKER, max_faults=1)
        async def test_it(world):
            async def work():
                if await world.client().get("k"):
                    await world.client().get("recovery")
                await world.client().put("k", "")

            await world.run(work)
        """
    )
    result = run_in_process(pytester)
    result.stdout.fnmatch_lines(
        [
            "test_it.test_it passed with KVSTORE_SEARCH=1: * runs, * virtual seconds",
            "    faults: * of 1 kinds, *",
            "    requests: * succeeded, 0 failed; leases: 0 renewals, 0 expiries",
            "    call sites: faults hit ? of 3; 1 ran only after a fault",
            "    no fault reached: *Range at test_it.py:7*",
        ]
    )
