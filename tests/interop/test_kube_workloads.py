"""The controllers that `--workloads` and `--garbage-collection` run in the API server."""

import os

import pytest

from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.testing import KubeCluster
from tests.support.clusters.process import wait_until
from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.skipif(
    not os.environ.get("KVSTORE_INTEROP"), reason="run by tests/interop/scripts/kube_workloads.sh"
)
TIMEOUT_S = 120
POD = {"containers": [{"name": "a", "image": "example.org/nothing:1"}]}
REPLICATED = {
    "selector": {"matchLabels": {"app": "a"}},
    "template": {"metadata": {"labels": {"app": "a"}}, "spec": POD},
}
CLAIM = {
    "metadata": {"name": "data"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}
WORKLOADS = [
    ("apps", "deployments", REPLICATED, "readyReplicas"),
    ("apps", "statefulsets", REPLICATED | {"volumeClaimTemplates": [CLAIM]}, "readyReplicas"),
    ("batch", "jobs", {"template": {"spec": POD | {"restartPolicy": "Never"}}}, "succeeded"),
]


def test_workloads_become_ready_and_go_with_their_namespace() -> None:
    with KubeCluster(workloads=True, report=True) as cluster:
        client = KubeClient(cluster.url, tls=from_kubeconfig(cluster.kubeconfig()).tls)
        name = cluster.create_namespace()
        for group, plural, spec, field in WORKLOADS:
            path = f"/apis/{group}/v1/namespaces/{name}/{plural}"
            client.create(path, {"metadata": {"name": "a"}, "spec": spec})
            with client.watch(path) as events:
                assert any(event["object"]["status"].get(field) for event in events)
        path = f"/api/v1/namespaces/{name}"
        client.request("DELETE", path)
        wait_until(
            lambda: client.request("GET", path).code == 404, TIMEOUT_S, "the namespace stays"
        )
        assert cluster.report.get()["loops"] == []
        assert "Traceback" not in (cluster.directory / "apiserver.log").read_text()


def test_dependents_of_a_new_custom_resource_are_collected() -> None:
    schema = {"openAPIV3Schema": {"type": "object"}}
    spec = {
        "group": "example.org",
        "scope": "Cluster",
        "names": {"plural": "owners", "kind": "Owner"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    maps = "/api/v1/namespaces/default/configmaps"
    with KubeCluster(garbage_collection=True) as cluster:
        admin = KubeClient(cluster.url, tls=from_kubeconfig(cluster.kubeconfig()).tls)
        definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        admin.create(definitions, {"metadata": {"name": "owners.example.org"}, "spec": spec})
        owners, kind = (
            "/apis/example.org/v1/owners",
            {"apiVersion": "example.org/v1", "kind": "Owner"},
        )
        wait_until(lambda: admin.request("GET", owners).code == 200, TIMEOUT_S, "not served")
        uid = admin.create(owners, kind | {"metadata": {"name": "o"}})["metadata"]["uid"]
        owned = {"name": "a", "ownerReferences": [kind | {"name": "o", "uid": uid}]}
        admin.create(maps, {"metadata": owned})
        admin.request("DELETE", f"{owners}/o")
        wait_until(lambda: admin.request("GET", f"{maps}/a").code == 404, TIMEOUT_S, "it stays")
