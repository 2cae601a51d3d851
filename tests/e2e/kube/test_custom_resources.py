"""Custom resources over HTTP: validation, pruning, OpenAPI and CRD deletion."""

import time
from pathlib import Path
from typing import Any

import pytest

from kvstore.testing import wait_until
from tests.e2e.kube.test_admission import HOOKS, configuration, patching
from tests.support.kube.process import KubeClient
from tests.support.kube.webhook import webhook

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
TEXT, WHOLE = {"type": "string"}, {"type": "integer"}


def versions(properties: dict[str, Any], **version: Any) -> list[dict[str, Any]]:
    spec = {"type": "object", "properties": properties}
    schema = {"type": "object", "properties": {"spec": spec, "status": {"type": "object"}}}
    served = {"name": "v1", "served": True, "storage": True}
    return [served | {"schema": {"openAPIV3Schema": schema}} | version]


def define(
    kube: KubeClient, namespace: str, properties: dict[str, Any], **version: Any
) -> tuple[str, str]:
    """Define a `Gadget` kind in a unique group; return its API version and path."""
    group = f"{namespace}.example.com"
    spec = {
        "group": group,
        "names": {"plural": "gadgets", "kind": "Gadget"},
        "scope": "Namespaced",
        "versions": versions(properties, **version),
    }
    kube.create(DEFINITIONS, {"metadata": {"name": f"gadgets.{group}"}, "spec": spec})
    path = f"/apis/{group}/v1/namespaces/{namespace}/gadgets"
    deadline = time.monotonic() + 30
    while kube.request("GET", path).code != 200:
        assert time.monotonic() < deadline
    return f"{group}/v1", path


def test_a_stricter_schema_does_not_block_deleting_an_object(
    kube: KubeClient, namespace: str
) -> None:
    api_version, path = define(kube, namespace, {"size": WHOLE})
    metadata = {"name": "a", "finalizers": ["example.com/hold"]}
    body = {"apiVersion": api_version, "kind": "Gadget", "metadata": metadata, "spec": {"size": 9}}
    kube.create(path, body)
    group = api_version.partition("/")[0]
    stricter = {"spec": {"versions": versions({"size": WHOLE | {"maximum": 5}})}}
    kube.patch(f"{DEFINITIONS}/gadgets.{group}", stricter)
    deadline = time.monotonic() + 30
    while kube.request("POST", path, body | {"metadata": {"name": "b"}}, dryRun="All").code != 422:
        assert time.monotonic() < deadline
    kube.patch(f"{path}/a", {"metadata": {"labels": {"x": "y"}}})
    kube.request("DELETE", f"{path}/a")
    kube.patch(f"{path}/a", {"metadata": {"finalizers": None}})
    assert kube.request("GET", f"{path}/a").code == 404


def test_what_a_webhook_adds_to_a_custom_object_is_pruned_and_defaulted(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    parts = {"type": "object", "properties": {"size": WHOLE, "color": TEXT | {"default": "red"}}}
    api_version, path = define(kube, namespace, {"part": parts})
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["gadgets"]}
    add = {"op": "add", "path": "/spec", "value": {"part": {"size": 1, "odd": 2}, "odd": 3}}
    with webhook(tmp_path, patching(add)) as (url, bundle):
        hook = configuration(namespace, url, bundle, rules=[rule | {"operations": ["*"]}])
        kube.create(f"{HOOKS}/mutatingwebhookconfigurations", hook)
        kube.get(f"{HOOKS}/mutatingwebhookconfigurations")
        body = {"apiVersion": api_version, "kind": "Gadget", "metadata": {"name": "a"}}
        made = kube.create(path, body)
        kube.request("DELETE", f"{HOOKS}/mutatingwebhookconfigurations/{namespace}-hooks")
    assert made["spec"] == {"part": {"size": 1, "color": "red"}}


@pytest.mark.parametrize("version", ["v2", "v3"])
def test_a_crd_appears_in_openapi_until_it_is_deleted(
    kube: KubeClient, namespace: str, version: str
) -> None:
    about = TEXT | {"description": "How large it is."}
    api_version, _ = define(kube, namespace, {"size": about})
    group = api_version.partition("/")[0]
    name = f"com.example.{namespace}.v1.Gadget"
    path = "/openapi/v2" if version == "v2" else f"/openapi/v3/apis/{api_version}"
    document = kube.get(path)
    schemas = document["definitions"] if version == "v2" else document["components"]["schemas"]
    assert schemas[name]["properties"]["spec"]["properties"]["size"] == about
    kube.request("DELETE", f"{DEFINITIONS}/gadgets.{group}")
    deadline = time.monotonic() + 30
    while name in kube.request("GET", path).body.decode():
        assert time.monotonic() < deadline


def test_a_terminating_crd_rejects_new_objects(kube: KubeClient, namespace: str) -> None:
    api_version, path = define(kube, namespace, {"size": WHOLE})
    metadata = {"name": "a", "finalizers": ["example.com/hold"]}
    kube.create(path, {"apiVersion": api_version, "kind": "Gadget", "metadata": metadata})
    group = api_version.partition("/")[0]
    kube.request("DELETE", f"{DEFINITIONS}/gadgets.{group}")
    body = {"apiVersion": api_version, "kind": "Gadget", "metadata": {"name": "b"}}
    deadline = time.monotonic() + 30
    while (refused := kube.request("POST", path, body, dryRun="All")).code == 201:
        assert time.monotonic() < deadline
    assert (refused.code, refused.json["message"]) == (
        405,
        "create not allowed while custom resource definition is terminating",
    )
    kube.patch(f"{path}/a", {"metadata": {"finalizers": None}})
    while kube.request("GET", path).code != 404:
        assert time.monotonic() < deadline


def test_a_custom_kind_may_have_the_plural_of_a_review(kube: KubeClient, namespace: str) -> None:
    group, names = f"{namespace}.example.com", {"plural": "tokenreviews", "kind": "Mine"}
    spec = {"group": group, "names": names, "scope": "Cluster", "versions": versions({})}
    kube.create(DEFINITIONS, {"metadata": {"name": f"tokenreviews.{group}"}, "spec": spec})
    path = f"/apis/{group}/v1/tokenreviews"
    wait_until(lambda: kube.request("GET", path).code != 404, what="the kind is served")
    assert kube.get(path)["kind"] == "MineList"


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"spec": {"size": "1"}}, 500),
        ({"spec": {"ports": [{"port": 1}, {"port": 1}]}}, 500),
        ({"status": {"unknown": 1}}, 500),
        ({"spec": {"size": None}}, 422),
    ],
)
def test_a_mistake_in_an_applied_custom_object_is_refused(
    kube: KubeClient, namespace: str, fields: dict[str, Any], code: int
) -> None:
    port = {"type": "object", "properties": {"port": WHOLE}, "required": ["port"]}
    keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["port"]}
    properties = {
        "spec": {"size": WHOLE, "ports": {"type": "array", "items": port} | keyed},
        "status": {"ready": WHOLE},
    }
    parts = {name: {"type": "object", "properties": fields} for name, fields in properties.items()}
    schema = {"openAPIV3Schema": {"type": "object", "properties": parts}}
    api_version, path = define(kube, namespace, {}, schema=schema, subresources={"status": {}})
    body = {"apiVersion": api_version, "kind": "Gadget", "metadata": {"name": "a"}} | fields
    headers = {"Content-Type": "application/apply-patch+yaml"}
    assert kube.request("PATCH", f"{path}/a", body, headers=headers, fieldManager="m").code == code
