"""Precomputed pod data for the scheduler's plugins. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from kvstore_kube.kube_api.accessors import is_deleting, labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.pod_resources import is_sidecar
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.selectors import LabelSelector, Operator, Requirement, label_selector
from kvstore_kube.scheduler.volumes import PodVolumes

Amounts = Mapping[str, int]
"""Resource amounts by name: CPU in millicores, everything else in whole units."""

CPU, MEMORY, PODS = "cpu", "memory", "pods"
_DEFAULT_REQUESTS = {CPU: 100, MEMORY: 200 << 20}
"""The requests that scoring assumes for a container that specifies none."""


class HostPort(NamedTuple):
    """A host port that a container requests. The address "0.0.0.0" means all addresses."""

    address: str
    protocol: str
    port: int

    def clashes(self, other: "HostPort") -> bool:
        """Whether two host ports conflict."""
        is_same = (self.protocol, self.port) == (other.protocol, other.port)
        anywhere = "0.0.0.0"  # noqa: S104  # compared, not bound
        return is_same and (
            self.address == other.address or anywhere in (self.address, other.address)
        )


@dataclass(frozen=True, slots=True)
class PodTerm:
    """A PodAffinityTerm, with its weight if it is a preferred term."""

    selector: LabelSelector
    topology_key: str
    namespaces: frozenset[str]
    namespace_selector: LabelSelector | None
    weight: int = 0

    def selects(self, pod: "PodInfo", namespaces: Mapping[str, JsonObject]) -> bool:
        """Whether the term selects `pod`; `namespaces` has the labels of all namespaces."""
        is_there = pod.namespace in self.namespaces or (
            self.namespace_selector is not None
            and self.namespace_selector.matches(namespaces.get(pod.namespace, {}))
        )
        return is_there and self.selector.matches(pod.labels)


def amounts(resources: Mapping[str, object]) -> dict[str, int]:
    """Parse a ResourceList."""
    return {name: _amount(name, str(text)) for name, text in resources.items()}


def _amount(name: str, text: str) -> int:
    quantity = parse_quantity(text)
    return quantity.milli if name == CPU else quantity.units


def added(left: Amounts, right: Amounts) -> dict[str, int]:
    """Add two sets of resource amounts."""
    return {name: left.get(name, 0) + right.get(name, 0) for name in {**left, **right}}


def without(whole: Amounts, part: Amounts) -> dict[str, int]:
    """Subtract `part` from `whole`, for each resource."""
    return {name: amount - part.get(name, 0) for name, amount in whole.items()}


def _larger(left: Amounts, right: Amounts) -> dict[str, int]:
    return {name: max(left.get(name, 0), right.get(name, 0)) for name in {**left, **right}}


def _container_requests(container: JsonObject, defaults: Amounts) -> dict[str, int]:
    return {**defaults, **amounts(object_at(container, "resources", "requests"))}


def _requests(pod: JsonObject, defaults: Amounts) -> dict[str, int]:
    """Return a pod's effective requests: the peak over its init phase and normal operation.

    Sidecars (restartable init containers) run alongside all later containers.
    """
    total: dict[str, int] = {}
    for container in list_at(pod, "spec", "containers"):
        total = added(total, _container_requests(container, defaults))
    sidecars: dict[str, int] = {}
    peak: dict[str, int] = {}
    for container in list_at(pod, "spec", "initContainers"):
        own = _container_requests(container, defaults)
        if is_sidecar(container):
            sidecars = added(sidecars, own)
            peak = _larger(peak, sidecars)
        else:
            peak = _larger(peak, added(sidecars, own))
    overhead = amounts(object_at(pod, "spec", "overhead"))
    return added(_larger(added(total, sidecars), peak), overhead)


@dataclass(frozen=True)
class PodInfo:
    """A pod, with lazily computed and cached properties of its spec."""

    pod: JsonObject
    node_name: str = field(default="", compare=False)
    """The node on which the pod is placed or assumed."""
    volumes: PodVolumes = field(default=PodVolumes(), compare=False)
    """The node constraints of the pod's PVCs; set only while it is being scheduled."""

    @cached_property
    def uid(self) -> str:
        """The pod's UID."""
        return uid_of(self.pod)

    @cached_property
    def name(self) -> str:
        """The pod's name."""
        return name_of(self.pod)

    @cached_property
    def namespace(self) -> str:
        """The pod's namespace."""
        return namespace_of(self.pod)

    @cached_property
    def labels(self) -> JsonObject:
        """The pod's labels."""
        return labels_of(self.pod)

    @cached_property
    def spec(self) -> JsonObject:
        """The pod's spec."""
        return object_at(self.pod, "spec")

    @cached_property
    def is_terminating(self) -> bool:
        """Whether the pod is being deleted."""
        return is_deleting(self.pod)

    @cached_property
    def priority(self) -> int:
        """The pod's priority. Higher priorities are scheduled first, and can preempt lower ones."""
        return integer_at(self.spec, "priority")

    @cached_property
    def requests(self) -> Amounts:
        """The pod's effective resource requests."""
        return _requests(self.pod, {})

    @cached_property
    def scored_requests(self) -> Amounts:
        """The requests for scoring, with defaults for containers that specify none."""
        return _requests(self.pod, _DEFAULT_REQUESTS)

    @cached_property
    def host_ports(self) -> tuple[HostPort, ...]:
        """The host ports of the pod's containers and sidecars."""
        sidecars = list(filter(is_sidecar, list_at(self.spec, "initContainers")))
        return tuple(_host_ports([*list_at(self.spec, "containers"), *sidecars], self.spec))

    @cached_property
    def named_nodes(self) -> frozenset[str] | None:
        """The node names that required affinity restricts the pod to; None if unrestricted."""
        path = ("affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution")
        nodes: set[str] = set()
        for term in list_at(self.spec, *path, "nodeSelectorTerms"):
            names = [
                frozenset(map(str, list_at(requirement, "values")))
                for requirement in list_at(term, "matchFields")
                if (requirement.get("key"), requirement.get("operator")) == ("metadata.name", "In")
            ]
            if not names:
                return None  # this term allows other nodes, too
            nodes |= frozenset.intersection(*names)
        return frozenset(nodes) or None

    @cached_property
    def tolerations(self) -> list[JsonObject]:
        """The pod's tolerations."""
        return list_at(self.spec, "tolerations")

    @cached_property
    def required_affinity(self) -> tuple[PodTerm, ...]:
        """The required pod affinity terms."""
        return self._terms("podAffinity")

    @cached_property
    def required_anti_affinity(self) -> tuple[PodTerm, ...]:
        """The required pod anti-affinity terms."""
        return self._terms("podAntiAffinity")

    @cached_property
    def preferred(self) -> tuple[PodTerm, ...]:
        """The preferred terms; those of anti-affinity have negative weights."""
        return self._weighted("podAffinity", 1) + self._weighted("podAntiAffinity", -1)

    @cached_property
    def has_affinity(self) -> bool:
        """Whether the pod has any inter-pod affinity or anti-affinity."""
        return bool(self.required_affinity or self.required_anti_affinity or self.preferred)

    def _terms(self, kind: str) -> tuple[PodTerm, ...]:
        path = ("affinity", kind, "requiredDuringSchedulingIgnoredDuringExecution")
        return tuple(self._term(term, 0) for term in list_at(self.spec, *path))

    def _weighted(self, kind: str, sign: int) -> tuple[PodTerm, ...]:
        path = ("affinity", kind, "preferredDuringSchedulingIgnoredDuringExecution")
        return tuple(
            self._term(
                object_at(weighted, "podAffinityTerm"), sign * integer_at(weighted, "weight")
            )
            for weighted in list_at(self.spec, *path)
        )

    def _term(self, term: JsonObject, weight: int) -> PodTerm:
        named = frozenset(map(str, list_at(term, "namespaces")))
        by_labels = member(term, "namespaceSelector")
        if not named and by_labels is None:
            named = frozenset([self.namespace])
        return PodTerm(
            label_selector(member(term, "labelSelector")),
            string_at(term, "topologyKey"),
            named,
            None if by_labels is None else label_selector(by_labels),
            weight,
        )


def with_label_keys(
    selector: LabelSelector, labels: JsonObject, keys: Iterable[str]
) -> LabelSelector:
    """Apply `matchLabelKeys`: add the pod's own values for `keys` to `selector`."""
    more = [Requirement(key, Operator.IN, (str(labels[key]),)) for key in keys if key in labels]
    if not more:
        return selector
    requirements = sorted((*selector.requirements, *more), key=lambda requirement: requirement.key)
    return LabelSelector(tuple(requirements))


def _host_ports(containers: Iterable[JsonObject], spec: JsonObject) -> Iterable[HostPort]:
    uses_host = member(spec, "hostNetwork") is True
    for container in containers:
        for port in list_at(container, "ports"):
            number = integer_at(port, "hostPort")
            if not number and uses_host:
                number = integer_at(port, "containerPort")
            if number:
                address = string_at(port, "hostIP") or "0.0.0.0"  # noqa: S104 - as above
                yield HostPort(address, string_at(port, "protocol") or "TCP", number)
