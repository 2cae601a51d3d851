"""Validates Services and related kinds. IP and port allocation is checked elsewhere."""

from collections.abc import Callable, Mapping
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, duplicate, forbidden, invalid, required
from kvstore_kube.kube_api.metadata import label_errors
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.validation.checks import (
    address_errors,
    choice_errors,
    immutable_errors,
    network_errors,
    port_errors,
    selector_errors,
)
from kvstore_kube.kube_api.validation.ingresses import ingress_class_errors, ingress_errors
from kvstore_kube.kube_api.validation.pods import PROTOCOLS

_TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
_POLICIES = ("Cluster", "Local")


def _service(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    kind = string_at(spec, "type")
    errors = choice_errors(spec, "spec", "sessionAffinity", ("ClientIP", "None"))
    errors += choice_errors(spec, "spec", "internalTrafficPolicy", _POLICIES, is_required=False)
    errors += choice_errors(spec, "spec", "externalTrafficPolicy", _POLICIES, is_required=False)
    ports = list_at(spec, "ports")
    is_headless = string_at(spec, "clusterIP") == "None"
    if kind == "ExternalName":
        name = string_at(spec, "externalName").removesuffix(".")
        if not name:
            errors.append(required("spec.externalName"))
        problems = names.dns_subdomain(name) if name else []
        errors += [invalid("spec.externalName", name, problem) for problem in problems]
    elif not ports and not is_headless:
        errors.append(required("spec.ports"))
    address = string_at(spec, "clusterIP")
    if address and not is_headless:
        errors += address_errors(address, "spec.clusterIPs[0]")
    errors += label_errors("spec.selector", object_at(spec, "selector"))
    errors += choice_errors(spec, "spec", "type", _TYPES)
    if kind in ("NodePort", "LoadBalancer") and is_headless:
        why = f"may not be set to 'None' for {kind} services"
        errors.append(invalid("spec.clusterIPs[0]", "None", why))
    return errors + _ports(ports, kind) + _traffic_errors(spec, kind)


def _traffic_errors(spec: JsonObject, kind: str) -> list[FieldError]:
    """Validate a Service's external traffic fields."""
    errors, policy = [], string_at(spec, "externalTrafficPolicy")
    if policy and kind not in ("NodePort", "LoadBalancer") and not list_at(spec, "externalIPs"):
        why = "may only be set for externally-accessible services"
        errors.append(invalid("spec.externalTrafficPolicy", policy, why))
    if member(spec, "allocateLoadBalancerNodePorts") is not None and kind != "LoadBalancer":
        why = "may only be used when `type` is 'LoadBalancer'"
        errors.append(forbidden("spec.allocateLoadBalancerNodePorts", why))
    port = member(spec, "healthCheckNodePort")
    if port and (kind, policy) != ("LoadBalancer", "Local"):
        why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        errors.append(invalid("spec.healthCheckNodePort", port, why))
    elif port:
        errors += port_errors(port, "spec.healthCheckNodePort")
    return errors


def _ports(ports: list[Any], kind: str) -> list[FieldError]:
    errors, seen_names, seen = [], set(), set()
    for index, port in enumerate(ports):
        path, name = f"spec.ports[{index}]", string_at(port, "name")
        if not name and len(ports) > 1:
            errors.append(required(f"{path}.name"))
        elif name:
            errors += [invalid(f"{path}.name", name, one) for one in names.dns_label(name)]
            if name in seen_names:
                errors.append(duplicate(f"{path}.name", name))
            seen_names.add(name)
        errors += port_errors(member(port, "port"), f"{path}.port")
        errors += choice_errors(port, path, "protocol", PROTOCOLS)
        errors += port_errors(member(port, "targetPort"), f"{path}.targetPort")
        if member(port, "nodePort") and kind in ("ClusterIP", "ExternalName"):
            why = "may not be used when `type` is 'ClusterIP'"
            errors.append(forbidden(f"{path}.nodePort", why))
        identity = (member(port, "port"), string_at(port, "protocol"))
        if identity in seen:
            shown = {"port": identity[0], "protocol": identity[1]}
            errors.append(duplicate(path, shown))
        seen.add(identity)
    return errors


def _service_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    after, before = object_at(new, "spec"), object_at(old, "spec")
    if "ExternalName" in (string_at(after, "type"), string_at(before, "type")):
        return []
    given, wanted = string_at(before, "clusterIP"), string_at(after, "clusterIP")
    if given and wanted and given != wanted:
        return [invalid("spec.clusterIPs[0]", [wanted], "may not change once set")]
    return []


def _endpoints(obj: JsonObject) -> list[FieldError]:
    errors = []
    for index, subset in enumerate(list_at(obj, "subsets")):
        path = f"subsets[{index}]"
        addresses = list_at(subset, "addresses")
        if not addresses and not list_at(subset, "notReadyAddresses"):
            errors.append(required(path, "must specify `addresses` or `notReadyAddresses`"))
        for at, address in enumerate(addresses):
            errors += address_errors(string_at(address, "ip"), f"{path}.addresses[{at}].ip")
        for at, port in enumerate(list_at(subset, "ports")):
            errors += port_errors(member(port, "port"), f"{path}.ports[{at}].port")
    return errors


def _endpoint_slice(obj: JsonObject) -> list[FieldError]:
    errors = choice_errors(obj, "", "addressType", ("FQDN", "IPv4", "IPv6"))
    errors = [FieldError(one.problem, one.path[1:], one.value, one.detail) for one in errors]
    is_address = string_at(obj, "addressType") in ("IPv4", "IPv6")
    for index, endpoint in enumerate(list_at(obj, "endpoints")):
        addresses = list_at(endpoint, "addresses")
        path = f"endpoints[{index}].addresses"
        if not addresses:
            errors.append(required(path, "must contain at least 1 address"))
        for at, address in enumerate(addresses if is_address else ()):
            errors += address_errors(str(address), f"{path}[{at}]")
    return errors


def _slice_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    return immutable_errors(new, old, "", "addressType")


def _network_policy(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = selector_errors(member(spec, "podSelector"), "spec.podSelector")
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(list_at(spec, direction)):
            for at, peer in enumerate(list_at(rule, peers)):
                where = f"spec.{direction}[{index}].{peers}[{at}]"
                block = member(peer, "ipBlock")
                if not peer:
                    errors.append(required(where, "must specify a peer"))
                elif block is not None:
                    errors += _block_errors(block, f"{where}.ipBlock")
            for at, port in enumerate(list_at(rule, "ports")):
                where = f"spec.{direction}[{index}].ports[{at}]"
                if member(port, "port") is not None:
                    errors += port_errors(port["port"], f"{where}.port")
    return errors


def _block_errors(block: JsonObject, path: str) -> list[FieldError]:
    whole = string_at(block, "cidr")
    errors = network_errors(whole, f"{path}.cidr") if whole else [required(f"{path}.cidr")]
    for index, part in enumerate(list_at(block, "except")):
        errors += network_errors(part, f"{path}.except[{index}]")
    return errors


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("", "Service"): _service,
    ("", "Endpoints"): _endpoints,
    ("discovery.k8s.io", "EndpointSlice"): _endpoint_slice,
    ("networking.k8s.io", "Ingress"): ingress_errors,
    ("networking.k8s.io", "IngressClass"): ingress_class_errors,
    ("networking.k8s.io", "NetworkPolicy"): _network_policy,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("", "Service"): _service_update,
    ("discovery.k8s.io", "EndpointSlice"): _slice_update,
}
