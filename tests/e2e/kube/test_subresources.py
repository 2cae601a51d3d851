"""Subresources: resize, ephemeral containers, scale, eviction and status."""

import pytest

from tests.support.kube.process import KubeClient, Response

pytestmark = pytest.mark.slow


def test_resize_and_ephemeral_containers_change_only_their_own_fields(
    kube: KubeClient, namespace: str
) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    container = {"name": "main", "image": "app:1", "resources": {"requests": {"cpu": "1"}}}
    pod = kube.create(pods, {"metadata": {"name": "a"}, "spec": {"containers": [container]}})

    larger = container | {"image": "app:2", "resources": {"requests": {"cpu": "2"}}}
    sent = pod | {"spec": {"containers": [larger]}}
    resized = kube.request("PUT", f"{pods}/a/resize", sent).json["spec"]["containers"][0]
    assert (resized["image"], resized["resources"]) == ("app:1", {"requests": {"cpu": "2"}})
    best_effort = {"spec": {"containers": [{"name": "main", "resources": {"requests": None}}]}}
    headers = {"Content-Type": "application/strategic-merge-patch+json"}
    refused = kube.request("PATCH", f"{pods}/a/resize", best_effort, headers=headers)
    assert refused.code == 422, refused.body
    assert "Pod QOS Class may not change" in refused.json["message"]

    debugger = {"spec": {"ephemeralContainers": [{"name": "debugger", "image": "tools:1"}]}}
    path, kind = f"{pods}/a/ephemeralcontainers", "strategic-merge-patch+json"
    debugged = kube.patch(path, debugger, kind=kind)
    assert [container["name"] for container in debugged["spec"]["ephemeralContainers"]] == [
        "debugger"
    ]
    empty = {"spec": {"ephemeralContainers": [{"name": "other"}]}}
    refused = kube.request("PATCH", path, empty, headers=headers)
    assert refused.code == 422, refused.body
    assert "image: Required value" in refused.json["message"]


def test_applying_a_scale_that_another_manager_owns_requires_force(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    labels = {"app": "web"}
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "main", "image": "app:1"}]},
    }
    spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    kube.create(path, {"metadata": {"name": "web"}, "spec": spec}, fieldManager="author")

    def apply(replicas: int, manager: str, **query: str) -> Response:
        scale = {
            "apiVersion": "autoscaling/v1",
            "kind": "Scale",
            "metadata": {"name": "web"},
            "spec": {"replicas": replicas},
        }
        headers = {"Content-Type": "application/apply-patch+yaml"}
        query["fieldManager"] = manager
        return kube.request("PATCH", f"{path}/web/scale", scale, headers=headers, **query)

    refused = apply(3, "scaler")
    assert refused.code == 409, refused.body
    assert 'conflict with "author"' in refused.json["message"]
    assert refused.json["details"]["causes"][0]["field"] == ".spec.replicas"
    assert apply(3, "scaler", force="true").json["spec"]["replicas"] == 3
    assert 'conflict with "scaler"' in apply(4, "other").json["message"]
    assert apply(3, "other").code == 200, "the same value is shared"

    web = kube.get(f"{path}/web")
    assert web["spec"]["replicas"] == 3
    owners = {
        (entry["manager"], entry["operation"], entry["apiVersion"], entry.get("subresource"))
        for entry in web["metadata"]["managedFields"]
        if "f:replicas" in entry["fieldsV1"]["f:spec"]
    }
    assert owners == {(name, "Apply", "apps/v1", "scale") for name in ("scaler", "other")}
    assert apply(3, "other").code == 200
    unchanged = kube.get(f"{path}/web")["metadata"]["resourceVersion"]
    assert unchanged == web["metadata"]["resourceVersion"]


