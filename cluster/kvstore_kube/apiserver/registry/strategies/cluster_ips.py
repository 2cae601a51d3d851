"""The cluster IP allocator: an address is allocated by creating its IPAddress object."""

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.storage.codec import stored_bytes
from kvstore_kube.apiserver.storage.store import Exists, Modified
from kvstore_kube.kube_api import release as releases
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import internal, invalid
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, quoted, string_at
from kvstore_kube.kube_api.service_types import HEADLESS, has_address
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.ip_addresses import parse_address, parse_network

IP_ADDRESSES = BY_PLURAL["networking.k8s.io", "v1", "ipaddresses"]
MANAGED_BY = {"ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io"}
_RANGES = BY_PLURAL["networking.k8s.io", "v1", "servicecidrs"]
_RANDOM_ATTEMPTS = 32


def address_of(service: JsonObject | None) -> str:
    """Return a service's cluster IP as it is written; empty if it has none."""
    address = string_at(service, "spec", "clusterIP")
    return address if service and has_address(service) and address != HEADLESS else ""


def needs_address(service: JsonObject, old: JsonObject | None) -> bool:
    """Whether a write allocates an address."""
    is_first = old is None or not has_address(old)
    return is_first and has_address(service) and service["spec"].get("clusterIP") != HEADLESS


def key_of(context: ServerContext, address: str) -> str:
    """Return the key of an address's IPAddress, whose name is the canonical form."""
    return context.key(IP_ADDRESSES, "", str(parse_address(address)))


def _networks(context: ServerContext) -> Iterator[IPv4Network]:
    """Yield the server's own range, then those of the ServiceCIDRs that are not being deleted."""
    yield context.service_network
    for entry in list(context.cache.range(context.prefix(_RANGES))):
        obj = entry.decoded()
        for network in map(parse_network, list_at(obj, "spec", "cidrs")):
            is_live = member(obj, "metadata", "deletionTimestamp") is None
            if is_live and isinstance(network, IPv4Network) and network != context.service_network:
                yield network


def _unavailable(address: str, why: str) -> list[FieldError]:
    field = Field([address], "spec.clusterIPs")
    field.invalid(f"failed to allocate IP {address}: {why}")
    return field.errors


def range_errors(context: ServerContext, service: JsonObject) -> list[FieldError]:
    """Return an error if a service asks for an address outside the ranges."""
    address = parse_address(text := address_of(service))
    if not isinstance(address, IPv4Address) or any(
        network.network_address < address < network.broadcast_address
        for network in _networks(context)
    ):
        return []
    return _unavailable(text, "the provided network does not match the current range")


def _candidates(context: ServerContext, network: IPv4Network) -> Iterator[IPv4Address]:
    """Yield addresses to try: random ones from the upper part of the range, then all."""
    end = network.num_addresses - 1
    kept = min(max(16, network.num_addresses // 16), 256)
    first = kept + 1 if end > kept + 1 else 1
    for _ in range(_RANDOM_ATTEMPTS if end > first else 0):
        yield network[first + int(context.entropy.fraction() * (end - first))]
    for offsets in (range(first, end), range(1, first)):
        yield from (network[offset] for offset in offsets)


async def allocate(call: RegistryCall, wanted: str) -> str:
    """Allocate the address `wanted`, or any if it is empty.

    Raises:
        ApiError: 422, it is already allocated; 500, the ranges are full.
    """
    context = call.context
    if wanted:
        if not await claim(context, wanted, call.namespace, call.name):
            errors = _unavailable(wanted, "provided IP is already allocated")
            raise invalid("Service", "", call.name, errors)
        return wanted
    for network in _networks(context):
        for address in map(str, _candidates(context, network)):
            is_known = context.find(IP_ADDRESSES, "", address) is not None
            if not is_known and await claim(context, address, call.namespace, call.name):
                return address
    whose = f" for Service {quoted(call.name)}" if releases.since(35) else ""
    raise internal(f"failed to allocate a serviceIP{whose}: range is full")


async def claim(context: ServerContext, address: str, namespace: str, name: str) -> bool:
    """Create the IPAddress of a service; return False if the address has one."""
    obj = {
        "apiVersion": IP_ADDRESSES.api_version,
        "kind": IP_ADDRESSES.kind,
        "metadata": {
            "name": str(parse_address(address)),
            "uid": context.uid(),
            "creationTimestamp": context.now(),
            "labels": {"ipaddress.kubernetes.io/ip-family": "IPv4"} | MANAGED_BY,
        },
        "spec": {"parentRef": {"resource": "services", "namespace": namespace, "name": name}},
    }
    try:
        await context.store.create(key_of(context, address), stored_bytes(obj))
    except Exists:
        return False
    return True


async def release(context: ServerContext, address: str) -> None:
    """Release an address."""
    key = key_of(context, address)
    stored = await context.store.get(key)
    while stored is not None:
        try:
            await context.store.delete(key, seen=stored.revision)
        except Modified as newer:
            stored = newer.current
        else:
            return
