"""What the API server adds to objects outside the core group, and what depends on its state."""

from typing import Any

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from tests.support.kube.examples import examples, resource_of
from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.slow
MERGE = {"Content-Type": "application/merge-patch+json"}
NOTED = {"metadata": {"annotations": {"a": "b"}}}


def create(kube: KubeClient, namespace: str, name: str, **fields: Any) -> tuple[str, JsonObject]:
    """Create an example, and return its path and the stored object."""
    resource = resource_of(name)
    scope = f"/namespaces/{namespace}" if resource.is_namespaced else ""
    path = f"/apis/{resource.api_version}{scope}/{resource.plural}"
    made = kube.create(path, examples()[name] | {"metadata": {"generateName": "a-"}} | fields)
    return f"{path}/{made['metadata']['name']}", made


@pytest.mark.parametrize(
    ("name", "change", "generation"),
    [
        ("deployments", NOTED, 2),
        ("replicasets", NOTED, 1),
        ("endpointslices", {"metadata": {"labels": {"a": "b"}}}, 2),
        ("horizontalpodautoscalers", {"spec": {"maxReplicas": 9}}, 2),
        ("csidrivers", {"spec": {"podInfoOnMount": True}}, 1),
    ],
)
def test_what_begins_a_generation(
    kube: KubeClient, namespace: str, name: str, change: JsonObject, generation: int
) -> None:
    path, _ = create(kube, namespace, name)
    assert kube.patch(path, change)["metadata"]["generation"] == generation
    kube.request("DELETE", path)


def test_a_daemon_set_counts_its_templates(kube: KubeClient, namespace: str) -> None:
    path, _ = create(kube, namespace, "daemonsets")
    for change, count in (({"minReadySeconds": 1}, "1"), ({"template": NOTED}, "2")):
        annotations = kube.patch(path, {"spec": change})["metadata"]["annotations"]
        assert annotations == {"deprecated.daemonset.template.generation": count}


def test_a_job_without_labels_gets_all_of_its_template(kube: KubeClient, namespace: str) -> None:
    _, job = create(kube, namespace, "jobs")
    assert job["metadata"]["labels"] == job["spec"]["template"]["metadata"]["labels"]
    _, job = create(kube, namespace, "jobs", metadata={"name": "b", "labels": {"a": "b"}})
    assert job["metadata"]["labels"] == {"a": "b"}


def test_an_invalid_status_is_refused(kube: KubeClient, namespace: str) -> None:
    path, _ = create(kube, namespace, "jobs")
    status = {"conditions": [{"type": "Complete", "status": "True"}]}
    response = kube.request("PATCH", f"{path}/status", {"status": status}, headers=MERGE)
    assert response.code == 422
    assert "completionTime is required for Complete jobs" in response.json["message"]


def test_the_mandatory_flow_schemas_have_fixed_specs(kube: KubeClient) -> None:
    with pytest.raises(AssertionError, match="spec of 'catch-all' must equal the fixed value"):
        create(kube, "", "flowschemas", metadata={"name": "catch-all"})


def test_admin_access_to_devices_needs_a_labelled_namespace(
    kube: KubeClient, namespace: str
) -> None:
    request = {"name": "r", "exactly": {"deviceClassName": "c", "adminAccess": True}}
    spec = {"devices": {"requests": [request]}}
    with pytest.raises(AssertionError, match="admin access to devices requires"):
        create(kube, namespace, "resourceclaims", spec=spec)
    labels = {"resource.kubernetes.io/admin-access": "true"}
    kube.patch(f"/api/v1/namespaces/{namespace}", {"metadata": {"labels": labels}})
    _, claim = create(kube, namespace, "resourceclaims", spec=spec)
    assert claim["spec"]["devices"]["requests"][0]["exactly"]["count"] == 1


def test_deallocation_drops_the_reports_on_devices(kube: KubeClient, namespace: str) -> None:
    path, _ = create(kube, namespace, "resourceclaims")
    allocated = kube.patch(f"{path}/status", {"status": examples()["resourceclaims"]["status"]})
    assert allocated["status"]["devices"]
    freed = kube.patch(f"{path}/status", {"status": {"allocation": None, "reservedFor": None}})
    assert freed["status"] == {}


def test_a_taint_that_changes_its_effect_is_added_anew(kube: KubeClient, namespace: str) -> None:
    taint = {"key": "a", "effect": "None", "timeAdded": "2020-01-01T00:00:00Z"}
    path, _ = create(kube, namespace, "devicetaintrules", spec={"taint": taint})
    changed = kube.patch(path, {"spec": {"taint": {"effect": "NoSchedule"}}})
    assert changed["spec"]["taint"]["timeAdded"] > taint["timeAdded"]
