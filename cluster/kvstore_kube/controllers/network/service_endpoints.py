"""Resolves a Service to its pods and their ports. Pure.

The Endpoints and EndpointSlice controllers share this module.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from kvstore_kube.controllers.common.pod_state import is_ready
from kvstore_kube.informer.service_selection import selects
from kvstore_kube.kube_api.accessors import is_deleting, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, list_at, member, string_at
from kvstore_kube.kube_api.pod_resources import is_finished, is_sidecar


@dataclass(frozen=True, slots=True, order=True)
class Port:
    """A Service port, with its target port resolved for one pod."""

    name: str
    number: int
    protocol: str
    app_protocol: str = ""

    def to_json(self) -> JsonObject:
        """Return the port as Endpoints have it: without the fields that are empty."""
        port: JsonObject = {"port": self.number, "protocol": self.protocol}
        if self.name:
            port["name"] = self.name
        if self.app_protocol:
            port["appProtocol"] = self.app_protocol
        return port


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One pod behind a Service."""

    pod: JsonObject
    address: str
    ports: tuple[Port, ...]
    is_serving: bool
    """Whether the pod is ready, even if it is terminating."""
    is_published: bool = False
    """Whether `publishNotReadyAddresses` makes the endpoint ready regardless of the pod."""
    hostname: str = ""
    """The pod's DNS label under the Service's domain, if it has one."""

    @property
    def is_terminating(self) -> bool:
        """Whether the pod is being deleted."""
        return is_deleting(self.pod)

    @property
    def is_ready(self) -> bool:
        """Whether the endpoint should receive new traffic."""
        return self.is_published or (self.is_serving and not self.is_terminating)

    def target(self) -> JsonObject:
        """Return an ObjectReference to the pod."""
        return {
            "kind": "Pod",
            "namespace": namespace_of(self.pod),
            "name": name_of(self.pod),
            "uid": uid_of(self.pod),
        }


def is_headless(service: JsonObject) -> bool:
    """Whether the Service is headless (`clusterIP: None`)."""
    return string_at(service, "spec", "clusterIP") == "None"


def endpoints(service: JsonObject, pods: Iterable[JsonObject]) -> list[Endpoint]:
    """Return the endpoints of `service` among the candidate `pods`, sorted by address."""
    publishes_all = member(service, "spec", "publishNotReadyAddresses") is True
    found = [
        Endpoint(
            pod,
            address,
            ports_of(service, pod),
            is_serving=is_ready(pod),
            is_published=publishes_all,
            hostname=_hostname(service, pod),
        )
        for pod in pods
        if selects(service, pod)
        and not is_finished(pod)
        and (address := string_at(pod, "status", "podIP"))
    ]
    return sorted(found, key=lambda endpoint: (endpoint.address, uid_of(endpoint.pod)))


def _hostname(service: JsonObject, pod: JsonObject) -> str:
    """Return the pod's hostname if its `subdomain` names this Service."""
    is_below = string_at(pod, "spec", "subdomain") == name_of(service)
    return string_at(pod, "spec", "hostname") if is_below else ""


def ports_of(service: JsonObject, pod: JsonObject) -> tuple[Port, ...]:
    """Return the ports of `service` that `pod` serves, resolving named target ports."""
    found = []
    for port in list_at(service, "spec", "ports"):
        protocol = string_at(port, "protocol") or "TCP"
        number = _number(port.get("targetPort") or port.get("port"), protocol, pod)
        if number is not None:
            app_protocol = string_at(port, "appProtocol")
            found.append(Port(string_at(port, "name"), number, protocol, app_protocol))
    return tuple(found)


def _number(target: JsonValue, protocol: str, pod: JsonObject) -> int | None:
    if isinstance(target, int):
        return target
    sidecars = filter(is_sidecar, list_at(pod, "spec", "initContainers"))
    for container in (*sidecars, *list_at(pod, "spec", "containers")):
        for port in list_at(container, "ports"):
            is_protocol = (string_at(port, "protocol") or "TCP") == protocol
            if string_at(port, "name") == target and is_protocol:
                return int(port["containerPort"])
    return None
