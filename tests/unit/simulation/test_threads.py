"""Plain functions, threads and their locks run in virtual time, suffer faults, and replay."""

import asyncio
import contextlib
import dataclasses
import queue
import sched
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed

import pytest

from kvstore.client import RpcError
from kvstore.simulation import Fault, NotSimulated, TimeLimitExceeded, simulate, simulated
from kvstore.simulation.watchdog import STUCK_VARIABLE

MODULE_LOCK = threading.Lock()
MODULE_QUEUE = queue.Queue()


def passes(test, plan=0):
    run = simulate(test, plan, members=1, detect_real_clocks=True)
    if run.error is not None:
        raise run.error
    return run


def error_of_job(job, **options):
    return simulate(lambda world: world.run(job), members=1, **options).error


def start(target, *args, **options):
    thread = threading.Thread(target=target, args=args, **options)
    thread.start()
    return thread


def test_a_plain_function_is_a_test_and_a_worker():
    def job():
        signal.signal(signal.SIGTERM, print)
        time.sleep(30)
        return "slept"

    def test(world):
        assert world.run(job, job) == ["slept", "slept"]
        assert world.wait(world.start(job)) == "slept"
        assert 60 < world.now < 63

    passes(test)


@pytest.mark.slow
@simulated(members=1, seeds=1, faults=Fault.PAUSE_WORKER)
def test_simulated_takes_a_plain_function(world, tmp_path):
    client = world.blocking_client()

    def job():
        with contextlib.suppress(RpcError):
            client.get("k")

    world.run(job)
    assert client.get("k") is None


def test_a_lambda_may_still_return_an_awaitable():
    def job():
        return asyncio.gather(asyncio.sleep(1, "a"), asyncio.sleep(2, "b"))

    async def test(world):
        assert await world.run(job) == [["a", "b"]]

    passes(test)
    passes(lambda world: asyncio.wait_for(world.run(job), 10))

    def returning(world):
        return asyncio.wait_for(test(world), 10), asyncio.wait_for(world.run(job), 10)

    passes(lambda world: asyncio.gather(*returning(world)))

    def blocking(world):
        def helper():
            return world.run(job)

        assert helper() == [["a", "b"]]

    passes(lambda world: blocking(world))  # noqa: PLW0108


def test_a_plain_function_may_store_the_coroutines_that_it_returns():
    def stored(world):
        running = world.run(asyncio.sleep(1))
        return asyncio.wait_for(running, 10)

    def collected(world):
        runs = []
        for _ in range(2):
            runs.append(world.run(asyncio.sleep(100)))  # noqa: PERF401
        return asyncio.gather(*runs)

    def aliased(world):
        run = world.run

        async def test():
            assert await run(asyncio.sleep(1, "a")) == ["a"]

        return test()

    passes(stored)
    passes(aliased)
    assert passes(collected).virtual_s < 150


def test_a_result_that_is_dropped_or_unpacked_is_waited_for():
    def test(world):
        world.run(lambda: time.sleep(10))
        [slept] = world.run(lambda: time.sleep(10))
        assert world.now > 20
        return slept

    passes(test)


def test_under_the_decorator_a_plain_function_always_blocks():
    def first_result(world):
        return world.run(lambda: "a")[0]

    @simulated(members=1, seeds=0, faults=Fault.NONE)
    def test(world):
        return first_result(world)

    test()


def test_timeouts_are_virtual():
    def test(world):
        held = threading.Lock()
        held.acquire()
        waits = [
            lambda: held.acquire(timeout=5),
            lambda: threading.Event().wait(5),
            lambda: threading.Semaphore(0).acquire(timeout=5),
            lambda: start(time.sleep, 60, daemon=True).join(5),
            lambda: queue.SimpleQueue().get(timeout=5),
            lambda: threading.Barrier(2).wait(5),
        ]
        for wait in waits:
            began = world.now
            with contextlib.suppress(queue.Empty, threading.BrokenBarrierError):
                assert not wait()
            assert world.now - began == pytest.approx(5, abs=0.02)

    passes(test)


