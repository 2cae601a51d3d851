"""Validates IPAddresses and ServiceCIDRs, which track the IPs of Services."""

from collections.abc import Callable, Mapping
from ipaddress import ip_network

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, invalid, required
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.validation.checks import immutable_errors, network_errors

_CIDRS = "spec.cidrs"
_CIDRS_MAX = 2


def _address(obj: JsonObject) -> list[FieldError]:
    parent, path = member(obj, "spec", "parentRef"), "spec.parentRef"
    if parent is None:
        return [required(path)]
    group = string_at(parent, "group")
    errors = [invalid(f"{path}.group", group, one) for one in names.dns_subdomain(group) if group]
    for name in ("resource", "name", "namespace"):
        text = string_at(parent, name)
        if not text and name != "namespace":
            errors.append(required(f"{path}.{name}"))
        errors += [invalid(f"{path}.{name}", text, one) for one in names.path_segment(text) if text]
    return errors


def _address_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    return immutable_errors(object_at(new, "spec"), object_at(old, "spec"), "spec", "parentRef")


def _network(obj: JsonObject) -> list[FieldError]:
    ranges = list_at(obj, "spec", "cidrs")
    if not ranges:
        return [required(_CIDRS, "at least one CIDR required")]
    if len(ranges) > _CIDRS_MAX:
        return [invalid(_CIDRS, ranges, "may only hold up to 2 values")]
    errors = []
    for index, text in enumerate(ranges):
        errors += network_errors(text, f"{_CIDRS}[{index}]")
    if not errors and len({ip_network(one, strict=False).version for one in ranges}) < len(ranges):
        why = (
            "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and"
            " 2001:db8::/64"
        )
        errors.append(invalid(_CIDRS, ranges, why))
    return errors


def _network_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Existing CIDRs are immutable; a second one, of the other IP family, may be added."""
    ranges, before = list_at(new, "spec", "cidrs"), list_at(old, "spec", "cidrs")
    if len(ranges) != len(before) and (len(before), len(ranges)) != (1, _CIDRS_MAX):
        return [invalid(_CIDRS, ranges, IMMUTABLE)]
    return [
        invalid(f"{_CIDRS}[{index}]", ranges[index], IMMUTABLE)
        for index, text in enumerate(before)
        if ranges[index] != text
    ]


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("networking.k8s.io", "IPAddress"): _address,
    ("networking.k8s.io", "ServiceCIDR"): _network,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("networking.k8s.io", "IPAddress"): _address_update,
    ("networking.k8s.io", "ServiceCIDR"): _network_update,
}
