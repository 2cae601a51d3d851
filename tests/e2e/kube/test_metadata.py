"""Mistakes in `metadata` that the API server corrects instead of rejecting."""

import pytest

from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.slow

CLASSES = "/apis/storage.k8s.io/v1/storageclasses"


def test_a_cluster_scoped_object_loses_its_namespace(kube: KubeClient, namespace: str) -> None:
    metadata = {"name": namespace, "namespace": "team"}
    body = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "provisioner": "example.com/p",
        "metadata": metadata,
    }
    path, apply = f"{CLASSES}/{namespace}", "apply-patch+yaml"
    written = [
        kube.patch(path, body, kind=apply, fieldManager="m", dryRun="All"),
        kube.create(CLASSES, body),
        kube.request("PUT", path, body).json,
        kube.patch(path, {"metadata": metadata}),
        kube.patch(path, body, kind=apply, fieldManager="m"),
    ]
    assert kube.request("DELETE", path).code == 200
    for obj in written:
        assert obj["metadata"]["name"] == namespace
        assert "namespace" not in obj["metadata"]


def test_duplicate_owners_are_dropped_with_a_warning(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "u", "controller": True}
    other = owner | {"controller": False}
    body = {"metadata": {"name": "a", "ownerReferences": [owner, other, owner]}}
    merge = {"Content-Type": "application/merge-patch+json"}
    for response, when in (
        (kube.request("POST", path, body), ""),
        (kube.request("PUT", f"{path}/a", body), ""),
        (kube.request("PATCH", f"{path}/a", body, headers=merge), " after mutating admission"),
    ):
        assert response.json["metadata"]["ownerReferences"] == [owner, other]
        [warning] = response.warnings
        assert f"contains duplicate entries{when}" in warning
        assert warning.endswith('duplicate UID(s) observed: u"')
