"""The PersistentVolumeClaims of a StatefulSet follow its retention policy."""

import os
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.workloads.stateful_set import StatefulSetController
from kvstore_kube.informer.resources import PERSISTENT_VOLUME_CLAIMS, PODS, STATEFUL_SETS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.objects import JsonObject
from tests.support.controllers.chaos import chaos, pod_template, settle
from tests.support.controllers.collector import FollowingCollector
from tests.support.controllers.world import World

FOLLOWED = (STATEFUL_SETS, PODS, PERSISTENT_VOLUME_CLAIMS)
STRANGER = "default/data-db-9"
"""A claim that a user created before its pod existed."""
POLICY = st.sampled_from(["Retain", "Delete"])
COUNT = st.integers(0, 3)


def stateful_set(replicas: int, when_scaled: str, when_deleted: str) -> JsonObject:
    claim = {"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}
    retention = {"whenScaled": when_scaled, "whenDeleted": when_deleted}
    return {
        "metadata": {"namespace": "default", "name": "db"},
        "spec": {
            "replicas": replicas,
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "db"}},
            "template": pod_template("db", "db", "1"),
            "volumeClaimTemplates": [claim],
            "persistentVolumeClaimRetentionPolicy": retention,
        },
    }


def claims(world: World) -> set[str]:
    return set(world.api.collection(PERSISTENT_VOLUME_CLAIMS).objects)


def named(count: int) -> set[str]:
    return {f"default/data-db-{number}" for number in range(count)}


@pytest.mark.slow
@settings(max_examples=300 if os.environ.get("KVSTORE_FULL") else 25, deadline=None)
@given(st.integers(0, 1 << 32), COUNT, COUNT, POLICY, POLICY)
def test_claims_are_deleted_with_their_pods_or_their_set_as_the_policy_says(
    seed: int, before: int, after: int, when_scaled: str, when_deleted: str
) -> None:
    rng = random.Random(seed)
    with World(
        lambda environment: [
            StatefulSetController(environment),
            FollowingCollector(environment, FOLLOWED),
        ]
    ) as world:
        stranger = {"metadata": {"namespace": "default", "name": "data-db-9"}, "spec": {}}
        world.api.put(PERSISTENT_VOLUME_CLAIMS, stranger)
        owner = world.api.put(STATEFUL_SETS, stateful_set(before, when_scaled, when_deleted))
        settle(world)
        assert claims(world) == named(before) | {STRANGER}

        live = world.api.objects(STATEFUL_SETS)[0]
        world.api.put(STATEFUL_SETS, {**live, "spec": {**live["spec"], "replicas": after}})
        chaos(world, rng, 100, kills=True)
        settle(world)
        kept = after if when_scaled == "Delete" else max(before, after)
        assert claims(world) == named(kept) | {STRANGER}

        world.delete(STATEFUL_SETS, key_of(owner))
        chaos(world, rng, 60, kills=False)
        settle(world)
        assert not world.api.objects(PODS)
        assert claims(world) == named(0 if when_deleted == "Delete" else kept) | {STRANGER}