@pytest.mark.slow
def test_the_seed_decides_a_race_and_replays_it():
    def test(world):
        lock, total = threading.RLock(), [0]
        together = threading.Barrier(3)

        def add(number):
            together.wait()
            with lock, lock:
                seen = total[0]
            with lock:
                total[0] = seen + 1
            return number, threading.get_ident(), threading.current_thread().name

        with ThreadPoolExecutor(3) as pool:
            results = [
                each.result() for each in as_completed(pool.submit(add, n) for n in range(6))
            ]
        world.log(repr(results))
        assert total == [6]

    runs = [simulate(test, seed, members=1) for seed in range(12)]
    assert {type(run.error) for run in runs} == {AssertionError, type(None)}
    assert [simulate(test, seed, members=1).digest for seed in range(12)] == [
        run.digest for run in runs
    ]


def test_a_lock_and_a_queue_of_a_module_work():
    def job():
        with MODULE_LOCK:
            time.sleep(10)
        MODULE_QUEUE.put(1)

    def test(world):
        world.start(job)
        world.start(job)
        assert MODULE_QUEUE.get() + MODULE_QUEUE.get() == 2
        assert world.now > 20

    passes(test)


@dataclasses.dataclass
class Account:
    shared = threading.RLock()
    wait = time.sleep
    lock: object = dataclasses.field(default_factory=threading.Lock)

    def hold(self, clock=time.monotonic, *, sleep=time.sleep):
        with self.lock:
            sleep(10)
        with self.shared:
            self.wait(10)
        return clock()


def test_what_classes_and_defaults_have_stored_is_simulated():
    def test(world):
        account = Account()
        first, second = sorted(world.run(account.hold, account.hold))
        assert second - first == pytest.approx(10, abs=0.1)
        scheduler = sched.scheduler()
        scheduler.enter(100, 0, world.log, ["due"])
        scheduler.run()
        assert world.now > 130

    passes(test)
    assert Account.hold.__defaults__ == (time.monotonic,)
    assert type(Account().lock) is type(MODULE_LOCK)


def test_a_worker_ends_after_its_threads_except_daemons():
    ended = []

    def finish(name, after_s):
        time.sleep(after_s)
        ended.append(name)

    def job():
        job.pool = ThreadPoolExecutor()
        job.pool.submit(finish, "pool", 2)
        threading.Timer(1, finish, ("timer", 0)).start()
        job.daemon = start(finish, "daemon", 3, daemon=True)

    def test(world):
        world.run(job)
        time.sleep(10)
        assert not job.daemon.is_alive()

    before = threading.active_count()
    passes(test)
    assert ended == ["timer", "pool"]
    assert threading.active_count() == before


@pytest.mark.parametrize("fault", [Fault.PAUSE_WORKER, Fault.KILL_WORKER])
def test_a_fault_stops_all_threads_of_a_worker(fault):
    def test(world):
        ticks, starts = [], []

        def tick():
            while True:
                with contextlib.suppress(Exception):
                    ticks.append(world.now)
                    time.sleep(1)

        def job():
            starts.append(world.now)
            start(tick)
            tick()

        worker = world.start(job)
        time.sleep(2.5)
        began = world.now
        world.inject(fault, duration=20, worker=worker)
        time.sleep(20.5)
        assert len([at for at in ticks if at > began]) == 2
        assert min(at for at in ticks if at > began) >= began + 20
        assert len(starts) == (2 if fault is Fault.KILL_WORKER else 1)

    passes(test)


