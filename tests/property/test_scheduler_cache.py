"""The scheduler's incrementally updated snapshot equals one that is rebuilt from scratch."""

import os
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.scheduler.cache import Cache
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo
from tests.support.controllers.objects import node, pod

SCENARIOS = settings(max_examples=500 if os.environ.get("KVSTORE_FULL") else 60, deadline=None)


def shown(snapshot: Snapshot) -> list[tuple[object, ...]]:
    return [
        (
            info.name,
            info.labels,
            sorted(placed.uid for placed in info.pods),
            {name: amount for name, amount in info.requested.items() if amount},
            dict(info.scored_requested),
            sorted(info.host_ports),
        )
        for info in snapshot.nodes
    ]


class Model:
    """All current objects, and a snapshot built from them."""

    def __init__(self) -> None:
        self.nodes: dict[str, JsonObject] = {}
        self.pods: dict[str, JsonObject] = {}
        self.assumed: dict[str, str] = {}

    def snapshot(self, candidate: PodInfo) -> Snapshot:
        infos = []
        for name in sorted(self.nodes):
            here = [
                PodInfo(obj, name)
                for uid, obj in sorted(self.pods.items())
                if self._place(uid, obj, candidate) == name
            ]
            infos.append(NodeInfo(self.nodes[name], tuple(here)))
        return Snapshot(infos)

    def _place(self, uid: str, obj: JsonObject, candidate: PodInfo) -> str:
        if string_at(obj, "status", "phase") == "Succeeded":
            return ""
        if name := string_at(obj, "spec", "nodeName") or self.assumed.get(uid, ""):
            return name
        if uid == candidate.uid or obj["spec"].get("priority", 0) < candidate.priority:
            return ""
        return string_at(obj, "status", "nominatedNodeName")


@pytest.mark.slow
@SCENARIOS
@given(seed=st.integers(0, 1 << 32))
def test_an_incremental_snapshot_equals_a_rebuilt_one(seed: int) -> None:
    rng = random.Random(seed)
    cache, model = Cache(dict), Model()
    names = [f"n{number}" for number in range(4)]
    for step in range(80):
        uid = f"uid-p{rng.randrange(8)}"
        match rng.randrange(8):
            case 0:
                obj = node(rng.choice(names), cpu=rng.choice(["1", "4"]), labels={"z": str(step)})
                model.nodes[obj["metadata"]["name"]] = obj
                cache.set_node(obj)
            case 1:
                name = rng.choice(names)
                model.nodes.pop(name, None)
                cache.remove_node(name)
            case 2 | 3 if uid not in model.pods:
                obj = pod(
                    uid.removeprefix("uid-"), cpu=rng.choice(["100m", "1"]), host_port=step + 1
                )
                obj["spec"]["priority"] = rng.choice([0, 5])
                obj["status"] = {"nominatedNodeName": rng.choice(["", *names])}
                model.pods[uid] = obj
                cache.set_pod(obj)
            case 4 if uid in model.pods and not string_at(model.pods[uid], "spec", "nodeName"):
                model.assumed[uid] = rng.choice(names)
                cache.assume(PodInfo(model.pods[uid], model.assumed[uid]))
            case 5 if uid in model.assumed:
                del model.assumed[uid]
                cache.forget(uid)
                cache.set_pod(model.pods[uid])
            case 6 if uid in model.pods:
                obj = model.pods[uid]
                name = string_at(obj, "spec", "nodeName") or model.assumed.pop(uid, "n0")
                phase = rng.choice(["Running", "Running", "Succeeded"])
                model.assumed.pop(uid, None)
                obj = {**obj, "spec": {**obj["spec"], "nodeName": name}, "status": {"phase": phase}}
                model.pods[uid] = obj
                cache.set_pod(obj)
            case 7 if uid in model.pods:
                del model.pods[uid]
                model.assumed.pop(uid, None)
                cache.remove_pod(uid)
            case _:
                pass
        candidate = PodInfo(pod("asking", priority=rng.choice([0, 3])))
        assert shown(cache.snapshot(candidate)) == shown(model.snapshot(candidate))
