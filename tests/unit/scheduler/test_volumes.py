"""A pod's claims constrain its node, or keep it pending."""

from collections.abc import Iterable

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.scheduler.decision import decide
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo
from kvstore_kube.scheduler.volumes import volumes_of
from tests.support.controllers.objects import node, pod

CLASSES: dict[str, JsonObject] = {
    "at-once": {"volumeBindingMode": "Immediate"},
    "later": {"volumeBindingMode": "WaitForFirstConsumer", "provisioner": "example.org/disks"},
}
ON_N2 = {
    "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n2"]}]
}
ON_NODE_2: JsonObject = {"required": {"nodeSelectorTerms": [ON_N2]}}


class Volumes(dict[str, JsonObject]):
    def all(self) -> Iterable[JsonObject]:
        return self.values()


VOLUMES = Volumes(disk={"spec": {"nodeAffinity": ON_NODE_2}}, share={"spec": {}})


def claim(volume: str = "", storage_class: str = "", **metadata: str) -> JsonObject:
    return {
        "metadata": metadata,
        "spec": {"volumeName": volume, "storageClassName": storage_class},
        "status": {"phase": "Bound" if volume else "Pending"},
    }


def decided(claimed: JsonObject | None) -> tuple[list[str], str]:
    """Return the feasible nodes for a pod with a claim, and the failure message."""
    pending = pod("p", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    claims = {"default/data": claimed} if claimed else {}
    found = volumes_of(pending, claims.get, VOLUMES, CLASSES.get)
    snapshot = Snapshot([NodeInfo(node("n1")), NodeInfo(node("n2"))])
    decision = decide(PodInfo(pending, volumes=found), snapshot, None)
    return decision.best, decision.why()


def test_a_pod_is_scheduled_where_its_volume_is() -> None:
    best, why = decided(claim("disk"))
    assert best == ["n2"]
    assert (
        why == "0/1 nodes are available: 1 node(s) didn't match PersistentVolume's node affinity."
    )
    assert decided(claim("share"))[0] == ["n1", "n2"]


def test_a_wait_for_first_consumer_claim_does_not_block_scheduling() -> None:
    assert decided(claim(storage_class="later"))[0] == ["n1", "n2"]
    selected = {"annotations": {"volume.kubernetes.io/selected-node": "n2"}}
    delayed = claim(storage_class="later")
    assert decided({**delayed, "metadata": selected})[0] == ["n2"]


def local(name: str, size: str) -> JsonObject:
    """Return a volume that is on the second node only."""
    return {
        "metadata": {"name": name},
        "spec": {
            "capacity": {"storage": size},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "nodeAffinity": ON_NODE_2,
        },
    }


def local_claim(name: str, size: str) -> JsonObject:
    return {
        "metadata": {"namespace": "default", "name": name, "uid": name},
        "spec": {
            "storageClassName": "local",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}},
        },
        "status": {"phase": "Pending"},
    }


NO_PLACE = "0/2 nodes are available: 2 node(s) didn't find available persistent volumes to bind."


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        (["1Gi"], ["n2"]),
        (["1Gi", "5Gi"], ["n2"]),
        (["5Gi", "5Gi"], []),
        (["9Gi"], []),
    ],
)
def test_local_volume_claims_need_a_node_with_enough_free_volumes(
    sizes: list[str], expected: list[str]
) -> None:
    names = [f"c{number}" for number in range(len(sizes))]
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]
    pending = pod("p", volumes=volumes)
    claims = {
        f"default/{name}": local_claim(name, size) for name, size in zip(names, sizes, strict=True)
    }
    there = Volumes(small=local("small", "2Gi"), large=local("large", "6Gi"))
    classes = {"local": {**CLASSES["later"], "provisioner": "kubernetes.io/no-provisioner"}}
    found = volumes_of(pending, claims.get, there, classes.get)
    snapshot = Snapshot([NodeInfo(node("n1")), NodeInfo(node("n2"))])
    decision = decide(PodInfo(pending, volumes=found), snapshot, None)
    assert decision.best == expected
    if not expected:
        assert decision.why() == NO_PLACE


def test_a_read_write_once_pod_claim_keeps_a_second_pod_pending() -> None:
    first = pod("p", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    other = {**first, "metadata": {**first["metadata"], "name": "q", "uid": "q"}}
    claimed = claim("share")
    claimed["spec"]["accessModes"] = ["ReadWriteOncePod"]
    claims = {"default/data": claimed}
    info = PodInfo(first, volumes=volumes_of(first, claims.get, VOLUMES, CLASSES.get))
    user = NodeInfo(node("n1"), (PodInfo(other),))
    free = NodeInfo(node("n2"))
    decision = decide(info, Snapshot([user, free]), None)
    assert decision.best == []
    assert "2 node has pod using PersistentVolumeClaim with the same name" in decision.why()
    assert not any(
        rejection.is_final for found in decision.rejections.values() for rejection in found
    )
    assert decide(info, Snapshot([free]), None).best == ["n2"]


@pytest.mark.parametrize(
    ("claimed", "why"),
    [
        (None, 'persistentvolumeclaim "data" not found'),
        (claim("disk", deletionTimestamp="now"), 'persistentvolumeclaim "data" is being deleted'),
        (claim(storage_class="at-once"), "pod has unbound immediate PersistentVolumeClaims"),
    ],
)
def test_a_pod_waits_for_its_claims(claimed: JsonObject | None, why: str) -> None:
    assert decided(claimed) == ([], f"0/2 nodes are available: {why}.")