def test_a_killed_waiter_neither_releases_the_lock_of_another_nor_logs(caplog):
    def test(world):
        lock = threading.Lock()
        condition = threading.Condition(lock)

        def wait():
            with condition:
                condition.wait()

        worker = world.start(lambda: ThreadPoolExecutor().submit(wait).result())
        time.sleep(1)
        with lock:
            worker.stop()
            time.sleep(1)
            assert lock.locked()

    passes(test)
    assert not caplog.records


def test_to_thread_may_block_and_a_thread_may_run_its_own_loop():
    async def inner():
        await asyncio.gather(asyncio.sleep(5), asyncio.to_thread(time.sleep, 5))
        return "done"

    async def test(world):
        assert await world.run(inner, lambda: asyncio.run(inner())) == ["done", "done"]
        assert 5 < world.now < 8

    passes(test)


@pytest.mark.parametrize(
    "launch",
    [
        lambda target: start(target, daemon=True),
        lambda target: threading.Timer(0.1, target).start(),
        lambda target: ThreadPoolExecutor().submit(target),
    ],
)
@pytest.mark.parametrize("error", [AssertionError("wrong"), KeyError("missing")])
def test_an_exception_in_any_thread_fails_the_run(launch, error):
    def fail():
        raise error

    def job():
        launch(fail)
        time.sleep(1)

    assert error_of_job(job) is error


def test_a_handled_exception_and_the_exit_of_a_thread_do_not():
    def job():
        start(sys.exit).join()
        with ThreadPoolExecutor() as pool, contextlib.suppress(ValueError):
            list(pool.map(int, "ab"))

    assert error_of_job(job) is None


def test_a_deadlock_ends_with_the_stacks():
    def take(first, second):
        with first:
            time.sleep(1)
            second.acquire()

    def job():
        left, right = threading.Lock(), threading.Lock()
        start(take, left, right, name="other")
        take(right, left)

    error = error_of_job(job, time_limit=10)
    assert isinstance(error, TimeLimitExceeded)
    assert "The thread other of w1 waits at" in str(error)
    assert str(error).count("second.acquire()") == 2


def spin():
    while True:
        pass


def wait_for_real(lock=threading.Lock()):  # noqa: B008
    with lock:
        lock.acquire()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "kind"), [(spin, TimeLimitExceeded), (wait_for_real, NotSimulated)]
)
@pytest.mark.parametrize("is_on_the_loop", [False, True])
def test_code_that_stops_virtual_time_ends_with_its_stack(
    function, kind, is_on_the_loop, monkeypatch
):
    monkeypatch.setenv(STUCK_VARIABLE, "0.5")
    monkeypatch.setattr(wait_for_real, "__defaults__", (threading.Lock(),))

    async def on_the_loop():
        function()

    error = error_of_job(on_the_loop if is_on_the_loop else function)
    assert isinstance(error, kind)
    assert f"in {function.__name__}" in str(error)


@pytest.mark.slow
def test_a_loop_that_only_yields_reaches_the_time_limit():
    def job():
        while True:
            time.sleep(0)

    assert "time.sleep(0)" in str(error_of_job(job, time_limit=30))


def test_a_thread_that_swallows_its_kill_does_not_hold_up_the_run():
    def stubborn():
        while True:
            with contextlib.suppress(BaseException):
                time.sleep(1)

    def job():
        start(stubborn, daemon=True)
        time.sleep(3)

    assert error_of_job(job) is None


def test_a_bad_limit_is_explained(monkeypatch):
    monkeypatch.setenv(STUCK_VARIABLE, "soon")
    with pytest.raises(ValueError, match="positive number of seconds"):
        simulate(lambda world: None)


@pytest.mark.slow
def test_a_lock_from_before_the_run_is_reported_while_real_clocks_are_detected(monkeypatch):
    monkeypatch.setenv(STUCK_VARIABLE, "1")
    lock = threading.Lock()

    def job():
        with lock:
            time.sleep(1)

    run = simulate(lambda world: world.run(job, job), members=1, detect_real_clocks=True)
    assert "a lock or a queue from before the run" in str(run.error)
