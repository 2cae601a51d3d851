"""Admission over HTTP: LimitRanger, ResourceQuota, PodSecurity and webhooks."""

import base64
import json
from pathlib import Path
from typing import Any

from tests.support.kube.process import KubeClient, Response
from tests.support.kube.webhook import Respond, webhook


def create_and_see(kube: KubeClient, path: str, body: dict[str, Any]) -> None:
    """Create an object, then list, which waits until admission can see it in the cache."""
    kube.create(path, body)
    kube.get(path)


def refusal(response: Response) -> str:
    assert response.code == 403, response.body
    return str(response.json["message"])


def pod(name: str, **container: Any) -> dict[str, Any]:
    spec = {"containers": [{"name": "c", "image": "i", **container}]}
    return {"metadata": {"name": name}, "spec": spec}


def test_a_limit_range_sets_defaults_and_is_enforced(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}"
    limit = {"type": "Container", "max": {"cpu": "1"}}
    limits = {"metadata": {"name": "l"}, "spec": {"limits": [limit]}}
    create_and_see(kube, f"{path}/limitranges", limits)
    made = kube.create(f"{path}/pods", pod("a"))
    assert made["spec"]["containers"][0]["resources"] == {
        "limits": {"cpu": "1"},
        "requests": {"cpu": "1"},
    }
    response = kube.request("POST", f"{path}/pods", pod("b", resources={"limits": {"cpu": "2"}}))
    assert refusal(response) == (
        'pods "b" is forbidden: maximum cpu usage per Container is 1, but limit is 2'
    )


def test_a_quota_counts_objects_and_rejects_the_excess(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}"
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"configmaps": "2"}}}
    create_and_see(kube, f"{path}/resourcequotas", quota)
    for name in ("a", "b"):
        kube.create(f"{path}/configmaps", {"metadata": {"name": name}})
    response = kube.request("POST", f"{path}/configmaps", {"metadata": {"name": "c"}})
    assert refusal(response) == (
        'configmaps "c" is forbidden: exceeded quota: q, requested: configmaps=1, used:'
        " configmaps=2, limited: configmaps=2"
    )
    assert kube.get(f"{path}/resourcequotas/q")["status"]["used"] == {"configmaps": "2"}


def test_a_compute_quota_rejects_pods_without_resources_or_over_the_limit(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}"
    for name, hard in (("few", {"pods": "1"}), ("small", {"requests.cpu": "1"})):
        quota = {"metadata": {"name": name}, "spec": {"hard": hard}}
        create_and_see(kube, f"{path}/resourcequotas", quota)
    assert refusal(kube.request("POST", f"{path}/pods", pod("a"))) == (
        'pods "a" is forbidden: failed quota: small: must specify requests.cpu for: c'
    )
    too_large = pod("a", resources={"requests": {"cpu": "2"}})
    assert "exceeded quota: small" in refusal(kube.request("POST", f"{path}/pods", too_large))
    kube.create(f"{path}/pods", pod("a", resources={"requests": {"cpu": "1"}}))
    kube.get(f"{path}/pods")
    larger = {"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "1500m"}}}]}}
    resized = kube.request(
        "PATCH",
        f"{path}/pods/a/resize",
        larger,
        headers={"Content-Type": "application/strategic-merge-patch+json"},
    )
    assert refusal(resized) == (
        'pods "a" is forbidden: exceeded quota: small, requested: requests.cpu=500m, used:'
        " requests.cpu=1, limited: requests.cpu=1"
    )


def test_pod_security_rejects_pods_with_host_access(kube: KubeClient, namespace: str) -> None:
    own, path = f"/api/v1/namespaces/{namespace}", f"/api/v1/namespaces/{namespace}/pods"
    merge = {"Content-Type": "application/merge-patch+json"}
    privileged = {"securityContext": {"privileged": True}}
    create_and_see(kube, path, pod("before", **privileged))

    def label(**levels: str) -> Response:
        labels = {f"pod-security.kubernetes.io/{mode}": level for mode, level in levels.items()}
        return kube.request("PATCH", own, {"metadata": {"labels": labels}}, headers=merge)

    wrong = label(enforce="strict")
    assert wrong.code == 422
    assert "must be one of privileged, baseline, restricted" in wrong.json["message"]
    changed = label(enforce="baseline", warn="restricted")
    assert changed.code == 200
    assert [warning.replace("\\", "") for warning in changed.warnings] == [
        f'299 - "existing pods in namespace "{namespace}" violate the new PodSecurity enforce level'
        ' "baseline:latest""',
        '299 - "before: privileged"',
    ]
    kube.get("/api/v1/namespaces")
    assert refusal(kube.request("POST", path, pod("after", **privileged))) == (
        'pods "after" is forbidden: violates PodSecurity "baseline:latest": privileged (container'
        ' "c" must not set securityContext.privileged=true)'
    )
    plain = kube.request("POST", path, pod("plain"))
    assert plain.code == 201
    assert "would violate PodSecurity" in plain.warnings[0]
    debugging = {"spec": {"ephemeralContainers": [{"name": "d", "image": "i", **privileged}]}}
    part = f"{path}/plain/ephemeralcontainers"
    assert "violates PodSecurity" in refusal(kube.request("PATCH", part, debugging, headers=merge))
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod("", **privileged)["spec"]}
    web = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    made = kube.request("POST", deployments, {"metadata": {"name": "web"}, "spec": web})
    assert made.code == 201, "only its pods are refused"
    assert "would violate PodSecurity" in made.warnings[0]


