"""Services: allocates cluster IPs and node ports in the store, so that all servers agree.

An address is allocated by creating its IPAddress object, as in kube-apiserver 1.33.
"""

from collections.abc import Callable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network, ip_address

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies.node_ports import (
    NODE_PORTS,
    allocate_ports,
    has_node_ports,
    needs_health_check,
    node_ports,
    release_ports,
)
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.apiserver.storage.codec import stored_bytes
from kvstore_kube.apiserver.storage.store import Exists, Modified
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.defaults.setting import default
from kvstore_kube.kube_api.errors import internal, invalid
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at

IP_ADDRESSES = BY_PLURAL["networking.k8s.io", "v1", "ipaddresses"]
HEADLESS = "None"
ATTEMPTS = 32


class ServiceStrategy(Strategy):
    """Allocates addresses and ports before a service is written, and releases them afterwards."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Default the service's IP families."""
        _set_families(obj)

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Keep addresses and ports that the update leaves out."""
        _set_families(new)
        spec, before = new.setdefault("spec", {}), old["spec"]
        if _has_address(new) and _has_address(old) and not spec.get("clusterIP"):
            spec["clusterIP"], spec["clusterIPs"] = before["clusterIP"], before["clusterIPs"]
        _keep_node_ports(new, old)
        if not call.subresource:
            _drop_fields_of_other_types(new, old)

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Validate the requested cluster IP and node ports."""
        errors = []
        address = string_at(obj, "spec", "clusterIP")
        if address not in ("", HEADLESS) and not _is_in(address, call.context.service_network):
            why = (
                f"failed to allocate IP {address}: the provided network does not match the current"
            )
            errors.append(field_errors.invalid("spec.clusterIPs", [address], f"{why} range"))
        for index, port in enumerate(list_at(obj, "spec", "ports")):
            requested = port.get("nodePort") or 0
            if requested and requested not in NODE_PORTS:
                why = (
                    "provided port is not in the valid range. The range of valid ports is"
                    f" {NODE_PORTS[0]}-{NODE_PORTS[-1]}"
                )
                path = f"spec.ports[{index}].nodePort"
                errors.append(field_errors.invalid(path, requested, why))
        return errors

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Validate the cluster IP, which is immutable, and the node ports."""
        errors = await self.create_errors(call, new)
        address, before = (string_at(one, "spec", "clusterIP") for one in (new, old))
        if before and address != before and _has_address(new) and _has_address(old):
            addresses = list_at(new, "spec", "clusterIPs") or [address]
            why = "may not change once set"
            errors.append(field_errors.invalid("spec.clusterIPs[0]", addresses[0], why))
        return errors

    async def reserve(self, call: RegistryCall, obj: JsonObject, old: JsonObject | None) -> None:
        """Allocate a cluster IP and node ports, picking any that the service does not specify."""
        spec = obj.setdefault("spec", {})
        held = _address(old) if old is not None else ""
        if _has_address(obj) and spec.get("clusterIP") != HEADLESS and not held:
            spec["clusterIP"] = await _allocate_address(call, string_at(spec, "clusterIP"))
            spec["clusterIPs"] = [spec["clusterIP"]]
        elif spec.get("clusterIP") == HEADLESS:
            spec["clusterIPs"] = [HEADLESS]
        try:
            await allocate_ports(call, obj, node_ports(old) if old is not None else set())
        except BaseException:
            if (taken := _address(obj)) and not held:
                await _release_address(call.context, taken)
            raise

    async def release(self, call: RegistryCall, obj: JsonObject, left: JsonObject | None) -> None:
        """Release the address and ports of `obj` that `left` does not use."""
        kept = _address(left) if left is not None else ""
        if (address := _address(obj)) and address != kept:
            await _release_address(call.context, address)
        ports = node_ports(obj) - (node_ports(left) if left is not None else set())
        if ports:
            await release_ports(call.context, ports)


def _set_families(obj: JsonObject) -> None:
    """Default to IPv4, or to dual-stack for a headless service without a selector."""
    spec = obj.setdefault("spec", {})
    if not _has_address(obj):
        return
    families, policy = ["IPv4"], "SingleStack"
    if spec.get("clusterIP") == HEADLESS:
        spec.setdefault("clusterIPs", [HEADLESS])
        if not spec.get("selector"):
            families, policy = ["IPv4", "IPv6"], "RequireDualStack"
    spec.setdefault("ipFamilies", families)
    spec.setdefault("ipFamilyPolicy", policy)


def _address(obj: JsonObject) -> str:
    """Return a service's address; empty if it has none."""
    address = string_at(obj, "spec", "clusterIP")
    return "" if address == HEADLESS or not _has_address(obj) else address


