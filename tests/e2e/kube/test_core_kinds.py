"""What admission and the registry do to pods, claims and tokens."""

from typing import Any

import pytest

from tests.support.kube.process import KubeClient

SECRET = [{"name": "s", "secret": {"secretName": "s"}}]
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


def pod(annotations: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    metadata = {"name": "p", "annotations": annotations}
    return {"metadata": metadata, "spec": {"containers": [{"name": "c", "image": "i"}], **spec}}


@pytest.fixture
def root(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}"


def test_a_mirror_pod_may_not_refer_to_a_secret(kube: KubeClient, root: str) -> None:
    mirror = pod({"kubernetes.io/config.mirror": "x"}, nodeName="n", volumes=SECRET)
    answer = kube.request("POST", f"{root}/pods", mirror).json
    assert answer["message"] == 'pods "p" is forbidden: a mirror pod may not reference secrets'


def test_an_account_can_limit_the_secrets_of_its_pods(kube: KubeClient, root: str) -> None:
    metadata = {"name": "a", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
    kube.create(f"{root}/serviceaccounts", {"metadata": metadata, "secrets": [{"name": "s"}]})
    other = [{"name": "s", "secret": {"secretName": "other"}}]
    refused = kube.request("POST", f"{root}/pods", pod(serviceAccountName="a", volumes=other))
    assert refused.code == 403
    kube.create(f"{root}/pods", pod(serviceAccountName="a", volumes=SECRET))
    debugger = {"name": "d", "image": "i", "envFrom": [{"secretRef": {"name": "other"}}]}
    added = pod(ephemeralContainers=[debugger])
    assert kube.request("PUT", f"{root}/pods/p/ephemeralcontainers", added).code == 403


def test_an_update_gets_the_default_tolerations_and_priority_back(
    kube: KubeClient, root: str
) -> None:
    kube.create(f"{root}/pods", pod())
    change = {"spec": {"tolerations": [{"key": "a"}], "priority": None}}
    spec = kube.patch(f"{root}/pods/p", change)["spec"]
    assert (len(spec["tolerations"]), spec["priority"]) == (3, 0)


def test_pod_level_resources_are_completed_and_decide_the_class(
    kube: KubeClient, root: str
) -> None:
    limits = {"cpu": "1", "memory": "1Gi"}
    made = kube.create(f"{root}/pods", pod(resources={"limits": limits}))
    assert made["spec"]["resources"]["requests"] == limits
    assert made["status"]["qosClass"] == "Guaranteed"


def test_a_bound_pod_gets_the_zone_of_its_node(kube: KubeClient, root: str, namespace: str) -> None:
    zone = {"topology.kubernetes.io/zone": "z"}
    kube.create("/api/v1/nodes", {"metadata": {"name": namespace, "labels": zone}})
    kube.get("/api/v1/nodes")  # a list waits for the cache, from which admission reads
    kube.create(f"{root}/pods", pod())
    target = {"kind": "Node", "name": namespace}
    kube.create(f"{root}/pods/p/binding", {"metadata": {"name": "p"}, "target": target})
    kube.request("DELETE", f"/api/v1/nodes/{namespace}")
    assert kube.get(f"{root}/pods/p")["metadata"]["labels"] == zone


def test_a_pod_on_a_missing_node_cannot_be_resized(kube: KubeClient, root: str) -> None:
    small, large = (
        pod(
            nodeName="gone",
            containers=[{"name": "c", "image": "i", "resources": {"requests": requests}}],
        )
        for requests in ({"cpu": "1"}, {"cpu": "2"})
    )
    kube.create(f"{root}/pods", small)
    answer = kube.request("PUT", f"{root}/pods/p/resize", large).json
    assert answer["message"] == 'pods "p" is forbidden: node "gone" not found'


def test_bindings_cannot_be_listed(kube: KubeClient, root: str) -> None:
    assert kube.request("GET", f"{root}/bindings").code == 405


def test_the_data_sources_of_a_claim_fill_each_other(kube: KubeClient, root: str) -> None:
    source = {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "s"}
    body = {"metadata": {"name": "c"}, "spec": CLAIM | {"dataSource": source}}
    assert kube.create(f"{root}/persistentvolumeclaims", body)["spec"]["dataSourceRef"] == source


def test_a_token_is_refused_for_an_account_that_was_replaced(kube: KubeClient, root: str) -> None:
    request = {"metadata": {"uid": "former"}, "spec": {}}
    assert kube.request("POST", f"{root}/serviceaccounts/default/token", request).code == 409
