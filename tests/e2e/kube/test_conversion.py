"""Custom resources in two versions, with a conversion webhook."""

import base64
import json
from http import HTTPStatus
from pathlib import Path
from typing import Any

import pytest

from kvstore.testing.waiting import wait_until
from kvstore_kube.kube_api import protobuf
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.schema import definition as schema_named
from tests.support.kube.process import KubeClient
from tests.support.kube.webhook import webhook

GROUP = "conversion.example.com"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"


def converted(path: str, review: dict[str, Any]) -> dict[str, Any]:
    """Convert between v1's `host` and `port` and v2's `address`; in uppercase at `/loud`."""
    request = review["request"]
    objects = []
    for obj in request["objects"]:
        if request["desiredAPIVersion"].endswith("/v2"):
            host = obj["spec"]["host"]
            host = host.upper() if path == "/loud" else host
            spec = {"address": f"{host}:{obj['spec']['port']}"}
        else:
            host, _, port = obj["spec"]["address"].partition(":")
            spec = {"host": host, "port": int(port)}
        objects.append(obj | {"apiVersion": request["desiredAPIVersion"], "spec": spec})
    return {"uid": request["uid"], "convertedObjects": objects, "result": {"status": "Success"}}


def version(name: str, *, is_stored: bool, **fields: str) -> dict[str, Any]:
    properties = {field: {"type": kind} for field, kind in fields.items()}
    spec = {"type": "object", "properties": properties, "required": list(fields)}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    selectable = [{"jsonPath": f".spec.{field}"} for field in fields]
    served = {"name": name, "served": True, "storage": is_stored, "selectableFields": selectable}
    return served | {"schema": schema}


def definition(url: str, bundle: str) -> dict[str, Any]:
    return {
        "metadata": {"name": f"services.{GROUP}"},
        "spec": {
            "group": GROUP,
            "names": {"plural": "services", "kind": "Service"},
            "scope": "Namespaced",
            "versions": [
                version("v1", is_stored=True, host="string", port="integer"),
                version("v2", is_stored=False, address="string"),
            ],
            "conversion": {
                "strategy": "Webhook",
                "webhook": {
                    "clientConfig": {"url": url, "caBundle": bundle},
                    "conversionReviewVersions": ["v1"],
                },
            },
        },
    }


