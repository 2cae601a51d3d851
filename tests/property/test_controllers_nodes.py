"""Nodes that stop sending heartbeats are tainted and drained, and recover when they resume."""

import os

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.common.pod_state import is_ready
from kvstore_kube.controllers.nodes.node_health import GRACE_S
from kvstore_kube.controllers.nodes.node_lifecycle import NodeLifecycleController
from kvstore_kube.controllers.workloads.replica_set import ReplicaSetController
from kvstore_kube.informer.resources import LEASES, NODES, PODS, REPLICATION_CONTROLLERS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import condition, is_deleting
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at
from kvstore_kube.kube_api.times import timestamp
from tests.support.controllers.chaos import active_pods, pod_template
from tests.support.controllers.objects import node
from tests.support.controllers.world import World, set_pod_status

SCENARIOS = settings(max_examples=100 if os.environ.get("KVSTORE_FULL") else 8, deadline=None)
UNREACHABLE = "node.kubernetes.io/unreachable"


def make_world() -> World:
    return World(
        lambda environment: [
            NodeLifecycleController(environment),
            ReplicaSetController(environment, REPLICATION_CONTROLLERS),
        ]
    )


def heartbeat(world: World, name: str) -> None:
    """Renew a node's lease, and reset its condition if it was marked unknown, like a kubelet."""
    stamp = timestamp(world.clock.unix())
    metadata = {"namespace": "kube-node-lease", "name": name}
    world.api.put(LEASES, {"metadata": metadata, "spec": {"renewTime": stamp}})
    live = world.api.collection(NODES).objects[name]
    if string_at(condition(live, "Ready"), "status") != "True":
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": stamp}
        world.api.put(NODES, {**live, "status": {**live["status"], "conditions": [ready]}})


def pass_time(world: World, seconds: int, *alive: str) -> None:
    """Advance time while only the given nodes send heartbeats and run pods."""
    for _ in range(0, seconds, 5):
        for name in alive:
            heartbeat(world, name)
        world.settle(between=lambda: _work(world, alive), within_s=0)
        world.elapse(5)


def _work(world: World, alive: tuple[str, ...]) -> bool:
    """Run one step of the scheduler, or of the kubelet of a live node."""
    for pod in world.api.objects(PODS):
        where = string_at(pod, "spec", "nodeName")
        if not where:
            world.api.put(PODS, {**pod, "spec": {**pod["spec"], "nodeName": alive[0]}})
        elif where not in alive:
            continue
        elif is_deleting(pod):
            world.api.remove(PODS, key_of(pod))
        elif not is_ready(pod):
            set_pod_status(world, pod, "Running", ready=True)
        else:
            continue
        return True
    return False


def taints(world: World, name: str) -> set[tuple[str, str]]:
    live = world.api.collection(NODES).objects[name]
    return {(taint["key"], taint["effect"]) for taint in list_at(live, "spec", "taints")}


def places(world: World) -> list[str]:
    return sorted(string_at(pod, "spec", "nodeName") for pod in active_pods(world))


def tolerating(seconds: int) -> JsonObject:
    template = pod_template("web", "web", "1")
    wait = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
    template["spec"]["tolerations"] = [{**wait, "tolerationSeconds": seconds}]
    return template


def start(world: World, *, tolerates_s: int) -> None:
    """Create two nodes with two pods each."""
    for name in ("n1", "n2"):
        world.api.put(NODES, node(name))
    spec = {"replicas": 4, "selector": {"app": "web"}, "template": tolerating(tolerates_s)}
    owner = {"metadata": {"namespace": "default", "name": "web"}, "spec": spec}
    world.api.put(REPLICATION_CONTROLLERS, owner)
    world.settle(within_s=0)
    for number, pod in enumerate(world.api.objects(PODS)):
        placed = {**pod["spec"], "nodeName": f"n{number % 2 + 1}"}
        world.api.put(PODS, {**pod, "spec": placed})
    pass_time(world, 60, "n1", "n2")
    assert places(world) == ["n1", "n1", "n2", "n2"]


@pytest.mark.slow
@SCENARIOS
@given(tolerates_s=st.integers(0, 100), silent_s=st.integers(0, 300), restarts=st.booleans())
def test_pods_leave_a_node_that_is_silent_for_longer_than_they_tolerate(
    tolerates_s: int, silent_s: int, *, restarts: bool
) -> None:
    with make_world() as world:
        start(world, tolerates_s=tolerates_s)
        pass_time(world, silent_s, "n1")
        lost_after = GRACE_S + tolerates_s
        if silent_s < GRACE_S - 5:
            assert taints(world, "n2") == set()
        if silent_s > GRACE_S + 10:
            effects = {(UNREACHABLE, "NoSchedule"), (UNREACHABLE, "NoExecute")}
            assert taints(world, "n2") == effects
            pods = [pod for pod in world.api.objects(PODS) if pod["spec"]["nodeName"] == "n2"]
            assert not any(is_ready(pod) for pod in pods), "no service may lead there"
        if silent_s > lost_after + 10:
            assert places(world) == ["n1"] * 4
        if silent_s < lost_after - 5:
            assert places(world) == ["n1", "n1", "n2", "n2"]
        if restarts:
            world.restart()
        pass_time(world, 30, "n1", "n2")
        assert taints(world, "n2") == set()
        assert len(world.api.objects(PODS)) == 4, "what was given up there has ended"
        assert all(is_ready(pod) for pod in world.api.objects(PODS))


def test_pods_are_not_evicted_when_all_nodes_are_silent() -> None:
    """The fault is then more likely in the control plane."""
    with make_world() as world:
        start(world, tolerates_s=0)
        for _ in range(60):
            world.settle(within_s=0)
            world.elapse(5)
        assert taints(world, "n2") == {(UNREACHABLE, "NoSchedule")}
        assert places(world) == ["n1", "n1", "n2", "n2"]


def test_pods_of_a_node_that_was_removed_are_replaced() -> None:
    with make_world() as world:
        start(world, tolerates_s=1000)
        world.api.remove(NODES, "n2")
        pass_time(world, 60, "n1")
        assert places(world) == ["n1"] * 4


def test_terminating_pods_on_a_lost_node_are_removed_when_it_is_out_of_service() -> None:
    with make_world() as world:
        start(world, tolerates_s=0)
        pass_time(world, 100, "n1")
        left = [pod for pod in world.api.objects(PODS) if pod["spec"]["nodeName"] == "n2"]
        assert len(left) == 2, "their kubelet does not say that they have ended"
        assert all(map(is_deleting, left))
        lost = world.api.collection(NODES).objects["n2"]
        taint = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}
        spec = {**lost["spec"], "taints": [*lost["spec"]["taints"], taint]}
        world.api.put(NODES, {**lost, "spec": spec})
        pass_time(world, 10, "n1")
        assert {pod["spec"]["nodeName"] for pod in world.api.objects(PODS)} == {"n1"}
