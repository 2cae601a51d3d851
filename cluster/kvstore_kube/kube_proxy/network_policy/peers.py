"""Finds the pods that the selectors and port names of NetworkPolicies stand for. Pure."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from kvstore_kube.kube_api.accessors import labels_of, name_of
from kvstore_kube.kube_api.names import is_ipv4
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.selectors import label_selector

NamedPort = tuple[str, str, int]
"""A container port's name, protocol and number."""


@dataclass(frozen=True, slots=True)
class Pod:
    """All that policies can see of a pod."""

    address: str
    namespace: str
    labels: Mapping[str, str]
    ports: tuple[NamedPort, ...]


def pod_of(pod: JsonObject | None) -> Pod | None:
    """Return None for a pod without an address of its own: a finished one has given it up."""
    address = string_at(pod, "status", "podIP")
    is_finished = string_at(pod, "status", "phase") in ("Succeeded", "Failed")
    if is_finished or member(pod, "spec", "hostNetwork") or not is_ipv4(address):
        return None
    sidecars = [
        container
        for container in list_at(pod, "spec", "initContainers")
        if container.get("restartPolicy") == "Always"
    ]
    ports = tuple(
        (port["name"], port.get("protocol", "TCP"), port["containerPort"])
        for container in (*list_at(pod, "spec", "containers"), *sidecars)
        for port in list_at(container, "ports")
        if port.get("name")
    )
    metadata = object_at(pod, "metadata")
    return Pod(address, metadata["namespace"], object_at(metadata, "labels"), ports)


def dns_pod(address: str) -> Pod:
    """Return the pod that policies expect the DNS server to be."""
    ports = (("dns", "UDP", 53), ("dns-tcp", "TCP", 53))
    return Pod(address, "kube-system", {"k8s-app": "kube-dns"}, ports)


def current_pods(pods: Iterable[JsonObject]) -> list[Pod]:
    """Return one pod for each address. If several claim it, the others' status is outdated."""

    def precedence(pod: JsonObject) -> tuple[bool, str]:
        metadata = object_at(pod, "metadata")
        return "deletionTimestamp" not in metadata, string_at(metadata, "creationTimestamp")

    found = map(pod_of, sorted(pods, key=precedence))
    return list({pod.address: pod for pod in found if pod is not None}.values())


class Peers:
    """Pods by namespace."""

    def __init__(self, pods: Iterable[Pod], namespaces: Iterable[JsonObject]) -> None:
        self._pods: dict[str, list[Pod]] = {}
        for pod in pods:
            self._pods.setdefault(pod.namespace, []).append(pod)
        self._namespace_labels = {
            name_of(namespace): labels_of(namespace) for namespace in namespaces
        }

    def selected(self, peer: JsonObject, namespace: str) -> Iterator[str]:
        """Yield the addresses that a peer's selectors match, for a policy in `namespace`."""
        names = [namespace]
        if peer.get("namespaceSelector") is not None:
            wanted = label_selector(peer["namespaceSelector"])
            names = [name for name, has in self._namespace_labels.items() if wanted.matches(has)]
        selector = label_selector(object_at(peer, "podSelector"))
        for name in names:
            yield from (p.address for p in self._pods.get(name, ()) if selector.matches(p.labels))

    def listening(self, name: str, protocol: str) -> Iterator[tuple[str, int]]:
        """Yield the address and number of each container port with this name and protocol."""
        for pods in self._pods.values():
            for pod in pods:
                yield from ((pod.address, p[2]) for p in pod.ports if p[:2] == (name, protocol))
