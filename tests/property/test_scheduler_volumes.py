"""With WaitForFirstConsumer, each pod gets both a node and a volume, or neither."""

import asyncio
import os
import random

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.storage.persistent_volumes import (
    VolumeClaimsController,
    VolumesController,
)
from kvstore_kube.informer.api import ApiError, Unreachable
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import (
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    STORAGE_CLASSES,
)
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.scheduler.scheduler import Scheduler
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.objects import node, pod
from tests.support.controllers.world import CountingEntropy, LateInformers, SilentRecorder

SCENARIOS = settings(max_examples=300 if os.environ.get("KVSTORE_FULL") else 25, deadline=None)


def volume(number: int) -> JsonObject:
    """Return a local volume on the node with the same number."""
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [f"n{number}"]}
    return {
        "metadata": {"name": f"v{number}"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "storageClassName": "local",
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        },
    }


def claim(number: int) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": f"c{number}"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "resources": {"requests": {"storage": "1Gi"}},
        },
        "status": {"phase": "Pending"},
    }


class Machine:
    """A scheduler and the volume controllers, each with its own delayed cache."""

    def __init__(self, seed: int) -> None:
        self.clock = SettableClock()
        self.api = FakeApi(self.clock)
        self.rng = random.Random(seed)
        self.start()

    def start(self) -> None:
        self.views = [LateInformers(self.api), LateInformers(self.api)]
        environments = [
            Environment(self.api, view, SilentRecorder(), self.clock, CountingEntropy())
            for view in self.views
        ]
        self.scheduler = Scheduler(environments[0])
        self.controllers = [
            VolumeClaimsController(environments[1], ""),
            VolumesController(environments[1], ""),
        ]
        for view in self.views:
            view.relist()

    def deliver(self) -> bool:
        late = [(view, followed) for view in self.views for followed in view.behind()]
        if late:
            view, followed = self.rng.choice(late)
            view.deliver(followed)
        return bool(late)

    async def work(self) -> bool:
        for controller in self.controllers:
            key = controller.queue.take(self.clock.now)
            if key is None:
                continue
            try:
                await controller.reconcile(key)
            except (ApiError, Unreachable) as error:
                controller.reconciled(key, error)
            else:
                controller.reconciled(key, None)
            return True
        return False

    def check(self) -> None:
        """A scheduled pod's volume is on its node."""
        claims = self.api.collection(PERSISTENT_VOLUME_CLAIMS).objects
        for obj in self.api.objects(PODS):
            if node_name := string_at(obj, "spec", "nodeName"):
                name = obj["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"]
                volume_name = string_at(claims[f"default/{name}"], "spec", "volumeName")
                assert volume_name == node_name.replace("n", "v")


async def scenario(seed: int) -> None:
    machine = Machine(seed)
    rng = machine.rng
    late = {"volumeBindingMode": "WaitForFirstConsumer"}
    storage_class = {"metadata": {"name": "local"}, **late}
    provisioner = {"provisioner": "kubernetes.io/no-provisioner"}
    machine.api.put(STORAGE_CLASSES, {**storage_class, **provisioner})
    for number in range(3):
        machine.api.put(NODES, node(f"n{number}", labels={"kubernetes.io/hostname": f"n{number}"}))
        machine.api.put(PERSISTENT_VOLUME_CLAIMS, claim(number))
        volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": f"c{number}"}}]
        machine.api.put(PODS, pod(f"p{number}", volumes=volumes))
    for number in (1, 2):
        machine.api.put(PERSISTENT_VOLUMES, volume(number))
    machine.api.fault = lambda _verb, _resource: rng.choice([""] * 8 + ["refuse", "lose"])
    for number in range(80):
        match rng.randrange(8):
            case 0 if number % 5 == 0:
                machine.start()
            case 1:
                machine.clock.now += rng.choice([0.5, 2, 11])
            case 2 | 3 | 4:
                machine.deliver()
            case 5:
                await machine.work()
            case _:
                await machine.scheduler.step()
        machine.check()
    machine.api.fault = lambda _verb, _resource: ""
    for _ in range(40):
        while machine.deliver() or await machine.work() or await machine.scheduler.step():
            machine.check()
        machine.clock.now += 11
    waiting = [obj for obj in machine.api.objects(PODS) if not string_at(obj, "spec", "nodeName")]
    assert len(waiting) == 1, "two volumes are there"
    said = waiting[0]["status"]["conditions"][0]["message"]
    assert "didn't find available persistent volumes to bind" in said


@pytest.mark.slow
@SCENARIOS
@example(19285)  # a restarted scheduler reserves a second volume for a claim
@given(st.integers(0, 1 << 32))
def test_a_pod_is_bound_to_the_node_of_its_volume(seed: int) -> None:
    asyncio.run(scenario(seed))
