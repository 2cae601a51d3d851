"""Objects that are served in two group versions."""

from tests.support.kube.process import KubeClient


def test_an_event_is_read_written_listed_and_watched_under_both_groups(
    kube: KubeClient, namespace: str
) -> None:
    old = f"/api/v1/namespaces/{namespace}/events"
    new = f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    event = {
        "metadata": {"name": "e"},
        "eventTime": "2026-11-25T12:00:00.000000Z",
        "regarding": {"kind": "Pod", "name": "p", "namespace": namespace},
        "note": "assigned",
        "reason": "Scheduled",
        "type": "Normal",
        "action": "Binding",
        "reportingController": "default-scheduler",
        "reportingInstance": "s",
    }
    made = kube.create(new, event)
    assert made["note"] == "assigned"
    with kube.watch(old, resourceVersion="0") as events:
        seen = next(events)["object"]
    assert (seen["apiVersion"], seen["message"]) == ("v1", "assigned")
    (listed,) = kube.get(old, fieldSelector="involvedObject.name=p,source=default-scheduler")[
        "items"
    ]
    assert listed["involvedObject"]["name"] == "p"
    assert "note" not in listed
    changed = kube.patch(f"{old}/e", {"message": "again"})
    assert changed["message"] == "again"
    (fresh,) = kube.get(new, fieldSelector="regarding.name=p")["items"]
    assert fresh["note"] == "again"
    assert fresh["metadata"]["uid"] == made["metadata"]["uid"]


def test_an_autoscaler_is_seen_by_clients_of_both_versions(
    kube: KubeClient, namespace: str
) -> None:
    path = f"namespaces/{namespace}/horizontalpodautoscalers"
    target = {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"}
    spec = {"maxReplicas": 3, "scaleTargetRef": target, "targetCPUUtilizationPercentage": 50}
    kube.create(f"/apis/autoscaling/v1/{path}", {"metadata": {"name": "a"}, "spec": spec})
    new = kube.get(f"/apis/autoscaling/v2/{path}/a")
    assert new["apiVersion"] == "autoscaling/v2"
    assert new["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 50
    old = kube.get(f"/apis/autoscaling/v1/{path}/a")
    assert old["spec"]["targetCPUUtilizationPercentage"] == 50


def test_updating_an_autoscaler_as_v1_preserves_its_v2_fields(
    kube: KubeClient, namespace: str
) -> None:
    """Fields that v1 lacks round-trip in annotations, in kube-apiserver's format."""
    path = f"namespaces/{namespace}/horizontalpodautoscalers"
    old, new = f"/apis/autoscaling/v1/{path}", f"/apis/autoscaling/v2/{path}"
    utilization = {"type": "Utilization", "averageUtilization": 60}
    cpu = {"type": "Resource", "resource": {"name": "cpu", "target": utilization}}
    average = {"type": "AverageValue", "averageValue": "5"}
    selector = {"matchLabels": {"a": "b"}}
    queue = {"metric": {"name": "queue", "selector": selector}, "target": average}
    web = {"kind": "Service", "name": "web", "apiVersion": "v1"}
    hits = {"metric": {"name": "hits"}, "target": {"type": "Value", "value": "2k"}}
    container = {"name": "memory", "container": "c", "target": utilization}
    others = [
        {"type": "Pods", "pods": queue},
        {"type": "External", "external": queue},
        {"type": "Object", "object": hits | {"describedObject": web}},
        {"type": "ContainerResource", "containerResource": container},
    ]
    policies = [{"type": "Pods", "value": 1, "periodSeconds": 60}]
    down = {"stabilizationWindowSeconds": 60, "selectPolicy": "Min", "policies": policies}
    target = {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"}
    spec = {"minReplicas": 1, "maxReplicas": 3, "scaleTargetRef": target}
    spec |= {"metrics": [*others, cpu], "behavior": {"scaleDown": down}}
    made = kube.create(new, {"metadata": {"name": "a"}, "spec": spec})
    condition = {"type": "AbleToScale", "status": "True", "reason": "Ready", "message": "ready"}
    condition["lastTransitionTime"] = "2026-11-25T12:00:00Z"
    current = {"averageUtilization": 10, "averageValue": "1"}
    status = {
        "currentReplicas": 1,
        "desiredReplicas": 2,
        "conditions": [condition],
        "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": current}}],
    }
    kube.patch(f"{new}/a/status", {"status": status})

    seen = kube.get(f"{old}/a")
    assert seen["spec"] == {"minReplicas": 1, "maxReplicas": 3, "scaleTargetRef": target} | {
        "targetCPUUtilizationPercentage": 60
    }
    assert seen["status"]["currentCPUUtilizationPercentage"] == 10
    seen["spec"]["maxReplicas"] = 5
    assert kube.request("PUT", f"{old}/a", seen).code == 200
    after = kube.get(f"{new}/a")
    assert after["spec"] == made["spec"] | {"maxReplicas": 5}
    assert after["status"] == status
    assert "annotations" not in after["metadata"]

    del seen["metadata"]["annotations"], seen["metadata"]["resourceVersion"]
    assert kube.request("PUT", f"{old}/a", seen).code == 200
    after = kube.get(f"{new}/a")
    assert after["spec"]["metrics"] == [cpu], "who leaves out the annotation removes its metrics"
    assert after["status"] == status
