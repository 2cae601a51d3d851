"""The node port allocator: a bitmap in one key, updated by compare-and-swap."""

import base64
from collections.abc import Iterator
from typing import NamedTuple

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.storage.codec import decode, encode
from kvstore_kube.apiserver.storage.store import Exists, Modified
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.errors import internal, invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at

NODE_PORTS = range(30000, 32768)
_KEPT = 86
"""The number of lowest ports that dynamic allocation avoids, leaving them to explicit requests."""
_KEY = "ranges/servicenodeports"


class _PortField(NamedTuple):
    """A field that holds a node port."""

    owner: JsonObject
    name: str
    path: str

    @property
    def number(self) -> int:
        """The port, or 0 if none is allocated yet."""
        return self.owner.get(self.name) or 0


def has_node_ports(service: JsonObject) -> bool:
    """Whether a service may have node ports."""
    return string_at(service, "spec", "type") in ("NodePort", "LoadBalancer")


def needs_health_check(service: JsonObject) -> bool:
    """Whether the service needs a healthCheckNodePort."""
    spec = object_at(service, "spec")
    return spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"


def _port_fields(service: JsonObject) -> Iterator[_PortField]:
    """Yield the fields of a service that have a node port, or need one."""
    spec = object_at(service, "spec")
    is_given_one = spec.get("allocateLoadBalancerNodePorts") is not False
    for index, port in enumerate(list_at(spec, "ports") if has_node_ports(service) else ()):
        if port.get("nodePort") or is_given_one:
            yield _PortField(port, "nodePort", f"spec.ports[{index}].nodePort")
    if needs_health_check(service):
        yield _PortField(spec, "healthCheckNodePort", "spec.healthCheckNodePort")


def node_ports(service: JsonObject) -> set[int]:
    """Return the node ports of a service."""
    return {field.number for field in _port_fields(service) if field.number}


async def allocate_ports(call: RegistryCall, service: JsonObject, held: set[int]) -> None:
    """Allocate the node ports that the service requests, and pick free ones for the rest.

    Raises:
        ApiError: 422, a port is already allocated; 500, the range is full.
    """
    fields = list(_port_fields(service))
    if all(field.number in held for field in fields):
        return
    key = f"{call.context.root}{_KEY}"
    while True:
        stored = await call.context.store.get(key)
        taken = _bitmap(stored.value if stored else None)
        chosen: dict[str, int] = {}
        for field in fields:
            number = field.number or _shared(field, fields, chosen) or _free_port(call, taken)
            if number not in held and number not in chosen.values():
                if taken >> (number - NODE_PORTS[0]) & 1:
                    why = "provided port is already allocated"
                    problem = field_errors.invalid(field.path, number, why)
                    raise invalid("Service", "", call.name, [problem])
                taken |= 1 << (number - NODE_PORTS[0])
            chosen[field.path] = number
        if await _put_bitmap(call.context, key, taken, stored.revision if stored else 0):
            for field in fields:
                field.owner[field.name] = chosen[field.path]
            return


def _shared(wanted: _PortField, fields: list[_PortField], chosen: dict[str, int]) -> int:
    """Return the node port of the same service port under another protocol, or 0."""
    numbers = (
        chosen.get(field.path) or field.number
        for field in fields
        if field.name == wanted.name == "nodePort"
        and field.owner.get("port") == wanted.owner.get("port")
    )
    return next(filter(None, numbers), 0)


def _free_port(call: RegistryCall, taken: int) -> int:
    free = [p for p in NODE_PORTS if not taken >> (p - NODE_PORTS[0]) & 1]
    upper = [p for p in free if p >= NODE_PORTS[_KEPT]]
    if not free:
        raise internal("failed to allocate a nodePort: range is full")
    choice = upper or free
    return choice[int(call.context.entropy.fraction() * len(choice))]


async def release_ports(context: ServerContext, ports: set[int]) -> None:
    """Release node ports."""
    key = f"{context.root}{_KEY}"
    while True:
        stored = await context.store.get(key)
        if stored is None:
            return
        taken = _bitmap(stored.value)
        for port in ports:
            taken &= ~(1 << (port - NODE_PORTS[0]))
        if await _put_bitmap(context, key, taken, stored.revision):
            return


def _bitmap(value: bytes | None) -> int:
    """Decode the bitmap of allocated ports."""
    data = "" if value is None else decode(value).get("data") or ""
    return int.from_bytes(base64.b64decode(data), "big")


async def _put_bitmap(context: ServerContext, key: str, taken: int, seen: int) -> bool:
    """Write the bitmap, unless it was changed since `seen`."""
    data = taken.to_bytes((taken.bit_length() + 7) // 8, "big")
    value = encode(
        {
            "apiVersion": "v1",
            "kind": "RangeAllocation",
            "metadata": {},
            "range": f"{NODE_PORTS[0]}-{NODE_PORTS[-1]}",
            "data": base64.b64encode(data).decode(),
        }
    )
    try:
        if seen:
            await context.store.update(key, value, seen=seen)
        else:
            await context.store.create(key, value)
    except (Exists, Modified):
        return False
    return True
