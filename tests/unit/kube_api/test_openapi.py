"""The parts of the OpenAPI documents that kubectl relies on."""

import json
from itertools import groupby
from typing import Any

from kvstore_kube.kube_api.catalogue import served
from kvstore_kube.kube_api.openapi import document_v2, document_v3
from kvstore_kube.kube_api.openapi_protobuf import encoded
from kvstore_kube.kube_api.resource import Resource


def test_every_document_has_all_definitions_to_which_it_refers() -> None:
    key = lambda resource: (resource.group, resource.version)  # noqa: E731
    for _, resources in groupby(sorted(served(), key=key), key):
        document = document_v3(list(resources))
        assert not dangling(
            json.dumps(document), "#/components/schemas/", document["components"]["schemas"]
        )
    document = document_v2()
    assert not dangling(json.dumps(document), "#/definitions/", document["definitions"])


def dangling(text: str, prefix: str, schemas: dict[str, object]) -> set[str]:
    return {part.partition('"')[0] for part in text.split(prefix)[1:]} - schemas.keys()


def test_patch_advertises_field_validation_and_patch_types() -> None:
    deployments = next(resource for resource in served() if resource.plural == "deployments")
    custom = Resource(group="example.com", version="v1", kind="Widget", plural="widgets")
    document = document_v3([deployments, custom], {"widgets": {"type": "object"}})
    built_in = document["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"]
    assert "fieldValidation" in [parameter["name"] for parameter in built_in["parameters"]]
    assert built_in["x-kubernetes-group-version-kind"]["kind"] == "Deployment"
    made = document["paths"]["/apis/example.com/v1/namespaces/{namespace}/widgets/{name}"]["patch"]
    strategic = "application/strategic-merge-patch+json"
    assert strategic in built_in["requestBody"]["content"]
    assert strategic not in made["requestBody"]["content"]
    assert "com.example.v1.Widget" in document["components"]["schemas"]


def test_fields_keep_their_descriptions_and_types() -> None:
    """A v3 `$ref` cannot have siblings, so it is wrapped in allOf to keep the description."""
    deployments = next(resource for resource in served() if resource.plural == "deployments")
    schemas = document_v3([deployments])["components"]["schemas"]
    spec = schemas["io.k8s.api.apps.v1.Deployment"]["properties"]["spec"]
    assert spec["description"] == "Specification of the desired behavior of the Deployment."
    assert spec["allOf"] == [{"$ref": "#/components/schemas/io.k8s.api.apps.v1.DeploymentSpec"}]
    strategy = schemas["io.k8s.api.apps.v1.DeploymentStrategy"]["properties"]["type"]
    assert strategy["enum"] == ["Recreate", "RollingUpdate"]
    port = schemas["io.k8s.apimachinery.pkg.util.intstr.IntOrString"]
    assert port["oneOf"] == [{"type": "integer"}, {"type": "string"}]


WIDGETS = Resource(group="example.com", version="v1", kind="Widget", plural="widgets")
TEXT = {"type": "string"}


def definition_v2(**schema: Any) -> dict[str, Any]:
    found: dict[str, Any] = document_v2([WIDGETS], [schema])["definitions"]["com.example.v1.Widget"]
    assert found.pop("x-kubernetes-group-version-kind")[0]["kind"] == "Widget"
    return found


def test_version_2_has_custom_kinds_with_type_and_metadata() -> None:
    document = document_v2([WIDGETS], [{"type": "object"}])
    assert "/apis/example.com/v1/namespaces/{namespace}/widgets/{name}" in document["paths"]
    spec = {"type": "object", "properties": {"a": TEXT | {"enum": ["b"]}}, "required": ["a"]}
    found = definition_v2(type="object", description="A widget.", properties={"spec": spec})
    assert found["description"] == "A widget."
    assert found["properties"]["spec"] == spec
    assert found["properties"]["apiVersion"]["description"].startswith("APIVersion defines")
    assert found["properties"]["metadata"]["$ref"].endswith("ObjectMeta")


def test_version_2_leaves_out_what_kubectl_would_misread() -> None:
    """kubectl assumes that an object with `properties` has no other fields."""
    keeps: dict[str, Any] = {"x-kubernetes-preserve-unknown-fields": True}
    assert definition_v2(type="object", properties={"a": TEXT}, **keeps) == {"type": "object"}
    assert definition_v2() == {"type": "object"}
    inner = {
        "open": {"type": "object", "properties": {"a": TEXT}} | keeps,
        "none": TEXT | {"nullable": True},
        "either": {"x-kubernetes-int-or-string": True, "anyOf": [TEXT]},
        "list": {"type": "array", "items": TEXT | {"not": {"enum": ["a"]}}},
        "pod": {"type": "object", "x-kubernetes-embedded-resource": True},
    }
    spec = {"type": "object", "properties": inner, "required": ["none", "list"]}
    found = definition_v2(type="object", properties={"spec": spec})["properties"]["spec"]
    assert found["required"] == ["list"]
    pod = found["properties"].pop("pod")
    assert pod["required"] == ["kind", "apiVersion"]
    assert pod["properties"].keys() == {"apiVersion", "kind", "metadata"}
    assert found["properties"] == {
        "open": keeps,
        "none": {},
        "either": {"x-kubernetes-int-or-string": True},
        "list": {"type": "array", "items": TEXT},
    }


def test_version_2_is_the_same_in_protobuf() -> None:
    """Names and descriptions are at the field numbers of gnostic's messages."""
    document = document_v2()
    parts = fields(encoded(document))
    assert parts[1] == [b"2.0"]
    definitions = [fields(encoded) for encoded in fields(parts[9][0])[1]]
    assert [named[1][0].decode() for named in definitions] == list(document["definitions"])
    schemas = {named[1][0].decode(): fields(named[2][0]) for named in definitions}
    pod = schemas["io.k8s.api.core.v1.PodSpec"]
    properties = {
        fields(named)[1][0]: fields(fields(named)[2][0]) for named in fields(pod[25][0])[1]
    }
    containers = properties[b"containers"]
    assert fields(containers[22][0])[1] == [b"array"]
    extensions = {fields(named)[1][0]: fields(fields(named)[2][0])[2] for named in containers[31]}
    assert extensions[b"x-kubernetes-patch-merge-key"] == [b'"name"\n']


def fields(message: bytes) -> dict[int, list[bytes]]:
    """Parse a message that holds only strings, messages and small varints."""
    found: dict[int, list[bytes]] = {}
    at = 0

    def number() -> int:
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(message):
        tag = number()
        size = number()
        if tag & 7 == 2:
            found.setdefault(tag >> 3, []).append(message[at : at + size])
            at += size
    return found


def test_v3_has_lists_subresource_kinds_and_defaults() -> None:
    pods = [resource for resource in served() if resource.plural == "pods"]
    schemas = document_v3(pods)["components"]["schemas"]
    assert {"io.k8s.api.core.v1.PodList", "io.k8s.api.policy.v1.Eviction"} < schemas.keys()
    port = schemas["io.k8s.api.core.v1.ContainerPort"]["properties"]
    defaults = {name: field["default"] for name, field in port.items() if "default" in field}
    assert defaults == {"containerPort": 0, "protocol": "TCP"}
