"""PodDisruptionBudget status: absolute and percentage budgets, and the owners' scale."""

from typing import Any

import pytest

from kvstore_kube.controllers.policy.disruption import DisruptionController, Need, need
from kvstore_kube.informer.resources import (
    JOBS,
    POD_DISRUPTION_BUDGETS,
    PODS,
    REPLICA_SETS,
)
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from tests.support.controllers.world import World, set_pod_status


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"minAvailable": 2}, Need(3, 2)),
        ({"minAvailable": "50%"}, Need(5, 3)),
        ({"maxUnavailable": 1}, Need(5, 4)),
        ({"maxUnavailable": "30%"}, Need(5, 3)),
        ({"maxUnavailable": 9}, Need(5, 0)),
    ],
)
def test_a_percentage_refers_to_desired_replicas_and_rounds_up(
    spec: dict[str, Any], expected: Need
) -> None:
    assert need({"spec": spec}, pods=3, scale=5) == expected


def budget(**spec: Any) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, **spec},
    }


GAME_SERVERS = Resource(
    group="games.example", version="v1", kind="GameServerSet", plural="gameserversets"
)


def disruption_world() -> World:
    async def discover() -> list[Resource]:
        return [GAME_SERVERS, JOBS]

    return World(lambda environment: [DisruptionController(environment, discover)])


def owned_pods(world: World, owner: JsonObject, api_version: str, kind: str, count: int) -> None:
    """Create ready pods controlled by `owner`."""
    reference = {
        "apiVersion": api_version,
        "kind": kind,
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
        "controller": True,
    }
    for number in range(count):
        metadata = {
            "namespace": "default",
            "name": f"p{number}",
            "labels": {"app": "web"},
            "ownerReferences": [reference],
        }
        stored = world.api.put(PODS, {"metadata": metadata, "spec": {"nodeName": "n1"}})
        set_pod_status(world, stored, "Running", ready=True)


@pytest.mark.parametrize("spec", [{"maxUnavailable": 1}, {"minAvailable": "60%"}])
def test_expected_pods_come_from_the_scale_subresource_of_any_owner(
    spec: dict[str, Any],
) -> None:
    with disruption_world() as world:
        metadata = {"namespace": "default", "name": "arena"}
        owner = world.api.put(GAME_SERVERS, {"metadata": metadata, "spec": {"replicas": 3}})
        owned_pods(world, owner, "games.example/v1", "GameServerSet", 3)
        world.api.put(POD_DISRUPTION_BUDGETS, budget(**spec))
        world.settle()
        found = world.api.objects(POD_DISRUPTION_BUDGETS)[0]["status"]
        assert (found["expectedPods"], found["disruptionsAllowed"]) == (3, 1)


def test_an_owner_without_a_scale_subresource_blocks_a_relative_budget() -> None:
    with disruption_world() as world:
        owner = world.api.put(JOBS, {"metadata": {"namespace": "default", "name": "j"}, "spec": {}})
        owned_pods(world, owner, "batch/v1", "Job", 2)
        world.api.put(POD_DISRUPTION_BUDGETS, budget(maxUnavailable=1))
        world.settle()
        found = world.api.objects(POD_DISRUPTION_BUDGETS)[0]
        assert found["status"]["disruptionsAllowed"] == 0
        assert found["status"]["conditions"][0]["reason"] == "SyncFailed"
        assert 'jobs.batch "j"' in found["status"]["conditions"][0]["message"]
        world.api.put(POD_DISRUPTION_BUDGETS, {**found, "spec": budget(minAvailable=1)["spec"]})
        world.settle()
        assert world.api.objects(POD_DISRUPTION_BUDGETS)[0]["status"]["disruptionsAllowed"] == 1


def test_the_status_follows_pods_owners_and_evictions() -> None:
    with disruption_world() as world:
        owner = world.api.put(
            REPLICA_SETS,
            {"metadata": {"namespace": "default", "name": "web"}, "spec": {"replicas": 3}},
        )
        reference = {
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "name": "web",
            "uid": owner["metadata"]["uid"],
            "controller": True,
        }
        for number in range(3):
            metadata = {
                "namespace": "default",
                "name": f"p{number}",
                "labels": {"app": "web"},
                "ownerReferences": [reference],
            }
            world.api.put(PODS, {"metadata": metadata, "spec": {"nodeName": "n1"}})
        world.api.put(POD_DISRUPTION_BUDGETS, budget(maxUnavailable=1))

        def status() -> JsonObject:
            world.settle()
            return dict(world.api.objects(POD_DISRUPTION_BUDGETS)[0]["status"])

        assert (status()["disruptionsAllowed"], status()["desiredHealthy"]) == (0, 2)
        for pod in world.api.objects(PODS):
            set_pod_status(world, pod, "Running", ready=True)
        found = status()
        assert (found["disruptionsAllowed"], found["currentHealthy"]) == (1, 3)
        assert found["conditions"][0]["reason"] == "SufficientPods"
        assert found["conditions"][0]["status"] == "True"

        live = world.api.objects(POD_DISRUPTION_BUDGETS)[0]
        counted = {"p0": "2023-11-14T22:13:20Z"}
        world.api.put(
            POD_DISRUPTION_BUDGETS, {**live, "status": {**found, "disruptedPods": counted}}
        )
        while world.deliver(0) or world.work(0):
            pass
        found = world.api.objects(POD_DISRUPTION_BUDGETS)[0]["status"]
        assert (found["disruptionsAllowed"], found["currentHealthy"]) == (0, 2)
        world.elapse(121)  # the eviction did not happen after all
        found = status()
        assert (found["disruptionsAllowed"], "disruptedPods" in found) == (1, False)
