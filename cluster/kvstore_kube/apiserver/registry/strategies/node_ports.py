"""The node port allocator: a bitmap in one key, updated by compare-and-swap."""

import base64
from collections.abc import Collection, Iterator
from typing import NamedTuple

from kvstore_kube.apiserver.context import READ_TIMEOUT_S, ServerContext
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.storage.codec import decode, encode
from kvstore_kube.apiserver.storage.store import Exists, Modified
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.built_in import SERVICES
from kvstore_kube.kube_api.errors import ApiError, internal, invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at
from kvstore_kube.kube_api.service_types import has_node_ports, is_balanced, needs_health_check

_KEY = "ranges/servicenodeports"
_TAKEN = "provided port is already allocated"


class _PortField(NamedTuple):
    """A field that holds a node port."""

    owner: JsonObject
    name: str
    path: str

    @property
    def number(self) -> int:
        """The port, or 0 if none is allocated yet."""
        return self.owner.get(self.name) or 0

    @property
    def purpose(self) -> int | None:
        """The service's port, whose protocols may share a node port; None for the health check."""
        return self.owner.get("port")


class Allocated(NamedTuple):
    """The bitmap, in which bit N is port N; its revision is 0 if there is none yet."""

    bits: int
    revision: int

    def has(self, port: int) -> bool:
        """Whether a port is allocated."""
        return bool(self.bits >> port & 1)


def bits_of(ports: Collection[int]) -> int:
    """Return the bitmap of distinct ports."""
    return sum(1 << port for port in ports if 0 < port < 1 << 16)


def _text_of(ports: range) -> str:
    return f"{ports[0]}-{ports[-1]}"


def is_given_ports(service: JsonObject) -> bool:
    """Whether a service gets node ports without asking for specific ones."""
    declines = member(service, "spec", "allocateLoadBalancerNodePorts") is False
    return has_node_ports(service) and not (declines and is_balanced(service))


def _port_fields(service: JsonObject) -> Iterator[_PortField]:
    """Yield the fields of a service that have a node port, or need one."""
    spec = object_at(service, "spec")
    for index, port in enumerate(list_at(spec, "ports") if has_node_ports(service) else ()):
        if port.get("nodePort") or is_given_ports(service):
            yield _PortField(port, "nodePort", f"spec.ports[{index}].nodePort")
    if needs_health_check(service):
        yield _PortField(spec, "healthCheckNodePort", "spec.healthCheckNodePort")


def ports_of(service: JsonObject | None) -> set[int]:
    """Return the node ports of a service."""
    return {field.number for field in _port_fields(service or {}) if field.number}


def _refusal(call: RegistryCall, field: _PortField, why: str) -> ApiError:
    if field.purpose is None:
        return internal(f"failed to allocate requested HealthCheck NodePort {field.number}: {why}")
    return invalid("Service", "", call.name, [field_errors.invalid(field.path, field.number, why)])


def check_requests(call: RegistryCall, service: JsonObject, old: JsonObject | None) -> None:
    """Refuse the ports that no state of the allocator would allow.

    Raises:
        ApiError: 422; or, as in Kubernetes, 500 for the port of the health check.
    """
    held, allowed = ports_of(old), call.context.node_ports
    purposes: dict[int, int | None] = {}
    for field in _port_fields(service):
        if not field.number or field.number in held:
            continue
        if field.number not in allowed and not call.options.is_dry_run:
            why = "provided port is not in the valid range. The range of valid ports is"
            raise _refusal(call, field, f"{why} {_text_of(allowed)}")
        is_shared = purposes.setdefault(field.number, field.purpose) != field.purpose
        if is_shared and (old is None or field.purpose is None):
            raise _refusal(call, field, _TAKEN)


def _check_free(
    call: RegistryCall, fields: list[_PortField], found: Allocated, held: set[int]
) -> None:
    for field in fields:
        if field.number not in held and found.has(field.number):
            raise _refusal(call, field, _TAKEN)


def _numbers(fields: list[_PortField], free: Iterator[int]) -> list[int]:
    """Return the port of each field: its own, that of another protocol, or the next of `free`."""
    shared = {field.purpose: field.number for field in reversed(fields) if field.number}
    for field in fields:
        if field.purpose not in shared:
            shared[field.purpose] = next(free)
    return [field.number or shared[field.purpose] for field in fields]


def _free_ports(context: ServerContext, taken: int) -> Iterator[int]:
    """Yield free ports at random. The lowest come last, which leaves them to explicit requests."""
    ports = context.node_ports
    taken >>= ports.start
    free = [port for offset, port in enumerate(ports) if not taken >> offset & 1]
    boundary = ports.start + min(max(16, len(ports) // 32), 128)
    for choice in ([p for p in free if p >= boundary], [p for p in free if p < boundary]):
        while choice:
            yield choice.pop(int(context.entropy.fraction() * len(choice)))
    raise internal("failed to allocate a nodePort: range is full")


def _assign(fields: list[_PortField], numbers: list[int]) -> None:
    for field, number in zip(fields, numbers, strict=True):
        field.owner[field.name] = number


async def allocate(call: RegistryCall, service: JsonObject, held: set[int]) -> None:
    """Allocate the node ports that the service requests, and pick free ones for the rest.

    Raises:
        ApiError: 422, a port is already allocated; 500, the range is full.
    """
    fields = list(_port_fields(service))
    while any(field.number not in held for field in fields):
        found = await read(call.context)
        _check_free(call, fields, found, held)
        free = _free_ports(call.context, found.bits | bits_of(ports_of(service)))
        numbers = _numbers(fields, free)
        if await write(call.context, found.bits | bits_of(set(numbers)), found.revision):
            _assign(fields, numbers)
            return


async def rehearse(call: RegistryCall, service: JsonObject, held: set[int]) -> None:
    """Like `allocate`, for a dry run: nothing is written, and the ports picked are placeholders."""
    if fields := list(_port_fields(service)):
        _check_free(call, fields, await read(call.context), held)
        last = max(ports_of(service) - held, default=call.context.node_ports.stop)
        _assign(fields, _numbers(fields, iter(range(last + 1, last + 1 + len(fields)))))


async def release(context: ServerContext, ports: set[int]) -> None:
    """Release node ports."""
    while (found := await read(context)).revision:
        if await write(context, found.bits & ~bits_of(ports), found.revision):
            return


async def read(context: ServerContext) -> Allocated:
    """Read the bitmap from the store."""
    stored = await context.store.get(f"{context.root}{_KEY}")
    if stored is None:
        return Allocated(0, 0)
    allocation = decode(stored.value)
    if allocation.get("range") == _text_of(context.node_ports):
        bits = int.from_bytes(base64.b64decode(allocation.get("data") or ""), "big")
        return Allocated(bits << context.node_ports.start, stored.revision)
    # The range has been changed, and Services may have ports that the former one lacked.
    await context.cache.catch_up(timeout_s=READ_TIMEOUT_S)
    services = context.cache.range(context.prefix(SERVICES))
    used = {port for entry in services for port in ports_of(entry.decoded())}
    return Allocated(bits_of(used), stored.revision)


async def write(context: ServerContext, bits: int, seen: int) -> bool:
    """Write the bitmap, unless it was changed since the revision `seen`."""
    ports = context.node_ports
    bits = bits >> ports.start & (1 << len(ports)) - 1
    key, data = f"{context.root}{_KEY}", bits.to_bytes((bits.bit_length() + 7) // 8, "big")
    value = encode(
        {
            "apiVersion": "v1",
            "kind": "RangeAllocation",
            "metadata": {},
            "range": _text_of(ports),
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
