"""Jobs with pod failure policies and success policies."""

import os
import random
from collections import Counter
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.batch.job_plan import index_of, indexes_of
from kvstore_kube.controllers.common.pod_state import is_active, is_finished
from kvstore_kube.informer.resources import JOBS, PODS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import condition, is_deleting
from kvstore_kube.kube_api.objects import JsonObject, string_at
from tests.property.test_controllers_jobs import job, make_world, the_job
from tests.support.controllers.chaos import chaos
from tests.support.controllers.world import World

SCENARIOS = settings(max_examples=300 if os.environ.get("KVSTORE_FULL") else 12, deadline=None)
Ends = Callable[[int], int]
"""The exit code of the pod for each index; -1 means that it keeps running."""


def end(world: World, pod: JsonObject, code: int, **status: object) -> None:
    """Terminate the only container of a pod."""
    ended = {"name": "c", "state": {"terminated": {"exitCode": code}}}
    phase = "Failed" if code else "Succeeded"
    world.api.put(PODS, {**pod, "status": {"phase": phase, "containerStatuses": [ended], **status}})


def node(ends: Ends) -> Callable[[World, int], bool]:
    """Return a kubelet step: a pod terminates, or is removed once it has no finalizer."""

    def step(world: World, choice: int) -> bool:
        pods = [pod for pod in world.api.objects(PODS) if _has_work(pod, ends)]
        if not pods:
            return False
        pod = pods[choice % len(pods)]
        if is_deleting(pod):
            world.api.remove(PODS, key_of(pod))
        else:
            end(world, pod, ends(index_of(pod) or 0))
        return True

    return step


def _has_work(pod: JsonObject, ends: Ends) -> bool:
    if is_deleting(pod):
        return not pod["metadata"].get("finalizers")
    return not is_finished(pod) and ends(index_of(pod) or 0) >= 0


def finish(world: World, step: Callable[[World, int], bool]) -> JsonObject:
    """Run until nothing changes; return the status."""
    world.settle(between=lambda: step(world, 0), within_s=4000)
    return dict(the_job(world)["status"])


def put(world: World, **spec: object) -> None:
    no_limit = (1 << 31) - 1  # the API server's default when there is a per-index limit
    world.api.put(JOBS, job(completionMode="Indexed", **{"backoffLimit": no_limit, **spec}))


@pytest.mark.slow
@SCENARIOS
@given(
    seed=st.integers(0, 1 << 32),
    limit=st.integers(0, 2),
    bad=st.sets(st.integers(0, 3)),
    parallelism=st.integers(1, 4),
)
def test_each_index_is_retried_up_to_its_limit_and_the_others_succeed(
    seed: int, limit: int, bad: set[int], parallelism: int
) -> None:
    with make_world() as world:
        put(world, completions=4, parallelism=parallelism, backoffLimitPerIndex=limit)
        step = node(lambda index: int(index in bad))
        chaos(world, random.Random(seed), 150, kills=False, node_step=step)
        status = finish(world, step)
        assert indexes_of(status.get("failedIndexes", "")) == bad
        assert indexes_of(status.get("completedIndexes", "")) == {0, 1, 2, 3} - bad
        tries = Counter(index_of(pod) for pod in world.api.objects(PODS))
        assert {index: tries[index] for index in bad} == dict.fromkeys(bad, limit + 1)
        assert string_at(condition(the_job(world), "Failed"), "reason") == (
            "FailedIndexes" if bad else ""
        )


@SCENARIOS
@given(seed=st.integers(0, 1 << 32))
def test_a_fatal_failure_ends_the_job_immediately(seed: int) -> None:
    codes = {"operator": "In", "values": [42]}
    rules = [{"action": "FailJob", "onExitCodes": codes}]
    with make_world() as world:
        put(world, completions=3, parallelism=3, podFailurePolicy={"rules": rules})
        step = node(lambda index: 42 if index == 1 else -1)
        chaos(world, random.Random(seed), 80, kills=False, node_step=step)
        finish(world, step)
        failed = condition(the_job(world), "Failed")
        assert failed["reason"] == "PodFailurePolicy"
        assert failed["message"].startswith("Container c for pod default/")
        assert failed["message"].endswith("exit code 42 matching FailJob rule at index 0")
        assert not any(map(is_active, world.api.objects(PODS)))


@SCENARIOS
@given(seed=st.integers(0, 1 << 32), times=st.integers(1, 5))
def test_an_ignored_failure_is_retried_and_not_counted(seed: int, times: int) -> None:
    target = {"type": "DisruptionTarget", "status": "True"}
    rules = [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]
    left = [times]

    def step(world: World, choice: int) -> bool:
        alive = [pod for pod in world.api.objects(PODS) if is_active(pod)]
        if alive and left[0]:
            left[0] -= 1
            end(world, alive[choice % len(alive)], 137, conditions=[target])
            return True
        return node(lambda _: 0)(world, choice)

    with make_world() as world:
        put(
            world,
            completions=2,
            parallelism=2,
            backoffLimit=0,
            podFailurePolicy={"rules": rules},
        )
        chaos(world, random.Random(seed), 100, kills=False, node_step=step)
        status = finish(world, step)
        assert (status.get("failed", 0), status["succeeded"]) == (0, 2)
        assert condition(the_job(world), "Complete")


@SCENARIOS
@given(seed=st.integers(0, 1 << 32))
def test_a_job_succeeds_when_its_success_policy_is_met(seed: int) -> None:
    rules = [{"succeededIndexes": "0,2", "succeededCount": 1}]
    with make_world() as world:
        put(world, completions=4, parallelism=4, successPolicy={"rules": rules})
        step = node(lambda index: 0 if index == 2 else -1)
        chaos(world, random.Random(seed), 100, kills=False, node_step=step)
        status = finish(world, step)
        complete = condition(the_job(world), "Complete")
        assert (complete["reason"], complete["message"]) == (
            "SuccessPolicy",
            "Matched rules at index 0",
        )
        assert status["completedIndexes"] == "2"
        assert not any(map(is_active, world.api.objects(PODS)))
