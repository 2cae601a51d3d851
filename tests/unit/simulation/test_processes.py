"""A worker has what a process on its own host has: tasks, ports, pools, locks and an identity."""

import asyncio
import functools
import os
import platform
import socket
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib.util import module_from_spec, spec_from_file_location

import pytest

from kvstore.simulation import Fault, SimulationFailed, simulate, simulated
from tests.unit.simulation import shop as fake_shop

# The same module, under a name that is not a test's.
shop = module_from_spec(spec_from_file_location("simulated_shop", fake_shop.__file__))
sys.modules[shop.__name__] = shop
shop.__spec__.loader.exec_module(shop)

ASYNC_LOCK = shop.ASYNC_LOCK
POOL = ThreadPoolExecutor(1)
NODE_ID = f"node-a{uuid.uuid4().hex}"
SETTINGS = {"ttl": 5}
CACHE = {}


def passes(test):
    if error := simulate(test, members=1).error:
        raise error


def results_of(*jobs):
    results = []

    async def test(world):
        results.extend(await world.run(*jobs))

    passes(test)
    return results


def test_a_shutdown_cancels_only_its_own_tasks():
    async def service(seconds):
        helper = asyncio.create_task(asyncio.sleep(60))
        await asyncio.sleep(seconds)
        return asyncio.all_tasks() == {helper, asyncio.current_task()}

    assert results_of(partial(service, 1), partial(service, 2)) == [True, True]


def test_an_exception_handler_hides_nothing_of_another_worker():
    handled = []

    async def job(key):
        loop = asyncio.get_running_loop()
        if key == 1:
            loop.set_exception_handler(lambda _, context: handled.append(context["exception"]))
        loop.call_later(key, {}.pop, key)
        await asyncio.sleep(5)

    error = simulate(lambda world: world.run(job(1), job(2)), members=1).error
    assert repr([*handled, error]) == "[KeyError(1), KeyError(2)]"


async def serve_name(port):
    async def greet(reader, writer):
        writer.write(socket.gethostname().encode())
        writer.close()

    await asyncio.start_server(greet, None, port)


async def name_at(host, port):
    reader, writer = await asyncio.open_connection(host, port)
    name = await reader.read()
    writer.close()
    return name.decode()


def test_each_worker_has_its_ports_and_reaches_those_of_the_others_and_of_the_test():
    async def replica():
        await serve_name(8080)
        await asyncio.sleep(1)
        with pytest.raises(ConnectionRefusedError):
            await name_at("w1", 81)
        addresses = ("localhost", 8080), ("w2", 8080), ("localhost", 80)
        return await asyncio.sleep(1, [await name_at(*address) for address in addresses])

    async def test(world):
        await serve_name(80)
        assert await world.run(replica, replica) == [["w1", "w2", "test"], ["w2", "w2", "test"]]

    passes(test)


def test_a_host_keeps_its_name_and_each_process_has_a_new_pid():
    seen = []

    def job():
        names = {platform.node(), socket.getfqdn(), socket.gethostbyaddr(socket.gethostname())[0]}
        seen.append((*names, os.getpid()))
        time.sleep(5)

    def test(world):
        first, _ = world.start(job), world.start(job)
        time.sleep(1)
        world.inject(Fault.KILL_WORKER, worker=first)
        time.sleep(1)

    passes(test)
    assert sorted(name for name, _ in seen) == ["w1", "w1", "w2"]
    assert len({os.getpid(), *(pid for _, pid in seen)}) == 4
    assert platform.node() == socket.gethostname()


SEATS = asyncio.Semaphore(2)


def hold(lock):
    with lock:
        time.sleep(10)


async def hold_async_lock(module):
    async with module.ASYNC_LOCK:
        await asyncio.sleep(10)


LOCK_USES = [
    lambda module: asyncio.to_thread(hold, module.LOCK),
    lambda module: asyncio.to_thread(hold, module.Shop.lock),
    lambda module: asyncio.to_thread(hold, module.SHOP.till),
    hold_async_lock,
]


@pytest.mark.parametrize("use", LOCK_USES)
def test_a_lock_of_the_tests_keeps_other_workers_out(use):
    async def job():
        began = time.monotonic()
        await use(fake_shop)
        return round(time.monotonic() - began)

    assert sorted(results_of(job, job)) == [10, 20]


@pytest.mark.parametrize(
    "use",
    [
        *(partial(use, shop) for use in LOCK_USES),
        lambda: asyncio.get_running_loop().run_in_executor(POOL, time.sleep, 10),
        lambda: asyncio.wrap_future(POOL.submit(time.sleep, 10)),
    ],
)
def test_a_lock_or_pool_of_a_module_serializes_only_within_a_worker(use):
    async def job():
        began = time.monotonic()
        await asyncio.gather(use(), use())
        return round(time.monotonic() - began)

    assert results_of(job, job) == [20, 20]


