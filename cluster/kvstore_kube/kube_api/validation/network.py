"""Validates NetworkPolicies and EndpointSlices."""

from collections.abc import Container, Iterator
from ipaddress import ip_network

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.objects import same
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.formats import check_domain, check_port
from kvstore_kube.kube_api.validation.ip_addresses import (
    canonical_address,
    check_legacy_address,
    check_legacy_network,
    parse_address,
    parse_network,
)

_PEERS = {"ingress": "from", "egress": "to"}
_ENDPOINTS_MAX, _ADDRESSES_MAX, _PORTS_MAX, _HINTS_MAX = 1000, 100, 20_000, 8
_UNROUTABLE = (
    ("link-local range (169.254.0.0/16, fe80::/10)", ("169.254.0.0/16", "fe80::/10")),
    (
        "link-local multicast range (224.0.0.0/24, ff02::/10)",
        ("224.0.0.0/24", *(f"ff{flags:x}2::/16" for flags in range(16))),
    ),
)
_UNROUTABLE_NETWORKS = [(why, ip_network(text)) for why, texts in _UNROUTABLE for text in texts]


def policy_networks(policy: Field) -> Iterator[Field]:
    """Return all CIDRs in a NetworkPolicy."""
    for direction, peers in _PEERS.items():
        for rule in policy["spec"][direction]:
            for peer in rule[peers]:
                yield peer["ipBlock"]["cidr"]
                yield from peer["ipBlock"]["except"]


def _network_policy(new: Field, old: Field) -> None:
    spec = new["spec"]
    spec["podSelector"].selector()
    stored = {cidr.text for cidr in policy_networks(old) if cidr} if release.since(36) else set()
    for direction, peers in _PEERS.items():
        for rule in spec[direction]:
            for port in rule["ports"]:
                _policy_port(port)
            for peer in rule[peers]:
                _peer(peer, stored)
    types = spec["policyTypes"]
    if len(types) > len(_PEERS):
        shown = go_list(types.items, "networking.PolicyType")
        types.invalid("may not specify more than two policyTypes", shown)
        return
    for policy_type in types:
        policy_type.one_of(("Ingress", "Egress"))


def _policy_port(entry: Field) -> None:
    entry["protocol"].one_of_if_set(("TCP", "UDP", "SCTP"))
    port, end = entry["port"], entry["endPort"]
    if isinstance(port.value, int):
        check_port(port)
        if end.is_set:
            if end.number < port.number:
                shown = (end if release.since(37) else port).number
                end.invalid("must be greater than or equal to `port`", shown)
            check_port(end)
        return
    if end.is_set:
        what = "non-numeric" if port.is_set else "not specified"
        end.invalid(f"may not be specified when `port` is {what}")
    port.follows_if_set(names.port_name)


def _peer(peer: Field, stored: Container[str]) -> None:
    selectors, block = (peer["podSelector"], peer["namespaceSelector"]), peer["ipBlock"]
    for selector in selectors:
        selector.selector()
    if block.is_set and block["cidr"].require():
        _block(block, stored)
    has_selector = any(selector.is_set for selector in selectors)
    if not has_selector and not block.is_set:
        peer.missing("must specify a peer")
    elif has_selector and block.is_set:
        peer.forbidden("may not specify both ipBlock and another peer")


def _block(block: Field, stored: Container[str]) -> None:
    check_legacy_network(block["cidr"], stored)
    whole = parse_network(block["cidr"].text)
    if whole is None:
        return
    for exception in block["except"]:
        check_legacy_network(exception, stored)
        part = parse_network(exception.text)
        if part and (part.network_address not in whole or _bits(exception) <= _bits(block["cidr"])):
            exception.invalid("must be a strict subset of `cidr`")


def _bits(network: Field) -> int:
    """Return the prefix length as it is written, even that of an IPv4-mapped network."""
    return int(network.text.partition("/")[2][-3:])


def _endpoint_slice(new: Field, old: Field) -> None:
    family, ports, endpoints = new["addressType"], new["ports"], new["endpoints"]
    if family.require():
        family.one_of(("FQDN", "IPv4", "IPv6"))
    seen: set[str] = set()
    for port in ports if ports.items_max(_PORTS_MAX) else ():
        if port["name"]:
            port["name"].follows(names.dns_label)
        port["name"].unique(seen)
        port["protocol"].one_of(("SCTP", "TCP", "UDP"))
        port["appProtocol"].follows_if_set(names.qualified_name)
    if not same(endpoints.items, old["endpoints"].items) and endpoints.items_max(_ENDPOINTS_MAX):
        for endpoint in endpoints:
            _endpoint(endpoint, family.text)
    if old.is_set:
        family.keeps(old["addressType"])


def _endpoint(endpoint: Field, family: str) -> None:
    addresses = endpoint["addresses"]
    addresses.require("must contain at least 1 address")
    addresses.items_max(_ADDRESSES_MAX)
    for address in addresses:
        if family == "FQDN":
            _endpoint_name(address)
        elif (family == "IPv4" and check_legacy_address(address)) or (
            family == "IPv6" and address.follows(canonical_address)
        ):
            _endpoint_address(address, addresses, family)
    endpoint["nodeName"].follows_if_set(names.dns_subdomain)
    endpoint["hostname"].follows_if_set(names.dns_label)
    for name, rule in (("forZones", names.label_value), ("forNodes", names.dns_subdomain)):
        hints, seen = endpoint["hints"][name], set[str]()
        if not hints.items_max(_HINTS_MAX):
            break
        for hint in hints:
            hint["name"].unique(seen)
            hint["name"].follows(rule)


def _endpoint_name(address: Field) -> None:
    name = address.holding(address.text.removesuffix("."))
    if address.require() and check_domain(name, segments_min=2):
        for label in name.text.split("."):
            if not name.holding(label).follows(names.dns_label):
                break


def _endpoint_address(address: Field, addresses: Field, family: str) -> None:
    """Check a well-formed address. Unlike in Kubernetes it may be loopback, as our pods' are."""
    parsed = parse_address(address.text)
    assert parsed is not None
    if f"IPv{parsed.version}" != family:
        addresses.invalid(f"must be an {family} address", address.text)
    if parsed.is_unspecified:
        address.invalid(f"may not be unspecified ({address.text})")
    for why, network in _UNROUTABLE_NETWORKS:
        if parsed in network:
            address.invalid(f"may not be in the {why}")


WRITE_CHECKS = {
    ("discovery.k8s.io", "EndpointSlice"): checker(_endpoint_slice),
    ("networking.k8s.io", "NetworkPolicy"): checker(_network_policy),
}
