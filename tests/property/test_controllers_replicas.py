"""ReplicaSets and Deployments under delayed watches, failing writes, restarts and pod failures."""

import os
import random
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.common.ownership import controller_of
from kvstore_kube.controllers.common.pod_state import is_ready
from kvstore_kube.controllers.workloads.deployment import DeploymentController
from kvstore_kube.controllers.workloads.replica_set import ReplicaSetController
from kvstore_kube.controllers.workloads.rollout import REVISION, bounds
from kvstore_kube.informer.resources import DEPLOYMENTS, PODS, REPLICA_SETS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, member, object_at, string_at
from tests.support.controllers.chaos import active_pods, chaos, pod_template, settle
from tests.support.controllers.world import World, set_pod_status

SCENARIOS = settings(max_examples=500 if os.environ.get("KVSTORE_FULL") else 15, deadline=None)


def make_world() -> World:
    return World(
        lambda environment: [
            ReplicaSetController(environment, REPLICA_SETS),
            DeploymentController(environment),
        ]
    )


@pytest.fixture
def world() -> Iterator[World]:
    with make_world() as made:
        yield made


def replica_set(replicas: int) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": "web"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "web"}},
            "template": template("1"),
        },
    }


def template(version: str) -> JsonObject:
    return pod_template("web", "web", version)


def deployment(replicas: int, version: str, surge: Any, unavailable: Any) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": "web"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "web"}},
            "template": template(version),
            "strategy": {
                "type": "RollingUpdate",
                "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable},
            },
        },
    }


def assert_rests_at(world: World, replicas: int) -> None:
    pods = active_pods(world)
    assert len(pods) == replicas
    assert all(map(is_ready, pods))


@pytest.mark.slow
@SCENARIOS
@given(seed=st.integers(0, 1 << 32), replicas=st.integers(0, 6), then=st.integers(0, 6))
def test_a_replica_set_converges_to_its_replicas_and_never_exceeds_them(
    seed: int, replicas: int, then: int
) -> None:
    with make_world() as world:
        rng = random.Random(seed)
        world.api.put(REPLICA_SETS, replica_set(replicas))

        def never_more() -> None:
            # After a lost response the controller waits, and does not repeat the request.
            assert len(active_pods(world)) <= max(replicas, then)

        world.check = never_more
        chaos(world, rng, 120, kills=True)
        owner = world.api.objects(REPLICA_SETS)[0]
        world.api.put(REPLICA_SETS, {**owner, "spec": {**owner["spec"], "replicas": then}})
        chaos(world, rng, 60, kills=True)
        settle(world)
        assert_rests_at(world, then)
        status = world.api.objects(REPLICA_SETS)[0]["status"]
        assert status["replicas"] == then
        assert status.get("readyReplicas", 0) == then
        assert status["observedGeneration"] == integer_at(
            world.api.objects(REPLICA_SETS)[0], "metadata", "generation"
        )


@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    replicas=st.integers(1, 6),
    limits=st.sampled_from([(1, 0), (0, 1), (2, 1), ("25%", "25%"), ("100%", 0), (0, 0)]),
)
def test_a_rollout_keeps_within_surge_and_availability(
    seed: int, replicas: int, limits: tuple[Any, Any]
) -> None:
    with make_world() as world:
        rng = random.Random(seed)
        world.api.put(DEPLOYMENTS, deployment(replicas, "1", *limits))
        settle(world)
        assert_rests_at(world, replicas)
        allowed = bounds(world.api.objects(DEPLOYMENTS)[0])

        def within_bounds() -> None:
            pods = active_pods(world)
            assert len(pods) <= replicas + allowed.surge
            assert sum(map(is_ready, pods)) >= replicas - allowed.unavailable

        world.check = within_bounds
        for version in ("2", "3"):
            live = world.api.objects(DEPLOYMENTS)[0]
            world.api.put(
                DEPLOYMENTS, {**live, "spec": {**live["spec"], "template": template(version)}}
            )
            chaos(world, rng, 150, kills=False)
        settle(world)
        assert_rests_at(world, replicas)
        images = {member(pod, "spec", "containers")[0]["image"] for pod in active_pods(world)}
        assert images == {"web:3"}
        live = world.api.objects(DEPLOYMENTS)[0]
        assert live["status"]["updatedReplicas"] == live["status"]["availableReplicas"] == replicas
        assert string_at(object_at(live, "metadata", "annotations"), REVISION)


@pytest.mark.slow
@SCENARIOS
@given(before=st.integers(1, 6), after=st.integers(1, 6))
def test_a_deployment_that_is_scaled_while_a_rollout_hangs_takes_the_next_template(
    before: int, after: int
) -> None:
    with make_world() as world:

        def nodes_that_cannot_run_version_2() -> bool:
            for pod in world.api.objects(PODS):
                if is_deleting(pod):
                    world.api.remove(PODS, key_of(pod))
                    return True
                if not is_ready(pod) and pod["spec"]["containers"][0]["image"] != "web:2":
                    set_pod_status(world, pod, "Running", ready=True)
                    return True
            return False

        world.api.put(DEPLOYMENTS, deployment(before, "1", "25%", "25%"))
        world.settle(between=nodes_that_cannot_run_version_2)
        changes = ({"template": template("2")}, {"replicas": after}, {"template": template("3")})
        for change in changes:
            live = world.api.objects(DEPLOYMENTS)[0]
            world.api.put(DEPLOYMENTS, {**live, "spec": {**live["spec"], **change}})
            world.settle(between=nodes_that_cannot_run_version_2)
        images = [pod["spec"]["containers"][0]["image"] for pod in active_pods(world)]
        assert images == ["web:3"] * after


def test_pods_of_other_owners_are_ignored(world: World) -> None:
    foreign = {"uid": "other", "kind": "ReplicaSet", "name": "x", "controller": True}
    labels = {"app": "web"}
    pod = {"metadata": {"namespace": "default", "name": "theirs", "labels": labels}, "spec": {}}
    pod["metadata"]["ownerReferences"] = [foreign]  # type: ignore[index]
    world.api.put(PODS, pod)
    world.api.put(REPLICA_SETS, replica_set(2))
    settle(world)
    names = [string_at(pod, "metadata", "name") for pod in world.api.objects(PODS)]
    assert "theirs" in names
    assert len(names) == 3


def test_a_matching_orphan_is_adopted_and_a_pod_that_stops_matching_is_released(
    world: World,
) -> None:
    orphan = {"metadata": {"namespace": "default", "name": "orphan", "labels": {"app": "web"}}}
    world.api.put(PODS, {**orphan, "spec": {"containers": []}})
    owner = world.api.put(REPLICA_SETS, replica_set(2))
    settle(world)
    adopted = world.api.collection(PODS).objects["default/orphan"]
    assert (controller_of(adopted) or {})["uid"] == uid_of(owner)
    assert_rests_at(world, 2)
    metadata = {**adopted["metadata"], "labels": {"app": "debug"}}
    world.api.put(
        PODS, {**world.api.collection(PODS).objects["default/orphan"], "metadata": metadata}
    )
    settle(world)
    assert controller_of(world.api.collection(PODS).objects["default/orphan"]) is None
    assert len(active_pods(world)) == 3