def test_an_evicted_pod_gets_the_disruption_target_condition(
    kube: KubeClient, namespace: str
) -> None:
    """Jobs use the condition to distinguish evictions from failures."""
    pods = f"/api/v1/namespaces/{namespace}/pods"
    spec = {"containers": [{"name": "main", "image": "app:1"}]}
    metadata = {"name": "a", "finalizers": ["example.com/hold"]}
    made = kube.create(pods, {"metadata": metadata, "spec": spec})["metadata"]
    wrong = {"metadata": {"name": "a"}, "deleteOptions": {"preconditions": {"uid": "other"}}}
    assert kube.request("POST", f"{pods}/a/eviction", wrong).code == 409
    assert "conditions" not in kube.get(f"{pods}/a")["status"]
    seen = {"uid": made["uid"], "resourceVersion": made["resourceVersion"]}
    kube.create(
        f"{pods}/a/eviction",
        {"metadata": {"name": "a"}, "deleteOptions": {"preconditions": seen}},
    )
    evicted = kube.get(f"{pods}/a")
    assert evicted["metadata"]["deletionTimestamp"]
    (condition,) = evicted["status"]["conditions"]
    assert (condition["type"], condition["status"], condition["reason"]) == (
        "DisruptionTarget",
        "True",
        "EvictionByEvictionAPI",
    )


def test_metadata_is_written_through_the_status_of_built_in_kinds(
    kube: KubeClient, namespace: str
) -> None:
    """Cloud providers set finalizers this way. Deployment labels and pod owners are preserved."""
    path = f"/api/v1/namespaces/{namespace}"
    service = {"type": "LoadBalancer", "ports": [{"port": 80}]}
    kube.create(f"{path}/services", {"metadata": {"name": "s"}, "spec": service})
    metadata = {"finalizers": ["service.kubernetes.io/load-balancer-cleanup"], "labels": {"a": "b"}}
    balancer = {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}
    changed = kube.patch(f"{path}/services/s/status", {"metadata": metadata} | balancer)
    assert changed["metadata"] | metadata == changed["metadata"]
    spec = {"containers": [{"name": "c", "image": "i"}]}
    kube.create(f"{path}/pods", {"metadata": {"name": "p"}, "spec": spec})
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "x", "uid": "y"}
    metadata = {"annotations": {"a": "b"}, "ownerReferences": [owner]}
    changed = kube.patch(f"{path}/pods/p/status", {"metadata": metadata})["metadata"]
    assert changed["annotations"] == {"a": "b"}
    assert "ownerReferences" not in changed
    template = {"metadata": {"labels": {"a": "b"}}, "spec": spec}
    web = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    kube.create(deployments, {"metadata": {"name": "web"}, "spec": web})
    metadata = {"annotations": {"a": "b"}, "labels": {"a": "b"}}
    changed = kube.patch(f"{deployments}/web/status", {"metadata": metadata})["metadata"]
    assert changed["annotations"] == {"a": "b"}
    assert "labels" not in changed


@pytest.mark.parametrize("version", ["v1", "v1beta1"])
def test_eviction_is_accepted_in_both_policy_versions(
    kube: KubeClient, namespace: str, version: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    spec = {"containers": [{"name": "c", "image": "i"}]}
    kube.create(path, {"metadata": {"name": "p"}, "spec": spec})
    eviction = {"apiVersion": f"policy/{version}", "kind": "Eviction", "metadata": {"name": "p"}}
    kube.create(f"{path}/p/eviction", eviction)
    assert kube.request("GET", f"{path}/p").code == 404


def test_an_apply_to_resize_conflicts_and_owns_like_any_apply(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods/a"

    def apply(below: str, cpu: str, **query: str) -> Response:
        container = {"name": "main", "image": "app:1", "resources": {"requests": {"cpu": cpu}}}
        head = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}
        headers = {"Content-Type": "application/apply-patch+yaml"}
        pod = head | {"spec": {"containers": [container]}}
        return kube.request("PATCH", path + below, pod, headers=headers, **query)

    assert apply("", "1", fieldManager="author").code == 201
    assert apply("/resize", "2", fieldManager="sizer").code == 409
    pod = apply("/resize", "2", fieldManager="sizer", force="true").json
    assert pod["spec"]["containers"][0]["resources"] == {"requests": {"cpu": "2"}}
    owner = next(entry for entry in pod["metadata"]["managedFields"] if entry["manager"] == "sizer")
    assert (owner["operation"], owner["subresource"]) == ("Apply", "resize")