def _is_in(address: str, network: IPv4Network) -> bool:
    try:
        return ip_address(address) in network
    except ValueError:
        return False


# --- fields that depend on the service's type ---


def _has_address(obj: JsonObject) -> bool:
    """Whether a service's type has a cluster IP."""
    return string_at(obj, "spec", "type") != "ExternalName"


def _is_balanced(service: JsonObject) -> bool:
    return string_at(service, "spec", "type") == "LoadBalancer"


def _is_reached_from_outside(service: JsonObject) -> bool:
    return has_node_ports(service) or bool(list_at(service, "spec", "externalIPs"))


_FIELDS: Sequence[tuple[Callable[[JsonObject], bool], Sequence[str]]] = (
    (_has_address, ("ipFamilies",)),
    (_has_address, ("ipFamilyPolicy",)),
    (_has_address, ("clusterIP", "clusterIPs")),
    (needs_health_check, ("healthCheckNodePort",)),
    (_is_balanced, ("allocateLoadBalancerNodePorts",)),
    (_is_balanced, ("loadBalancerClass",)),
    (_is_reached_from_outside, ("externalTrafficPolicy",)),
)
"""Type-specific fields, each with a predicate for the services that may have them."""


def _keep_node_ports(new: JsonObject, old: JsonObject) -> None:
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


def _drop_fields_of_other_types(new: JsonObject, old: JsonObject) -> None:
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


# --- addresses ---


def _candidates(call: RegistryCall) -> Iterator[IPv4Address]:
    """Yield addresses to try: random ones from the upper part of the range, then all."""
    network = call.context.service_network
    kept = min(max(16, network.num_addresses // 16), 256)
    first = kept + 1 if network.num_addresses > kept + 2 else 1
    free = network.num_addresses - 1 - first
    for _ in range(ATTEMPTS):
        yield network[first + int(call.context.entropy.fraction() * free)]
    for offset in [*range(first, network.num_addresses - 1), *range(1, first)]:
        yield network[offset]


async def _allocate_address(call: RegistryCall, wanted: str) -> str:
    context = call.context
    if wanted:
        if not await _try_address(call, wanted):
            why = f"failed to allocate IP {wanted}: provided IP is already allocated"
            problem = field_errors.invalid("spec.clusterIPs", [wanted], why)
            raise invalid("Service", "", call.name, [problem])
        return wanted
    for candidate in _candidates(call):
        address = str(candidate)
        is_known = context.cache.get(context.key(IP_ADDRESSES, "", address)) is not None
        if not is_known and await _try_address(call, address):
            return address
    raise internal("failed to allocate a serviceIP: range is full")


async def _try_address(call: RegistryCall, address: str) -> bool:
    context = call.context
    parent = {
        "group": "",
        "resource": "services",
        "namespace": call.namespace,
        "name": call.name,
    }
    obj = {
        "apiVersion": IP_ADDRESSES.api_version,
        "kind": IP_ADDRESSES.kind,
        "metadata": {
            "name": address,
            "uid": context.uid(),
            "creationTimestamp": context.now(),
            "labels": {
                "ipaddress.kubernetes.io/ip-family": "IPv4",
                "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
            },
        },
        "spec": {"parentRef": parent},
    }
    try:
        await context.store.create(context.key(IP_ADDRESSES, "", address), stored_bytes(obj))
    except Exists:
        return False
    return True


async def _release_address(context: ServerContext, address: str) -> None:
    key = context.key(IP_ADDRESSES, "", address)
    stored = await context.store.get(key)
    while stored is not None:
        try:
            await context.store.delete(key, seen=stored.revision)
        except Modified as newer:
            stored = newer.current
        else:
            return
