"""Decides which addresses `proxy` may connect to. Pure.

A client that writes a pod's status chooses its address, and must not reach this machine's other
services with it. Kubernetes therefore allows only global unicast addresses, but the nodes and pods
of a local cluster are on loopback.
"""

from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at

_BROADCAST = IPv4Address("255.255.255.255")


def is_allowed(
    host: str, port: int, *, nodes: Iterable[JsonObject], store_endpoints: Iterable[str]
) -> bool:
    """Whether `host` is an IP address that a pod or node may have.

    A loopback address must be in the pod range of a node, or be a node's own. Without any range on
    loopback, as under envtest, all are allowed, since tests play the pods. The store's port never
    is.
    """
    address = _address(host)
    if address is None or address == _BROADCAST:
        return False
    if not address.is_loopback:
        return not (address.is_unspecified or address.is_multicast or address.is_link_local)
    if any(endpoint.rstrip("/").endswith(f":{port}") for endpoint in store_endpoints):
        return False
    has_ranges = False
    for node in nodes:
        ranges = [network for network in _pod_ranges(node) if network.network_address.is_loopback]
        own = [
            _address(string_at(entry, "address")) for entry in list_at(node, "status", "addresses")
        ]
        if address in own or any(address in network for network in ranges):
            return True
        has_ranges = has_ranges or bool(ranges)
    return not has_ranges


def _address(text: str) -> IPv4Address | IPv6Address | None:
    try:
        address = ip_address(text)
    except ValueError:
        return None
    if isinstance(address, IPv4Address):
        return address
    return None if address.scope_id else address.ipv4_mapped or address


def _pod_ranges(node: JsonObject) -> list[IPv4Network | IPv6Network]:
    ranges = []
    for text in list_at(node, "spec", "podCIDRs"):
        with suppress(ValueError):  # a form that only Go reads, such as leading zeros
            ranges.append(ip_network(text, strict=False))
    return ranges


def authority(host: str, port: int) -> str:
    """Return `host:port` as in a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
