"""Pod topology spread constraints. Pure."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from math import log

from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, string_at
from kvstore_kube.kube_api.selectors import LabelSelector, label_selector
from kvstore_kube.scheduler.affinity import Domain, domain
from kvstore_kube.scheduler.filters import Reason, matches_node, taints
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo, with_label_keys

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
_TEXT = "node(s) didn't match pod topology spread constraints"


@dataclass(frozen=True, slots=True, kw_only=True)
class Constraint:
    """A topology spread constraint: the skew allowed among the domains of one topology key."""

    key: str
    skew_max: int
    selector: LabelSelector
    is_required: bool = False
    domains_min: int = 1
    heeds_affinity: bool = True
    heeds_taints: bool = False

    def counts(self, node: NodeInfo, pod: PodInfo) -> bool:
        """Whether a node is eligible under the constraint's node affinity and taint policies."""
        return (not self.heeds_affinity or matches_node(pod, node)) and (
            not self.heeds_taints or not taints(pod, node)
        )

    def matching(self, node: NodeInfo, namespace: str) -> int:
        """Return how many pods on a node match the constraint."""
        return sum(
            not pod.is_terminating and self.selector.matches(pod.labels)
            for pod in node.pods_like(namespace, self.selector)
        )


def constraints(pod: PodInfo) -> list[Constraint]:
    """Return the constraints in a pod's spec."""
    return [_constraint(pod, stated) for stated in list_at(pod.spec, "topologySpreadConstraints")]


def _constraint(pod: PodInfo, stated: JsonObject) -> Constraint:
    selector = label_selector(stated.get("labelSelector"))
    return Constraint(
        key=string_at(stated, "topologyKey"),
        skew_max=integer_at(stated, "maxSkew", default=1),
        selector=with_label_keys(selector, pod.labels, list_at(stated, "matchLabelKeys")),
        is_required=string_at(stated, "whenUnsatisfiable") != "ScheduleAnyway",
        domains_min=integer_at(stated, "minDomains", default=1),
        heeds_affinity=string_at(stated, "nodeAffinityPolicy") != "Ignore",
        heeds_taints=string_at(stated, "nodeTaintsPolicy") == "Honor",
    )


def default_constraints(selector: LabelSelector) -> list[Constraint]:
    """Return the default, soft constraints for the pods of one Service or controller."""
    return [
        Constraint(key=key, skew_max=skew_max, selector=selector)
        for key, skew_max in ((HOSTNAME, 3), (ZONE, 5))
    ]


class TopologySpread:
    """Evaluates one pod's spread constraints, once per decision.

    `kind` selects the pods of the same Service or controller; None if the pod has neither.
    """

    def __init__(self, pod: PodInfo, snapshot: Snapshot, kind: LabelSelector | None) -> None:
        self._pod = pod
        self._nodes = snapshot.nodes
        stated = constraints(pod)
        self._required = [constraint for constraint in stated if constraint.is_required]
        self._preferred = [constraint for constraint in stated if not constraint.is_required]
        self._is_default = not stated and kind is not None
        if not stated and kind is not None:
            self._preferred = default_constraints(kind)
        self._counts = self._count(self._required)

    def rule(self, _pod: PodInfo, node: NodeInfo) -> list[Reason]:
        """Exclude nodes on which the pod would exceed `maxSkew`."""
        for constraint in self._required:
            place = domain(node, constraint.key)
            if place is None:
                return [Reason(f"{_TEXT} (missing required label)", is_final=True)]
            counts = self._counts[constraint.key]
            least = min(counts.values(), default=0) if len(counts) >= constraint.domains_min else 0
            itself = constraint.selector.matches(self._pod.labels)
            if counts.get(place, 0) + itself - least > constraint.skew_max:
                return [Reason(_TEXT)]
        return []

    def _count(self, stated: Sequence[Constraint]) -> dict[str, dict[Domain, int]]:
        """Return for each topology key the number of matching pods in each domain.

        Only nodes with all the keys count.
        """
        result: dict[str, dict[Domain, int]] = {}
        for constraint in stated:
            counts: Counter[Domain] = Counter()
            for node in self._nodes:
                if not all(other.key in node.labels for other in stated):
                    continue
                place = domain(node, constraint.key)
                if place is not None and constraint.counts(node, self._pod):
                    counts[place] += constraint.matching(node, self._pod.namespace)
            result[constraint.key] = dict(counts)
        return result

    def scores(self, feasible: Sequence[NodeInfo]) -> dict[str, int] | None:
        """Score nodes from 0 to 100, preferring emptier domains; None without soft constraints."""
        if not self._preferred:
            return None
        needs_all = not self._is_default
        ignored = {
            node.name
            for node in feasible
            if needs_all
            and not all(constraint.key in node.labels for constraint in self._preferred)
        }
        rated = [node for node in feasible if node.name not in ignored]
        sums = dict.fromkeys((node.name for node in rated), 0.0)
        for constraint in self._preferred:
            self._add(constraint, rated, sums, needs_all=needs_all)
        raw = {name: round(value) for name, value in sums.items()}
        highest, lowest = max(raw.values(), default=0), min(raw.values(), default=0)
        return {
            node.name: 0
            if node.name in ignored
            else 100
            if highest == 0
            else (highest + lowest - raw[node.name]) * 100 // highest
            for node in feasible
        }

    def _add(
        self,
        constraint: Constraint,
        rated: Sequence[NodeInfo],
        sums: dict[str, float],
        *,
        needs_all: bool,
    ) -> None:
        domains = {
            domain(node, constraint.key) for node in rated
        }  # nodes without the key are a domain, too
        counts: Counter[Domain] = Counter()
        for node in self._nodes:
            has_all = all(other.key in node.labels for other in self._preferred)
            place = domain(node, constraint.key)
            is_one = place in domains and (has_all or not needs_all)
            if place is not None and is_one and constraint.counts(node, self._pod):
                counts[place] += constraint.matching(node, self._pod.namespace)
        size = len(rated) if constraint.key == HOSTNAME else len(domains)
        weight = log(size + 2)
        for node in rated:
            place = domain(node, constraint.key)
            if place is not None:
                sums[node.name] += counts[place] * weight + (constraint.skew_max - 1)
