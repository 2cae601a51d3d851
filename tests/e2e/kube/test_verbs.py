"""The verbs on objects, over our store and over a real etcd."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.support.kube.process import KubeClient, Response

pytestmark = pytest.mark.slow


def config_map(name: str, **data: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "labels": {"made": "here"}}, "data": data}


def maps(namespace: str, name: str = "") -> str:
    return f"/api/v1/namespaces/{namespace}/configmaps" + (f"/{name}" if name else "")


def test_an_object_is_created_read_listed_and_deleted(
    kube_on_both: KubeClient, namespace_on_both: str
) -> None:
    kube, path = kube_on_both, maps(namespace_on_both)
    made = kube.create(path, config_map("a", x="1"))
    assert made["kind"] == "ConfigMap"
    assert made["metadata"]["uid"]
    assert kube.get(f"{path}/a") == made
    listed = kube.get(path)
    assert listed["kind"] == "ConfigMapList"
    assert listed["items"] == [{k: v for k, v in made.items() if k not in ("kind", "apiVersion")}]
    deleted = kube.request("DELETE", f"{path}/a").json
    assert deleted["status"] == "Success"
    assert deleted["details"] == {
        "name": "a",
        "kind": "configmaps",
        "uid": made["metadata"]["uid"],
    }
    missing = kube.request("GET", f"{path}/a")
    assert missing.code == 404
    assert missing.json["message"] == 'configmaps "a" not found'


def test_an_update_of_an_older_version_is_a_conflict(
    kube_on_both: KubeClient, namespace_on_both: str
) -> None:
    kube, path = kube_on_both, maps(namespace_on_both)
    first = kube.create(path, config_map("a", x="1"))
    second = kube.request("PUT", f"{path}/a", first | {"data": {"x": "2"}}).json
    assert second["data"] == {"x": "2"}
    refused = kube.request("PUT", f"{path}/a", first | {"data": {"x": "3"}})
    assert refused.code == 409
    assert refused.json["message"] == (
        'Operation cannot be fulfilled on configmaps "a": the object has been modified; please'
        " apply your changes to the latest version and try again"
    )


def test_a_no_op_write_keeps_the_resource_version(
    kube_on_both: KubeClient, namespace_on_both: str
) -> None:
    kube, path = kube_on_both, maps(namespace_on_both)
    made = kube.create(path, config_map("a", x="1"))
    same = kube.patch(f"{path}/a", {"data": {"x": "1"}})
    assert same["metadata"]["resourceVersion"] == made["metadata"]["resourceVersion"]


def test_a_watch_from_a_list_sees_every_later_change_once_and_in_order(
    kube_on_both: KubeClient, namespace_on_both: str
) -> None:
    kube, path = kube_on_both, maps(namespace_on_both)
    kube.create(path, config_map("a", x="0"))
    start = kube.get(path)["metadata"]["resourceVersion"]
    for number in range(1, 4):
        kube.patch(f"{path}/a", {"data": {"x": str(number)}})
    with kube.watch(path, resourceVersion=start) as events:
        past = list(itertools.islice(events, 3))
        kube.request("DELETE", f"{path}/a")
        last = next(events)
    assert [event["object"]["data"]["x"] for event in past] == ["1", "2", "3"]
    assert {event["type"] for event in past} == {"MODIFIED"}
    assert last["type"] == "DELETED"
    versions = [int(e["object"]["metadata"]["resourceVersion"]) for e in [*past, last]]
    assert versions == sorted(set(versions))


def test_a_watch_sees_an_object_come_and_go_as_its_labels_change(
    kube: KubeClient, namespace: str
) -> None:
    path = maps(namespace)
    kube.create(path, config_map("a"))
    start = kube.get(path)["metadata"]["resourceVersion"]
    wanted = {"resourceVersion": start, "labelSelector": "wanted=yes"}
    with kube.watch(path, **wanted, timeoutSeconds="0") as events:  # 0 means the default timeout
        kube.patch(f"{path}/a", {"metadata": {"labels": {"wanted": "yes"}}})
        kube.patch(f"{path}/a", {"data": {"x": "1"}})
        kube.patch(f"{path}/a", {"metadata": {"labels": {"wanted": "no"}}})
        seen = [(e["type"], e["object"].get("data")) for e in itertools.islice(events, 3)]
    assert seen == [("ADDED", None), ("MODIFIED", {"x": "1"}), ("DELETED", {"x": "1"})]


def test_pages_of_a_list_come_from_one_revision(
    kube_on_both: KubeClient, namespace_on_both: str
) -> None:
    kube, path = kube_on_both, maps(namespace_on_both)
    for name in "abcde":
        kube.create(path, config_map(name))
    page = kube.get(path, limit="2")
    assert page["metadata"]["remainingItemCount"] == 3
    kube.request("DELETE", f"{path}/d")
    names = [item["metadata"]["name"] for item in page["items"]]
    while token := page["metadata"].get("continue"):
        page = kube.get(path, **{"limit": "2", "continue": token})
        names += [item["metadata"]["name"] for item in page["items"]]
    assert names == list("abcde")


def test_a_streaming_list_ends_with_a_bookmark_and_continues_as_a_watch(
    kube: KubeClient, namespace: str
) -> None:
    path = maps(namespace)
    kube.create(path, config_map("a"))
    with kube.watch(
        path,
        sendInitialEvents="true",
        resourceVersionMatch="NotOlderThan",
        allowWatchBookmarks="true",
    ) as events:
        added, mark = next(events), next(events)
        kube.create(path, config_map("b"))
        later = next(events)
    assert (added["type"], added["object"]["metadata"]["name"]) == ("ADDED", "a")
    assert mark["type"] == "BOOKMARK"
    assert mark["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
    assert later["object"]["metadata"]["name"] == "b"


def test_a_table_names_its_columns_and_holds_metadata(kube: KubeClient, namespace: str) -> None:
    path = maps(namespace)
    kube.create(path, config_map("a", x="1"))
    accept = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"}
    shown = kube.request("GET", path, headers=accept).json
    assert [column["name"] for column in shown["columnDefinitions"]] == ["Name", "Data", "Age"]
    (row,) = shown["rows"]
    assert row["cells"][:2] == ["a", 1]
    assert row["object"]["metadata"]["name"] == "a"


def test_creating_in_a_missing_namespace_fails(kube: KubeClient) -> None:
    refused = kube.request("POST", maps("nowhere"), config_map("a"))
    assert refused.code == 404
    assert refused.json["message"] == 'namespaces "nowhere" not found'


def test_an_object_with_a_finalizer_is_removed_when_the_finalizer_is(
    kube: KubeClient, namespace: str
) -> None:
    path = maps(namespace)
    made = config_map("a")
    made["metadata"]["finalizers"] = ["example.com/hold"]
    kube.create(path, made)
    marked = kube.request("DELETE", f"{path}/a").json
    assert marked["metadata"]["deletionTimestamp"]
    assert kube.get(f"{path}/a")["metadata"]["deletionGracePeriodSeconds"] == 0
    kube.patch(f"{path}/a", {"metadata": {"finalizers": None}})
    assert kube.request("GET", f"{path}/a").code == 404


@pytest.mark.parametrize(
    ("spec", "deletes", "marks"),
    [
        ({}, [{}], [0]),
        ({}, [{"dryRun": "All"}, {}], [0]),
        ({"nodeName": "n"}, [{"gracePeriodSeconds": "0"}], [0]),
        ({"nodeName": "n"}, [{}, {"gracePeriodSeconds": "0"}], [30, 0]),
    ],
)
def test_watchers_see_a_pod_terminate_even_if_it_is_removed_at_once(
    kube: KubeClient,
    namespace: str,
    spec: dict[str, str],
    deletes: list[dict[str, Any]],
    marks: list[int],
) -> None:
    """LeaderWorkerSet restarts a group when it sees the deletionTimestamp of one of its pods."""
    path = f"/api/v1/namespaces/{namespace}/pods"
    spec_of_pod = {"containers": [{"name": "c", "image": "i"}], **spec}
    made = kube.create(path, {"metadata": {"name": "a"}, "spec": spec_of_pod})
    for query in deletes:
        assert kube.request("DELETE", f"{path}/a", **query).code == 200
    seen = []
    with kube.watch(path, resourceVersion=made["metadata"]["resourceVersion"]) as events:
        for event in events:
            seen.append((event["type"], event["object"]["metadata"]["deletionGracePeriodSeconds"]))
            if event["type"] == "DELETED":
                break
    assert seen == [*(("MODIFIED", grace_s) for grace_s in marks), ("DELETED", 0)]


def test_an_object_that_was_read_is_created_in_a_dry_run(kube: KubeClient, namespace: str) -> None:
    """`kubectl diff` sends objects with a resourceVersion, which a real create would reject."""
    body = config_map("a") | {"metadata": {"name": "a", "resourceVersion": "5"}}
    assert kube.request("POST", maps(namespace), body, dryRun="All").code == 201
    assert kube.request("POST", maps(namespace), body).code == 500


YAML = b"""\
kind: ConfigMap
metadata:
  name: a
