"""Random cluster states from a seed: some nodes with their pods, and one pending pod.

A seed gives the same state on every machine, because the decisions of a real kube-scheduler are
recorded by seed.
"""

import json
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from random import Random
from typing import TypeVar

from kvstore_kube.apiserver.registry.strategies.pods import compare_label_keys
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject
from tests.support.controllers.objects import node, pod

T = TypeVar("T")

HOSTNAME, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
NAMESPACES: dict[str, JsonObject] = {"default": {}, "other": {"team": "b"}}
"""The namespaces and their labels; both exist in every state."""
SERVICE: JsonObject = {"app": "web"}
"""The selector of the only Service, which is in the namespace `default`."""

_APPS = ("web", "db", "cache")
_IMAGES = {"python:3.13": 350 << 20, "nginx:latest": 70 << 20, "model:1": 2 << 30}
_TAINTS: tuple[JsonObject, ...] = (
    {"key": "gpu", "value": "yes", "effect": "NoSchedule"},
    {"key": "old", "value": "", "effect": "NoExecute"},
    {"key": "slow", "value": "disk", "effect": "PreferNoSchedule"},
    {"key": "gpu", "value": "no", "effect": "PreferNoSchedule"},
)
_TOLERATIONS: tuple[JsonObject, ...] = (
    {"key": "gpu", "operator": "Exists"},
    {"key": "gpu", "operator": "Equal", "value": "yes", "effect": "NoSchedule"},
    {"key": "old", "operator": "Exists", "effect": "NoExecute"},
    {"key": "slow", "operator": "Equal", "value": "disk"},
    {"key": "node.kubernetes.io/unschedulable", "operator": "Exists", "effect": "NoSchedule"},
    {"operator": "Exists"},
)
_NODE_EXPRESSIONS: tuple[JsonObject, ...] = (
    {"key": "disk", "operator": "In", "values": ["ssd"]},
    {"key": "disk", "operator": "NotIn", "values": ["ssd", "tape"]},
    {"key": "disk", "operator": "Exists"},
    {"key": "disk", "operator": "DoesNotExist"},
    {"key": "age", "operator": "Gt", "values": ["3"]},
    {"key": "age", "operator": "Lt", "values": ["5"]},
    {"key": ZONE, "operator": "In", "values": ["a", "b"]},
)


@dataclass(frozen=True, slots=True)
class State:
    """The input of a scheduling decision."""

    nodes: list[JsonObject]
    placed: list[JsonObject]
    """Pods that are bound to a node."""
    pod: JsonObject
    """The pending pod."""

    @property
    def digest(self) -> int:
        """Return a checksum that ties a recording to this state."""
        parts = [self.nodes, self.placed, self.pod]
        return zlib.crc32(json.dumps(parts, sort_keys=True).encode())


def drawn_state(seed: int) -> State:
    """Return the state of a seed."""
    rng = _StableRandom(seed)
    nodes = [_node(rng, f"n{number}") for number in range(3 + rng.below(5))]
    placed = [
        _pod(rng, f"{node['metadata']['name']}-{number}", node["metadata"]["name"])
        for node in nodes
        for number in range(rng.below(5))
    ]
    for second, obj in enumerate(placed):
        obj["spec"]["priority"] = rng.one((0, 0, 10, -5))
        obj["status"] = {"startTime": f"2026-01-01T00:00:{second:02}Z"}
    state = State(nodes, placed, _pod(rng, f"pod-{seed}"))
    state.pod["spec"]["priority"] = rng.one((0, 5, 100))
    with release.serve(release.Release(33)):  # that of the recording
        for obj in (*placed, state.pod):
            compare_label_keys(obj)  # as an API server does on admission
    return state


class _StableRandom:
    """Uses only `Random.random`, whose sequence for a seed is stable across Python versions."""

    def __init__(self, seed: int) -> None:
        self._random = Random(seed)

    def below(self, count: int) -> int:
        return int(self._random.random() * count)

    def happens(self, chance: float) -> bool:
        return self._random.random() < chance

    def one(self, things: Sequence[T]) -> T:
        return things[self.below(len(things))]

    def some(self, things: Sequence[T], chance: float) -> list[T]:
        return [thing for thing in things if self.happens(chance)]


def _node(rng: _StableRandom, name: str) -> JsonObject:
    labels = {HOSTNAME: name}
    if rng.happens(0.85):
        labels[ZONE] = rng.one("abc")
    if rng.happens(0.6):
        labels["disk"] = rng.one(("ssd", "hdd"))
    if rng.happens(0.5):
        labels["age"] = str(rng.below(9))
    more: JsonObject = {"taints": rng.some(_TAINTS, 0.08)}
    if rng.happens(0.05):
        more["unschedulable"] = True
    cpu, memory = rng.one(("2", "4", "7500m", "16")), rng.one(("4Gi", "15000Mi", "32Gi"))
    made = node(name, cpu=cpu, memory=memory, pods=rng.one(("4", "20", "110", "110")), **more)
    made["metadata"]["labels"] = labels
    status = made["status"]
    status["allocatable"]["ephemeral-storage"] = rng.one(("1Gi", "100Gi"))
    if rng.happens(0.2):
        status["allocatable"]["example.com/gpu"] = "2"
    status["capacity"] = dict(status["allocatable"])
    status["images"] = [
        {"names": [image], "sizeBytes": _IMAGES[image]} for image in rng.some(list(_IMAGES), 0.3)
    ]
    return made


