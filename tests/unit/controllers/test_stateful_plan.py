"""The order in which a StatefulSet's pods are updated and deleted."""

import pytest

from kvstore_kube.controllers.workloads.revisions import REVISION_LABEL
from kvstore_kube.controllers.workloads.stateful_plan import (
    Versions,
    is_stale_claim,
    ordinal_of,
    plan,
)
from kvstore_kube.kube_api.objects import JsonObject

VERSIONS = Versions(current="db-old", update="db-new")


def owner(policy: str, replicas: int) -> JsonObject:
    return {
        "metadata": {"name": "db"},
        "spec": {"replicas": replicas, "podManagementPolicy": policy},
    }


def pod(number: int, *, ready: bool = True, revision: str = "db-old") -> JsonObject:
    ready_condition = {
        "type": "Ready",
        "status": str(ready),
        "lastTransitionTime": "2020-01-01T00:00:00Z",
    }
    return {
        "metadata": {"name": f"db-{number}", "labels": {REVISION_LABEL: revision}},
        "status": {"phase": "Running", "conditions": [ready_condition]},
    }


def ended(stateful_set: JsonObject, *pods: JsonObject) -> list[int | None]:
    return [
        ordinal_of(stateful_set, gone)
        for gone in plan(stateful_set, pods, VERSIONS, now=2e9).delete
    ]


def test_a_new_pod_waits_for_its_deleted_claim_to_go() -> None:
    assert is_stale_claim({"metadata": {"deletionTimestamp": "2020-01-01T00:00:00Z"}}, "db-0")
    assert not is_stale_claim({"metadata": {}}, "db-0")


def test_a_new_template_reaches_a_broken_pod_of_a_parallel_set() -> None:
    stateful_set = owner("Parallel", 2)
    broken = pod(0, ready=False)
    assert ended(stateful_set, broken, pod(1)) == [1]
    assert ended(stateful_set, broken, pod(1, ready=False, revision="db-new")) == []
    assert ended(stateful_set, broken, pod(1, revision="db-new")) == [0]


@pytest.mark.parametrize(
    ("wells", "expected"),
    [
        ([True, True, True], [2]),
        ([True, True, False], [2]),
        ([False, True, True], [2]),
        ([False, True, False], []),
        ([False, False, False], []),
    ],
)
def test_scaling_down_in_order_stops_while_several_pods_are_not_ready(
    wells: list[bool], expected: list[int]
) -> None:
    pods = [pod(number, ready=ready) for number, ready in enumerate(wells)]
    assert ended(owner("OrderedReady", 0), *pods) == expected
    assert ended(owner("Parallel", 0), *pods) == [2, 1, 0]
