"""The score plugins, which rate each node from 0 to 100, and their weights. Pure."""

from collections.abc import Mapping, Sequence

from kvstore_kube.kube_api.node_selection import is_tolerated
from kvstore_kube.kube_api.objects import integer_at, list_at, object_at, string_at
from kvstore_kube.scheduler.affinity import InterPodAffinity
from kvstore_kube.scheduler.filters import matches_term
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import CPU, MEMORY, PodInfo
from kvstore_kube.scheduler.spread import TopologySpread

Scores = dict[str, int]
BEST = 100
_MIB = 1 << 20
_IMAGES_MIN = 23 * _MIB
_IMAGES_MAX = 1000 * _MIB


WEIGHTS: Mapping[str, int] = {
    "TaintToleration": 3,
    "NodeAffinity": 2,
    "NodeResourcesFit": 1,
    "NodeResourcesBalancedAllocation": 1,
    "PodTopologySpread": 2,
    "InterPodAffinity": 2,
    "ImageLocality": 1,
}
"""kube-scheduler's default weights, by plugin name."""


def weighted(
    pod: PodInfo,
    feasible: Sequence[NodeInfo],
    snapshot: Snapshot,
    affinity: InterPodAffinity,
    spread: TopologySpread,
) -> dict[str, Scores]:
    """Return the weighted node scores of each plugin, omitting plugins that do not apply."""
    by_rule: dict[str, Scores | None] = {
        "TaintToleration": untolerated_taints(pod, feasible),
        "NodeAffinity": preferred_nodes(pod, feasible),
        "NodeResourcesFit": least_allocated(pod, feasible),
        "NodeResourcesBalancedAllocation": balanced(pod, feasible),
        "PodTopologySpread": spread.scores(feasible),
        "InterPodAffinity": affinity.scores(feasible),
        "ImageLocality": images(pod, feasible, snapshot),
    }
    return {
        rule: {name: score * WEIGHTS[rule] for name, score in scores.items()}
        for rule, scores in by_rule.items()
        if scores is not None
    }


def least_allocated(pod: PodInfo, feasible: Sequence[NodeInfo]) -> Scores:
    """Prefer emptier nodes: the mean free share of cpu and memory."""
    return {node.name: _left(pod, node) for node in feasible}


def _left(pod: PodInfo, node: NodeInfo) -> int:
    parts = []
    for name in (CPU, MEMORY):
        whole = node.allocatable.get(name, 0)
        if whole:
            used = node.scored_requested.get(name, 0) + pod.scored_requests.get(name, 0)
            parts.append(max(whole - used, 0) * BEST // whole)
    return sum(parts) // len(parts) if parts else 0


def balanced(pod: PodInfo, feasible: Sequence[NodeInfo]) -> Scores | None:
    """Prefer nodes that use cpu and memory equally; None if the pod requests neither."""
    if not any(pod.requests.get(name) for name in (CPU, MEMORY)):
        return None
    return {node.name: _balance(pod, node) for node in feasible}


def _balance(pod: PodInfo, node: NodeInfo) -> int:
    parts = []
    for name in (CPU, MEMORY):
        whole = node.allocatable.get(name, 0)
        if whole:
            used = node.requested.get(name, 0) + pod.requests.get(name, 0)
            parts.append(min(used / whole, 1.0))
    deviation = abs(parts[0] - parts[1]) / 2 if len(parts) == 2 else 0.0  # noqa: PLR2004 - cpu, memory
    return int((1 - deviation) * BEST)


def untolerated_taints(pod: PodInfo, feasible: Sequence[NodeInfo]) -> Scores:
    """Prefer nodes with fewer PreferNoSchedule taints that the pod does not tolerate."""
    tolerations = [
        toleration
        for toleration in pod.tolerations
        if string_at(toleration, "effect") in ("", "PreferNoSchedule")
    ]
    counts = {
        node.name: sum(
            string_at(taint, "effect") == "PreferNoSchedule"
            and not is_tolerated(taint, tolerations)
            for taint in node.taints
        )
        for node in feasible
    }
    most = max(counts.values(), default=0)
    return {name: BEST - (count * BEST // most if most else 0) for name, count in counts.items()}


def preferred_nodes(pod: PodInfo, feasible: Sequence[NodeInfo]) -> Scores | None:
    """Prefer nodes that match the pod's preferred node affinity; None if it has none."""
    path = ("affinity", "nodeAffinity", "preferredDuringSchedulingIgnoredDuringExecution")
    preferences = list_at(pod.spec, *path)
    if not preferences:
        return None
    sums = {
        node.name: sum(
            integer_at(preference, "weight")
            for preference in preferences
            if matches_term(object_at(preference, "preference"), node)
        )
        for node in feasible
    }
    most = max(sums.values(), default=0)
    return {name: total * BEST // most if most else 0 for name, total in sums.items()}


def images(pod: PodInfo, feasible: Sequence[NodeInfo], snapshot: Snapshot) -> Scores:
    """Prefer nodes that have the pod's images, by size; less if only few nodes have them."""
    containers = list_at(pod.spec, "initContainers") + list_at(pod.spec, "containers")
    names = [_with_tag(string_at(container, "image")) for container in containers]
    most = _IMAGES_MAX * max(len(names), 1)
    result: Scores = {}
    for node in feasible:
        present = sum(
            size * snapshot.nodes_by_image[name] // len(snapshot.nodes)
            for name in names
            if (size := node.image_sizes.get(name, 0))
        )
        clipped = min(max(present, _IMAGES_MIN), most)
        result[node.name] = BEST * (clipped - _IMAGES_MIN) // (most - _IMAGES_MIN)
    return result


def _with_tag(image: str) -> str:
    return image if ":" in image.rpartition("/")[2] else f"{image}:latest"
