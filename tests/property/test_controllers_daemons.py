"""StatefulSets and DaemonSets under delayed watches, failing writes, restarts and pod failures."""

import os
import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.common.pod_state import is_finished, is_ready
from kvstore_kube.controllers.workloads import daemon_plan
from kvstore_kube.controllers.workloads.daemon_set import DaemonSetController
from kvstore_kube.controllers.workloads.stateful_plan import ordinal_of, revision_of
from kvstore_kube.controllers.workloads.stateful_set import StatefulSetController
from kvstore_kube.informer.resources import (
    CONTROLLER_REVISIONS,
    DAEMON_SETS,
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PODS,
    STATEFUL_SETS,
)
from kvstore_kube.kube_api.accessors import is_deleting
from kvstore_kube.kube_api.objects import JsonObject, string_at
from tests.support.controllers.chaos import chaos, pod_template, settle
from tests.support.controllers.objects import node
from tests.support.controllers.world import World

SCENARIOS = settings(max_examples=300 if os.environ.get("KVSTORE_FULL") else 12, deadline=None)


def make_world() -> World:
    return World(
        lambda environment: [StatefulSetController(environment), DaemonSetController(environment)]
    )


def template(version: str) -> JsonObject:
    return pod_template("db", "db", version)


def stateful_set(replicas: int, policy: str, **spec: Any) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": "db"},
        "spec": {
            "replicas": replicas,
            "serviceName": "db",
            "podManagementPolicy": policy,
            "selector": {"matchLabels": {"app": "db"}},
            "template": template("1"),
            "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}},
            **spec,
        },
    }


def daemon_set(**rolling: Any) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": "db"},
        "spec": {
            "selector": {"matchLabels": {"app": "db"}},
            "template": template("1"),
            "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": rolling},
        },
    }


def alive(world: World) -> list[JsonObject]:
    return [pod for pod in world.api.objects(PODS) if not is_finished(pod)]


def ready(world: World) -> list[JsonObject]:
    return [pod for pod in alive(world) if is_ready(pod) and not is_deleting(pod)]


def change(world: World, resource: Any, **spec: Any) -> None:
    live = world.api.objects(resource)[0]
    world.api.put(resource, {**live, "spec": {**live["spec"], **spec}})


def images(world: World) -> list[str]:
    return [pod["spec"]["containers"][0]["image"] for pod in alive(world)]


@pytest.mark.slow
@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    policy=st.sampled_from(["OrderedReady", "Parallel"]),
    replicas=st.integers(0, 4),
    then=st.integers(0, 4),
)
def test_a_stateful_set_converges_to_its_ordinals_and_its_template(
    seed: int, policy: str, replicas: int, then: int
) -> None:
    claim = {"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}
    with make_world() as world:
        rng = random.Random(seed)
        world.api.put(STATEFUL_SETS, stateful_set(replicas, policy, volumeClaimTemplates=[claim]))
        chaos(world, rng, 120, kills=True)
        change(world, STATEFUL_SETS, replicas=then, template=template("2"))
        chaos(world, rng, 120, kills=True)
        settle(world)
        names = [string_at(pod, "metadata", "name") for pod in ready(world)]
        assert names == [f"db-{number}" for number in range(then)]
        assert images(world) == ["db:2"] * then
        status = world.api.objects(STATEFUL_SETS)[0]["status"]
        assert status["readyReplicas"] == status["updatedReplicas"] == then
        assert status["currentRevision"] == status["updateRevision"]
        claims = set(world.api.collection(PERSISTENT_VOLUME_CLAIMS).objects)
        assert {f"default/data-db-{number}" for number in range(then)} <= claims


@SCENARIOS
@given(seed=st.integers(0, 1 << 32), replicas=st.integers(2, 5))
def test_an_ordered_pod_is_created_only_when_all_lower_ones_are_ready(
    seed: int, replicas: int
) -> None:
    with make_world() as world:
        world.api.put(STATEFUL_SETS, stateful_set(replicas, "OrderedReady"))

        def in_order() -> None:
            owner = world.api.objects(STATEFUL_SETS)[0]
            present = {ordinal_of(owner, pod) or 0: pod for pod in alive(world)}
            highest = max(present, default=0)
            assert all(is_ready(present[number]) for number in range(highest))

        world.check = in_order
        chaos(world, random.Random(seed), 200, kills=False)
        settle(world)
        assert len(ready(world)) == replicas


@pytest.mark.slow
@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    policy=st.sampled_from(["OrderedReady", "Parallel"]),
    replicas=st.integers(2, 5),
    partition=st.integers(0, 3),
)
def test_a_rollout_takes_one_pod_at_a_time_and_stops_at_the_partition(
    seed: int, policy: str, replicas: int, partition: int
) -> None:
    with make_world() as world:
        world.api.put(STATEFUL_SETS, stateful_set(replicas, policy))
        settle(world)

        def all_but_one() -> None:
            assert len(ready(world)) >= replicas - 1

        world.check = all_but_one
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": partition}}
        change(world, STATEFUL_SETS, template=template("2"), updateStrategy=strategy)
        chaos(world, random.Random(seed), 200, kills=False)
        settle(world)
        updated = max(replicas - partition, 0)
        assert images(world) == ["db:1"] * (replicas - updated) + ["db:2"] * updated
        revisions = {revision_of(pod) for pod in alive(world)}
        kept = {
            string_at(revision, "metadata", "name")
            for revision in world.api.objects(CONTROLLER_REVISIONS)
        }
        assert revisions <= kept


