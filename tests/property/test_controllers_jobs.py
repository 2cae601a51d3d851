"""Jobs under delayed watches, failing writes and restarts: each finished pod is counted once."""

import os
import random
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.batch import job_plan
from kvstore_kube.controllers.batch.job import JobController
from kvstore_kube.controllers.common.ownership import controller_of
from kvstore_kube.controllers.common.pod_state import is_active, is_finished
from kvstore_kube.informer.resources import JOBS, PODS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import has_condition, is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from tests.support.controllers.chaos import chaos
from tests.support.controllers.world import World, set_pod_status

SCENARIOS = settings(max_examples=300 if os.environ.get("KVSTORE_FULL") else 12, deadline=None)


def make_world() -> World:
    return World(lambda environment: [JobController(environment)])


def job(**spec: Any) -> JsonObject:
    template = {
        "metadata": {"labels": {"job": "sum"}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]},
    }
    return {
        "metadata": {"namespace": "default", "name": "sum"},
        "spec": {"selector": {"matchLabels": {"job": "sum"}}, "template": template, **spec},
    }


class Node:
    """Terminates pods, and counts their results."""

    def __init__(self, world: World, rng: random.Random, failures: int) -> None:
        self.world = world
        self.rng = rng
        self.failures = failures
        self.succeeded: set[str] = set()
        self.failed: set[str] = set()

    def step(self) -> bool:
        pods = [
            pod
            for pod in self.world.api.objects(PODS)
            if not (is_finished(pod) and not is_deleting(pod))
        ]
        if not pods:
            return False
        pod = self.rng.choice(pods)
        if is_deleting(pod):
            return self._vanish(pod)
        if not string_at(pod, "spec", "nodeName"):
            self.world.api.put(PODS, {**pod, "spec": {**pod["spec"], "nodeName": "n1"}})
        elif self.failures and self.rng.random() < 0.4:
            self.failures -= 1
            self.failed.add(pod["metadata"]["uid"])
            set_pod_status(self.world, pod, "Failed", ready=False)
        else:
            self.succeeded.add(pod["metadata"]["uid"])
            set_pod_status(self.world, pod, "Succeeded", ready=False)
        return True

    def _vanish(self, pod: JsonObject) -> bool:
        """Terminate the pod as the kubelet would; it is removed once it has no finalizer."""
        if job_plan.is_tracked(pod):
            if pod["metadata"]["deletionGracePeriodSeconds"]:
                metadata = {**pod["metadata"], "deletionGracePeriodSeconds": 0}
                self.world.api.put(PODS, {**pod, "metadata": metadata})
                return True
            return False
        self.world.api.remove(PODS, key_of(pod))
        return True


def the_job(world: World) -> JsonObject:
    return world.api.objects(JOBS)[0]


@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    completions=st.integers(1, 5),
    parallelism=st.integers(1, 4),
    mode=st.sampled_from(["NonIndexed", "Indexed"]),
    failures=st.integers(0, 4),
)
def test_a_job_completes_and_counts_every_finished_pod_once(
    seed: int, completions: int, parallelism: int, mode: str, failures: int
) -> None:
    with make_world() as world:
        node = Node(world, random.Random(seed), failures)
        limits = {"completions": completions, "parallelism": parallelism}
        world.api.put(JOBS, job(completionMode=mode, backoffLimit=10, **limits))

        def never_too_many() -> None:
            active = [pod for pod in world.api.objects(PODS) if is_active(pod)]
            assert len(active) <= parallelism

        world.check = never_too_many
        chaos(world, node.rng, 200, kills=False, node_step=lambda _, __: node.step())
        world.settle(between=node.step)
        found = the_job(world)
        assert has_condition(found, "Complete")
        status = found["status"]
        assert status["succeeded"] == len(node.succeeded) >= completions
        assert integer_at(status, "failed") == len(node.failed)
        assert status["uncountedTerminatedPods"] == {}
        assert not any(map(job_plan.is_tracked, world.api.objects(PODS)))
        if mode == "Indexed":
            assert job_plan.indexes_of(status["completedIndexes"]) == set(range(completions))


@pytest.mark.slow
@SCENARIOS
@given(seed=st.integers(0, 1 << 32), limit=st.integers(0, 3))
def test_a_job_whose_pods_fail_too_often_fails_and_leaves_nothing_running(
    seed: int, limit: int
) -> None:
    with make_world() as world:
        node = Node(world, random.Random(seed), 1000)
        world.api.put(JOBS, job(completions=50, parallelism=2, backoffLimit=limit))
        chaos(world, node.rng, 150, kills=False, node_step=lambda _, __: node.step())
        world.settle(between=node.step)
        found = the_job(world)
        assert has_condition(found, "Failed")
        assert not has_condition(found, "Complete")
        assert found["status"]["failed"] > limit
        assert not [pod for pod in world.api.objects(PODS) if is_active(pod)]
        assert not any(map(job_plan.is_tracked, world.api.objects(PODS)))


