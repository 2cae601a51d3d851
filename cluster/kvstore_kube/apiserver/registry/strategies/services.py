"""Services: allocates cluster IPs and node ports in the store, so that all servers agree.

An address is allocated by creating its IPAddress object, as in kube-apiserver 1.33.
"""

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, ip_address

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.wire_form import stored_bytes
from kvstore_kube.apiserver.registry.call import Call
from kvstore_kube.apiserver.registry.strategies.node_ports import (
    NODE_PORTS,
    give_ports,
    node_ports,
    take_ports,
)
from kvstore_kube.apiserver.registry.strategies.service_types import (
    drop_fields_of_other_types,
    has_address,
    keep_node_ports,
)
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.apiserver.storage.store import Exists, Modified
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import internal, invalid
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at

IP_ADDRESSES = BY_PLURAL["networking.k8s.io", "v1", "ipaddresses"]
HEADLESS = "None"
ATTEMPTS = 32


class ServiceStrategy(Strategy):
    """Allocates addresses and ports before a service is written, and releases them afterwards."""

    async def prepare_create(self, call: Call, obj: JsonObject) -> None:
        """Default the service's IP families."""
        _set_families(obj)

    async def prepare_update(self, call: Call, new: JsonObject, old: JsonObject) -> None:
        """Keep addresses and ports that the update leaves out."""
        _set_families(new)
        spec, before = new.setdefault("spec", {}), old["spec"]
        if has_address(new) and has_address(old) and not spec.get("clusterIP"):
            spec["clusterIP"], spec["clusterIPs"] = before["clusterIP"], before["clusterIPs"]
        keep_node_ports(new, old)
        if not call.subresource:
            drop_fields_of_other_types(new, old)

    async def create_errors(self, call: Call, obj: JsonObject) -> list[FieldError]:
        """Validate the requested cluster IP and node ports."""
        errors = []
        address = string_at(obj, "spec", "clusterIP")
        if address not in ("", HEADLESS) and not _is_in(address, call.context.service_network):
            why = (
                f"failed to allocate IP {address}: the provided network does not match the current"
            )
            errors.append(field_errors.invalid("spec.clusterIPs", [address], f"{why} range"))
        for index, port in enumerate(list_at(obj, "spec", "ports")):
            asked = port.get("nodePort") or 0
            if asked and asked not in NODE_PORTS:
                why = (
                    "provided port is not in the valid range. The range of valid ports is"
                    f" {NODE_PORTS[0]}-{NODE_PORTS[-1]}"
                )
                path = f"spec.ports[{index}].nodePort"
                errors.append(field_errors.invalid(path, asked, why))
        return errors

    async def update_errors(self, call: Call, new: JsonObject, old: JsonObject) -> list[FieldError]:
        """Validate the cluster IP, which is immutable, and the node ports."""
        errors = await self.create_errors(call, new)
        address, before = (string_at(one, "spec", "clusterIP") for one in (new, old))
        if before and address != before and has_address(new) and has_address(old):
            addresses = list_at(new, "spec", "clusterIPs") or [address]
            why = "may not change once set"
            errors.append(field_errors.invalid("spec.clusterIPs[0]", addresses[0], why))
        return errors

    async def reserve(self, call: Call, obj: JsonObject, old: JsonObject | None) -> None:
        """Allocate a cluster IP and node ports, picking any that the service does not specify."""
        spec = obj.setdefault("spec", {})
        held = _address(old) if old is not None else ""
        if has_address(obj) and spec.get("clusterIP") != HEADLESS and not held:
            spec["clusterIP"] = await _take_address(call, string_at(spec, "clusterIP"))
            spec["clusterIPs"] = [spec["clusterIP"]]
        elif spec.get("clusterIP") == HEADLESS:
            spec["clusterIPs"] = [HEADLESS]
        try:
            await take_ports(call, obj, node_ports(old) if old is not None else set())
        except BaseException:
            if (taken := _address(obj)) and not held:
                await _give_address(call.context, taken)
            raise

    async def release(self, call: Call, obj: JsonObject, left: JsonObject | None) -> None:
        """Release the address and ports of `obj` that `left` does not use."""
        kept = _address(left) if left is not None else ""
        if (address := _address(obj)) and address != kept:
            await _give_address(call.context, address)
        ports = node_ports(obj) - (node_ports(left) if left is not None else set())
        if ports:
            await give_ports(call.context, ports)


def _set_families(obj: JsonObject) -> None:
    """Default to IPv4, or to dual-stack for a headless service without a selector."""
    spec = obj.setdefault("spec", {})
    if not has_address(obj):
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
    return "" if address == HEADLESS or not has_address(obj) else address


def _is_in(address: str, network: IPv4Network) -> bool:
    try:
        return ip_address(address) in network
    except ValueError:
        return False


# --- addresses ---


def _candidates(call: Call) -> Iterator[IPv4Address]:
    """Yield addresses to try: random ones from the upper part of the range, then all."""
    network = call.context.service_network
    kept = min(max(16, network.num_addresses // 16), 256)
    first = kept + 1 if network.num_addresses > kept + 2 else 1
    free = network.num_addresses - 1 - first
    for _ in range(ATTEMPTS):
        yield network[first + int(call.context.entropy.fraction() * free)]
    for offset in [*range(first, network.num_addresses - 1), *range(1, first)]:
        yield network[offset]


async def _take_address(call: Call, wanted: str) -> str:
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


async def _try_address(call: Call, address: str) -> bool:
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


async def _give_address(context: ServerContext, address: str) -> None:
    key = context.key(IP_ADDRESSES, "", address)
    stored = await context.store.get(key)
    while stored is not None:
        try:
            await context.store.delete(key, seen=stored.revision)
        except Modified as newer:
            stored = newer.current
        else:
            return
