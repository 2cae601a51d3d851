"""Builds proxy rules from Services and their EndpointSlices. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import ip_address
from typing import NamedTuple

from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import labels_of, namespace_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.service_types import SERVICE_NAME

OTHER_PROXY = "service.kubernetes.io/service-proxy-name"
"""A service with this label is left to another proxy."""
_AFFINITY_S = 10800
_SAME_NODE = "PreferSameNode"
_INTERNAL, _EXTERNAL = "internalTrafficPolicy", "externalTrafficPolicy"


class Backend(NamedTuple):
    """An endpoint's address and port."""

    address: str
    port: int


class Frontend(NamedTuple):
    """An address and port at which a service is reached."""

    address: str
    port: int
    protocol: str


@dataclass(frozen=True, slots=True)
class Rule:
    """The backends for connections to a frontend. Without any, connections are refused."""

    service: str
    backends: tuple[Backend, ...]
    affinity_s: int = 0
    """The session affinity timeout; 0 balances every connection separately."""
    is_elsewhere: bool = False
    """Whether a `Local` policy has left no backends. Connections are then dropped, not refused."""
    own_backends: tuple[Backend, ...] = ()
    """If any, the backends for the node and its pods, which no external policy restricts."""


@dataclass(frozen=True, slots=True)
class _Found:
    backend: Backend
    is_ready: bool
    is_serving: bool
    node: str
    """Empty unless the endpoint names its node."""


def rules(
    services: Iterable[JsonObject],
    slices: Iterable[JsonObject],
    *,
    node_name: str,
    node_addresses: Sequence[str],
    machine: str = "",
) -> dict[Frontend, Rule]:
    """Return all rules of a node. If two Services claim the same frontend, the first wins.

    Without `node_name`, they are for clients outside the nodes, for which no endpoint is more local
    than another. With `machine`, the node has its own network, and an endpoint that has its address
    but names no node is a program on the machine of that address.
    """
    by_service: dict[str, list[JsonObject]] = {}
    for endpoint_slice in slices:
        name = string_at(labels_of(endpoint_slice), SERVICE_NAME)
        namespace = namespace_of(endpoint_slice)
        by_service.setdefault(f"{namespace}/{name}", []).append(endpoint_slice)
    found: dict[Frontend, Rule] = {}
    for service in services:
        key = key_of(service)
        labels = labels_of(service)
        if string_at(service, "spec", "type") == "ExternalName" or OTHER_PROXY in labels:
            continue
        for port in list_at(service, "spec", "ports"):
            endpoints = [
                replace(endpoint, backend=endpoint.backend._replace(address=machine))
                if machine and not endpoint.node and endpoint.backend.address in node_addresses
                else endpoint
                for endpoint in _endpoints(by_service.get(key, ()), string_at(port, "name"))
            ]
            name = f"{key}:{string_at(port, 'name')}"
            anywhere = Rule(name, _backends(endpoints), _affinity_s(service))
            near = _backends([endpoint for endpoint in endpoints if endpoint.node == node_name])
            is_near_preferred = string_at(service, "spec", "trafficDistribution") == _SAME_NODE
            if is_near_preferred and node_name and (ready := _ready_on(node_name, endpoints)):
                anywhere = replace(anywhere, backends=ready)
            # Nodes on one network see each other's packets, so none may drop what another serves.
            is_elsewhere = bool(machine and anywhere.backends and not near)
            local = replace(anywhere, backends=near, is_elsewhere=is_elsewhere)
            for frontend, policy in _frontends(service, port, node_addresses):
                if not node_name or string_at(service, "spec", policy) != "Local":
                    found.setdefault(frontend, anywhere)
                elif policy == _INTERNAL:
                    found.setdefault(frontend, local)
                else:
                    found.setdefault(frontend, replace(local, own_backends=anywhere.backends))
    return found


def _is_routable(text: str) -> bool:
    """Whether `text` is an IP address that does not lead to this machine's loopback ports."""
    try:
        address = ip_address(text)
    except ValueError:
        return False  # a resolver may turn it into any address
    address = getattr(address, "ipv4_mapped", None) or address
    return not address.is_loopback and not address.is_unspecified


def without_loopback(
    found: Mapping[Frontend, Rule], api_port: int, machine: str = ""
) -> dict[Frontend, Rule]:
    """Return rules that neither capture loopback ports nor lead to any but the API server's.

    The port decides, and not the Service: anyone who may write EndpointSlices in `default` can add
    endpoints to `kubernetes`. A node with its own loopback reaches that port at `machine`.
    """

    def allowed(backends: Sequence[Backend]) -> tuple[Backend, ...]:
        return tuple(
            backend
            if _is_routable(backend.address)
            else Backend(machine or backend.address, api_port)
            for backend in backends
            if _is_routable(backend.address) or backend.port == api_port
        )

    return {
        frontend: replace(
            rule, backends=allowed(rule.backends), own_backends=allowed(rule.own_backends)
        )
        for frontend, rule in found.items()
        if _is_routable(frontend.address)
    }


def _frontends(
    service: JsonObject, port: JsonObject, node_addresses: Sequence[str]
) -> Iterable[tuple[Frontend, str]]:
    """Yield the frontends of a Service port, each with the field of its traffic policy."""
    protocol = string_at(port, "protocol") or "TCP"
    number = integer_at(port, "port")
    addresses = list_at(service, "spec", "clusterIPs") or [string_at(service, "spec", "clusterIP")]
    for address in addresses:
        if address not in ("", "None"):
            yield Frontend(str(address), number, protocol), _INTERNAL
    for address in list_at(service, "spec", "externalIPs"):
        yield Frontend(str(address), number, protocol), _EXTERNAL
    for ingress in list_at(service, "status", "loadBalancer", "ingress"):
        if string_at(ingress, "ip") and string_at(ingress, "ipMode") != "Proxy":
            yield Frontend(string_at(ingress, "ip"), number, protocol), _EXTERNAL
    node_port = integer_at(port, "nodePort")
    if node_port:
        for address in node_addresses:
            yield Frontend(address, node_port, protocol), _EXTERNAL


def _endpoints(slices: Iterable[JsonObject], port_name: str) -> list[_Found]:
    found: dict[Backend, _Found] = {}
    for endpoint_slice in slices:
        for port in list_at(endpoint_slice, "ports"):
            if string_at(port, "name") != port_name:
                continue
            for endpoint in list_at(endpoint_slice, "endpoints"):
                for address in list_at(endpoint, "addresses"):
                    backend = Backend(str(address), integer_at(port, "port"))
                    conditions = object_at(endpoint, "conditions")
                    found[backend] = _Found(
                        backend,
                        member(conditions, "ready") is not False,
                        member(conditions, "serving") is not False,
                        string_at(endpoint, "nodeName"),
                    )
    return [found[backend] for backend in sorted(found)]


def _backends(endpoints: Sequence[_Found]) -> tuple[Backend, ...]:
    ready = tuple(endpoint.backend for endpoint in endpoints if endpoint.is_ready)
    return ready or tuple(endpoint.backend for endpoint in endpoints if endpoint.is_serving)


def _ready_on(node_name: str, endpoints: Sequence[_Found]) -> tuple[Backend, ...]:
    return tuple(found.backend for found in endpoints if found.is_ready and found.node == node_name)


def _affinity_s(service: JsonObject) -> int:
    if string_at(service, "spec", "sessionAffinity") != "ClientIP":
        return 0
    config: Mapping[str, object] = object_at(service, "spec", "sessionAffinityConfig", "clientIP")
    return integer_at(config, "timeoutSeconds", default=_AFFINITY_S)
