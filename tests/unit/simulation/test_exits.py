"""A worker exits with a status, and can be restarted as by a supervisor."""

import asyncio
import contextlib
import os
import re
import signal
import sys
import threading
import time

import pytest

from kvstore.simulation import Fault, NotSimulated, simulate, simulated


def fail(error):
    raise error


def ended(job, **options):
    """Return the worker after 2.5 s, and the run's error."""
    workers = []

    async def test(world):
        workers.append(world.start(job, **options))
        await asyncio.sleep(2.5)

    error = simulate(test, members=1).error
    return workers[0], error


async def exit_in_a_task():
    async def leave():
        sys.exit()

    await asyncio.wait([asyncio.create_task(leave())])
    await asyncio.sleep(60)


def terminate():
    os.kill(os.getpid(), signal.SIGTERM)


def interrupt():
    signal.raise_signal(signal.SIGINT)


def exit_after_an_interrupt():
    with contextlib.suppress(KeyboardInterrupt):
        interrupt()
    sys.exit()


def terminate_from_a_thread():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    threading.Thread(target=terminate).start()
    time.sleep(60)


async def shut_down_on_a_signal():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    terminate()
    await stop.wait()
    sys.exit()


@pytest.mark.parametrize(
    ("job", "status"),
    [
        (sys.exit, 0),
        (lambda: os._exit(7), 7),
        (exit_in_a_task, 0),
        (lambda: asyncio.run(exit_in_a_task()), 0),
        (terminate, -signal.SIGTERM),
        (terminate_from_a_thread, 0),
        (interrupt, -signal.SIGINT),
        (exit_after_an_interrupt, 0),
        (shut_down_on_a_signal, 0),
        (lambda: asyncio.run(shut_down_on_a_signal()), 0),
    ],
)
@pytest.mark.parametrize("restart", [False, True])
def test_an_exit_has_a_status_and_is_followed_by_a_restart_on_request(job, status, restart):
    worker, error = ended(job, restart=restart)
    assert (error, worker.exit_status) == (None, status)
    assert worker.restarts == [f"status {status}"] * 3 * restart


def test_a_job_that_returns_is_not_restarted():
    worker, _ = ended(bool, restart=True)
    assert (worker.exit_status, len(worker.incarnations)) == (0, 1)


def test_a_function_chooses_the_exceptions_that_lead_to_a_restart():
    errors = [KeyError(), ExceptionGroup("", [OSError()]), SystemExit("no leader")]
    worker, error = ended(lambda: fail(errors.pop()), restart=lambda e: not isinstance(e, KeyError))
    assert (worker.restarts, type(error)) == (["status 1", "OSError"], KeyError)


@pytest.mark.parametrize("cleanup", [bool, sys.exit, lambda: fail(OSError())])
def test_a_restart_hides_no_assertion(cleanup):
    def job():
        try:
            fail(AssertionError())
        finally:
            cleanup()

    worker, error = ended(job, restart=True)
    assert worker.restarts == []
    assert AssertionError in {type(error), type(error.__context__)}


def test_a_restart_hides_no_assertion_that_is_the_cause_of_an_error_in_a_group():
    wrapped = OSError()
    wrapped.__cause__ = AssertionError()
    _, error = ended(lambda: fail(ExceptionGroup("", [wrapped])), restart=True)
    assert error.exceptions == (wrapped,)


def test_a_function_can_refuse_the_restart_after_a_failing_exit():
    assert isinstance(ended(lambda: sys.exit(1), restart=lambda _: False)[1], SystemExit)


def test_a_job_that_its_own_shutdown_cancels_is_restarted():
    async def job():
        asyncio.current_task().cancel()
        await asyncio.sleep(60)

    assert ended(job, restart=True)[0].restarts == ["CancelledError"] * 3


def test_a_thread_that_is_no_daemon_keeps_a_crashed_process_alive():
    def job():
        threading.Thread(target=time.sleep, args=(60,)).start()
        raise OSError

    worker, error = ended(job, restart=True)
    assert (error, worker.restarts) == (None, [])


def test_a_signal_to_another_worker_is_refused():
    _, error = ended(lambda: os.kill(os.getpid() + 1, signal.SIGTERM), restart=True)
    assert isinstance(error, NotSimulated)


@pytest.mark.parametrize(
    ("start", "advice"),
    [
        (lambda world: world.start(asyncio.sleep(1), restart=True), "pass a function"),
        (lambda world: world.start(bool, restart=OSError), "isinstance"),
        (lambda world: world.start(bool, restart="always"), "True, False or a function"),
    ],
)
def test_a_wrong_restart_is_explained(start, advice):
    assert advice in str(simulate(start, members=1).error)


@pytest.mark.slow
def test_the_summary_counts_restarts_and_a_crash_without_faults_is_reported(capsys):
    @simulated(seeds=1, members=1, faults=Fault.NONE)
    async def test(world):
        world.start(lambda: fail(NameError()), restart=True)
        await asyncio.sleep(0.5)

    with pytest.warns(UserWarning, match="restarted after NameError, even without faults"):
        test()
    assert re.search(r"(?s): (\d+) runs.*restarts: \1 after NameError", capsys.readouterr().err)


def test_the_tasks_of_a_killed_loop_do_not_outlive_the_run():
    cleaned = []

    async def main():
        try:
            await asyncio.sleep(60)
        finally:
            cleaned.append(True)

    _, error = ended(lambda: run_without_canceling(main()))
    assert (error, cleaned) == (None, [True])


def run_without_canceling(coroutine):
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(coroutine)
