"""Pools, nested loops and generators hide no failure, and a dead worker causes none."""

import asyncio
import contextlib
import logging
import os
import sqlite3
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvstore.client import Client, Unavailable
from kvstore.simulation import NotSimulated, simulate


def error_of(job, plan=0):
    return simulate(lambda world: world.run(job), plan, members=1).error


def fail(error, after_s=0):
    time.sleep(after_s)
    raise error


@pytest.mark.parametrize("error", [AssertionError(), KeyError()])
def test_a_task_under_asyncio_run_fails_the_run(error):
    async def background():
        raise error

    async def main():
        task = asyncio.create_task(background())
        await asyncio.sleep(1)
        return task.done()

    assert error_of(lambda: asyncio.run(main())) is error


def test_an_exception_that_is_handled_under_asyncio_run_does_not():
    async def request():
        raise KeyError

    async def main():
        with contextlib.suppress(KeyError):
            await asyncio.gather(request(), request())
        await asyncio.create_task(request())

    def job():
        with contextlib.suppress(KeyError):
            asyncio.run(main())

    assert error_of(job) is None


def test_a_callback_under_asyncio_run_fails_the_run():
    async def main():
        asyncio.get_running_loop().call_soon(fail, KeyError())
        await asyncio.sleep(1)

    assert isinstance(error_of(lambda: asyncio.run(main())), KeyError)


def test_a_callback_of_a_pools_future_fails_the_run():
    def job():
        with ThreadPoolExecutor(1) as pool:
            pool.submit(time.sleep, 1).add_done_callback(lambda _: fail(KeyError()))

    assert isinstance(error_of(job), KeyError)


@pytest.mark.parametrize(("error", "fails"), [(KeyError(), True), (Unavailable(), False)])
def test_a_call_whose_result_timed_out_is_excused_only_for_a_failed_request(error, fails):
    def job():
        with ThreadPoolExecutor(1) as pool, contextlib.suppress(TimeoutError):
            pool.submit(fail, error, after_s=5).result(timeout=1)

    assert error_of(job) is (error if fails else None)


def test_a_generator_is_no_test_and_no_job():
    def test(world):
        yield

    async def job():
        yield

    for error in simulate(test, members=1).error, error_of(job):
        assert isinstance(error, TypeError)
        assert "has a `yield`" in str(error)


def test_the_pool_of_a_killed_worker_starts_no_call_and_shows_no_warning():
    begun_at = []

    def test(world):
        def call(client):
            begun_at.append(world.now)
            try:
                client.put("k", "begun")
                time.sleep(5)
            finally:
                client.put("k", "ended")

        def job():
            with ThreadPoolExecutor(2) as pool, Client(world.endpoints) as client:
                for future in [pool.submit(call, client) for _ in range(4)]:
                    future.result()

        world.run(job)

    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("always")
        assert simulate(test, "0 kill_worker@1.2+1/100", members=1).error is None
    assert shown == []
    assert sum(at_s < 100 for at_s in begun_at) == 2


async def fails_in_async_cleanup(error):
    try:
        raise error
    finally:
        await asyncio.sleep(10)


def fails_in_blocking_cleanup(error):
    try:
        raise error
    finally:
        time.sleep(10)


@pytest.mark.parametrize("job", [fails_in_async_cleanup, fails_in_blocking_cleanup])
@pytest.mark.parametrize(("error", "counts"), [(AssertionError(), True), (OSError(), False)])
def test_a_kill_during_the_cleanup_erases_no_assertion(job, error, counts):
    async def test(world):
        worker = world.start(lambda: job(error))
        await asyncio.sleep(1)
        worker.stop()

    assert simulate(test, 0, members=1).error is (error if counts else None)


def test_the_arguments_of_an_async_job_are_created_on_its_thread():
    class Program:
        async def run(self, database):
            with contextlib.closing(database):
                database.execute("select 1")

    program = Program()
    run = program.run
    assert error_of(lambda: run(sqlite3.connect(":memory:"))) is None
    assert error_of(lambda: program.run(sqlite3.connect(":memory:"))) is None


@pytest.mark.parametrize(
    "report",
    [
        lambda log, error: log.error("the handler failed", exc_info=error),
        lambda log, error: log.warning(str(error)),
        lambda log, error: threading.Thread(target=log.error, args=("%s", error)).start(),
    ],
)
@pytest.mark.parametrize(("error", "fails"), [(AssertionError(), True), (KeyError(), False)])
def test_an_assertion_that_a_framework_logs_fails_the_run(report, error, fails):
    def job():
        try:
            fail(error)
        except Exception as caught:
            report(logging.getLogger("framework"), caught)

    assert error_of(job) is (error if fails else None)


# The status is not 0, so that a real exit would not look like a pass.
def exit_at_once():
    os._exit(7)


def exit_in_a_thread():
    threading.Timer(1, exit_at_once).start()
    time.sleep(5)
    return "survived"


async def exit_in_a_task():
    os._exit(7)


async def exit_in_a_callback():
    asyncio.get_running_loop().call_soon(exit_at_once)
    return await asyncio.sleep(5, "survived")


def exit_under_asyncio_run():
    return asyncio.run(exit_in_a_callback())


@pytest.mark.parametrize(
    "job",
    [exit_at_once, exit_in_a_thread, exit_in_a_task, exit_in_a_callback, exit_under_asyncio_run],
)
def test_an_exit_ends_only_its_worker(job):
    async def test(world):
        assert await world.run(job, asyncio.sleep(10, "other")) == [None, "other"]

    run = simulate(test, members=1)
    assert run.error is None
    assert sum("exits with status 7" in str(entry) for entry in run.timeline) == 1


def test_an_exit_hides_no_assertion():
    def job():
        try:
            fail(AssertionError())
        finally:
            exit_at_once()

    assert isinstance(error_of(job), AssertionError)


def test_an_exit_of_the_test_itself_is_refused():
    assert isinstance(simulate(lambda world: exit_at_once(), members=1).error, NotSimulated)
