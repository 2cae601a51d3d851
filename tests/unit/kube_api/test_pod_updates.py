"""Updates of an existing pod, directly and through subresources."""

from typing import Any

import pytest

from kvstore_kube.kube_api import validation
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.field_errors import aggregate
from kvstore_kube.kube_api.resource import Kind

POD = Kind("", "v1", "Pod")
MAIN = {"name": "main", "image": "app:1", "resources": {"requests": {"cpu": "1"}}}
DEBUGGER = {"name": "debugger", "image": "tools:1"}


def wrong(subresource: str, old: dict[str, Any], new: dict[str, Any]) -> str:
    before, after = (defaulted(POD, {"spec": {"containers": [MAIN]} | spec}) for spec in (old, new))
    return aggregate(validation.update_errors(POD, after, before, subresource=subresource)).strip()


def ephemeral(*containers: dict[str, Any]) -> dict[str, Any]:
    pulled = {"imagePullPolicy": "Always"}
    return {"ephemeralContainers": [pulled | container for container in containers]}


def resized(cpu: str, **change: Any) -> dict[str, Any]:
    container = {"imagePullPolicy": "Always", "resources": {"requests": {"cpu": cpu}}}
    return {"containers": [MAIN | container | change]}


@pytest.mark.parametrize(
    ("new", "message"),
    [
        (resized("2"), "[]"),
        (resized("2", image="app:2"), "spec: Forbidden: only cpu and memory resources are mutable"),
        (
            resized("1", name="other"),
            "spec.containers[0].name: Forbidden: containers may not be renamed or reordered on"
            " resize",
        ),
        (
            resized("2", resources={"requests": {"cpu": "1", "ephemeral-storage": "1"}}),
            "spec: Forbidden: only cpu and memory resources are mutable",
        ),
        (
            resized("2", resources={"requests": {"memory": "1"}}),
            "spec.containers[0].resources.requests: Forbidden: resource requests cannot be removed",
        ),
        (
            resized("2", resources={"requests": {"cpu": "2"}, "limits": {"cpu": "1"}}),
            'spec.containers[0].resources.requests: Invalid value: "2": must be less than or equal'
            " to cpu limit of 1",
        ),
    ],
)
def test_a_resize_changes_only_cpu_and_memory(new: dict[str, Any], message: str) -> None:
    assert wrong("resize", resized("1"), new) == message


@pytest.mark.parametrize(
    ("new", "message"),
    [
        (ephemeral(DEBUGGER, DEBUGGER | {"name": "b", "targetContainerName": "main"}), "[]"),
        (
            ephemeral(),
            'spec.ephemeralContainers: Forbidden: existing ephemeral containers "debugger" may not'
            " be removed",
        ),
        (
            ephemeral(DEBUGGER | {"image": "tools:2"}),
            'spec.ephemeralContainers: Forbidden: existing ephemeral containers "debugger" may not'
            " be changed",
        ),
        (
            ephemeral(DEBUGGER, {"name": "b"}),
            "spec.ephemeralContainers[1].image: Required value",
        ),
        (
            ephemeral(DEBUGGER, DEBUGGER | {"name": "main"}),
            'spec.ephemeralContainers[1].name: Duplicate value: "main"',
        ),
        (
            ephemeral(DEBUGGER, DEBUGGER | {"name": "b", "targetContainerName": "c"}),
            'spec.ephemeralContainers[1].targetContainerName: Not found: "c"',
        ),
        (
            ephemeral(DEBUGGER, DEBUGGER | {"name": "b", "resources": {"limits": {"cpu": "1"}}}),
            "spec.ephemeralContainers[1].resources: Forbidden: cannot be set for an Ephemeral"
            " Container",
        ),
    ],
)
def test_ephemeral_containers_can_only_be_added(new: dict[str, Any], message: str) -> None:
    assert wrong("ephemeralcontainers", ephemeral(DEBUGGER), new) == message


def test_subresource_fields_cannot_change_through_the_main_resource() -> None:
    for old, new in ((resized("1"), resized("2")), (ephemeral(), ephemeral(DEBUGGER))):
        assert "spec: Forbidden: pod updates may not change" in wrong("", old, new)
