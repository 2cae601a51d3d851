"""Each mistake is found and shrunk, and its correction holds. KVSTORE_FULL=1 searches in full."""

import re

import pytest

from kvstore.simulation import SimulationFailed, simulate, simulated
from tests.conftest import FULL
from tests.simulation.controllers import mistakes
from tests.support.readme import ROOT, blocks

pytestmark = pytest.mark.slow
MISTAKES = {
    "stale_cache": ("named_child", "create configmaps", "stall_watch@{}/1", "children belong"),
    "retried_create": ("named_child", "create configmaps", "lose_response@{}", "children belong"),
    "missed_deletion": ("finalizer", "replace widgets", "kill_worker@{}/4", "is still False"),
    "blind_update": ("versioned_update", "replace config", "delay_request@{}/1", "edit is lost"),
}
"""The correction, a request with the fault that it triggers, and how the mistake then fails."""
CORRECTIONS = ["named_child", "two_replicas", "finalizer", "versioned_update"]
only_full = pytest.mark.skipif(not FULL, reason="takes minutes; KVSTORE_FULL=1")


@pytest.fixture(autouse=True)
def own_directory(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))


def run_with_fault(scenario, request, fault):
    """Run a scenario that passes without faults, with one at the first such request."""
    calm = simulate(scenario, members=1)
    assert calm.error is None
    actors = [entry.actor for entry in calm.timeline if entry.text.startswith(request)]
    trigger = next(actor for actor in actors if actor.startswith("w")).removeprefix("w")
    run = simulate(scenario, f"0 {fault.format(trigger)}", members=1)
    assert run.plan.faults
    return run


def search(name, seeds):
    async def test(world):
        await getattr(mistakes, name)(world)

    test.__qualname__ = name
    simulated(members=1, seeds=seeds)(test)()


@pytest.mark.parametrize("name", MISTAKES)
def test_one_fault_breaks_the_mistake_but_not_its_correction(name):
    correction, request, fault, message = MISTAKES[name]
    assert message in str(run_with_fault(getattr(mistakes, name), request, fault).error)
    assert run_with_fault(getattr(mistakes, correction), request, fault).error is None


@only_full
@pytest.mark.parametrize("name", MISTAKES)
def test_the_search_finds_the_mistake_and_shrinks_it(name):
    with pytest.raises(SimulationFailed, match=MISTAKES[name][-1]) as found:
        search(name, seeds=300)
    assert re.search(r"It fails with (no|[123]) fault", str(found.value))


@pytest.mark.timeout(1800 if FULL else 300)
@pytest.mark.parametrize("name", CORRECTIONS)
def test_the_correction_holds(name):
    search(name, seeds=1000 if FULL else 2)


def test_the_backoff_after_a_long_outage_is_not_taken_for_a_mistake():
    plan = "1765032 pause_worker@1.6/310 disconnect_worker@1.8/372"
    run = simulate(mistakes.named_child, plan, members=1)
    assert run.error is None
    assert len(run.plan.faults) == 2


def guide(*, is_fixed):
    page = blocks(ROOT / "docs/guides/simulating_controllers.md")
    program, fix = (block.text for block in page if block.language == "python")
    if is_fixed:
        program = re.sub(r'"generateName": .*', fix.strip(), program)
    names = {"__name__": "guide"}
    exec(program, names)
    [report] = (block.text for block in page if block.language == "text")
    return names["test_a_widget_gets_one_config_map"], report


def test_the_guides_example_fails_as_shown_and_its_fix_passes(monkeypatch):
    test, shown = guide(is_fixed=False)
    monkeypatch.setenv("KVSTORE_REPLAY", *re.findall(r"KVSTORE_REPLAY='(.*?)'", shown))
    with pytest.raises(SimulationFailed, match="duplicate children") as found:
        test()
    for request in re.findall(r"^ +\d+\.\d+ . \S+ +([a-zA-Z ]+/?)", shown, re.MULTILINE):
        assert request in str(found.value)
    guide(is_fixed=True)[0]()
