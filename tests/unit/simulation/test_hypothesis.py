"""`@given` and state machines compose with the simulation, and shrink together with its faults."""

import asyncio
import contextlib
import re
import time

import pytest
from hypothesis import Phase, assume, example, given, settings
from hypothesis import strategies as st
from hypothesis.errors import FailedHealthCheck, InvalidArgument, Unsatisfiable
from hypothesis.stateful import (
    Bundle,
    RuleBasedStateMachine,
    invariant,
    rule,
    run_state_machine_as_test,
)

from kvstore.client import RpcError
from kvstore.simulation import Fault, SimulationFailed, coverage, simulated
from kvstore.simulation.watchdog import STUCK_VARIABLE

pytestmark = pytest.mark.slow
REPEATABLE = {
    "database": None,
    "derandomize": True,
    "deadline": None,
    "phases": [Phase.generate, Phase.shrink],
}
in_a_world = simulated(members=1, seeds=10, faults=Fault.REQUESTS)


@pytest.fixture(autouse=True)
def own_directory(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))


@pytest.mark.parametrize("given_is_outer", [True, False])
def test_data_and_faults_shrink_together(given_is_outer):
    async def test(world, reads, amount):
        async def pay():
            client = world.client()
            while reads:  # shifts the payment's number, and changes the example
                with contextlib.suppress(RpcError):
                    await client.get(f"k{reads.pop()}")
            for attempt in range(10):
                with contextlib.suppress(RpcError):
                    return await client.put(f"paid/{attempt if amount >= 50 else 0}", "")
            return None

        await world.run(pay)
        assert len(world.contents("paid/")) == 1, f"{amount} was paid twice"

    data = given(reads=st.lists(st.booleans(), max_size=2), amount=st.integers(1, 1000))
    test = data(in_a_world(test)) if given_is_outer else in_a_world(data(test))
    with pytest.raises(SimulationFailed, match=r"\b50 was paid twice") as found:
        settings(**REPEATABLE)(test)()
    assert re.fullmatch(r"0 (lose_response|delay_request)@1\.1", str(found.value.plan))
    assert "reads=[]" in "".join(found.value.__notes__)


@settings(max_examples=3)
@simulated(members=1, seeds=1)
@example(value=b"given")
@given(value=st.binary())
def test_a_plain_test_gets_its_data_and_its_fixtures(world, tmp_path_factory, value):
    assume(value != b"")

    def write():
        with contextlib.suppress(RpcError):
            world.blocking_client().put("k", value)

    world.run(write)
    assert tmp_path_factory.getbasetemp().is_dir()
    assert world.contents() in ({}, {b"k": value})


def test_examples_in_which_nothing_succeeds_do_not_pass():
    @settings(**REPEATABLE)
    @given(lease=st.sampled_from([30, 60]))
    @simulated(members=1, seeds=1)
    async def test(world, lease):
        async def pay():
            with contextlib.suppress(RpcError):
                await world.client().put("paid", "", lease=lease)

        await world.run(pay)

    with pytest.raises((Unsatisfiable, FailedHealthCheck)):
        test()


def test_what_cannot_work_with_given_is_explained():
    async def test(world, value):
        pass

    with pytest.raises(InvalidArgument, match=r"st\.data\(\).*RuleBasedStateMachine"):
        given(value=st.data())(in_a_world(test))()
    with pytest.raises(InvalidArgument, match="deadline=None"):
        settings(deadline=200)(given(value=st.none())(in_a_world(test)))()
    with pytest.raises(TypeError, match="RuleBasedStateMachine"):
        simulated(dict)


def ledger(*, is_fixed):
    @simulated(members=1, faults=Fault.ALL if is_fixed else Fault.LOSE_RESPONSE)
    class Ledger(RuleBasedStateMachine):
        accounts = Bundle("accounts")

        def __init__(self):
            super().__init__()
            self.client, self.payments = self.world.client(), 0

        @rule(target=accounts, data=st.data())
        def open(self, data):
            name = data.draw(st.sampled_from("ab")) if is_fixed else "a"
            with contextlib.suppress(RpcError):
                self.world.blocking_client().get(name)
            return name

        @rule(account=accounts, amount=st.integers(1, 1000))
        async def pay(self, account, amount):
            self.payments += 1
            for attempt in range(3):
                receipt = self.payments, 0 if is_fixed or amount < 50 else attempt
                with contextlib.suppress(RpcError):
                    await self.client.put(f"paid/{account}/{receipt}", str(amount))
                    return
                await asyncio.sleep(1)

        @invariant()
        def nothing_is_paid_twice(self):
            assert len(self.world.contents("paid/")) <= self.payments, "paid twice"

    return Ledger


def test_a_machines_data_rules_and_faults_shrink_together_and_its_steps_replay():
    machine = ledger(is_fixed=False)
    short = settings(machine.TestCase.settings, stateful_step_count=10, **REPEATABLE)
    with pytest.raises(SimulationFailed, match=r"(?s)paid twice.*It fails with 1 fault") as found:
        run_state_machine_as_test(machine, settings=short)
    steps = [line for line in found.value.__notes__ if line.startswith(("state", "accounts"))]
    actions = re.findall(r"state\.(open|suffer|pay)\(", "\n".join(steps))
    assert actions == ["open", "suffer", "pay"]
    assert any("amount=50" in step for step in steps)

    program = "\n".join(steps).replace("data(...)", "None")
    with pytest.raises(SimulationFailed, match="paid twice") as replayed:
        exec(program, {"Ledger": machine, "Fault": Fault})
    assert replayed.value.plan == found.value.plan


def test_a_correct_machine_passes_and_says_what_it_covered(capsys):
    machine = ledger(is_fixed=True)
    few = settings(machine.TestCase.settings, max_examples=8, stateful_step_count=20, **REPEATABLE)
    run_state_machine_as_test(machine, settings=few)
    coverage.flush()
    assert re.search(r"Ledger passed: 8 runs.*\n    faults: [1-9]", capsys.readouterr().err)


def test_the_time_between_two_rules_is_not_taken_for_a_stuck_run(monkeypatch):
    monkeypatch.setenv(STUCK_VARIABLE, "1")

    @in_a_world
    class Idle(RuleBasedStateMachine):
        @rule()
        async def rest(self):
            await asyncio.sleep(1)

    machine = Idle()
    time.sleep(2)  # as in a debugger, or while Hypothesis generates much data
    machine.rest()
    machine.teardown()


def test_a_machine_cannot_be_used_after_its_teardown_or_inside_another_simulation():
    @in_a_world
    class Idle(RuleBasedStateMachine):
        @rule()
        async def rest(self):
            await asyncio.sleep(1)

    machine = Idle()
    try:
        with pytest.raises(RuntimeError, match="already running"):
            Idle()
        machine.rest()
    finally:
        machine.teardown()
    with pytest.raises(RuntimeError, match="create another machine"):
        machine.rest()
