"""Fields that only services of some types have: removes them when the type changes."""

from collections.abc import Callable, Sequence

from kvstore_kube.apiserver.registry.strategies.node_ports import (
    has_node_ports,
    needs_health_check,
    node_ports,
)
from kvstore_kube.kube_api.defaults.setting import default
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at


def has_address(obj: JsonObject) -> bool:
    """Whether a service's type has a cluster IP."""
    return string_at(obj, "spec", "type") != "ExternalName"


def _is_balanced(service: JsonObject) -> bool:
    return string_at(service, "spec", "type") == "LoadBalancer"


def _is_reached_from_outside(service: JsonObject) -> bool:
    return has_node_ports(service) or bool(list_at(service, "spec", "externalIPs"))


_FIELDS: Sequence[tuple[Callable[[JsonObject], bool], Sequence[str]]] = (
    (has_address, ("ipFamilies",)),
    (has_address, ("ipFamilyPolicy",)),
    (has_address, ("clusterIP", "clusterIPs")),
    (needs_health_check, ("healthCheckNodePort",)),
    (_is_balanced, ("allocateLoadBalancerNodePorts",)),
    (_is_balanced, ("loadBalancerClass",)),
    (_is_reached_from_outside, ("externalTrafficPolicy",)),
)
"""Type-specific fields, each with a predicate for the services that may have them."""


def keep_node_ports(new: JsonObject, old: JsonObject) -> None:
    """Restore node ports that an update leaves out; ports are matched by name."""
    if needs_health_check(new) and needs_health_check(old):
        default(new["spec"], healthCheckNodePort=old["spec"].get("healthCheckNodePort"))
    wants_none = new["spec"].get("allocateLoadBalancerNodePorts") is False
    if wants_none or not (has_node_ports(new) and has_node_ports(old)):
        return
    before = {port.get("name"): port.get("nodePort") for port in list_at(old, "spec", "ports")}
    used = node_ports(new)
    for port in list_at(new, "spec", "ports"):
        number = before.get(port.get("name"))
        if not port.get("nodePort") and number and number not in used:
            port["nodePort"] = number
            used.add(number)


def drop_fields_of_other_types(new: JsonObject, old: JsonObject) -> None:
    """Drop the fields that only the old type allows, unless the update changes them."""
    spec, before = new["spec"], old["spec"]
    for may_have, names in _FIELDS:
        is_same = all(spec.get(name) == before.get(name) for name in names)
        if may_have(old) and not may_have(new) and is_same:
            for name in names:
                spec.pop(name, None)
    ports = {port.get("nodePort") for port in list_at(spec, "ports")}
    if has_node_ports(old) and not has_node_ports(new) and ports <= node_ports(old) | {None, 0}:
        for port in list_at(spec, "ports"):
            port.pop("nodePort", None)
    if not _is_balanced(new) and "status" in new:
        new["status"] = new["status"] | {"loadBalancer": {}}
