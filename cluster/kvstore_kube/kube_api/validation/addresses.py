"""Validates IPAddresses and ServiceCIDRs, which track the IPs of Services."""

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.go_syntax import go_struct
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.ip_addresses import (
    canonical_address,
    canonical_network,
    parse_address,
    parse_network,
)

_CIDRS_MAX = 2


def _address(new: Field, old: Field) -> None:
    name, parent = new["metadata"]["name"], new["spec"]["parentRef"]
    if not names.ip_address(name.text) and parse_address(name.text):  # else `metadata` reports it
        name.follows(canonical_address)
    if parent.require_set():
        if parent["group"]:
            parent["group"].follows(names.dns_subdomain)
        parent["resource"].require_name(names.path_segment)
        parent["name"].require_name(names.path_segment)
        parent["namespace"].follows(names.path_segment)
    if old.is_set:
        parts = {
            name.title(): parent[name].text for name in ("group", "resource", "namespace", "name")
        }
        shown = go_struct("networking.ParentReference", **parts)
        parent.keeps(old["spec"]["parentRef"], lambda _: shown)


def _service_range(new: Field, old: Field) -> None:
    """Existing CIDRs are immutable; a second one, of the other IP family, may be added."""
    ranges, before = new["spec"]["cidrs"], old["spec"]["cidrs"]
    is_extended = (len(before), len(ranges)) == (1, _CIDRS_MAX)
    if old.is_set and len(ranges) != len(before) and not is_extended:
        ranges.invalid(IMMUTABLE)
        return
    for cidr, former in zip(ranges, before, strict=False):
        cidr.keeps(former)
    if (old.is_set and not is_extended) or not ranges.require("at least one CIDR required"):
        return
    if len(ranges) > _CIDRS_MAX:
        shown = go_struct("networking.ServiceCIDRSpec", CIDRs=ranges.items)
        ranges.invalid("may only hold up to 2 values", shown)
        return
    for cidr in ranges:
        cidr.follows(canonical_network)
    families = [network.version for network in map(parse_network, ranges.items) if network]
    if len(set(families)) < len(families):
        ranges.invalid(
            "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and"
            " 2001:db8::/64"
        )


WRITE_CHECKS = {
    ("networking.k8s.io", "IPAddress"): checker(_address),
    ("networking.k8s.io", "ServiceCIDR"): checker(_service_range),
}
