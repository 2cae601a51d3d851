"""The managers of a workload's replicas, as its Scale shows them."""

from typing import Any

from kvstore_kube.kube_api.apply import scale_managers, workload_managers

REPLICAS = ("f:spec", "f:count")


def entry(manager: str, *names: str, version: str = "example.com/v1") -> dict[str, Any]:
    return {
        "manager": manager,
        "operation": "Apply",
        "apiVersion": version,
        "time": "2026-11-25T12:00:00Z",
        "fieldsType": "FieldsV1",
        "fieldsV1": {"f:spec": {f"f:{name}": {} for name in names}},
    }


def test_a_scale_has_only_the_managers_of_the_replicas() -> None:
    managed = [entry("a", "count", "size"), entry("b", "size")]
    assert scale_managers(managed, REPLICAS) == [entry("a", "replicas", version="autoscaling/v1")]


def test_a_workload_merges_the_managers_of_its_scale_with_its_own() -> None:
    managed = [entry("a", "count", "size"), entry("b", "size"), entry("c", "count")]
    scaled = [entry(name, "replicas", version="autoscaling/v1") for name in ("c", "d")]
    assert workload_managers(managed, scaled, REPLICAS, "example.com/v1") == [
        entry("a", "size"),
        entry("b", "size"),
        entry("c", "count"),
        entry("d", "count"),
    ]
