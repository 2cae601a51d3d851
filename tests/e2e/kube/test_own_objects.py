"""Component statuses and reviews, which the API server computes instead of storing."""

import time
from datetime import UTC, datetime

import pytest

from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.slow


def test_a_component_is_healthy_while_it_renews_its_lease(kube: KubeClient) -> None:
    """This works for remote components too; kube-apiserver only probes localhost."""
    now = datetime.fromtimestamp(time.time(), UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    spec = {"holderIdentity": "a", "leaseDurationSeconds": 3600, "renewTime": now}
    leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
    kube.create(leases, {"metadata": {"name": "kube-scheduler"}, "spec": spec})
    kube.get(leases)  # the cache has it now
    found = kube.get("/api/v1/componentstatuses/scheduler")
    assert found["conditions"] == [{"type": "Healthy", "status": "True", "message": "ok"}]


def test_a_review_records_its_field_manager_except_for_rules_reviews(kube: KubeClient) -> None:
    path = "/apis/authorization.k8s.io/v1"
    question = {"spec": {"nonResourceAttributes": {"verb": "get", "path": "/"}}}
    owned = kube.create(f"{path}/selfsubjectaccessreviews", question)["metadata"]["managedFields"]
    attributes = {".": {}, "f:path": {}, "f:verb": {}}
    assert [entry["fieldsV1"] for entry in owned] == [
        {"f:spec": {"f:nonResourceAttributes": attributes}}
    ]
    rules = kube.create(f"{path}/selfsubjectrulesreviews", {"spec": {"namespace": "default"}})
    assert (rules["metadata"], rules["spec"]) == ({}, {})
