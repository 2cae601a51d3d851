"""Unusual requests from other seeds of the differential run, with kube-apiserver's results."""

from typing import Any

import pytest

from tests.support.clusters.process import wait_until
from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.slow

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
POD = {"containers": [{"name": "c", "image": "nginx:1"}]}
STRATEGIC = "strategic-merge-patch+json"
EARLIER = {
    "manager": "earlier",
    "operation": "Update",
    "apiVersion": "v1",
    "fieldsType": "FieldsV1",
    "fieldsV1": {"f:metadata": {"f:labels": {}}},
}


def definition(plural: str, kind: str, properties: Any) -> Any:
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    return {
        "metadata": {"name": f"{plural}.odd.example.com"},
        "spec": {
            "group": "odd.example.com",
            "scope": "Cluster",
            "names": {"plural": plural, "kind": kind},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def test_the_types_of_an_int_or_string_may_have_examples(kube: KubeClient) -> None:
    types = [{"type": "integer", "example": 1}, {"type": "string"}]
    size = {"x-kubernetes-int-or-string": True, "anyOf": types}
    made = kube.create(DEFINITIONS, definition("sizes", "Size", {"size": size}), dryRun="All")
    assert made["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] == {"size": size}


@pytest.mark.parametrize("below", ["serviceaccounts/a/token", "pods/a/binding", "pods/a/eviction"])
def test_the_body_of_a_subresource_cannot_name_another_namespace(
    kube: KubeClient, namespace: str, below: str
) -> None:
    body = {"metadata": {"name": "a", "namespace": "other"}}
    response = kube.request("POST", f"/api/v1/namespaces/{namespace}/{below}", body)
    assert response.code == 400
    assert "does not match the namespace" in response.json["message"]


def test_an_event_is_removed_at_once_whatever_the_propagation_policy(
    kube: KubeClient, namespace: str
) -> None:
    events = f"/api/v1/namespaces/{namespace}/events"
    kube.create(events, {"metadata": {"name": "a"}, "involvedObject": {"namespace": namespace}})
    assert kube.request("DELETE", f"{events}/a", propagationPolicy="Orphan").code == 200
    assert kube.request("GET", f"{events}/a").code == 404


def test_a_review_loses_the_managers_of_other_groups(kube: KubeClient) -> None:
    spec = {"user": "a", "nonResourceAttributes": {"verb": "get", "path": "/"}}
    review = {"metadata": {"managedFields": [EARLIER]}, "spec": spec}
    made = kube.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", review)
    assert "earlier" not in [entry["manager"] for entry in made["metadata"]["managedFields"]]


def test_a_claim_template_has_the_defaults_of_a_claim(kube: KubeClient, namespace: str) -> None:
    labels = {"app": "a"}
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
        "dataSourceRef": {"kind": "PersistentVolumeClaim", "name": "b"},
    }
    spec = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": POD},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets"
    made = kube.create(path, {"metadata": {"name": "a"}, "spec": spec}, dryRun="All")
    assert made["spec"]["volumeClaimTemplates"][0]["spec"]["dataSourceRef"]["apiGroup"] is None


def test_a_replaced_list_keeps_elements_with_the_same_key(kube: KubeClient, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    kube.create(pods, {"metadata": {"name": "a"}, "spec": POD})
    first, second = ({"type": name, "status": "True"} for name in ("Ready", "Initialized"))
    kube.patch(f"{pods}/a/status", {"status": {"conditions": [second]}})
    patch = {"status": {"conditions": [first, second, first, {"$patch": "replace"}]}}
    conditions = kube.patch(f"{pods}/a/status", patch, kind=STRATEGIC)["status"]["conditions"]
    assert [condition["type"] for condition in conditions] == ["Ready", "Ready", "Initialized"]


def test_a_pods_claim_statuses_can_be_emptied_but_not_omitted(
    kube: KubeClient, namespace: str
) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    spec = POD | {"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "gpus"}]}
    kube.create(pods, {"metadata": {"name": "a"}, "spec": spec})
    statuses = [{"name": "gpu", "resourceClaimName": "gpu-1"}]
    for sent, stored in ((statuses, statuses), (None, statuses), ([], None)):
        pod = kube.patch(f"{pods}/a/status", {"status": {"resourceClaimStatuses": sent}})
        assert pod["status"].get("resourceClaimStatuses") == stored


def test_odd_metadata_of_a_custom_object(kube: KubeClient) -> None:
    kube.create(DEFINITIONS, definition("oddities", "Oddity", {}))
    path = "/apis/odd.example.com/v1/oddities"
    wait_until(lambda: kube.request("GET", path).code == 200, 30, "the CRD is not served")
    head = {"apiVersion": "odd.example.com/v1", "kind": "Oddity"}
    response = kube.request("POST", path, head | {"metadata": True})
    assert response.code == 400
    assert "cannot unmarshal bool into Go value of type v1.ObjectMeta" in response.json["message"]
    metadata = {"name": "a", "managedFields": [EARLIER]}
    made = kube.create(path, head | {"metadata": metadata}, dryRun="All")
    assert "managedFields" not in made["metadata"]
    assert kube.request("DELETE", f"{DEFINITIONS}/oddities.odd.example.com").code == 200
