"""Ordinary mistakes in a simulated test fail it clearly, and ordinary test tools work in it."""

import asyncio
import contextlib
import gc
import logging
import socket
import sys
import unittest
import warnings
from unittest import mock

import pytest
from hypothesis.stateful import RuleBasedStateMachine

from kvstore.client import Timing, prefix
from kvstore.simulation import Fault, NotSimulated, busy_polling, simulate, simulated

once = simulated(members=1, seeds=0, faults=Fault.NONE)


def error_of(test):
    return simulate(test, members=1).error


async def crash(*_):
    raise KeyError("lost")


async def forget_to_await_a_request(world):
    world.client().put("k", "v")


async def forget_to_await_the_workers(world):
    world.run(crash)


async def forget_to_await_a_result(world):
    succeeded = world.client().txn()
    assert succeeded


@pytest.mark.parametrize(
    "test", [forget_to_await_a_request, forget_to_await_the_workers, forget_to_await_a_result]
)
def test_a_forgotten_await_fails_the_run(test):
    line = test.__code__.co_firstlineno + 1
    assert f"never awaited, at {__file__}:{line}" in str(error_of(test))


def test_a_coroutine_of_a_task_that_is_canceled_before_it_starts_is_only_a_warning():
    async def test(world):
        task = asyncio.create_task(asyncio.wait_for(crash(), 1))
        task.cancel()
        await asyncio.wait([task])

    with warnings.catch_warnings():
        warnings.simplefilter("ignore", RuntimeWarning)
        assert error_of(test) is None
        gc.collect()


def test_a_value_and_a_repeated_coroutine_are_explained():
    async def repeat(world):
        job = asyncio.sleep(1)
        await world.run(job, job)

    assert "or a function, not int" in str(error_of(lambda world: world.run(3)))
    assert "can run only once" in str(error_of(repeat))


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda world: world.start([crash, crash]), "world.run(*jobs)"),
        (lambda world: world.start(None), "Pass the function, not its result"),
        (lambda world: world.contents(prefix("jobs/")), "pass the prefix itself"),
    ],
)
def test_a_wrong_argument_comes_with_advice(mistake, advice):
    assert advice in str(error_of(mistake))


@pytest.mark.parametrize(
    "option",
    [{"seeds": "3"}, {"members": "3"}, {"time_limit": None}, {"max_duration": "5s"}, {"replay": 3}],
)
def test_an_option_of_the_wrong_type_is_named(option):
    with pytest.raises(TypeError, match=f"^{next(iter(option))} is "):
        simulated(**option)


def test_contents_finds_a_key_that_is_given_as_a_string():
    async def test(world):
        await world.client().put("lock", "ann")
        contents = world.contents()
        assert contents == {b"lock": b"ann"}
        assert "lock" in contents
        assert contents["lock"] == contents.get("lock") == contents[b"lock"] == b"ann"
        assert "other" not in contents
        assert contents.get("other", 0) == 0

    assert error_of(test) is None


def test_a_worker_that_exits_fails_the_run_and_not_the_test_runner():
    async def give_up():
        sys.exit(3)

    assert repr(error_of(lambda world: world.run(give_up))) == "SystemExit(3)"


def test_stopping_a_worker_does_not_hide_its_failed_task():
    async def serve():
        asyncio.ensure_future(crash())  # noqa: RUF006
        await asyncio.Event().wait()

    async def test(world):
        worker = world.start(serve)
        await asyncio.sleep(1)
        worker.stop()

    assert isinstance(error_of(test), KeyError)


def test_a_plan_whose_fault_does_not_occur_is_reported():
    async def test(world):
        await world.run(world.client().put("k", "v"))

    with pytest.warns(UserWarning, match=r"but lose_response@1\.2 did not occur"):
        simulated(members=1, seeds=0, replay="0 compact@1.1/1 lose_response@1.2")(test)()


def test_unittest_can_skip_and_patch():
    class Case(unittest.TestCase):
        @once
        @mock.patch("os.getlogin")
        async def test(self, getlogin, world):
            self.skipTest(f"{type(getlogin).__name__}, {type(world).__name__}")

    assert [reason for _, reason in Case("test").run().skipped] == ["MagicMock, World"]


def test_a_log_file_may_be_opened_during_a_run(tmp_path):
    async def test(world):
        with contextlib.closing(logging.FileHandler(tmp_path / "log", delay=True)) as handler:
            handler.handle(logging.makeLogRecord({"msg": "hello"}))

    assert error_of(test) is None
    assert (tmp_path / "log").read_text() == "hello\n"


async def poll(client, pause_s=0):
    while not await client.get("ready"):  # noqa: ASYNC110
        await asyncio.sleep(pause_s)


