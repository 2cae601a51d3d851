"""Server-side apply: recorded cases of a real API server."""

import json
from dataclasses import replace
from typing import Any

import pytest

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.apply import Manager, Writer, applied, check_configuration, updated
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.release import Release
from kvstore_kube.kube_api.schema import Schema, definition

CONFIG_MAP = definition("io.k8s.api.core.v1.ConfigMap")
DEPLOYMENT = definition("io.k8s.api.apps.v1.Deployment")
NOW = "2026-11-25T12:00:00Z"


def applier(name: str, *, subresource: str = "", version: str = "v1") -> Writer:
    return Writer(Manager(name, "Apply", "", subresource), version, NOW)


def updater(name: str, *, version: str = "v1", subresource: str = "") -> Writer:
    return Writer(Manager(name, "Update", version, subresource), version, NOW)


def config_map(**data: str) -> dict[str, Any]:
    body: dict[str, Any] = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "m"}}
    return body | ({"data": data} if data else {})


def fields(obj: dict[str, Any]) -> dict[str, Any]:
    return {entry["manager"]: entry["fieldsV1"] for entry in obj["metadata"]["managedFields"]}


def apply(
    config: dict[str, Any],
    live: Any,
    name: str,
    *,
    force: bool = False,
    schema: Schema = CONFIG_MAP,
) -> dict[str, Any]:
    return applied(config, live, schema, applier(name), force=force)


@pytest.mark.parametrize(
    ("config", "path"),
    [
        (config_map() | {"odd": 1}, ".odd"),
        (config_map() | {"metadata": {"name": "m", "odd": 1}}, ".metadata.odd"),
    ],
)
def test_an_unknown_field_cannot_be_applied(config: dict[str, Any], path: str) -> None:
    with pytest.raises(ApiError) as refused:
        apply(config, None, "a")
    assert (refused.value.code, refused.value.message) == (
        500,
        "failed to create typed patch object (/m; /v1, Kind=ConfigMap):"
        f" {path}: field not declared in schema",
    )


def test_the_path_of_an_unknown_field_has_the_keys_of_lists() -> None:
    body = deployment({"name": "c", "odd": 1})
    with pytest.raises(ApiError, match=r'containers\[name="c"\]\.odd: field not declared'):
        apply(body, None, "a", schema=DEPLOYMENT)


def test_an_applier_is_the_same_one_in_every_version() -> None:
    """Moving a manifest to a newer API version does not conflict with its own manager."""
    spec = {"properties": {"a": {}, "b": {}}}
    schema = Schema({"properties": {"kind": {}, "apiVersion": {}, "metadata": {}, "spec": spec}})
    body = {"kind": "Gadget", "metadata": {"name": "g"}}
    old = body | {"apiVersion": "example.com/v1", "spec": {"a": 1, "b": 1}}
    obj = applied(old, None, schema, applier("a", version="example.com/v1"))
    new = body | {"apiVersion": "example.com/v2", "spec": {"a": 2}}
    obj = applied(new, obj, schema, applier("a", version="example.com/v2"))
    assert obj["spec"] == {"a": 2}
    (entry,) = obj["metadata"]["managedFields"]
    assert entry["apiVersion"] == "example.com/v2"
    assert entry["fieldsV1"] == {"f:spec": {"f:a": {}}}


def test_two_managers_of_a_config_map() -> None:
    obj = apply(config_map(x="1", y="1"), None, "a")
    with pytest.raises(ApiError) as refused:
        apply(config_map(x="2"), obj, "b")
    assert refused.value.status() == {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Failure",
        "message": 'Apply failed with 1 conflict: conflict with "a": .data.x',
        "reason": "Conflict",
        "details": {
            "causes": [
                {
                    "reason": "FieldManagerConflict",
                    "message": 'conflict with "a"',
                    "field": ".data.x",
                }
            ]
        },
        "code": 409,
    }
    obj = apply(config_map(x="2"), obj, "b", force=True)
    assert obj["data"] == {"x": "2", "y": "1"}
    assert fields(obj) == {"a": {"f:data": {"f:y": {}}}, "b": {"f:data": {"f:x": {}}}}
    obj = apply(config_map(x="2", y="1"), obj, "b")
    assert fields(obj)["b"] == {"f:data": {"f:x": {}, "f:y": {}}}
    obj = apply(config_map(), obj, "a")
    assert obj["data"] == {"x": "2", "y": "1"}
    obj = apply(config_map(), obj, "b")
    assert "data" not in obj
    assert "managedFields" not in obj["metadata"]