data:
  key: one
  other: two
  key: three
"""


def test_a_duplicate_yaml_key_is_reported_as_for_json(kube: KubeClient, namespace: str) -> None:
    why = 'yaml: unmarshal errors:\n  line 7: key "key" already set in map'
    headers = {"Content-Type": "application/yaml"}

    def create(validation: str) -> Response:
        return kube.request(
            "POST", maps(namespace), YAML, headers=headers, fieldValidation=validation
        )

    strict = create("Strict")
    assert (strict.code, strict.json["message"].partition("strict decoding error: ")[2]) == (
        400,
        why,
    )
    result = create("Warn")
    assert (result.code, len(result.warnings)) == (201, 1)
    assert result.json["data"] == {"key": "three", "other": "two"}
    applied = kube.request(
        "PATCH",
        f"{maps(namespace)}/a",
        b"apiVersion: v1\n" + YAML,
        headers={"Content-Type": "application/apply-patch+yaml"},
        fieldManager="m",
        fieldValidation="Strict",
        force="true",
    )
    prefix = "error strict decoding YAML: error converting YAML to JSON: "
    assert applied.json["message"] == prefix + why.replace("7", "8")


def test_odd_requests_get_the_verdicts_of_kube_apiserver(kube: KubeClient, namespace: str) -> None:
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    gone = {"manager": "old", "operation": "Update", "apiVersion": "v0", "fieldsType": "FieldsV1"}
    metadata = {"name": "a", "managedFields": [gone | {"fieldsV1": {"f:secrets": {}}}]}
    assert "managedFields" not in kube.create(accounts, {"metadata": metadata})["metadata"]
    for method, patch_type, body, code in (
        ("DELETE", "", {"preconditions": {"uid": ""}}, 409),
        ("DELETE", "", {"propagationPolicy": ""}, 422),
        ("DELETE", "", {"apiVersion": "a/b/c"}, 400),
        ("PATCH", "merge-patch+", {"kind": "Other"}, 422),
        ("PATCH", "merge-patch+", {"apiVersion": None}, 400),
        ("PATCH", "strategic-merge-patch+", {"kind": "Other"}, 200),
    ):
        headers = {"Content-Type": f"application/{patch_type}json"}
        assert kube.request(method, f"{accounts}/a", body, headers=headers).code == code, body
    deleted = kube.request("DELETE", f"{accounts}/a", dryRun="All").json
    assert "deletionTimestamp" not in deleted["metadata"]


def test_concurrent_patches_without_a_version_never_conflict(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    kube.create(path, {"metadata": {"name": "a"}})
    with ThreadPoolExecutor(40) as writers:
        list(writers.map(lambda at: kube.patch(f"{path}/a", {"data": {str(at): ""}}), range(80)))
    assert len(kube.get(f"{path}/a")["data"]) == 80
