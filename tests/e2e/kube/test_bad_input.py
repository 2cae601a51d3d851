"""Malformed requests are rejected and have no effect."""

import socket
from typing import Any
from urllib.parse import urlsplit

import pytest

from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.slow


def scheduled_pod(name: str) -> dict[str, Any]:
    spec = {"containers": [{"name": "main", "image": "app:1"}], "nodeName": "somewhere"}
    return {"metadata": {"name": name}, "spec": spec}


def deployment(name: str) -> dict[str, Any]:
    labels = {"app": name}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": labels}, "template": pod},
    }


def without_kind(obj: dict[str, Any]) -> dict[str, Any]:
    """Return an object as it appears in a list."""
    return {name: value for name, value in obj.items() if name not in ("apiVersion", "kind")}


def test_delete_options_are_type_checked(kube: KubeClient, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    kube.create(pods, scheduled_pod("a"))
    for options in ({"dryRun": 5}, {"gracePeriodSeconds": "soon"}, {"preconditions": []}):
        refused = kube.request("DELETE", f"{pods}/a", options)
        assert refused.code == 400, refused.body
        assert "DeleteOptions" in refused.json["message"]
    marked = kube.request("DELETE", f"{pods}/a", {"gracePeriodSeconds": 1 << 62})
    assert marked.code == 200, marked.body
    assert marked.json["metadata"]["deletionTimestamp"] == "9999-12-31T23:59:59Z"
    assert kube.request("DELETE", f"{pods}/a", {"gracePeriodSeconds": 0}).code == 200
    assert kube.request("GET", f"{pods}/a").code == 404


@pytest.mark.parametrize(
    ("kind", "patch"),
    [
        ("merge-patch", {"metadata": None}),
        ("strategic-merge-patch", {"$patch": "delete"}),
        ("json-patch", [{"op": "replace", "path": "", "value": {}}]),
    ],
)
def test_a_patch_cannot_remove_the_name(
    kube: KubeClient, namespace: str, kind: str, patch: Any
) -> None:
    """Such a patch would also remove all of the object's data."""
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    made = kube.create(path, {"metadata": {"name": "a"}, "data": {"x": "1"}})
    headers = {"Content-Type": f"application/{kind}+json"}
    refused = kube.request("PATCH", f"{path}/a", patch, headers=headers)
    assert (refused.code, refused.json["message"]) == (
        400,
        "the name of the object (a based on URL) was undeterminable: name must be provided",
    )
    assert kube.get(f"{path}/a") == made


APPLY, MERGE = "application/apply-patch+yaml", "application/merge-patch+json"


@pytest.mark.parametrize("path", ["", "/scale", "/status"])
@pytest.mark.parametrize(("verb", "form"), [("PUT", None), ("PATCH", APPLY), ("PATCH", MERGE)])
def test_a_body_that_names_another_object_changes_nothing(
    kube: KubeClient, namespace: str, path: str, verb: str, form: str | None
) -> None:
    """Permission to update one object does not allow updating or creating another."""
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    made = kube.create(deployments, deployment("a"))
    kind = {"apiVersion": "autoscaling/v1", "kind": "Scale"}
    body = {"spec": {"replicas": 7}, **kind} if path == "/scale" else deployment("a")
    headers = {"Content-Type": form} if form else {}
    url = f"{deployments}/a{path}?fieldManager=x" + ("&force=true" if form == APPLY else "")
    for metadata, message in {
        ("b", namespace): "the name of the object (b) does not match the name on the URL (a)",
        ("a", "other"): "the namespace of the provided object does not match the namespace sent on"
        " the request",
    }.items():
        sent = body | {"metadata": dict(zip(("name", "namespace"), metadata, strict=True))}
        refused = kube.request(verb, url, sent, headers=headers)
        assert (refused.code, refused.json["message"]) == (400, message)
    assert kube.get(deployments)["items"] == [without_kind(made)]


def test_a_scale_is_applied_without_a_name(kube: KubeClient, namespace: str) -> None:
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    kube.create(deployments, deployment("a"))
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 7}}
    url = f"{deployments}/a/scale?fieldManager=x&force=true"
    response = kube.request("PATCH", url, scale, headers={"Content-Type": APPLY})
    assert (response.code, response.json["spec"]) == (200, {"replicas": 7})


def test_a_patch_that_changes_the_kind_is_invalid(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    kube.create(path, {"metadata": {"name": "a"}})
    headers = {"Content-Type": "application/strategic-merge-patch+json"}
    refused = kube.request("PATCH", f"{path}/a", {"data": {"x": 1}}, headers=headers)
    assert refused.code == 422, refused.body
    assert refused.json["details"]["causes"][0]["field"] == "patch"
    assert refused.json["message"].startswith(
        ' "" is invalid: patch: Invalid value: "map[data:map[x:1]]": '
    )


def test_a_stalled_upload_times_out(kube: KubeClient, namespace: str) -> None:
    path, place = f"/api/v1/namespaces/{namespace}/configmaps", urlsplit(kube.url)
    head = f"POST {path}?timeout=50ms HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n"
    with socket.create_connection((place.hostname, place.port), timeout=30) as connection:
        connection.sendall(head.encode() + b"{")
        assert connection.recv(12) == b"HTTP/1.1 504"
    refused = kube.request("GET", path, timeout="5")
    assert (refused.code, refused.json["message"]) == (
        400,
        'invalid timeout specified in the request URL - time: missing unit in duration "5"',
    )


def test_an_object_may_be_nested_400_deep(kube: KubeClient, namespace: str) -> None:
    path, data = f"/apis/apps/v1/namespaces/{namespace}/controllerrevisions", {"a": 1}
    for _ in range(400):
        data = {"a": data}
    head = {"apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": {"name": "a"}}
    body = head | {"revision": 1, "data": data}
    kube.create(path, body)
    kube.patch(f"{path}/a", body, kind="apply-patch+yaml", fieldManager="m")
    assert kube.patch(f"{path}/a", {"revision": 2})["data"] == data


def test_text_that_is_not_unicode_is_no_server_error(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    assert kube.request("POST", path, {"metadata": {"name": "\ud800"}}).code == 422
    body = {"metadata": {"name": "a"}, "data": {"a": "\ud800"}}
    made = kube.request("POST", path, body, headers={"User-Agent": "a\xffb"}).json
    assert (made["data"], made["metadata"]["managedFields"][0]["manager"]) == (
        {"a": "\ufffd"},
        "ab",
    )