def test_a_created_deployment_is_owned_as_kubectl_create_owns_it() -> None:
    resource = BY_PLURAL["apps", "v1", "deployments"]
    body = {
        "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {
            "selector": {"matchLabels": {"app": "web"}},
            "template": {
                "metadata": {"labels": {"app": "web"}},
                "spec": {"containers": [{"name": "nginx", "image": "nginx"}]},
            },
        },
    }
    obj, _ = decoded(body, DEPLOYMENT, resource.gvk)
    obj = updated(
        defaulted(resource.gvk, obj), None, DEPLOYMENT, updater("kubectl-create", version="apps/v1")
    )
    assert obj["metadata"]["managedFields"] == [
        {
            "manager": "kubectl-create",
            "operation": "Update",
            "apiVersion": "apps/v1",
            "time": NOW,
            "fieldsType": "FieldsV1",
            "fieldsV1": {
                "f:metadata": {"f:labels": {".": {}, "f:app": {}}},
                "f:spec": {
                    "f:progressDeadlineSeconds": {},
                    "f:replicas": {},
                    "f:revisionHistoryLimit": {},
                    "f:selector": {},
                    "f:strategy": {
                        "f:rollingUpdate": {".": {}, "f:maxSurge": {}, "f:maxUnavailable": {}},
                        "f:type": {},
                    },
                    "f:template": {
                        "f:metadata": {"f:labels": {".": {}, "f:app": {}}},
                        "f:spec": {
                            "f:containers": {
                                'k:{"name":"nginx"}': {
                                    ".": {},
                                    "f:image": {},
                                    "f:imagePullPolicy": {},
                                    "f:name": {},
                                    "f:resources": {},
                                    "f:terminationMessagePath": {},
                                    "f:terminationMessagePolicy": {},
                                }
                            },
                            "f:dnsPolicy": {},
                            "f:restartPolicy": {},
                            "f:schedulerName": {},
                            "f:securityContext": {},
                            "f:terminationGracePeriodSeconds": {},
                        },
                    },
                },
            },
        }
    ]


def deployment(*containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    template = {"spec": {"containers": list(containers)}}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {**spec, "template": template},
    }


def test_an_update_by_a_subresource_is_named_in_the_conflict() -> None:
    obj = apply(deployment(replicas=1), None, "a", schema=DEPLOYMENT)
    scaled = obj | {"spec": obj["spec"] | {"replicas": 3}}
    scaler = updater("kubectl", version="apps/v1", subresource="scale")
    obj = updated(scaled, obj, DEPLOYMENT, scaler)
    with pytest.raises(ApiError) as refused:
        apply(deployment(replicas=2), obj, "a", schema=DEPLOYMENT)
    assert refused.value.message == (
        'Apply failed with 1 conflict: conflict with "kubectl" with subresource "scale" using'
        " apps/v1: .spec.replicas"
    )


def test_list_items_merge_by_all_keys_and_are_removed_with_their_last_owner() -> None:
    first = {"name": "a", "image": "1", "ports": [{"containerPort": 80}]}
    obj = apply(deployment(first, {"name": "b"}), None, "one", schema=DEPLOYMENT)
    other = {"name": "a", "ports": [{"containerPort": 80, "protocol": "UDP"}]}
    obj = apply(deployment(other), obj, "two", schema=DEPLOYMENT)
    containers = obj["spec"]["template"]["spec"]["containers"]
    assert containers == [
        {
            "name": "a",
            "image": "1",
            "ports": [{"containerPort": 80}, {"containerPort": 80, "protocol": "UDP"}],
        },
        {"name": "b"},
    ]
    obj = apply(deployment({"name": "b"}), obj, "one", schema=DEPLOYMENT)
    assert obj["spec"]["template"]["spec"]["containers"] == [other, {"name": "b"}]


def test_a_repeated_element_is_refused() -> None:
    with pytest.raises(ApiError) as refused:
        apply(deployment({"name": "c"}, {"name": "c"}), None, "a", schema=DEPLOYMENT)
    assert refused.value.message == (
        "failed to create typed patch object (/web; apps/v1, Kind=Deployment):"
        ' .spec.template.spec.containers: duplicate entries for key [name="c"]'
    )
    assert refused.value.code == 500


def test_finalizers_are_a_set() -> None:
    def owner(name: str) -> dict[str, Any]:
        return config_map() | {"metadata": {"name": "m", "finalizers": [name]}}

    obj = apply(owner("a/x"), None, "a")
    obj = apply(owner("b/y"), obj, "b")
    assert obj["metadata"]["finalizers"] == ["a/x", "b/y"]
    assert fields(obj)["b"] == {"f:metadata": {"f:finalizers": {'v:"b/y"': {}}}}
    obj = apply(config_map(), obj, "a")
    assert obj["metadata"]["finalizers"] == ["b/y"]


