"""A cluster keeps its release until it is told otherwise, and is migrated when it changes."""

import asyncio
import json
from typing import Any, cast

import pytest

from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.storage.store import Page, Store, Stored
from kvstore_kube.apiserver.stored_release import settle
from kvstore_kube.controllers.workloads.revisions import data_of
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.release import ReleaseError

MARKER, NAMESPACE = "/registry/kvstore.release", "/registry/namespaces/default"
TEMPLATE = "/registry/podtemplates/default/a"


class FakeStore(dict[str, bytes]):
    async def get(self, key: str) -> Stored | None:
        return Stored(key, self[key], 1) if key in self else None

    async def list(self, start: str, end: str, **_: Any) -> Page:
        keys = sorted(key for key in self if start <= key < end)
        return Page(tuple(Stored(key, self[key], 1) for key in keys), 1, 0)

    async def update(self, key: str, value: bytes, **_: Any) -> int:
        self[key] = value
        return 1

    create = update

    def start(self, **settings: Any) -> int:
        return asyncio.run(settle(cast("Store", self), Config(**settings))).minor


def test_a_new_cluster_gets_the_newest_release() -> None:
    assert FakeStore().start() == release.MINORS[-1]


def test_a_cluster_keeps_its_release_until_told_otherwise() -> None:
    store = FakeStore()
    assert [store.start(minor=minor) for minor in (34, None, 36, None)] == [34, 34, 36, 36]


def test_a_cluster_without_a_record_is_1_33_and_an_upgrade_migrates_its_objects() -> None:
    template = {"metadata": {"creationTimestamp": None}, "spec": {"containers": []}}
    stored = json.dumps({"metadata": {"name": "a"}, "template": template}).encode()
    store = FakeStore({NAMESPACE: b"k8s\0 is not JSON", TEMPLATE: stored})
    assert store.start() == 33
    assert json.loads(store[TEMPLATE])["template"]["metadata"] == {"creationTimestamp": None}
    assert store.start(minor=37) == 37
    assert json.loads(store[TEMPLATE])["template"]["metadata"] == {}
    assert store[NAMESPACE] == b"k8s\0 is not JSON"


def test_a_cluster_without_a_record_gets_new_defaults_in_all_copies_of_a_template() -> None:
    template = {"spec": {"containers": [{"name": "c", "resources": {"limits": {"cpu": "100u"}}}]}}
    owners = [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "a", "uid": "1"}]
    objects = {
        "/registry/daemonsets/default/a": {"spec": {"template": template}},
        "/registry/controllerrevisions/default/a": {
            "metadata": {"ownerReferences": owners},
            "data": {"spec": {"template": template | {"$patch": "replace"}}},
        },
        TEMPLATE: {"template": {"spec": {"hostnameOverride": "of-1-34"}}},
    }
    store = FakeStore({key: json.dumps(obj).encode() for key, obj in objects.items()})
    store[NAMESPACE] = b"{}"
    assert store.start() == 33
    owner, revision, later = (json.loads(store[key]) for key in objects)
    assert owner["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["cpu"] == "1m"
    assert json.dumps(revision["data"]) == json.dumps(data_of(owner))
    assert later == objects[TEMPLATE]
    assert store.start(minor=37) == 37
    owner, revision, _ = (json.loads(store[key]) for key in objects)
    assert json.dumps(revision["data"]) == json.dumps(data_of(owner))


@pytest.mark.parametrize("value", [b'{"release": "1.99"}', b"[]", b"\xff"])
def test_an_unsupported_record_needs_an_explicit_release(value: bytes) -> None:
    store = FakeStore({MARKER: value})
    with pytest.raises(ReleaseError, match="--emulated-version"):
        store.start()
    assert (store.start(minor=35), store.start()) == (35, 35)


def test_a_refused_start_records_nothing() -> None:
    store = FakeStore()
    with pytest.raises(ReleaseError, match="unrecognized feature gate"):
        store.start(feature_gates={"Nonsense": True})
    assert not store
