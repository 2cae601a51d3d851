"""Filters and scores the nodes for one pod. Pure."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kvstore_kube.kube_api.selectors import LabelSelector
from kvstore_kube.scheduler import scores
from kvstore_kube.scheduler.affinity import InterPodAffinity
from kvstore_kube.scheduler.filters import RULES, Reason, Rule, exclusive_claims, volumes
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo
from kvstore_kube.scheduler.spread import TopologySpread


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of filtering and scoring the nodes for one pod."""

    scores: Mapping[str, int] = field(default_factory=dict)
    """The feasible nodes, each with its score."""
    rejections: Mapping[str, Sequence[Reason]] = field(default_factory=dict)
    """The infeasible nodes, each with the reasons of the first filter that rejected it."""
    parts: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    """The weighted scores, by plugin and node."""
    obstacle: str = ""
    """The reason that rules out every node before filtering, if any."""

    @property
    def best(self) -> list[str]:
        """The sorted names of the nodes with the highest score."""
        highest = max(self.scores.values(), default=0)
        return sorted(name for name, score in self.scores.items() if score == highest)

    def why(self) -> str:
        """Return the FailedScheduling message, worded like kube-scheduler's."""
        if not self.rejections:
            return "no nodes available to schedule pods"
        if self.obstacle:
            return f"0/{len(self.rejections)} nodes are available: {self.obstacle}."
        counts = Counter(reason.text for reasons in self.rejections.values() for reason in reasons)
        shown = sorted(f"{count} {text}" for text, count in counts.items())
        return f"0/{len(self.rejections)} nodes are available: {', '.join(shown)}."


def decide(pod: PodInfo, snapshot: Snapshot, kind: LabelSelector | None) -> Decision:
    """Filter and score all nodes for a pod.

    `kind` selects the pods of the same Service or controller, for default spreading. Every plugin
    runs on every node; those that depend on other pods count them only once.
    """
    if pod.volumes.obstacle:
        reasons = [Reason(pod.volumes.obstacle, is_final=True)]
        rejected = {node.name: reasons for node in snapshot.nodes}
        return Decision(rejections=rejected, obstacle=pod.volumes.obstacle)
    affinity = InterPodAffinity(pod, snapshot)
    spread = TopologySpread(pod, snapshot, kind)
    rules = (*RULES, exclusive_claims(pod, snapshot), volumes, spread.rule, affinity.rule)
    feasible: list[NodeInfo] = []
    rejections: dict[str, Sequence[Reason]] = {}
    for node in snapshot.nodes:
        reasons = rejection(pod, node, rules)
        if reasons:
            rejections[node.name] = reasons
        else:
            feasible.append(node)
    parts = scores.weighted(pod, feasible, snapshot, affinity, spread)
    total = {node.name: sum(part[node.name] for part in parts.values()) for node in feasible}
    return Decision(total, rejections, parts)


def rejection(pod: PodInfo, node: NodeInfo, rules: Sequence[Rule]) -> list[Reason]:
    """Return the reasons of the first filter that rejects the node."""
    for rule in rules:
        reasons = rule(pod, node)
        if reasons:
            return reasons
    return []


def reasons_against(pod: PodInfo, node: NodeInfo, snapshot: Snapshot) -> list[Reason]:
    """Return why `pod` cannot run on `node`, which is part of `snapshot`; empty if it can."""
    affinity, spread = InterPodAffinity(pod, snapshot), TopologySpread(pod, snapshot, None)
    rules = (*RULES, exclusive_claims(pod, snapshot), volumes, spread.rule, affinity.rule)
    return rejection(pod, node, rules)