def test_the_first_apply_to_an_unmanaged_object_gives_its_fields_to_a_manager() -> None:
    obj = apply(config_map(x="1"), config_map(x="1", y="2"), "a")
    assert fields(obj) == {
        "a": {"f:data": {"f:x": {}}},
        "before-first-apply": {"f:data": {".": {}, "f:x": {}, "f:y": {}}},
    }


@pytest.mark.parametrize("sent", [[], [{}]])
def test_a_client_can_clear_managed_fields(sent: list[Any]) -> None:
    obj = apply(config_map(x="1"), None, "a")
    changed = obj | {"metadata": obj["metadata"] | {"managedFields": sent}}
    forgotten = updated(changed, obj, CONFIG_MAP, updater("b"))
    assert "managedFields" not in forgotten["metadata"]
    again = updated(forgotten | {"data": {"x": "3"}}, forgotten, CONFIG_MAP, updater("b"))
    assert "managedFields" not in again["metadata"]


def test_a_client_may_leave_managers_out_or_replace_them() -> None:
    obj = apply(config_map(x="1"), None, "a")
    silent = updated(config_map(x="1"), obj, CONFIG_MAP, updater("b"))
    assert fields(silent) == fields(obj)
    entry = json.loads(json.dumps(obj["metadata"]["managedFields"][0])) | {"manager": "z"}
    renamed = obj | {"metadata": obj["metadata"] | {"managedFields": [entry]}}
    assert list(fields(updated(renamed, obj, CONFIG_MAP, updater("b")))) == ["z"]


def test_kubectl_takes_over_fields_of_its_client_side_apply() -> None:
    before = config_map(x="1")
    annotation = "kubectl.kubernetes.io/last-applied-configuration"
    live = before | {"metadata": {"name": "m", "annotations": {annotation: json.dumps(before)}}}
    live = updated(live, None, CONFIG_MAP, updater("kubectl-client-side-apply"))
    obj = apply(config_map(x="2"), live, "kubectl")
    assert obj["data"] == {"x": "2"}
    assert json.loads(obj["metadata"]["annotations"][annotation]) == config_map(x="2")
    with pytest.raises(ApiError):
        apply(config_map(x="2"), live, "somebody else")


def test_at_most_ten_updaters_have_entries_of_their_own() -> None:
    obj = updated(config_map(k="0"), None, CONFIG_MAP, updater("m"))
    for number in range(14):
        changed = obj | {"data": obj["data"] | {f"k{number}": "1"}}
        obj = updated(changed, obj, CONFIG_MAP, updater(f"m{number}"))
    assert len(fields(obj)) == 10
    assert "ancient-changes" in fields(obj)


KIND = BY_PLURAL["", "v1", "configmaps"].gvk


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({}, "invalid object type: /, Kind="),
        (
            config_map() | {"metadata": {"name": "m", "managedFields": []}},
            "metadata.managedFields must be nil",
        ),
    ],
)
def test_invalid_applies_are_refused(config: dict[str, Any], message: str) -> None:
    with pytest.raises(ApiError) as refused:
        check_configuration(config, KIND)
    assert (refused.value.code, refused.value.message) == (400, message)


def test_an_apply_need_not_repeat_the_name() -> None:
    """An apply to scale or status often has no metadata."""
    live = apply(config_map(x="1"), None, "a")
    nameless = {"apiVersion": "v1", "kind": "ConfigMap", "data": {"y": "2"}}
    assert apply(nameless, live, "b")["metadata"]["name"] == "m"


def test_the_applied_name_is_kept_in_the_result() -> None:
    """It may differ from the URL's name, which the caller must detect."""
    live = apply(config_map(x="1"), None, "a")
    other = config_map(y="2") | {"metadata": {"name": "o", "namespace": "n"}}
    metadata = apply(other, live, "b")["metadata"]
    assert (metadata["name"], metadata["namespace"]) == ("o", "n")


def test_an_apply_does_not_own_what_it_cannot_change() -> None:
    writer = replace(applier("a"), ignored=frozenset({("f:spec",)}))
    obj = applied(deployment() | {"status": {"replicas": 1}}, None, DEPLOYMENT, writer)
    assert fields(obj) == {"a": {"f:status": {"f:replicas": {}}}}


