"""Validates Endpoints."""

from ipaddress import ip_network

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.formats import check_port
from kvstore_kube.kube_api.validation.ip_addresses import check_legacy_address, parse_address
from kvstore_kube.kube_api.validation.pods import PROTOCOLS

ADDRESS_LISTS = ("addresses", "notReadyAddresses")
_LOCAL_MULTICAST = (ip_network("224.0.0.0/24"), ip_network("ff02::/16"))


def endpoints(new: Field, _: Field) -> None:
    """Check Endpoints. Unlike upstream's, they may be on loopback, where our pods are."""
    for subset in new["subsets"]:
        if not any(subset[name] for name in ADDRESS_LISTS):
            subset.missing("must specify `addresses` or `notReadyAddresses`")
        for address in (address for name in ADDRESS_LISTS for address in subset[name]):
            check_legacy_address(address["ip"])
            address["hostname"].follows_if_set(names.dns_label)
            address["nodeName"].follows_if_set(names.dns_subdomain)
            check_routable(address["ip"], allows_loopback=True)
        for port in subset["ports"]:
            if len(subset["ports"]) > 1:
                port["name"].require()
            port["name"].follows_if_set(names.dns_label)
            check_port(port["port"])
            port["protocol"].one_of(PROTOCOLS)
            port["appProtocol"].follows_if_set(names.qualified_name)


def check_routable(field: Field, *, allows_loopback: bool) -> None:
    """Refuse an address that means something else on every node."""
    address = parse_address(field.text)
    if address is None:
        field.invalid("must be a valid IP address", field.text)
    elif address.is_unspecified:
        field.invalid(f"may not be unspecified ({field.text})")
    elif address.is_loopback and not allows_loopback:
        field.invalid("may not be in the loopback range (127.0.0.0/8, ::1/128)")
    elif address.is_link_local:
        field.invalid("may not be in the link-local range (169.254.0.0/16, fe80::/10)")
    elif any(address in network for network in _LOCAL_MULTICAST):
        field.invalid("may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)")
