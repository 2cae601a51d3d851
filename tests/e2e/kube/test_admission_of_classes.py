"""Admission of storage, ingress and runtime classes, and of the scale subresource."""

import base64
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.kube.test_admission import HOOKS, configuration, create_and_see, refusal
from tests.support.kube.process import KubeClient
from tests.support.kube.webhook import webhook

pytestmark = pytest.mark.slow

STORAGE = "/apis/storage.k8s.io/v1/storageclasses"
INGRESS = "/apis/networking.k8s.io/v1/ingressclasses"
RUNTIME = "/apis/node.k8s.io/v1/runtimeclasses"


@contextlib.contextmanager
def objects(kube: KubeClient, path: str, *bodies: dict[str, Any]) -> Iterator[None]:
    """Create cluster-scoped objects for the duration of the block, since they affect all tests."""
    for body in bodies:
        create_and_see(kube, path, body)
    try:
        yield
    finally:
        for body in bodies:
            kube.request("DELETE", f"{path}/{body['metadata']['name']}")
        kube.get(path)


def marked(name: str, annotation: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name, "annotations": {annotation: "true"}}, **fields}


def claim(name: str, **spec: Any) -> dict[str, Any]:
    size = {"requests": {"storage": "1Gi"}}
    return {
        "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": size, **spec},
    }


def test_a_claim_without_a_class_gets_the_default_one(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    annotation = "storageclass.kubernetes.io/is-default-class"
    assert "storageClassName" not in kube.create(path, claim("early"))["spec"]
    plain = {"metadata": {"name": "a-plain"}, "provisioner": "p"}
    defaults = [marked(name, annotation, provisioner="p") for name in ("c-default", "b-default")]
    with objects(kube, STORAGE, plain, *defaults):
        # The newest wins; within the same second, the first by name.
        assert kube.create(path, claim("late"))["spec"]["storageClassName"] == "b-default"
        assert (
            kube.create(path, claim("none", storageClassName=""))["spec"]["storageClassName"] == ""
        )


def test_an_ingress_without_a_class_gets_the_default_one(kube: KubeClient, namespace: str) -> None:
    path = f"/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses"
    spec = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    annotation = "ingressclass.kubernetes.io/is-default-class"
    with objects(kube, INGRESS, marked("usual", annotation, spec={"controller": "x.y/z"})):
        made = kube.create(path, {"metadata": {"name": "new"}, "spec": spec})
        assert made["spec"]["ingressClassName"] == "usual"
        old = {"name": "old", "annotations": {"kubernetes.io/ingress.class": "nginx"}}
        made = kube.create(path, {"metadata": old, "spec": spec})
        assert "ingressClassName" not in made["spec"]


def test_a_claim_grows_only_where_its_class_can_expand_volumes(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/c"
    larger = {"spec": {"resources": {"requests": {"storage": "2Gi"}}}}
    as_patch = {"Content-Type": "application/merge-patch+json"}
    with objects(kube, STORAGE, {"metadata": {"name": "fixed"}, "provisioner": "p"}):
        kube.create(path.removesuffix("/c"), claim("c", storageClassName="fixed", volumeName="v"))
        unbound = kube.request("PATCH", path, larger, headers=as_patch)
        assert unbound.code == 422, "validation precedes the plugin"
        kube.patch(f"{path}/status", {"status": {"phase": "Bound"}})
        refused = kube.request("PATCH", path, larger, headers=as_patch)
        assert refusal(refused) == (
            'persistentvolumeclaims "c" is forbidden: only dynamically provisioned pvc can be'
            " resized and the storageclass that provisions the pvc must support resize"
        )
        kube.patch(f"{STORAGE}/fixed", {"allowVolumeExpansion": True})
        kube.get(STORAGE)
        assert kube.patch(path, larger)["spec"]["resources"]["requests"]["storage"] == "2Gi"


def test_a_pod_inherits_overhead_and_scheduling_from_its_runtime_class(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    every = {"key": "sandbox", "operator": "Exists"}
    sandbox = {
        "metadata": {"name": "sandbox"},
        "handler": "runsc",
        "overhead": {"podFixed": {"cpu": "10m"}},
        "scheduling": {"nodeSelector": {"sandbox": "yes"}, "tolerations": [every]},
    }

    def pod(name: str, **spec: Any) -> dict[str, Any]:
        containers = [{"name": "c", "image": "i"}]
        return {"metadata": {"name": name}, "spec": {"containers": containers, **spec}}

    refused = kube.request("POST", path, pod("early", runtimeClassName="sandbox"))
    why = 'pod rejected: RuntimeClass "sandbox" not found'
    assert refusal(refused) == f'pods "early" is forbidden: {why}'
    with objects(kube, RUNTIME, sandbox):
        narrow = every | {"effect": "NoSchedule"}
        made = kube.create(path, pod("p", runtimeClassName="sandbox", tolerations=[narrow]))["spec"]
        assert made["overhead"] == {"cpu": "10m"}
        assert made["nodeSelector"] == {"sandbox": "yes"}
        assert every in made["tolerations"]
        assert narrow not in made["tolerations"]
        elsewhere = pod("q", runtimeClassName="sandbox", nodeSelector={"sandbox": "no"})
        assert "conflict: runtimeClass.scheduling.nodeSelector[sandbox] = yes" in refusal(
            kube.request("POST", path, elsewhere)
        )
    refused = kube.request("POST", path, pod("r", overhead={"cpu": "1"}))
    assert "Pod Overhead set without corresponding RuntimeClass" in refusal(refused)


def test_webhooks_receive_the_requested_scale(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    """Webhooks for `deployments/scale` expect a Scale, not the whole workload."""
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c"}]}}
    template["spec"]["containers"][0]["image"] = "i"  # type: ignore[index]
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    kube.create(path, {"metadata": {"name": "web"}, "spec": spec})
    seen = []

    def at_most_five(_: str, review: dict[str, Any]) -> dict[str, Any]:
        request = review["request"]
        seen.append([request["kind"]["kind"], request["subResource"], request["oldObject"]["kind"]])
        response = {"uid": request["uid"], "allowed": True}
        if request["object"]["spec"]["replicas"] > 5:
            patch = [{"op": "replace", "path": "/spec/replicas", "value": 5}]
            encoded = base64.b64encode(json.dumps(patch).encode()).decode()
            response |= {"patchType": "JSONPatch", "patch": encoded}
        return response

    rule = {
        "operations": ["UPDATE"],
        "apiGroups": ["apps"],
        "apiVersions": ["v1"],
        "resources": ["deployments/scale"],
    }
    with webhook(tmp_path, at_most_five) as (url, bundle):
        hooks = configuration(namespace, url, bundle, rules=[rule])
        with objects(kube, f"{HOOKS}/mutatingwebhookconfigurations", hooks):
            scaled = kube.patch(f"{path}/web/scale", {"spec": {"replicas": 9}})
    assert scaled["spec"] == {"replicas": 5}
    assert kube.get(f"{path}/web")["spec"]["replicas"] == 5
    assert seen == [["Scale", "scale", "Scale"]]