def webhook_response(path: str, review: dict[str, Any]) -> dict[str, Any]:
    """Respond as a webhook that adds a label when mutating, and rejects objects named `bad`."""
    request = review["request"]
    response: dict[str, Any] = {"uid": request["uid"], "allowed": True}
    if path == "/patch":
        patch = [{"op": "add", "path": "/metadata/labels", "value": {"seen": "yes"}}]
        encoded = base64.b64encode(json.dumps(patch).encode()).decode()
        response |= {"patchType": "JSONPatch", "patch": encoded, "warnings": ["looked"]}
    elif request["name"] == "bad":
        response |= {"allowed": False, "status": {"message": "bad is bad", "code": 403}}
    return response


def configuration(namespace: str, url: str, bundle: str, **fields: Any) -> dict[str, Any]:
    rule = {
        "operations": ["CREATE"],
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "resources": ["configmaps"],
    }
    return {
        "metadata": {"name": f"{namespace}-hooks"},
        "webhooks": [
            {
                "name": "hook.example.com",
                "clientConfig": {"url": url, "caBundle": bundle},
                "rules": [rule],
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
                **fields,
            }
        ],
    }


HOOKS = "/apis/admissionregistration.k8s.io/v1"


def test_webhooks_patch_warn_reject_and_may_fail(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    with webhook(tmp_path, webhook_response) as (url, bundle):
        mutating = configuration(namespace, f"{url}/patch", bundle)
        create_and_see(kube, f"{HOOKS}/mutatingwebhookconfigurations", mutating)
        validating = configuration(namespace, f"{url}/check", bundle)
        create_and_see(kube, f"{HOOKS}/validatingwebhookconfigurations", validating)
        response = kube.request("POST", path, {"metadata": {"name": "good"}})
        assert response.json["metadata"]["labels"] == {"seen": "yes"}
        assert response.warnings == ['299 - "looked"']
        response = kube.request("POST", path, {"metadata": {"name": "bad"}})
        assert refusal(response) == (
            'admission webhook "hook.example.com" denied the request: bad is bad'
        )
    response = kube.request("POST", path, {"metadata": {"name": "late"}})
    assert response.code == 500
    assert 'failed calling webhook "hook.example.com"' in response.json["message"]
    for kind in ("mutatingwebhookconfigurations", "validatingwebhookconfigurations"):
        ignoring = {
            "webhooks": configuration(namespace, url, bundle, failurePolicy="Ignore")["webhooks"]
        }
        kube.patch(f"{HOOKS}/{kind}/{namespace}-hooks", ignoring)
        kube.get(f"{HOOKS}/{kind}")
    assert kube.create(path, {"metadata": {"name": "late"}})["metadata"]["name"] == "late"


def test_subresource_actions_go_through_webhooks(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    """A rejected request reaches neither the node nor the pod."""
    path = f"/api/v1/namespaces/{namespace}"
    kube.create(f"{path}/pods", pod("bad"))
    seen: list[tuple[str, Any]] = []

    def remembered(url: str, review: dict[str, Any]) -> dict[str, Any]:
        request = review["request"]
        seen.append((f"{request['operation']} {request.get('subResource')}", request["object"]))
        assert request["kind"]["kind"] == request["object"]["kind"]
        return webhook_response(url, review)

    rule = {
        "operations": ["CONNECT", "CREATE"],
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "resources": ["pods/*", "serviceaccounts/token"],
    }
    binding = {"metadata": {"name": "bad"}, "target": {"kind": "Node", "name": "n"}}
    deeds = [
        ("GET", "pods/bad/exec?command=sh&command=-c&container=c&stdin=1&tty=true", None),
        ("POST", "pods/bad/attach?stdout=true", None),
        ("POST", "pods/bad/portforward?ports=80", None),
        ("DELETE", "pods/bad/proxy/a/b/", None),
        ("POST", "pods/bad/eviction", {"metadata": {"name": "bad"}}),
        ("POST", "pods/bad/binding", binding),
        ("POST", "serviceaccounts/bad/token", {"spec": {"audiences": ["a"]}}),
    ]
    with webhook(tmp_path, remembered) as (url, bundle):
        validating = configuration(namespace, f"{url}/check", bundle, rules=[rule])
        create_and_see(kube, f"{HOOKS}/validatingwebhookconfigurations", validating)
        for method, deed, body in deeds:
            message = refusal(kube.request(method, f"{path}/{deed}", body))
            assert message == 'admission webhook "hook.example.com" denied the request: bad is bad'
        ignoring = {"webhooks": [validating["webhooks"][0] | {"rules": []}]}
        kube.patch(f"{HOOKS}/validatingwebhookconfigurations/{namespace}-hooks", ignoring)
    assert "nodeName" not in kube.get(f"{path}/pods/bad")["spec"]
    options = {"apiVersion": "v1"}
    assert seen[:4] == [
        (
            "CONNECT exec",
            options
            | {"kind": "PodExecOptions", "stdin": True, "tty": True, "container": "c"}
            | {"command": ["sh", "-c"]},
        ),
        ("CONNECT attach", options | {"kind": "PodAttachOptions", "stdout": True}),
        ("CONNECT portforward", options | {"kind": "PodPortForwardOptions", "ports": [80]}),
        ("CONNECT proxy", options | {"kind": "PodProxyOptions", "path": "/a/b/"}),
    ]
    assert [deed for deed, _ in seen[4:]] == ["CREATE eviction", "CREATE binding", "CREATE token"]


def test_a_webhook_sees_the_version_that_its_rules_name(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    """Patching an autoscaler as v1 preserves the fields that only v2 has."""
    rule = {
        "operations": ["CREATE"],
        "apiGroups": ["autoscaling"],
        "apiVersions": ["v1"],
        "resources": ["horizontalpodautoscalers"],
    }
    memory = {"name": "memory", "target": {"type": "Utilization", "averageUtilization": 50}}
    metrics = [{"type": "Resource", "resource": memory}]
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 3, "metrics": metrics}
    path = f"/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers"
    with webhook(tmp_path, webhook_response) as (url, bundle):
        mutating = configuration(namespace, f"{url}/patch", bundle, rules=[rule])
        create_and_see(kube, f"{HOOKS}/mutatingwebhookconfigurations", mutating)
        made = kube.create(path, {"metadata": {"name": "a"}, "spec": spec})
        assert made["metadata"]["labels"] == {"seen": "yes"}
        assert made["spec"] == spec
        exact = {"webhooks": [mutating["webhooks"][0] | {"matchPolicy": "Exact"}]}
        kube.patch(f"{HOOKS}/mutatingwebhookconfigurations/{namespace}-hooks", exact)
        kube.get(f"{HOOKS}/mutatingwebhookconfigurations")
        made = kube.create(path, {"metadata": {"name": "b"}, "spec": spec})
        assert "labels" not in made["metadata"]


def patching(*operations: dict[str, Any]) -> Respond:
    """Respond as a webhook that always returns the same JSON patch."""
    encoded = base64.b64encode(json.dumps(operations).encode()).decode()

    def respond(_: str, review: dict[str, Any]) -> dict[str, Any]:
        uid = review["request"]["uid"]
        return {"uid": uid, "allowed": True, "patchType": "JSONPatch", "patch": encoded}

    return respond


def test_containers_injected_by_a_webhook_are_defaulted_and_admitted(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    """A sidecar gets defaults, the token mount and limits; also checked for a Deployment."""
    path = f"/api/v1/namespaces/{namespace}"
    limit = {"type": "Container", "default": {"cpu": "1"}}
    limits = {"metadata": {"name": "l"}, "spec": {"limits": [limit]}}
    create_and_see(kube, f"{path}/limitranges", limits)
    sidecar = {"name": "sidecar", "image": "i", "ports": [{"containerPort": 80}]}
    add = {"op": "add", "path": "/spec/containers/-", "value": sidecar}
    rule = {
        "operations": ["CREATE"],
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "resources": ["pods"],
    }
    with webhook(tmp_path, patching(add)) as (url, bundle):
        hook = configuration(namespace, url, bundle, rules=[rule])
        create_and_see(kube, f"{HOOKS}/mutatingwebhookconfigurations", hook)
        made = kube.create(f"{path}/pods", pod("a"))["spec"]["containers"]
    assert [container["name"] for container in made] == ["c", "sidecar"], "it is asked once"
    assert made[1]["ports"] == [{"containerPort": 80, "protocol": "TCP"}]
    assert made[1]["imagePullPolicy"] == "Always"
    assert made[1]["volumeMounts"] == made[0]["volumeMounts"] != []
    assert made[1]["resources"] == {"limits": {"cpu": "1"}, "requests": {"cpu": "1"}}

    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod("")["spec"]}
    web = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    kube.create(deployments, {"metadata": {"name": "web"}, "spec": web})
    rule = rule | {"operations": ["UPDATE"], "apiGroups": ["apps"], "resources": ["deployments"]}
    add = add | {"path": "/spec/template/spec/containers/-"}
    with webhook(tmp_path, patching(add)) as (url, bundle):
        hook = configuration(namespace, url, bundle, rules=[rule])
        kube.patch(f"{HOOKS}/mutatingwebhookconfigurations/{namespace}-hooks", hook)
        kube.get(f"{HOOKS}/mutatingwebhookconfigurations")
        changed = kube.patch(f"{deployments}/web", {"metadata": {"labels": {"x": "y"}}})
        kube.request("DELETE", f"{HOOKS}/mutatingwebhookconfigurations/{namespace}-hooks")
    added = changed["spec"]["template"]["spec"]["containers"][1]
    assert added["terminationMessagePath"] == "/dev/termination-log"


def test_a_webhook_with_reinvocation_sees_the_changes_of_later_webhooks(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    seen: list[list[str]] = []

    def labelled(path: str, review: dict[str, Any]) -> dict[str, Any]:
        request = review["request"]
        labels = request["object"]["metadata"].get("labels", {})
        seen.append([path, *labels])
        patch = [{"op": "add", "path": "/metadata/labels", "value": labels | {path[1:]: "x"}}]
        encoded = base64.b64encode(json.dumps(patch).encode()).decode()
        return {"uid": request["uid"], "allowed": True, "patchType": "JSONPatch", "patch": encoded}

    with webhook(tmp_path, labelled) as (url, bundle):
        hook = configuration(namespace, f"{url}/a", bundle, reinvocationPolicy="IfNeeded")
        hook["webhooks"] += configuration(namespace, f"{url}/b", bundle, name="b.b.b")["webhooks"]
        create_and_see(kube, f"{HOOKS}/mutatingwebhookconfigurations", hook)
        path = f"/api/v1/namespaces/{namespace}/configmaps"
        kube.create(path, {"metadata": {"name": "a"}})
        kube.request("DELETE", f"{HOOKS}/mutatingwebhookconfigurations/{namespace}-hooks")
    assert seen == [["/a"], ["/b", "a"], ["/a", "a", "b"]]


def test_a_name_is_generated_only_if_no_webhook_has_given_one(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    seen: list[tuple[Any, ...]] = []
    give = patching({"op": "add", "path": "/metadata/name", "value": "given"})

    def named(path: str, review: dict[str, Any]) -> dict[str, Any]:
        request = review["request"]
        seen.append((request.get("name"), request["object"]["metadata"].get("name")))
        return give(path, review)

    with webhook(tmp_path, named) as (url, bundle):
        hook = configuration(namespace, url, bundle)
        create_and_see(kube, f"{HOOKS}/mutatingwebhookconfigurations", hook)
        path = f"/api/v1/namespaces/{namespace}/configmaps"
        made = kube.create(path, {"metadata": {"generateName": "drawn-"}})
        kube.request("DELETE", f"{HOOKS}/mutatingwebhookconfigurations/{namespace}-hooks")
    assert seen == [(None, None)]
    assert made["metadata"]["name"] == kube.get(f"{path}/given")["metadata"]["name"] == "given"
