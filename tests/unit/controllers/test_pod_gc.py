"""The garbage collection of terminated pods, and of terminating ones without a node."""

from kvstore_kube.controllers.garbage_collection.pod_gc import PodGcController
from kvstore_kube.informer.resources import PODS
from tests.support.controllers.objects import pod
from tests.support.controllers.world import World, set_pod_status


def test_the_oldest_terminated_pods_above_the_threshold_are_deleted() -> None:
    with World(lambda environment: [PodGcController(environment, kept_max=2)]) as world:
        for number, phase in enumerate(["Running", "Failed", "Succeeded", "Succeeded", "Failed"]):
            stored = world.api.put(PODS, pod(f"p{number}", nodeName="n1"))
            set_pod_status(world, stored, phase, ready=False)
            world.elapse(10)
        world.settle()
        names = [obj["metadata"]["name"] for obj in world.api.objects(PODS)]
        assert names == ["p0", "p3", "p4"]


def test_a_terminating_pod_without_a_node_fails_and_is_deleted() -> None:
    mark = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 0}
    pods = [
        (pod("bound", nodeName="n1"), mark | {"deletionGracePeriodSeconds": 30}),
        (pod("held"), mark | {"finalizers": ["example.com/hold"]}),
        (pod("stranded"), mark),
        (pod("waiting"), {}),
    ]
    with World(lambda environment: [PodGcController(environment)]) as world:
        for obj, metadata in pods:
            obj["metadata"] |= metadata
            world.api.put(PODS, obj | {"status": {"phase": "Pending"}})
        world.settle()
        left = {obj["metadata"]["name"]: obj["status"]["phase"] for obj in world.api.objects(PODS)}
        assert left == {"bound": "Pending", "held": "Failed", "waiting": "Pending"}