@pytest.mark.slow
@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    limits=st.sampled_from([(0, 1), (0, 2), (1, 0), (2, 0), (0, "50%")]),
)
def test_one_daemon_pod_runs_on_every_eligible_node(seed: int, limits: tuple[Any, Any]) -> None:
    with make_world() as world:
        rng = random.Random(seed)
        world.api.put(DAEMON_SETS, daemon_set(maxSurge=limits[0], maxUnavailable=limits[1]))
        for number in range(4):
            world.api.put(NODES, node(f"n{number}"))
        chaos(world, rng, 120, kills=True)
        taint = {"key": "out", "effect": "NoExecute"}
        world.api.put(NODES, node("n0", taints=[taint]))
        world.api.put(NODES, node("n4"))
        world.api.put(
            NODES,
            node(
                "n1",
                unschedulable=True,
                taints=[{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}],
            ),
        )
        change(world, DAEMON_SETS, template=template("2"))
        chaos(world, rng, 150, kills=True)
        settle(world)
        places = sorted(string_at(pod, "spec", "nodeName") for pod in ready(world))
        assert places == ["n1", "n2", "n3", "n4"]
        assert images(world) == ["db:2"] * 4
        status = world.api.objects(DAEMON_SETS)[0]["status"]
        assert (status["desiredNumberScheduled"], status["numberAvailable"]) == (4, 4)
        assert status["updatedNumberScheduled"] == 4


def test_pods_of_a_daemon_set_with_a_long_name_have_labels_that_fit() -> None:
    with make_world() as world:
        daemon = daemon_set(maxUnavailable=1)
        daemon["metadata"] |= {
            "name": "d" * 60,
            "annotations": {"kubernetes.io/change-cause": "why"},
        }
        world.api.put(DAEMON_SETS, daemon)
        world.api.put(NODES, node("n0"))
        settle(world)
        (made,), (revision,) = alive(world), world.api.objects(CONTROLLER_REVISIONS)
        digest = made["metadata"]["labels"]["controller-revision-hash"]
        assert len(digest) < 20
        assert revision["metadata"]["labels"]["controller-revision-hash"] == digest
        assert revision["metadata"]["annotations"] == {"kubernetes.io/change-cause": "why"}

        # Earlier releases labeled pods with the full name; those pods belong to it too.
        labels = made["metadata"]["labels"] | {"controller-revision-hash": f"{'d' * 60}-{digest}"}
        world.api.put(PODS, {**made, "metadata": {**made["metadata"], "labels": labels}})
        settle(world)
        assert [pod["metadata"]["uid"] for pod in alive(world)] == [made["metadata"]["uid"]]


@pytest.mark.slow
@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    limits=st.sampled_from([(0, 1), (0, 2), (1, 0), (2, 0)]),
)
def test_a_rollout_of_daemons_keeps_within_surge_and_availability(
    seed: int, limits: tuple[int, int]
) -> None:
    with make_world() as world:
        world.api.put(DAEMON_SETS, daemon_set(maxSurge=limits[0], maxUnavailable=limits[1]))
        for number in range(4):
            world.api.put(NODES, node(f"n{number}"))
        settle(world)
        assert len(ready(world)) == 4

        def within_bounds() -> None:
            groups = daemon_plan.by_node(alive(world))
            assert sum(any(map(is_up, group)) for group in groups.values()) >= 4 - limits[1]
            assert sum(len(group) > 1 for group in groups.values()) <= limits[0]

        def is_up(pod: JsonObject) -> bool:
            return is_ready(pod) and not is_deleting(pod)

        world.check = within_bounds
        change(world, DAEMON_SETS, template=template("2"))
        chaos(world, random.Random(seed), 250, kills=False)
        settle(world)
        assert images(world) == ["db:2"] * 4
