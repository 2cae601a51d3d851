"""Request bodies are decoded as Go decodes them."""

from typing import Any

import pytest

from kvstore_kube.kube_api import protobuf, release
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.decoding import decoded, field_problems, parse_json
from kvstore_kube.kube_api.errors import ApiError, Undecodable
from kvstore_kube.kube_api.schema import definition

DEPLOYMENTS = BY_PLURAL["apps", "v1", "deployments"]
CONFIG_MAPS = BY_PLURAL["", "v1", "configmaps"]
SCHEMA = definition(CONFIG_MAPS.definition)


def read(resource: Any, body: dict[str, Any]) -> tuple[dict[str, Any], list[str]]:
    return decoded(body, definition(resource.definition), resource.gvk)


@release.serve(release.Release(33))
def test_a_deployment_is_printed_as_go_prints_it() -> None:
    body = {
        "metadata": {"name": "web", "labels": {}, "namespace": ""},
        "spec": {
            "replicas": 0,
            "paused": False,
            "selector": {"matchLabels": None},
            "template": {
                "spec": {
                    "containers": [
                        {"name": "c", "image": "", "resources": {"limits": {"cpu": 1.0}}}
                    ]
                }
            },
        },
    }
    assert read(DEPLOYMENTS, body)[0] == {
        "kind": "Deployment",
        "apiVersion": "apps/v1",
        "metadata": {"name": "web", "creationTimestamp": None},
        "spec": {
            "replicas": 0,
            "selector": {},
            "strategy": {},
            "template": {
                "metadata": {"creationTimestamp": None},
                "spec": {"containers": [{"name": "c", "resources": {"limits": {"cpu": "1"}}}]},
            },
        },
        "status": {},
    }


@pytest.mark.parametrize(
    ("resource", "body", "why"),
    [
        (
            CONFIG_MAPS,
            {"data": {"a": 5}},
            "json: cannot unmarshal number into Go struct field ConfigMap.data of type string",
        ),
        (
            DEPLOYMENTS,
            {"spec": {"replicas": "x"}},
            "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of"
            " type int32",
        ),
        (
            DEPLOYMENTS,
            {"spec": {"template": {"spec": {"containers": {}}}}},
            "json: cannot unmarshal object into Go struct field PodSpec.spec.template.spec"
            ".containers of type []v1.Container",
        ),
        (
            DEPLOYMENTS,
            {"metadata": {"deletionTimestamp": "soon"}},
            'parsing time "soon" as "2006-01-02T15:04:05Z07:00": cannot parse "soon" as "2006"',
        ),
    ],
)
def test_a_wrong_type_is_rejected_with_the_go_message(
    resource: Any, body: dict[str, Any], why: str
) -> None:
    with pytest.raises(ApiError) as refused:
        read(resource, body)
    kind, version = resource.kind, resource.version
    assert refused.value.message == (
        f'{kind} in version "{version}" cannot be handled as a {kind}: {why}'
    )


@pytest.mark.parametrize(
    ("sent", "kept"),
    [
        ("0099-03-01T01:00:00+01:00", "0099-03-01T00:00:00Z"),
        ("0001-01-01T00:00:00Z", None),
        ("2026-11-25T12:00:00.5Z", "2026-11-25T12:00:00Z"),
    ],
)
def test_a_time_has_a_year_of_four_digits_and_the_zero_time_is_null(
    sent: str, kept: str | None
) -> None:
    body = {"metadata": {"name": "a", "managedFields": [{"time": sent}]}}
    for received in (body, protobuf.decode(protobuf.encode(body, SCHEMA), SCHEMA)):
        made = read(CONFIG_MAPS, received)[0]["metadata"]["managedFields"][0]
        assert made.get("time") == kept


def test_unknown_and_repeated_fields_are_reported_with_their_paths() -> None:
    body, duplicates = parse_json(
        b'{"spec":{"junk":1,"template":{"spec":{"containers":[{"x":1,"name":"a","name":"b"}]}}}}',
        "Deployment",
    )
    _, unknown = read(DEPLOYMENTS, body)
    assert field_problems(unknown, duplicates) == [
        'unknown field "spec.junk"',
        'unknown field "spec.template.spec.containers[0].x"',
        'duplicate field "spec.template.spec.containers[0].name"',
    ]


@pytest.mark.parametrize(
    "body",
    [b"", b"{", b"[]", b"nonsense", b'"\xff"', b'{"a":' * 5000, b'{"a":' * 600 + b"1" + b"}" * 600],
)
def test_a_body_that_is_not_an_object_is_a_bad_request(body: bytes) -> None:
    with pytest.raises(ApiError) as refused:
        parse_json(body, "Pod")
    assert refused.value.code == 400
    assert refused.value.message.startswith(
        "the object provided is unrecognized (must be of type Pod): couldn't get version/kind;"
    )


@pytest.mark.parametrize(
    ("resource", "body", "why"),
    [
        (CONFIG_MAPS, {"data": {"a": 1}}, "cannot convert int64 to string"),
        (CONFIG_MAPS, {"data": {"a": True}}, "unrecognized type: string"),
        (CONFIG_MAPS, {"data": []}, "cannot restore map from slice"),
        (CONFIG_MAPS, {"metadata": "x"}, "cannot restore struct from: string"),
        (CONFIG_MAPS, {"binaryData": {"a": 1}}, "cannot restore slice from int64"),
        (DEPLOYMENTS, {"spec": {"replicas": "many"}}, "unrecognized type: int32"),
        (DEPLOYMENTS, {"spec": {"replicas": 1.5}}, "cannot convert float64 to int32"),
    ],
)
def test_errors_after_a_strategic_patch_have_different_messages(
    resource: Any, body: dict[str, Any], why: str
) -> None:
    """The messages were recorded from a real kube-apiserver."""
    with pytest.raises(Undecodable) as caught:
        read(resource, body)
    assert caught.value.in_patch == why
