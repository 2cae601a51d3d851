"""Preemption: selects lower-priority pods to evict so that a pod fits on a node. Pure."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from kvstore_kube.kube_api.accessors import namespace_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, member, string_at
from kvstore_kube.kube_api.selectors import label_selector
from kvstore_kube.kube_api.times import unix_of
from kvstore_kube.scheduler.decision import Decision, reasons_against
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo

NOT_HELPFUL = "Preemption is not helpful for scheduling"
NO_VICTIMS = "No preemption victims found for incoming pod"
_PRIORITY_OFFSET = 1 << 31


@dataclass(frozen=True, slots=True)
class Candidate:
    """A node on which the pod would fit without `victims`."""

    node_name: str
    victims: Sequence[PodInfo]
    violations: int
    """The number of victims whose eviction violates a PodDisruptionBudget."""


@dataclass(frozen=True, slots=True)
class Preemption:
    """The result: a candidate, or why there is none."""

    chosen: Candidate | None
    why: str = ""


def may_preempt(pod: PodInfo, snapshot: Snapshot) -> bool:
    """Whether a pod may preempt: its policy allows it, and no earlier victim is terminating."""
    if string_at(pod.spec, "preemptionPolicy") == "Never":
        return False
    nominated = string_at(pod.pod, "status", "nominatedNodeName")
    return not any(
        other.is_terminating and other.priority < pod.priority
        for other, node in snapshot.pods
        if node.name == nominated
    )


def preempt(
    pod: PodInfo, snapshot: Snapshot, decision: Decision, budgets: Sequence[JsonObject]
) -> Preemption:
    """Choose the node with the least important victims, among those where preemption can help."""
    refusals: Counter[str] = Counter()
    candidates: list[Candidate] = []
    for node in snapshot.nodes:
        reasons = decision.rejections.get(node.name, ())
        if any(reason.is_final for reason in reasons):
            refusals[NOT_HELPFUL] += 1
            continue
        outcome = _candidate(pod, node, snapshot, budgets)
        if isinstance(outcome, Candidate):
            candidates.append(outcome)
        else:
            refusals.update(outcome)
    if candidates:
        return Preemption(min(candidates, key=_cost))
    shown = ", ".join(sorted(f"{count} {text}" for text, count in refusals.items()))
    return Preemption(None, f"preemption: 0/{len(snapshot.nodes)} nodes are available: {shown}.")


def _candidate(
    pod: PodInfo, node: NodeInfo, snapshot: Snapshot, budgets: Sequence[JsonObject]
) -> Candidate | list[str]:
    """Select a node's victims: remove all lower-priority pods, then reprieve as many as fit.

    More important pods are reprieved first. If the pod never fits, return the reasons.
    """
    lesser = [other for other in node.pods if other.priority < pod.priority]
    if not lesser:
        return [NO_VICTIMS]
    bare = node.without(lesser)
    if reasons := reasons_against(pod, bare, snapshot.replaced(bare)):
        return [reason.text for reason in reasons]
    protected, others = _by_protection(sorted(lesser, key=_importance), budgets)
    victims: list[PodInfo] = []
    violations = 0
    for group, violates in ((protected, True), (others, False)):
        for other in group:
            fuller = bare.with_pod(other)
            if reasons_against(pod, fuller, snapshot.replaced(fuller)):
                victims.append(other)
                violations += violates
            else:
                bare = fuller
    return Candidate(node.name, victims, violations)


def _importance(pod: PodInfo) -> tuple[int, float, str]:
    """Sort key: higher priority first, then the pod that has run for longer."""
    return (-pod.priority, _started(pod), pod.name)


def _started(pod: PodInfo) -> float:
    return unix_of(string_at(pod.pod, "status", "startTime"))


def _by_protection(
    pods: Iterable[PodInfo], budgets: Sequence[JsonObject]
) -> tuple[list[PodInfo], list[PodInfo]]:
    """Split pods into those that a disruption budget protects, and the others."""
    allowed = [integer_at(budget, "status", "disruptionsAllowed") for budget in budgets]
    protected: list[PodInfo] = []
    others: list[PodInfo] = []
    for pod in pods:
        is_protected = False
        for index, budget in enumerate(budgets):
            if _covers(budget, pod):
                allowed[index] -= 1
                is_protected |= allowed[index] < 0
        (protected if is_protected else others).append(pod)
    return protected, others


def _covers(budget: JsonObject, pod: PodInfo) -> bool:
    if namespace_of(budget) != pod.namespace or not pod.labels:
        return False
    disrupted: Mapping[str, object] = member(budget, "status", "disruptedPods") or {}
    return pod.name not in disrupted and label_selector(member(budget, "spec", "selector")).matches(
        pod.labels
    )


def _cost(candidate: Candidate) -> tuple[int, int, int, int, float, str]:
    victims = candidate.victims
    highest = max((victim.priority for victim in victims), default=-_PRIORITY_OFFSET)
    worthiest = [victim for victim in victims if victim.priority == highest]
    return (
        candidate.violations,
        highest,
        sum(victim.priority + _PRIORITY_OFFSET for victim in victims),
        len(victims),
        -min(map(_started, worthiest), default=0.0),
        candidate.node_name,
    )
