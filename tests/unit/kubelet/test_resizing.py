"""The conditions of an in-place resize, from a kubelet with a fake runtime."""

import json
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.pods import pod_worker
from kvstore_kube.kubelet.runtime.interface import ContainerId, Run
from tests.unit.kubelet.kubelet_machine import HookedRuntime, Machine, placed

pytestmark = pytest.mark.slow
ONE_CPU = {"requests": {"cpu": "1"}}


class ResizingRuntime(HookedRuntime):
    """Starts containers with one CPU, and fails to give them 13m."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.given: dict[ContainerId, JsonObject] = {}

    def runs(self, pod_uid: str = "") -> Sequence[Run]:
        found = super().runs(pod_uid)
        return [
            replace(run, resources=json.dumps(self.given.get(run.id, ONE_CPU))) for run in found
        ]

    async def resize(self, container: ContainerId, resources: JsonObject) -> str | None:
        if resources["requests"]["cpu"] == "13m":
            return "bad luck"
        self.given[container] = resources
        return None


@pytest.fixture
async def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Machine]:
    monkeypatch.setattr(pod_worker, "_CONFIG_RETRY_S", 0.01)
    started = Machine(tmp_path)
    started.runtime, started.node = (
        ResizingRuntime(tmp_path),
        {"status": {"allocatable": {"cpu": "3"}}},
    )
    for pod in (placed("web"), placed("other")):
        pod["spec"]["containers"][0]["resources"] = ONE_CPU
        started.api.put(PODS, pod)
    await started.until_running("web", "other")
    async with started.running():
        yield started


async def resize(machine: Machine, name: str, cpu: str) -> None:
    container = placed(name)["spec"]["containers"][0] | {"resources": {"requests": {"cpu": cpu}}}
    await machine.api.patch(Ref(PODS, "default", name), {"spec": {"containers": [container]}})


def shown(machine: Machine) -> list[str]:
    """Return the allocated CPU, the CPU in effect, and the resize conditions."""
    status = machine.status("web")
    (container,) = status["containerStatuses"]
    conditions = [
        f"{condition['type']} {condition.get('reason')}" for condition in status["conditions"]
    ]
    amounts = container["allocatedResources"]["cpu"], container["resources"]["requests"]["cpu"]
    return [*amounts, *(condition for condition in conditions if "Resize" in condition)]


async def test_a_resize_is_deferred_until_other_pods_leave_room(machine: Machine) -> None:
    await resize(machine, "web", "2500m")
    await machine.until(lambda: shown(machine) == ["1", "1", "PodResizePending Deferred"])
    await resize(machine, "other", "500m")
    await machine.until(lambda: shown(machine) == ["2500m", "2500m"])


@pytest.mark.parametrize(
    ("cpu", "expected"),
    [
        ("4", ["1", "1", "PodResizePending Infeasible"]),
        ("13m", ["13m", "1", "PodResizeInProgress Error"]),
    ],
)
async def test_a_resize_that_fails_has_a_condition_until_it_is_taken_back(
    machine: Machine, cpu: str, expected: list[str]
) -> None:
    await resize(machine, "web", cpu)
    await machine.until(lambda: shown(machine) == expected)
    await resize(machine, "web", "1")
    await machine.until(lambda: shown(machine) == ["1", "1"])