def test_each_version_is_written_read_selected_and_watched(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    v1, v2 = (f"/apis/{GROUP}/{name}/namespaces/{namespace}/services" for name in ("v1", "v2"))
    head = {"apiVersion": f"{GROUP}/v2", "kind": "Service"}
    with webhook(tmp_path, converted) as (url, bundle):
        kube.create(DEFINITIONS, definition(url, bundle))
        wait_until(lambda: kube.request("GET", v2).code == HTTPStatus.OK, what="the resource")
        made = kube.create(v2, head | {"metadata": {"name": "a"}, "spec": {"address": "x:80"}})
        assert (made["apiVersion"], made["spec"]) == (f"{GROUP}/v2", {"address": "x:80"})
        assert kube.get(f"{v1}/a")["spec"] == {"host": "x", "port": 80}

        changed = kube.patch(f"{v2}/a", {"spec": {"address": "x:81"}})
        assert (changed["spec"], changed["metadata"]["generation"]) == ({"address": "x:81"}, 2)
        same = kube.patch(f"{v2}/a", {"spec": {"address": "x:81"}})
        assert same["metadata"]["resourceVersion"] == changed["metadata"]["resourceVersion"]

        kube.create(v1, {"metadata": {"name": "b"}, "spec": {"host": "y", "port": 1}})
        assert [obj["spec"] for obj in kube.get(v2)["items"]] == [
            {"address": "x:81"},
            {"address": "y:1"},
        ]
        selected = kube.get(v2, fieldSelector="spec.address=y:1")["items"]
        assert [obj["metadata"]["name"] for obj in selected] == ["b"]

        start = changed["metadata"]["resourceVersion"]
        with kube.watch(v2, resourceVersion=start, fieldSelector="spec.address=y:2") as events:
            kube.patch(f"{v1}/b", {"spec": {"port": 2}})
            event = next(events)
        assert (event["type"], event["object"]["spec"]) == ("ADDED", {"address": "y:2"})
        assert kube.request("DELETE", f"{v2}/b").code == HTTPStatus.OK

        other = {"webhook": {"clientConfig": {"url": f"{url}/loud"}}}
        kube.patch(f"{DEFINITIONS}/services.{GROUP}", {"spec": {"conversion": other}})
        wait_until(
            lambda: kube.get(v2)["items"][0]["spec"] == {"address": "X:81"},
            what="what another webhook makes of the same object",
        )

    kube.patch(f"{v1}/a", {"spec": {"port": 82}})  # the storage version needs no webhook
    response = kube.request("GET", f"{v2}/a")
    assert response.code == HTTPStatus.INTERNAL_SERVER_ERROR
    assert f"conversion webhook for {GROUP}/v1, Kind=Service failed" in response.json["message"]


def test_deleting_a_crd_deletes_its_objects_even_if_no_version_is_served(
    kube: KubeClient, namespace: str
) -> None:
    group = f"{namespace}.example.com"
    versions = [version("v1", is_stored=True)]
    names = {"plural": "services", "kind": "Service"}
    spec = {"group": group, "names": names, "scope": "Cluster", "versions": versions}
    path, own = f"/apis/{group}/v1/services", f"{DEFINITIONS}/services.{group}"

    def serve() -> None:
        kube.create(DEFINITIONS, named(f"services.{group}", spec=spec))
        wait_until(lambda: kube.request("GET", path).code == HTTPStatus.OK, what="the resource")

    serve()
    kube.create(path, named("a", spec={}))
    kube.patch(own, {"spec": {"versions": [versions[0] | {"served": False}]}})
    wait_until(lambda: kube.request("GET", path).code == HTTPStatus.NOT_FOUND, what="no service")
    assert kube.request("DELETE", own).code == HTTPStatus.OK
    wait_until(lambda: kube.request("GET", own).code == HTTPStatus.NOT_FOUND, what="its end")
    serve()
    assert kube.get(path)["items"] == []


def in_protobuf(obj: dict[str, Any]) -> bytes:
    """Encode a CRD as protobuf, as some clients send it."""
    resource = BY_PLURAL["apiextensions.k8s.io", "v1", "customresourcedefinitions"]
    raw = protobuf.encode(obj, schema_named(resource.definition))
    return protobuf.sealed(protobuf.Envelope(resource.api_version, resource.kind, raw))


def webhook_response(path: str, review: dict[str, Any]) -> dict[str, Any]:
    """Respond to a conversion review, or as a mutating webhook that sets the v1 port."""
    if path == "/convert":
        return converted(path, review)
    request = review["request"]
    assert (request["kind"]["version"], request["requestKind"]["version"]) == ("v1", "v2")
    patch = [
        {"op": "replace", "path": "/spec/port", "value": request["object"]["spec"]["port"] + 1}
    ]
    encoded = base64.b64encode(json.dumps(patch).encode()).decode()
    return {"uid": request["uid"], "allowed": True, "patchType": "JSONPatch", "patch": encoded}


def test_an_unserved_version_can_be_stored_and_sent_to_admission(
    kube: KubeClient, namespace: str, tmp_path: Path
) -> None:
    group = f"{namespace}.example.com"
    rule = {
        "operations": ["CREATE"],
        "apiGroups": [group],
        "apiVersions": ["v1"],
        "resources": ["services"],
    }
    with webhook(tmp_path, webhook_response) as (url, bundle):
        body = json.loads(json.dumps(definition(f"{url}/convert", bundle)).replace(GROUP, group))
        body["spec"]["versions"][0]["served"] = False
        media_type = {"Content-Type": protobuf.MEDIA_TYPE}
        made = kube.request("POST", DEFINITIONS, in_protobuf(body), headers=media_type)
        assert made.code == HTTPStatus.CREATED, made.body
        v1, v2 = (
            f"/apis/{group}/{version}/namespaces/{namespace}/services" for version in ("v1", "v2")
        )
        wait_until(lambda: kube.request("GET", v2).code == HTTPStatus.OK, what="the resource")
        hook = {
            "name": "port.example.com",
            "clientConfig": {"url": f"{url}/patch", "caBundle": bundle},
            "rules": [rule],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        kube.create(f"{ADMISSION}/mutatingwebhookconfigurations", named(namespace, webhooks=[hook]))
        policy = {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "object.spec.port < 100"}],
        }
        kube.create(f"{ADMISSION}/validatingadmissionpolicies", named(namespace, spec=policy))
        binding = {"policyName": namespace, "validationActions": ["Deny"]}
        bindings = f"{ADMISSION}/validatingadmissionpolicybindings"
        kube.create(bindings, named(namespace, spec=binding))
        kube.get(bindings)  # a list waits for the server's cache

        assert kube.create(v2, named("a", spec={"address": "x:80"}))["spec"] == {"address": "x:81"}
        refused = kube.request("POST", v2, named("b", spec={"address": "x:99"}))
        assert refused.code == HTTPStatus.UNPROCESSABLE_ENTITY
        assert "failed expression: object.spec.port < 100" in refused.json["message"]
        assert kube.request("GET", v1).code == HTTPStatus.NOT_FOUND

    body["spec"]["versions"][0]["served"] = True
    kube.patch(f"{DEFINITIONS}/services.{group}", {"spec": {"versions": body["spec"]["versions"]}})
    wait_until(lambda: kube.request("GET", v1).code == HTTPStatus.OK, what="the other version")
    assert kube.get(f"{v1}/a")["spec"] == {"host": "x", "port": 81}  # as stored, without conversion
    assert kube.request("DELETE", f"{DEFINITIONS}/services.{group}").code == HTTPStatus.OK
    wait_until(lambda: kube.request("GET", v1).code == HTTPStatus.NOT_FOUND, what="its end")


def named(name: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, **fields}


@pytest.mark.parametrize(
    ("conversion", "problem"),
    [
        ({"strategy": "Webhook"}, "required when strategy is set to Webhook"),
        ({"strategy": "Magic"}, 'Unsupported value: "Magic"'),
    ],
)
def test_an_invalid_conversion_setting_is_rejected(
    kube: KubeClient, conversion: dict[str, str], problem: str
) -> None:
    body = definition("", "")
    body["spec"]["conversion"] = conversion
    response = kube.request("POST", DEFINITIONS, body, dryRun="All")
    assert response.code == HTTPStatus.UNPROCESSABLE_ENTITY
    assert problem in response.json["message"]
