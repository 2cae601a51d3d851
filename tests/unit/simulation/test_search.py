"""`@simulated` finds, shrinks, reports and replays a failure, and never passes without testing."""

import asyncio
import itertools
import re

import pytest

from kvstore.client import OutcomeUnknown
from kvstore.simulation import Fault, NotSimulated, SimulationFailed, simulated

pytestmark = pytest.mark.slow


async def put_until_acknowledged(client):
    while True:
        try:
            return await client.put("k", "v")
        except OutcomeUnknown:
            await asyncio.sleep(0.1)


async def writes_once(world):
    await world.run(put_until_acknowledged(world.client()))
    assert len(list(world.history())) == 1, "written twice"


@pytest.fixture(autouse=True)
def own_directory(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))


def test_a_failure_is_shrunk_explained_and_replayed(monkeypatch):
    with pytest.raises(SimulationFailed, match="written twice") as found:
        simulated(members=1, faults=Fault.REQUESTS)(writes_once)()
    report = str(found.value)
    assert "It fails with 1 fault:" in report
    assert report.count("put 'k' = 'v' -> ok") == 2
    [plan] = re.findall(r"KVSTORE_REPLAY='(.*?)' pytest \S*test_search.py::test_a_failure", report)

    with pytest.raises(SimulationFailed, match="written twice"):
        simulated(members=1, seeds=0, replay=plan)(writes_once)()
    monkeypatch.setenv("KVSTORE_REPLAY", plan)
    with pytest.raises(SimulationFailed) as replayed:
        simulated(members=1, faults=Fault.NONE)(writes_once)()
    assert str(replayed.value).partition(".txt")[2] == report.partition(".txt")[2]


@pytest.mark.parametrize("value", ["a"])
@simulated(seeds=10, faults=Fault.ALL & ~Fault.KILL_WORKER)
async def test_a_correct_test_passes_and_gets_its_fixtures(world, value, tmp_path):
    await world.run(put_until_acknowledged(world.client(timing=None).within(60)))
    assert (world.contents(), value, tmp_path.is_dir()) == ({b"k": b"v"}, "a", True)


def test_a_test_that_no_fault_could_reach_fails():
    async def test(world):
        await world.client().put("k", "v")

    with pytest.raises(SimulationFailed, match=r"no worker sent a request.*world\.run"):
        simulated(test)()


def test_state_that_outlives_a_run_is_reported():
    numbers = itertools.count()

    async def test(world):
        await world.run(world.client().put("k", str(next(numbers))))

    with pytest.raises(NotSimulated, match=r"(?s)differ.*first: .*'0'.*second: .*'1'"):
        simulated(test)()


def test_a_function_without_a_world_is_refused():
    async def without_world():
        pass

    with pytest.raises(TypeError, match=r"without_world\(world, ...\)"):
        simulated(without_world)
