"""No failure is lost, correct code is not accused, and a test that achieves nothing fails."""

import asyncio
import contextlib

import pytest

from kvstore.client import LeaseNotFound, RpcError
from kvstore.simulation import Fault, Plan, SimulationFailed, TimeLimitExceeded, simulate, simulated
from kvstore.simulation.campaign import Campaign


async def fail(error):
    raise error


def with_background_task(error, ending):
    async def work(world):
        task = asyncio.create_task(fail(error))
        await world.client().put("a", "1")
        await asyncio.sleep(10)
        if ending == "cancels":
            task.cancel()
        elif ending == "gathers":
            await asyncio.gather(task, return_exceptions=True)
        elif ending == "hangs":
            await asyncio.Event().wait()

    plan = "0 kill_worker@1.1+5" if ending == "is killed" else "0"
    return simulate(lambda world: world.run(work(world)), plan, members=1, time_limit=20)


@pytest.mark.parametrize("ending", ["returns", "cancels", "gathers", "hangs", "is killed"])
def test_a_failed_assertion_in_a_background_task_ends_the_run_at_once(ending):
    run = with_background_task(AssertionError("two leaders"), ending)
    assert str(run.error) == "two leaders"
    assert run.virtual_s < 1


@pytest.mark.parametrize("ending", ["returns", "cancels", "hangs", "is killed"])
def test_an_exception_that_nobody_retrieves_fails_the_run_and_says_when_it_was_raised(ending):
    run = with_background_task(KeyError("lost"), ending)
    assert isinstance(run.error, KeyError)
    assert any("fail(), that raised KeyError at 0." in entry.text for entry in run.timeline)


@pytest.mark.parametrize("ending", ["cancels", "gathers", "is killed"])
def test_a_failed_request_in_a_task_that_is_handled_or_abandoned_is_no_failure(ending):
    assert with_background_task(LeaseNotFound(), ending).error is None


def test_the_test_itself_cannot_erase_a_failed_task():
    async def test(world):
        task = asyncio.create_task(fail(AssertionError("two leaders")))
        await asyncio.sleep(1)
        task.cancel()

    assert str(simulate(test, members=1).error) == "two leaders"


@pytest.mark.parametrize(
    "kind",
    [
        "pause_worker",
        "disconnect_worker",
        "kill_worker",
        "kill_member",
        "pause_member",
        "slow_disk",
    ],
)
def test_a_short_fault_does_not_end_a_long_one(kind):
    async def test(world):
        async def work():
            client = world.client()
            await client.get("a")
            await asyncio.sleep(0.5)
            while True:
                with contextlib.suppress(RpcError):
                    return await client.put("a", "1")

        await world.run(work)
        assert world.now > 20

    run = simulate(test, f"0 {kind}@1.1+0.2/20 {kind}@1.1+0.3/1", members=1)
    assert (run.error, len(run.plan.faults)) == (None, 2)


def test_the_time_of_faults_and_of_their_backoff_does_not_count_against_the_limit():
    def run(work_s):
        async def work(world):
            await world.client().get("a")
            await asyncio.sleep(work_s)

        plan = "0 pause_worker@1.1/30"
        return simulate(lambda world: world.run(work(world)), plan, members=1, time_limit=5)

    assert run(work_s=34).error is None
    assert isinstance(run(work_s=36).error, TimeLimitExceeded)


async def acts_while_its_lease_is_certain(world):
    async def lead():
        client = world.client()
        with contextlib.suppress(RpcError):
            async with client.lease(15) as lease:
                await client.put("leader", "me", lease=lease)
                for step in range(3):
                    await client.put("progress", str(step))
                    await asyncio.sleep(0.4)
                    assert lease.remaining_s < 8 or world.contents("leader"), "the key is gone"

    await world.run(lead())


@pytest.mark.slow
def test_a_lease_ends_early_only_for_a_test_that_asks_for_revocations(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert Fault.REVOKE_LEASE not in Fault.ALL
    simulated(members=1, seeds=20)(acts_while_its_lease_is_certain)()
    with pytest.raises(SimulationFailed, match="the key is gone"):
        simulated(members=1, faults=Fault.REVOKE_LEASE)(acts_while_its_lease_is_certain)()


def test_a_revocation_is_still_known_by_its_older_name():
    assert Fault.EXPIRE_LEASE is Fault.REVOKE_LEASE
    assert Plan.parse("0 expire_lease@1.3") == Plan.parse("0 revoke_lease@1.3")


def mistyped(*, reads):
    @simulated(members=1, seeds=1)
    async def test(world):
        async def pay():
            with contextlib.suppress(RpcError):
                if reads:
                    await world.client().get("paid")
                await world.client().put("paid", "ann", lease=30)

        await world.run(pay)

    return test


def test_a_test_in_which_every_request_is_refused_fails():
    with pytest.raises(SimulationFailed, match=r"(?s)every request.*lease not found"):
        mistyped(reads=False)()


def test_a_test_in_which_every_write_is_refused_warns():
    with pytest.warns(UserWarning, match=r"(?s)every write.*lease not found"):
        mistyped(reads=True)()


def test_a_timeout_after_the_world_has_healed_is_judged():
    async def test(world):
        client = world.client()

        async def register_once():
            async with client.lease(20) as lease:
                await client.put("service", "", lease=lease)
                await asyncio.Event().wait()

        world.start(register_once)
        await asyncio.sleep(30)
        await world.heal()
        async with asyncio.timeout(30):
            while not world.contents("service"):  # noqa: ASYNC110
                await asyncio.sleep(1)

    plan = Plan.parse("0 pause_worker@1.2+1/100")
    result = Campaign(Fault.ALL, 5, None).judged(lambda each: simulate(test, each, members=1), plan)
    assert isinstance(result.error, TimeoutError)


@pytest.mark.parametrize("fault", ["power_cut", "kill_member"])
@pytest.mark.parametrize("members", [1, 3])
def test_a_restarted_member_serves_no_older_state_than_before(fault, members):
    values = []

    async def read(client):
        for _ in range(40):
            with contextlib.suppress(RpcError):
                values.append(await client.get("a", serializable=True))
            await asyncio.sleep(0.1)

    async def test(world):
        await world.client().put("a", "1")
        await asyncio.sleep(1)
        await world.run(lambda: read(world.client()))

    assert simulate(test, f"0 {fault}@1.2/1", members=members).error is None
    assert len(values) > 20
    assert None not in values