def test_a_condition_releases_every_level_of_a_lock_of_a_class():
    def job():
        condition = threading.Condition(shop.Shop.lock)

        def notify():
            with condition:
                condition.notify()

        with condition, condition:
            threading.Timer(1, notify).start()
            return condition.wait(5)

    assert results_of(job, job) == [True, True]


def test_a_semaphore_and_what_a_lock_guards_are_reported_as_shared():
    async def job():
        async with SEATS, ASYNC_LOCK:
            pass

    run = simulate(lambda world: world.run(job, job), members=1, detect_real_clocks=True)
    assert run.shared_state == [f"{__name__}.SEATS", f"what {__name__}.ASYNC_LOCK guards"]


LATE_LOCK = None


@functools.cache
def cached_lock():
    return threading.Lock()


def test_locks_that_are_created_on_first_use_are_reported_as_shared_in_every_run():
    def job():
        global LATE_LOCK  # noqa: PLW0603
        LATE_LOCK = LATE_LOCK or threading.Lock()
        with cached_lock(), LATE_LOCK:
            time.sleep(1)

    for _ in range(2):
        run = simulate(lambda world: world.run(job, job), members=1, detect_real_clocks=True)
        assert run.shared_state == [f"{__name__}.LATE_LOCK", f"{__name__}.cached_lock"]


def test_a_coroutine_does_not_leave_a_busy_pool_without_waiting():
    async def test(world):
        with ThreadPoolExecutor() as pool:
            await world.loop.run_in_executor(pool, bool)
            pool.submit(time.sleep, 1)

    assert "would block the event loop" in str(simulate(test, members=1).error)


def test_a_default_executor_runs_calls_in_order_on_its_initialized_thread():
    async def job():
        local = threading.local()
        with ThreadPoolExecutor(1, initializer=setattr, initargs=(local, "calls", [])) as pool:
            asyncio.get_running_loop().set_default_executor(pool)
            await asyncio.gather(
                *(asyncio.to_thread(lambda n=n: local.calls.append(n)) for n in "abc")
            )
            return await asyncio.to_thread(lambda: local.calls)

    assert results_of(job, job) == [list("abc")] * 2


def library(name):
    return pytest.importorskip(name, reason="it comes with kr8s, in the dependency group dev")


@pytest.mark.slow
def test_the_threads_of_anyio_serve_only_their_worker():
    anyio = library("anyio")

    async def job(delay_s):
        await asyncio.sleep(delay_s)
        return await asyncio.sleep(5, await anyio.to_thread.run_sync(threading.get_ident))

    first, second = results_of(job(0), job(1))
    assert first != second


def run_and_close(main):
    loop = asyncio.get_event_loop()
    try:
        return loop.run_until_complete(main())
    finally:
        loop.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    "run", [lambda main: main(), lambda main: library("anyio").run(main), run_and_close]
)
def test_async_httpx_reuses_its_connection(run):
    httpx = library("httpx")

    async def main():
        async with httpx.AsyncClient(base_url="http://m1:2379") as client:
            responses = [await client.post("/v3/kv/put", json={"key": "aw=="}) for _ in range(2)]
        return len({each.raise_for_status().extensions["network_stream"] for each in responses})

    assert results_of(partial(run, main), partial(run, main)) == [1, 1]


def test_a_plain_function_is_told_of_no_loop_but_can_still_return_a_task():
    def job():
        with pytest.raises(RuntimeError, match="no running event loop"):
            asyncio.get_running_loop()
        return asyncio.create_task(asyncio.sleep(1, "done"))

    assert results_of(job) == ["done"]


@pytest.mark.parametrize("run", [lambda coroutine: coroutine, asyncio.run])
def test_sets_of_coroutines_and_of_tasks_have_a_fixed_order(run):
    async def main():
        coroutines = {asyncio.sleep(0, letter) for letter in "hgfedcba"}
        completed = [await each for each in asyncio.as_completed(coroutines)]
        done, _ = await asyncio.wait([asyncio.create_task(asyncio.sleep(0, n)) for n in range(30)])
        return "".join(completed), list(done)  # kept, so that the next run has other addresses

    [(letters, first)], [(_, second)] = (results_of(lambda: run(main())) for _ in range(2))
    assert letters == "abcdefgh"
    assert [task.result() for task in first] == [task.result() for task in second]


@pytest.mark.slow
def test_reports_name_the_globals_that_processes_would_not_share(capsys, monkeypatch, tmp_path):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)

    async def job():
        CACHE[NODE_ID] = SETTINGS["ttl"]

    @simulated(seeds=1, members=1, faults=Fault.NONE)
    async def test(world, *, holds):
        CACHE.clear()
        await world.run(job, job)
        assert holds

    line = f"unlike by real processes: {__name__}.CACHE, {__name__}.NODE_ID\n"
    test(holds=True)
    assert line in capsys.readouterr().err
    with pytest.raises(SimulationFailed, match=f"(?s)with PYTHONHASHSEED=1.*{line}"):
        test(holds=False)
