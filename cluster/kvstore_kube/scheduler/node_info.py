"""Precomputed node data for the scheduler's plugins, and the cluster snapshot. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from kvstore_kube.kube_api.accessors import labels_of, name_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at
from kvstore_kube.kube_api.selectors import LabelSelector, Operator
from kvstore_kube.scheduler.pod_info import (
    CPU,
    MEMORY,
    Amounts,
    HostPort,
    PodInfo,
    added,
    amounts,
    without,
)


@dataclass(frozen=True)
class NodeInfo:
    """A node, with its placed and assumed pods."""

    node: JsonObject
    pods: tuple[PodInfo, ...] = ()

    @cached_property
    def name(self) -> str:
        """The node's name."""
        return name_of(self.node)

    @cached_property
    def labels(self) -> JsonObject:
        """The node's labels."""
        return labels_of(self.node)

    @cached_property
    def taints(self) -> list[JsonObject]:
        """The node's taints."""
        return list_at(self.node, "spec", "taints")

    @cached_property
    def is_unschedulable(self) -> bool:
        """Whether the node is cordoned."""
        return member(self.node, "spec", "unschedulable") is True

    @cached_property
    def allocatable(self) -> Amounts:
        """The node's allocatable resources."""
        return amounts(object_at(self.node, "status", "allocatable"))

    @cached_property
    def requested(self) -> Amounts:
        """The total requests of the node's pods."""
        return _sum(pod.requests for pod in self.pods)

    @cached_property
    def scored_requested(self) -> Amounts:
        """The total requests for scoring, with defaults for containers that specify none."""
        return _sum(map(_scored, self.pods))

    @cached_property
    def pods_with_affinity(self) -> list[PodInfo]:
        """The node's pods that have inter-pod affinity or anti-affinity."""
        return [pod for pod in self.pods if pod.has_affinity]

    @cached_property
    def host_ports(self) -> list[HostPort]:
        """The host ports in use on the node."""
        return [port for pod in self.pods for port in pod.host_ports]

    @cached_property
    def image_sizes(self) -> Mapping[str, int]:
        """The sizes of the images on the node, by all their names."""
        return {
            str(name): int(image.get("sizeBytes", 0))
            for image in list_at(self.node, "status", "images")
            for name in list_at(image, "names")
        }

    @cached_property
    def _pods_by_label(self) -> Mapping[tuple[str, str, str], list[PodInfo]]:
        """The node's pods, indexed by namespace, label key and label value."""
        by_label: dict[tuple[str, str, str], list[PodInfo]] = {}
        for pod in self.pods:
            for name, value in pod.labels.items():
                by_label.setdefault((pod.namespace, name, value), []).append(pod)
        return by_label

    def pods_like(self, namespace: str, selector: LabelSelector) -> Sequence[PodInfo]:
        """Return the node's pods in a namespace that may match a selector.

        An equality or `In` requirement uses the label index, which avoids scanning all pods.
        """
        for requirement in selector.requirements:
            if requirement.operator is Operator.IN:
                by_label = self._pods_by_label
                groups = [
                    by_label.get((namespace, requirement.key, value), ())
                    for value in requirement.values
                ]
                return [pod for pods in groups for pod in pods]
        return [pod for pod in self.pods if pod.namespace == namespace]

    def without(self, removed: Iterable[PodInfo]) -> "NodeInfo":
        """Return a copy without some pods, updating the totals incrementally."""
        uids = {pod.uid for pod in removed}
        changed = NodeInfo(self.node, tuple(pod for pod in self.pods if pod.uid not in uids))
        if changed.pods:  # else the sums are empty
            gone = [pod for pod in self.pods if pod.uid in uids]
            requested, scored = _sum(pod.requests for pod in gone), _sum(map(_scored, gone))
            changed.__dict__["requested"] = without(self.requested, requested)
            changed.__dict__["scored_requested"] = without(self.scored_requested, scored)
        return changed

    def with_pod(self, pod: PodInfo) -> "NodeInfo":
        """Return a copy with one more pod, updating the totals incrementally."""
        changed = NodeInfo(self.node, (*self.pods, pod))
        changed.__dict__["requested"] = added(self.requested, pod.requests)
        changed.__dict__["scored_requested"] = added(self.scored_requested, _scored(pod))
        return changed

    def as_node(self, node: JsonObject) -> "NodeInfo":
        """Return a copy with an updated Node object and the same pods."""
        changed = NodeInfo(node, self.pods)
        changed.__dict__["requested"] = self.requested
        changed.__dict__["scored_requested"] = self.scored_requested
        return changed


def _scored(pod: PodInfo) -> Amounts:
    return {name: pod.scored_requests.get(name, 0) for name in (CPU, MEMORY)}


def _sum(parts: Iterable[Amounts]) -> dict[str, int]:
    total: dict[str, int] = {}
    for part in parts:
        total = added(total, part)
    return total


@dataclass(frozen=True)
class Snapshot:
    """An immutable view of the cluster for one scheduling decision."""

    nodes: Sequence[NodeInfo]
    namespaces: Mapping[str, JsonObject] = field(default_factory=dict)
    """Labels of every namespace."""

    @cached_property
    def pods(self) -> list[tuple[PodInfo, NodeInfo]]:
        """Every placed pod, with its node."""
        return [(pod, node) for node in self.nodes for pod in node.pods]

    @cached_property
    def pods_with_affinity(self) -> list[tuple[PodInfo, NodeInfo]]:
        """The placed pods that have inter-pod affinities, each with its node."""
        return [(pod, node) for node in self.nodes for pod in node.pods_with_affinity]

    @cached_property
    def nodes_by_image(self) -> Mapping[str, int]:
        """The number of nodes that have each image, by image name."""
        counts: dict[str, int] = {}
        for node in self.nodes:
            for image in node.image_sizes:
                counts[image] = counts.get(image, 0) + 1
        return counts

    def replaced(self, changed: NodeInfo) -> "Snapshot":
        """Return a copy of the snapshot with one node replaced."""
        nodes = [changed if node.name == changed.name else node for node in self.nodes]
        return Snapshot(nodes, self.namespaces)
