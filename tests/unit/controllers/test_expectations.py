"""A controller stops waiting for a write that never arrived, and only for such a write."""

import pytest

from kvstore_kube.controllers.network.endpoint_slices import EndpointSliceController
from kvstore_kube.controllers.workloads.replica_set import ReplicaSetController
from kvstore_kube.informer.resources import ENDPOINT_SLICES, PODS, REPLICA_SETS, SERVICES
from tests.support.controllers.chaos import pod_template
from tests.support.controllers.world import World

METADATA = {"namespace": "default", "name": "web"}
TEMPLATE = {"selector": {"matchLabels": {"app": "web"}}, "template": pod_template("web", "i", "1")}


def make_world() -> World:
    return World(
        lambda environment: [
            ReplicaSetController(environment, REPLICA_SETS),
            EndpointSliceController(environment),
        ]
    )


@pytest.mark.parametrize("fault", ["drop", "lose"])
@pytest.mark.parametrize(
    ("owner", "spec", "child"),
    [
        (REPLICA_SETS, TEMPLATE | {"replicas": 1}, PODS),
        (SERVICES, {"selector": {"app": "web"}, "ports": [{"port": 80}]}, ENDPOINT_SLICES),
    ],
)
def test_a_create_without_a_response_takes_effect_once(owner, spec, child, fault) -> None:
    with make_world() as world:
        world.api.put(owner, {"kind": owner.kind, "metadata": METADATA, "spec": spec})
        world.deliver(0)
        world.api.fault = lambda verb, _resource: fault if verb == "create" else ""
        world.work(0)
        world.api.fault = lambda _verb, _resource: ""
        for _ in range(20):  # the watch reports nothing meanwhile
            world.elapse(1)
            world.work(0)
        assert len(world.api.objects(child)) == 1


def test_a_delete_that_never_arrived_is_sent_again() -> None:
    with make_world() as world:
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": METADATA}
        world.api.put(REPLICA_SETS, owner | {"spec": TEMPLATE | {"replicas": 1}})
        world.settle()
        [owner] = world.api.objects(REPLICA_SETS)
        world.api.put(REPLICA_SETS, owner | {"spec": TEMPLATE | {"replicas": 0}})
        world.deliver(0)
        world.api.fault = lambda verb, _resource: "drop" if verb == "delete" else ""
        world.work(0)
        assert world.api.objects(PODS)
        world.settle(within_s=10)
        assert not world.api.objects(PODS)
