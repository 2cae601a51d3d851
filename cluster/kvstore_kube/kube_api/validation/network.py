"""Validates Services and related kinds. IP and port allocation is checked elsewhere."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api.field_errors import FieldError, required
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
    ("discovery.k8s.io", "EndpointSlice"): _endpoint_slice,
    ("networking.k8s.io", "Ingress"): ingress_errors,
    ("networking.k8s.io", "IngressClass"): ingress_class_errors,
    ("networking.k8s.io", "NetworkPolicy"): _network_policy,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("discovery.k8s.io", "EndpointSlice"): _slice_update,
}
