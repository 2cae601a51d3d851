"""Inter-pod affinity and anti-affinity. Pure.

Both refer to topology *domains*: sets of nodes that have the same value for a topology key.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cached_property

from kvstore_kube.scheduler.filters import Reason
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo, PodTerm

_REQUIRED_WEIGHT = 1
"""The score weight of an existing pod's required affinity term (`hardPodAffinityWeight`)."""
Domain = tuple[str, str]


def domain(node: NodeInfo, key: str) -> Domain | None:
    """Return the domain of a node; None if it lacks the label."""
    value = node.labels.get(key)
    return None if value is None else (key, str(value))


class InterPodAffinity:
    """Evaluates the affinities between one pod and all existing pods, once per decision."""

    def __init__(self, pod: PodInfo, snapshot: Snapshot) -> None:
        self._pod = pod
        self._snapshot = snapshot

    def rule(self, _pod: PodInfo, node: NodeInfo) -> list[Reason]:
        """Check the required terms of the pod, and those of pods in the node's domains."""
        if not self._is_near_all(node):
            return [Reason("node(s) didn't match pod affinity rules", is_final=True)]
        if any(
            self._anti_affinity_counts[place]
            for place in self._domains(node, self._pod.required_anti_affinity)
        ):
            return [Reason("node(s) didn't match pod anti-affinity rules")]
        if any(
            (key, str(value)) in self._existing_anti_affinity for key, value in node.labels.items()
        ):
            return [Reason("node(s) didn't satisfy existing pods anti-affinity rules")]
        return []

    def scores(self, feasible: Sequence[NodeInfo]) -> dict[str, int] | None:
        """Score each node from 0 to 100 by preferred terms; None if no term applies.

        Weight sums may be negative, so they are normalized: the worst node gets 0 and the best 100.
        If all are equal, all get 0.
        """
        if not self._weights:
            return None
        sums = {node.name: self._sum(node) for node in feasible}
        lowest, highest = min(sums.values(), default=0), max(sums.values(), default=0)
        reach = highest - lowest or 1
        # In floating point, as in kube-scheduler, to get the same rounding.
        return {name: int(100 * ((total - lowest) / reach)) for name, total in sums.items()}

    def _sum(self, node: NodeInfo) -> int:
        return sum(
            weight
            for (key, value), weight in self._weights.items()
            if node.labels.get(key) == value
        )

    def _is_near_all(self, node: NodeInfo) -> bool:
        terms = self._pod.required_affinity
        if not terms:
            return True
        places = [domain(node, term.topology_key) for term in terms]
        if None in places:
            return False
        if all(place is not None and self._affinity_counts[place] for place in places):
            return True
        # The first pod of a group with affinity to itself can go anywhere.
        return not self._affinity_counts and all(self._selects(term, self._pod) for term in terms)

    @cached_property
    def _affinity_counts(self) -> Counter[Domain]:
        """Count, by domain, the pods that match all required affinity terms."""
        terms = self._pod.required_affinity
        counts: Counter[Domain] = Counter()
        for pod, node in self._snapshot.pods if terms else ():
            if all(self._selects(term, pod) for term in terms):
                counts.update(self._domains(node, terms))
        return counts

    @cached_property
    def _anti_affinity_counts(self) -> Counter[Domain]:
        """Count, by domain, the pods that match this pod's required anti-affinity terms."""
        counts: Counter[Domain] = Counter()
        for term in self._pod.required_anti_affinity:
            for pod, node in self._snapshot.pods:
                if self._selects(term, pod):
                    counts.update(self._domains(node, [term]))
        return counts

    @cached_property
    def _existing_anti_affinity(self) -> set[Domain]:
        """Return the domains in which an existing pod's anti-affinity excludes this pod."""
        return {
            place
            for pod, node in self._snapshot.pods_with_affinity
            for term in pod.required_anti_affinity
            if self._selects(term, self._pod)
            for place in self._domains(node, [term])
        }

    @cached_property
    def _weights(self) -> Counter[Domain]:
        """Return the weight of each domain, by the preferences of this pod and of the others."""
        preferences = [
            (node, term)
            for term in self._pod.preferred
            for pod, node in self._snapshot.pods
            if self._selects(term, pod)
        ] + [
            (node, term)
            for pod, node in self._snapshot.pods_with_affinity
            for term in (*pod.preferred, *pod.required_affinity)
            if self._selects(term, self._pod)
        ]
        weights: Counter[Domain] = Counter()
        for node, term in preferences:
            for place in self._domains(node, [term]):
                weights[place] += term.weight or _REQUIRED_WEIGHT
        return weights

    def _selects(self, term: PodTerm, pod: PodInfo) -> bool:
        return term.selects(pod, self._snapshot.namespaces)

    def _domains(self, node: NodeInfo, terms: Iterable[PodTerm]) -> Iterable[Domain]:
        return (place for term in terms if (place := domain(node, term.topology_key)) is not None)