@pytest.mark.slow
def test_polling_without_a_pause_ends_long_before_the_time_limit(monkeypatch):
    monkeypatch.setattr(busy_polling, "_REQUESTS_PER_CPU_S", 5)

    async def test(world):
        await world.run(poll(world.client(timing=Timing(timeout_s=1))))

    run = simulate(test, members=1)
    assert isinstance(run.error, NotSimulated)
    assert "with the plan '0', w1 has sent the same request" in str(run.error)
    assert f"Range at test_misuse.py:{poll.__code__.co_firstlineno + 1}" in str(run.error)
    assert run.virtual_s < 30


@pytest.mark.slow
@pytest.mark.parametrize(("pause_s", "is_worker"), [(0, True), (0.1, False)])
def test_polling_may_pause_or_wait_for_a_worker_that_sleeps(monkeypatch, pause_s, is_worker):
    monkeypatch.setattr(busy_polling, "_REQUESTS_PER_CPU_S", 2)

    async def test(world):
        async def prepare():
            await asyncio.sleep(4)
            await world.client().put("ready", "")

        poller = world.start(poll(world.client(timing=Timing(timeout_s=1)), pause_s))
        await (world.start(prepare) if is_worker else prepare())
        await poller

    assert error_of(test) is None


@pytest.mark.parametrize(
    ("mistake", "error", "advice"),
    [
        (lambda: simulated(faults="all"), TypeError, "a set such as Fault.REQUESTS"),
        (lambda: simulated(seeds=-1), ValueError, "seeds must not be negative"),
        (lambda: simulated(max_faults=0), ValueError, "max_faults must be at least 1"),
        (lambda: simulated(max_duration=0), ValueError, "a positive number of seconds, not 0"),
        (lambda: simulate(crash, members=0), ValueError, "at least one member, not 0"),
        (lambda: simulated(replay="0")(RuleBasedStateMachine), TypeError, "no plan to replay"),
        (
            lambda: simulated(type("Machine", (RuleBasedStateMachine,), {"suffer": None})),
            TypeError,
            r"the rule suffer\(\) to Machine: rename yours",
        ),
    ],
)
def test_an_impossible_option_is_explained(mistake, error, advice):
    with pytest.raises(error, match=advice):
        mistake()


def test_a_variable_that_is_no_number_is_named(monkeypatch):
    monkeypatch.setenv("KVSTORE_SEEDS", "many")
    with pytest.raises(ValueError, match=r"KVSTORE_SEEDS is .*, not 'many'"):
        once(forget_to_await_a_request)()


def test_a_missing_hypothesis_comes_with_the_command_that_installs_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "hypothesis", None)
    with pytest.raises(ImportError, match="pip install"):
        simulated(RuleBasedStateMachine)


@pytest.mark.parametrize(
    ("fault", "options", "advice"),
    [
        (Fault.LOSE_REQUEST, {}, "inject one of Fault.WORKERS or Fault.CLUSTER"),
        (Fault.MEMBERS, {}, "inject one of Fault.WORKERS or Fault.CLUSTER"),
        (Fault.KILL_API_SERVER, {}, "needs an API server"),
        (Fault.PAUSE_WORKER, {}, "needs worker=, a result of world.start()"),
        (Fault.KILL_MEMBER, {"member": 0}, "from 1 to 1, not 0"),
    ],
)
def test_a_fault_that_cannot_be_injected_is_explained(fault, options, advice):
    assert advice in str(error_of(lambda world: world.inject(fault, **options)))


def test_simulations_do_not_nest():
    async def in_a_coroutine(_):
        simulate(crash)

    assert "start it from a plain function" in str(error_of(in_a_coroutine))
    assert "already running" in str(error_of(lambda _: simulate(crash)))
    assert error_of(lambda world: None) is None


def test_a_keyboard_interrupt_ends_the_simulation_and_reaches_the_caller():
    async def interrupted(_):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        simulate(interrupted, members=1)
    assert error_of(lambda world: None) is None


def test_a_log_call_with_a_wrong_format_does_not_fail_the_run(monkeypatch):
    monkeypatch.setattr(logging, "raiseExceptions", False)
    monkeypatch.setattr(logging.root, "handlers", [])
    run = simulate(lambda _: logging.getLogger("app").error("%d items", "no"), members=1)
    assert run.error is None
    assert "logs ERROR app: %d items" in str(run.logs)


def test_a_second_run_that_leaves_the_simulation_is_reported_as_such():
    runs = []

    @once
    def test(world):
        runs.append(world)
        if len(runs) > 1:
            socket.socket(type=socket.SOCK_DGRAM)
        raise KeyError("lost")

    with pytest.raises(NotSimulated, match=r"^(?!two runs).*a real socket"):
        test()