def _pod(rng: _StableRandom, name: str, node_name: str = "") -> JsonObject:
    """Return a pod; a pending one has more constraints than a bound one."""
    choosy = 0.25 if node_name else 1.5
    labels = {"app": rng.one(_APPS)} if rng.happens(0.85) else {}
    if rng.happens(0.3):
        labels["release"] = rng.one(("1", "2"))
    spec: JsonObject = {"nodeName": node_name} if node_name else {}
    spec["affinity"] = _affinity(rng, choosy)
    if not node_name:
        spec |= _constraints(rng)
    made = pod(name, namespace="other" if rng.happens(0.2) else "default", labels=labels, **spec)
    made["spec"]["containers"] = [
        _container(rng, f"c{number}") for number in range(1 + rng.below(2))
    ]
    if rng.happens(0.15 * choosy):
        made["spec"]["initContainers"] = [_container(rng, "i0"), _container(rng, "i1")]
        made["spec"]["initContainers"][rng.below(2)]["restartPolicy"] = "Always"
    return made


def _container(rng: _StableRandom, name: str) -> JsonObject:
    made: JsonObject = {"name": name, "image": rng.one(("python:3.13", "nginx", "model:1"))}
    requests = {}
    if rng.happens(0.7):
        requests["cpu"] = rng.one(("50m", "300m", "0.7", "1"))
    if rng.happens(0.7):
        requests["memory"] = rng.one(("64Mi", "500M", "1Gi"))
    if rng.happens(0.1):
        requests["ephemeral-storage"] = "600Mi"
    made["resources"] = {"requests": requests}
    if rng.happens(0.04):
        made["resources"] = {
            "requests": {**requests, "example.com/gpu": "1"},
            "limits": {"example.com/gpu": "1"},
        }
    if rng.happens(0.15):
        port: JsonObject = {"containerPort": 80, "hostPort": rng.one((80, 81))}
        port["protocol"] = rng.one(("TCP", "TCP", "UDP"))
        if rng.happens(0.3):
            port["hostIP"] = rng.one(("127.0.0.1", "10.0.0.1"))
        made["ports"] = [port]
    return made


def _constraints(rng: _StableRandom) -> JsonObject:
    spec: JsonObject = {"tolerations": rng.some(_TOLERATIONS, 0.15)}
    if rng.happens(0.1):
        spec["nodeSelector"] = {"disk": rng.one(("ssd", "hdd"))}
    keys = rng.some((HOSTNAME, ZONE), 0.3)
    spec["topologySpreadConstraints"] = [_spread(rng, key) for key in keys]
    return spec


def _spread(rng: _StableRandom, key: str) -> JsonObject:
    must = rng.happens(0.5)
    made: JsonObject = {
        "topologyKey": key,
        "maxSkew": 1 + rng.below(3),
        "whenUnsatisfiable": "DoNotSchedule" if must else "ScheduleAnyway",
        "labelSelector": _selector(rng),
    }
    if must and rng.happens(0.2):
        made["minDomains"] = 3
    if rng.happens(0.2):
        made["nodeAffinityPolicy"] = "Ignore"
    if rng.happens(0.2):
        made["nodeTaintsPolicy"] = "Honor"
    if rng.happens(0.2):
        made["matchLabelKeys"] = ["release"]
    return made


def _affinity(rng: _StableRandom, choosy: float) -> JsonObject:
    required, preferred = (
        f"{when}DuringSchedulingIgnoredDuringExecution" for when in ("required", "preferred")
    )
    made: JsonObject = {}
    if rng.happens(0.1 * choosy):
        made["nodeAffinity"] = {
            required: {"nodeSelectorTerms": [_node_term(rng) for _ in range(1 + rng.below(2))]}
        }
    if rng.happens(0.25 * choosy):
        made.setdefault("nodeAffinity", {})[preferred] = [
            {"weight": 1 + rng.below(100), "preference": _node_term(rng)}
            for _ in range(1 + rng.below(2))
        ]
    for kind, chance in (("podAffinity", 0.1), ("podAntiAffinity", 0.15)):
        if rng.happens(chance * choosy):
            made.setdefault(kind, {})[required] = [_pod_term(rng)]
        if rng.happens(0.2 * choosy):
            made.setdefault(kind, {})[preferred] = [
                {"weight": 1 + rng.below(100), "podAffinityTerm": _pod_term(rng)}
                for _ in range(1 + rng.below(2))
            ]
    return made


def _node_term(rng: _StableRandom) -> JsonObject:
    if rng.happens(0.1):
        field = {"key": "metadata.name", "operator": rng.one(("In", "NotIn")), "values": ["n1"]}
        return {"matchFields": [field]}
    return {"matchExpressions": [rng.one(_NODE_EXPRESSIONS) for _ in range(1 + rng.below(2))]}


def _pod_term(rng: _StableRandom) -> JsonObject:
    term: JsonObject = {
        "topologyKey": rng.one((HOSTNAME, ZONE, ZONE)),
        "labelSelector": _selector(rng),
    }
    if rng.happens(0.2):
        term["namespaces"] = ["other"]
    if rng.happens(0.2):
        term["namespaceSelector"] = rng.one(({}, {"matchLabels": {"team": "b"}}))
    if rng.happens(0.15):
        term[rng.one(("matchLabelKeys", "mismatchLabelKeys"))] = ["release"]
    return term


def _selector(rng: _StableRandom) -> JsonObject:
    if rng.happens(0.8):
        return {"matchLabels": {"app": rng.one(_APPS)}}
    operator = rng.one(("In", "NotIn"))
    expression = {"key": "app", "operator": operator, "values": ["web", "db"]}
    return {"matchExpressions": [expression]}
