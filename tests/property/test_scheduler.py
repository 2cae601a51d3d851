"""Despite faults, the scheduler never overcommits a node, and schedules every pod that fits."""

import asyncio
import os
import random

from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NODES, PODS
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.scheduler.decision import decide
from kvstore_kube.scheduler.pod_info import CPU, PodInfo, amounts
from kvstore_kube.scheduler.scheduler import Scheduler
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.objects import node, pod
from tests.support.controllers.world import CountingEntropy, LateInformers, SilentRecorder

SCENARIOS = settings(max_examples=300 if os.environ.get("KVSTORE_FULL") else 20, deadline=None)


class Harness:
    """A scheduler whose informers and clock the test controls."""

    def __init__(self, seed: int) -> None:
        self.clock = SettableClock()
        self.api = FakeApi(self.clock)
        self.rng = random.Random(seed)
        self.restart()

    def restart(self) -> None:
        self.informers = LateInformers(self.api)
        environment = Environment(
            self.api, self.informers, SilentRecorder(), self.clock, CountingEntropy()
        )
        self.scheduler = Scheduler(environment)
        self.informers.relist()

    def deliver(self) -> bool:
        behind = self.informers.behind()
        if behind:
            self.informers.deliver(self.rng.choice(behind))
        return bool(behind)

    def used(self) -> dict[str, int]:
        used: dict[str, int] = {}
        for obj in self.api.objects(PODS):
            name = string_at(obj, "spec", "nodeName")
            if name:
                used[name] = used.get(name, 0) + PodInfo(obj).requests.get(CPU, 0)
        return used

    def check(self) -> None:
        rooms = {
            obj["metadata"]["name"]: amounts(obj["status"]["allocatable"])[CPU]
            for obj in self.api.objects(NODES)
        }
        for name, used in self.used().items():
            assert used <= rooms[name], f"{name} is over-committed"


async def scenario(seed: int) -> None:
    harness = Harness(seed)
    rng = harness.rng
    for number in range(3):
        harness.api.put(NODES, node(f"n{number}", cpu=str(rng.choice([1, 2, 4]))))

    def fault(_verb: str, _resource: object) -> str:
        return rng.choice([""] * 6 + ["refuse", "lose"])

    harness.api.fault = fault
    for number in range(150):
        match rng.randrange(9):
            case 0 | 1:
                cpu = f"{rng.choice([100, 500, 900, 1500])}m"
                harness.api.put(PODS, pod(f"p{number}", cpu=cpu, priority=rng.choice([0, 0, 5])))
            case 2 if pods := harness.api.objects(PODS):
                obj = rng.choice(pods)
                harness.api.remove(PODS, f"default/{obj['metadata']['name']}")
            case 3 if number % 5 == 0:
                harness.restart()
            case 4:
                harness.clock.now += rng.choice([0.5, 2, 11])
            case 5 | 6:
                harness.deliver()
            case _:
                await harness.scheduler.step()
        harness.check()
    harness.api.fault = lambda _verb, _resource: ""
    await _rest(harness)
    waiting = [obj for obj in harness.api.objects(PODS) if not string_at(obj, "spec", "nodeName")]
    for obj in waiting:
        snapshot = harness.scheduler.snapshot(PodInfo(obj))
        assert not decide(PodInfo(obj), snapshot, None).scores, "a node had capacity"
        assert _has_reason(obj)


async def _rest(harness: Harness) -> None:
    for _ in range(40):
        while harness.deliver() or await harness.scheduler.step():
            harness.check()
        for obj in harness.api.objects(PODS):
            if obj["metadata"].get("deletionTimestamp"):  # preempted, so its kubelet terminates it
                harness.api.remove(PODS, f"default/{obj['metadata']['name']}")
        harness.clock.now += 11


def _has_reason(waiting: JsonObject) -> bool:
    conditions = waiting.get("status", {}).get("conditions", [])
    return any(
        found["type"] == "PodScheduled" and found["status"] == "False" for found in conditions
    )


@SCENARIOS
@given(st.integers(0, 1 << 32))
def test_nodes_are_never_overcommitted_and_capacity_is_used(seed: int) -> None:
    asyncio.run(scenario(seed))