def test_kubectl_does_not_take_a_field_that_changed_since_its_client_side_apply() -> None:
    before = config_map(x="1", y="1")
    annotations = {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(before)}
    live = before | {"metadata": {"name": "m", "annotations": annotations}}
    live = updated(live, None, CONFIG_MAP, updater("kubectl-client-side-apply"))
    live = updated(live | {"data": {"x": "2", "y": "1"}}, live, CONFIG_MAP, updater("other"))
    with pytest.raises(ApiError) as refused:
        apply(config_map(x="1", y="3"), live, "kubectl")
    assert refused.value.message.endswith('1 conflict: conflict with "other" using v1: .data.x')


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"replicas": "1"}, ".spec.replicas: expected numeric (int or float), got string"),
        ({"paused": 1}, ".spec.paused: expected boolean, got &{1}"),
        ({"strategy": []}, ".spec.strategy: expected map, got &{[]}"),
        ({"strategy": {"type": 1}}, "expected string, got &value.valueUnstructured{Value:1}"),
    ],
)
def test_a_value_of_the_wrong_type_cannot_be_applied(spec: dict[str, Any], message: str) -> None:
    with pytest.raises(ApiError) as refused:
        apply(deployment(**spec), None, "a", schema=DEPLOYMENT)
    assert refused.value.code == 500
    assert refused.value.message.endswith(message)


def test_keys_are_spelled_as_in_go_and_read_in_any_spelling() -> None:
    obj = apply(config_map() | {"metadata": {"name": "m", "finalizers": ["<é"]}}, None, "a")
    finalizers = fields(obj)["a"]["f:metadata"]["f:finalizers"]
    assert list(finalizers) == ['v:"\\u003cé"']
    finalizers['v:"<\\u00e9"'] = finalizers.popitem()[1]
    assert "finalizers" not in apply(config_map(), obj, "a")["metadata"]


def test_nobody_owns_an_empty_list_and_an_emptied_map_becomes_null() -> None:
    obj = apply(config_map(x="1") | {"metadata": {"name": "m", "finalizers": []}}, None, "a")
    assert fields(obj) == {"a": {"f:data": {"f:x": {}}}}
    assert apply(config_map() | {"data": {}}, obj, "a")["data"] is None


def gadget(version: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": version, "kind": "Gadget", "metadata": {"name": "g"}, "spec": spec}


def gadget_schema(*names: str, **more: Any) -> Schema:
    spec = {"type": "object", "properties": {name: {} for name in names}, **more}
    return Schema({"properties": {"kind": {}, "apiVersion": {}, "metadata": {}, "spec": spec}})


def test_a_manager_of_another_version_is_compared_in_that_version() -> None:
    schemas = {"v1": gadget_schema("size"), "v2": gadget_schema("count")}

    def convert(obj: dict[str, Any], version: str) -> tuple[dict[str, Any], Schema]:
        (value,) = obj["spec"].values()
        spec = {"size" if version == "v1" else "count": value}
        return obj | gadget(version, **spec), schemas[version]

    live = apply(gadget("v1", size=1), None, "a", schema=schemas["v1"])
    writer = replace(applier("b", version="v2"), convert=convert)
    with pytest.raises(ApiError, match=r'conflict with "a": \.spec\.size'):
        applied(
            gadget("v2", count=2),
            live | {"apiVersion": "v2", "spec": {"count": 1}},
            schemas["v2"],
            writer,
        )


@pytest.mark.parametrize(("minor", "is_kept"), [(36, False), (37, True)])
def test_a_field_that_the_version_of_a_manager_lacks_blocks_an_apply(
    minor: int, is_kept: bool
) -> None:
    old, new = gadget_schema("a"), gadget_schema("a", "b")
    live = apply(gadget("v1", a=1), None, "a", schema=old)
    live |= {"apiVersion": "v2", "spec": {"a": 1, "b": 1}}
    writer = replace(applier("a", version="v2"), convert=lambda obj, _: (obj, old))
    with pytest.raises(ApiError, match=r"^\.spec\.b: field not declared in schema"):
        applied(gadget("v2", a=1), live, new, writer)
    with release.serve(Release(minor)):
        obj = updated(live, live, new, replace(writer, manager=updater("b").manager))
    assert ("managedFields" in obj["metadata"]) == is_kept


def test_the_owner_of_a_part_owns_the_whole_once_it_is_atomic() -> None:
    live = apply(gadget("v1", a=1), None, "a", schema=gadget_schema("a", "b"))
    atomic = gadget_schema("a", "b", **{"x-kubernetes-map-type": "atomic"})
    with pytest.raises(ApiError, match=r'conflict with "a": \.spec$'):
        apply(gadget("v1", b=1), live, "b", schema=atomic)