@pytest.mark.slow
@SCENARIOS
@given(seed=st.integers(0, 1 << 32))
def test_a_suspended_job_runs_nothing_and_its_stopped_pods_are_not_failures(seed: int) -> None:
    with make_world() as world:
        node = Node(world, random.Random(seed), 0)
        world.api.put(JOBS, job(completions=4, parallelism=4))
        chaos(world, node.rng, 15, kills=False, node_step=lambda _, __: node.step())
        live = the_job(world)
        world.api.put(JOBS, {**live, "spec": {**live["spec"], "suspend": True}})
        world.settle(between=node.step)
        if has_condition(the_job(world), "Complete"):
            return
        assert not [pod for pod in world.api.objects(PODS) if is_active(pod)]
        assert has_condition(the_job(world), "Suspended")
        live = the_job(world)
        world.api.put(JOBS, {**live, "spec": {**live["spec"], "suspend": False}})
        world.settle(between=node.step)
        found = the_job(world)
        assert has_condition(found, "Complete")
        assert integer_at(found, "status", "failed") == 0


def test_a_job_that_takes_too_long_fails() -> None:
    with make_world() as world:
        world.api.put(JOBS, job(completions=1, parallelism=1, activeDeadlineSeconds=100))
        node = Node(world, random.Random(1), 0)
        world.settle(between=lambda: any(map(is_deleting, world.api.objects(PODS))) and node.step())
        found = the_job(world)
        assert string_at(found["status"]["conditions"][-1], "reason") == "DeadlineExceeded"
        assert has_condition(found, "Failed")


def test_a_job_managed_by_another_controller_is_ignored() -> None:
    with make_world() as world:
        managed = world.api.put(JOBS, job(completions=1, managedBy="kueue.x-k8s.io/multikueue"))
        world.settle()
        assert the_job(world) == managed
        assert not world.api.objects(PODS)
        world.api.remove(JOBS, "default/sum")
        world.api.put(JOBS, job(completions=1, managedBy="kubernetes.io/job-controller"))
        world.settle()
        assert len(world.api.objects(PODS)) == 1


def test_a_pod_whose_job_is_deleted_loses_its_finalizer() -> None:
    with make_world() as world:
        world.api.put(JOBS, job(completions=1, parallelism=1))
        world.settle()
        assert any(map(job_plan.is_tracked, world.api.objects(PODS)))
        world.api.remove(JOBS, "default/sum")
        world.settle()
        assert not any(map(job_plan.is_tracked, world.api.objects(PODS)))


@pytest.mark.parametrize("change", [{"labels": {}}, {"labels": {}, "ownerReferences": []}])
def test_a_pod_that_leaves_its_job_is_released_and_adopted_again_when_it_returns(
    change: dict[str, Any],
) -> None:
    with make_world() as world:
        world.api.put(JOBS, job(completions=1, parallelism=1))
        world.settle()
        (first,) = world.api.objects(PODS)
        world.api.put(PODS, {**first, "metadata": {**first["metadata"], **change}})
        world.settle()
        left = world.api.objects(PODS)
        strays = [pod for pod in left if uid_of(pod) == uid_of(first)]
        assert [(controller_of(pod), job_plan.is_tracked(pod)) for pod in strays] == [(None, False)]
        (second,) = (pod for pod in left if uid_of(pod) != uid_of(first))
        world.api.remove(PODS, key_of(second))
        labels = {"labels": first["metadata"]["labels"]}
        world.api.put(PODS, {**strays[0], "metadata": {**strays[0]["metadata"], **labels}})
        world.settle()
        (back,) = (pod for pod in world.api.objects(PODS) if uid_of(pod) == uid_of(first))
        assert controller_of(back) is not None
        assert job_plan.is_tracked(back)


@given(st.sets(st.integers(0, 60)))
@example({0, 1, 2, 4, 6, 7})
def test_index_sets_round_trip_in_compact_form(indexes: set[int]) -> None:
    assert job_plan.indexes_of(job_plan.text_of(indexes)) == indexes


def test_indexes_are_written_as_kubernetes_writes_them() -> None:
    assert job_plan.text_of({1, 3, 4, 5, 7, 8}) == "1,3-5,7,8"
