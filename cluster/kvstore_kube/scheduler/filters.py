"""The filter plugins, one function each, in kube-scheduler's order. Pure.

A filter returns its reasons for rejecting a node, worded like kube-scheduler's, or an empty list. A
reason is *final* (UnschedulableAndUnresolvable) if preemption cannot resolve it.
"""

from collections.abc import Callable
from typing import NamedTuple

from kvstore_kube.kube_api import node_selection
from kvstore_kube.kube_api.node_selection import is_tolerated, matches_selector
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.volume_claims import claims_of
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import CPU, MEMORY, PODS, PodInfo
from kvstore_kube.scheduler.volumes import arranged

UNSCHEDULABLE_TAINT = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}
_RESOURCE_ORDER = {CPU: 0, MEMORY: 1, "ephemeral-storage": 2}


class Reason(NamedTuple):
    """Why a node is excluded."""

    text: str
    is_final: bool = False


Rule = Callable[[PodInfo, NodeInfo], list[Reason]]


def named_nodes(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude the nodes that the pod's affinity does not name. This cheap filter runs first."""
    if pod.named_nodes is None or node.name in pod.named_nodes:
        return []
    return [Reason("node(s) didn't satisfy plugin(s) [NodeAffinity]", is_final=True)]


def unschedulable(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude cordoned nodes, unless the pod tolerates that."""
    if not node.is_unschedulable or is_tolerated(UNSCHEDULABLE_TAINT, pod.tolerations):
        return []
    return [Reason("node(s) were unschedulable", is_final=True)]


def node_name(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude all nodes but the one that the pod names."""
    wanted = string_at(pod.spec, "nodeName")
    if not wanted or wanted == node.name:
        return []
    return [Reason("node(s) didn't match the requested node name", is_final=True)]


def taints(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude nodes with a taint that the pod does not tolerate."""
    for taint in node.taints:
        if taint.get("effect") in ("NoSchedule", "NoExecute") and not is_tolerated(
            taint, pod.tolerations
        ):
            shown = f"{{{string_at(taint, 'key')}: {string_at(taint, 'value')}}}"
            return [Reason(f"node(s) had untolerated taint {shown}", is_final=True)]
    return []


def node_affinity(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude nodes that do not match the pod's nodeSelector and required node affinity."""
    if matches_node(pod, node):
        return []
    return [Reason("node(s) didn't match Pod's node affinity/selector", is_final=True)]


def host_ports(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude nodes on which another pod has one of the pod's host ports."""
    if any(own.clashes(taken) for own in pod.host_ports for taken in node.host_ports):
        return [Reason("node(s) didn't have free ports for the requested pod ports")]
    return []


def resources(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude nodes without enough free resources."""
    reasons: list[Reason] = []
    if len(node.pods) + 1 > node.allocatable.get(PODS, 0):
        reasons.append(Reason("Too many pods"))
    for name in sorted(pod.requests, key=lambda name: (_RESOURCE_ORDER.get(name, 3), name)):
        wanted = pod.requests[name]
        if wanted and wanted > node.allocatable.get(name, 0) - node.requested.get(name, 0):
            reasons.append(Reason(f"Insufficient {name}"))
    return reasons


def volumes(pod: PodInfo, node: NodeInfo) -> list[Reason]:
    """Exclude nodes on which the pod's volumes cannot be used."""
    if not all(matches_selector(place, node.labels, node.name) for place in pod.volumes.places):
        return [Reason("node(s) didn't match PersistentVolume's node affinity", is_final=True)]
    if pod.volumes.undecided and arranged(pod.volumes, node.labels, node.name) is None:
        return [Reason("node(s) didn't find available persistent volumes to bind", is_final=True)]
    return []


def exclusive_claims(pod: PodInfo, snapshot: Snapshot) -> Rule:
    """Return the filter for ReadWriteOncePod claims, which only one pod may use at a time."""
    wanted = pod.volumes.exclusive
    is_used = bool(wanted) and any(
        f"{other.namespace}/{name}" in wanted
        for other, _ in snapshot.pods
        if other.namespace == pod.namespace
        for name in claims_of(other.pod)
    )
    text = (
        "node has pod using PersistentVolumeClaim with the same name"
        " and ReadWriteOncePod access mode"
    )
    return lambda _pod, _node: [Reason(text)] if is_used else []


RULES: tuple[Rule, ...] = (
    *(named_nodes, unschedulable, node_name, taints, node_affinity),
    *(host_ports, resources),
)


def matches_node(pod: PodInfo, node: NodeInfo) -> bool:
    """Whether a node matches a pod's nodeSelector and required node affinity."""
    return node_selection.matches_node(pod.spec, node.labels, node.name)


def matches_term(term: JsonObject, node: NodeInfo) -> bool:
    """Whether a node matches a NodeSelectorTerm; an empty term matches none."""
    return node_selection.matches_term(term, node.labels, node.name)
