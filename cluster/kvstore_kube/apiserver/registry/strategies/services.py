"""Services: allocates cluster IPs and node ports in the store, so that all servers agree."""

from collections.abc import Callable, Sequence

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies import cluster_ips, node_ports
from kvstore_kube.apiserver.registry.strategies.ip_families import set_families
from kvstore_kube.apiserver.registry.strategies.node_support import warn_of_ignored_fields
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api.defaults.setting import default
from kvstore_kube.kube_api.errors import invalid
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject, list_at
from kvstore_kube.kube_api.service_types import (
    has_address,
    has_node_ports,
    is_balanced,
    is_external,
    needs_health_check,
)

_FIELDS: Sequence[tuple[Callable[[JsonObject], bool], Sequence[str]]] = (
    (has_address, ("ipFamilies",)),
    (has_address, ("ipFamilyPolicy",)),
    (has_address, ("clusterIP", "clusterIPs")),
    (needs_health_check, ("healthCheckNodePort",)),
    (is_balanced, ("allocateLoadBalancerNodePorts",)),
    (is_balanced, ("loadBalancerClass",)),
    (is_external, ("externalTrafficPolicy",)),
)
"""Type-specific fields, each with a predicate for the services that may have them."""
_ADDRESS_FIELDS = ("type", "clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")


class ServiceStrategy(Strategy):
    """Allocates addresses and ports before a service is written, and releases them afterwards.

    What a crash or a write with an unknown outcome leaves behind is left to `service_repair`.
    """

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Fill in the IP families, and refuse what cannot be allocated."""
        _prepare_addresses(call, obj, None)
        node_ports.check_requests(call, obj, None)
        _drop_internal_policy(obj)
        warn_of_ignored_fields(call, obj, None)

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Keep the addresses and ports that the update leaves out, unless the type changes."""
        if call.subresource:
            return
        spec, before = new["spec"], old["spec"]
        if has_address(new) and has_address(old):
            default(spec, clusterIP=before["clusterIP"], clusterIPs=before["clusterIPs"])
        changed = [name for name in _ADDRESS_FIELDS if spec.get(name) != before.get(name)]
        if "clusterIP" in changed and "clusterIPs" not in changed:  # as older clients do
            spec.pop("clusterIPs", None)
        if changed:  # what is stored may predate these rules
            _prepare_addresses(call, new, old)
        _keep_node_ports(new, old)
        node_ports.check_requests(call, new, old)
        _drop_internal_policy(new)
        _drop_fields_of_other_types(new, old)
        warn_of_ignored_fields(call, new, old)

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Give a dry run its placeholders."""
        await _rehearse(call, obj, None)
        return []

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Give a dry run its placeholders."""
        await _rehearse(call, new, old)
        return []

    async def reserve(self, call: RegistryCall, obj: JsonObject, old: JsonObject | None) -> None:
        """Allocate a cluster IP and node ports, picking any that the service does not specify."""
        is_new = cluster_ips.needs_address(obj, old)
        if is_new:
            _set_address(obj, await cluster_ips.allocate(call, cluster_ips.address_of(obj)))
        try:
            await node_ports.allocate(call, obj, node_ports.ports_of(old))
        except BaseException:
            if is_new:
                await cluster_ips.release(call.context, cluster_ips.address_of(obj))
            raise

    async def release(self, call: RegistryCall, obj: JsonObject, left: JsonObject | None) -> None:
        """Release the address and ports of `obj` that `left` does not use."""
        if (address := cluster_ips.address_of(obj)) not in ("", cluster_ips.address_of(left)):
            await cluster_ips.release(call.context, address)
        if ports := node_ports.ports_of(obj) - node_ports.ports_of(left):
            await node_ports.release(call.context, ports)


def _prepare_addresses(call: RegistryCall, service: JsonObject, old: JsonObject | None) -> None:
    """As in Kubernetes, the first step of allocation that fails hides all other errors."""
    spec = service["spec"]
    if spec.get("clusterIP"):
        default(spec, clusterIPs=[spec["clusterIP"]])
    errors = set_families(service, old) if has_address(service) else []
    if not errors and cluster_ips.needs_address(service, old):
        errors = cluster_ips.range_errors(call.context, service)
    if errors:
        raise invalid("Service", "", call.name, errors)


def _drop_internal_policy(service: JsonObject) -> None:
    """An ExternalName service has none, but an invalid one is left for validation to refuse."""
    spec = service["spec"]
    if not has_address(service) and spec.get("internalTrafficPolicy") in ("Cluster", "Local"):
        del spec["internalTrafficPolicy"]


async def _rehearse(call: RegistryCall, service: JsonObject, old: JsonObject | None) -> None:
    """Fill in what Kubernetes gives a dry run: values that no real service can have."""
    if not call.options.is_dry_run:
        return
    if cluster_ips.needs_address(service, old) and not cluster_ips.address_of(service):
        _set_address(service, str(call.context.service_network.network_address))
    await node_ports.rehearse(call, service, node_ports.ports_of(old))


def _set_address(service: JsonObject, address: str) -> None:
    service["spec"] |= {"clusterIP": address, "clusterIPs": [address]}


def _keep_node_ports(new: JsonObject, old: JsonObject) -> None:
    """Restore node ports that an update leaves out; ports are matched by name."""
    if needs_health_check(new) and needs_health_check(old):
        default(new["spec"], healthCheckNodePort=old["spec"].get("healthCheckNodePort"))
    if not (node_ports.is_given_ports(new) and node_ports.is_given_ports(old)):
        return
    before = {port.get("name"): port.get("nodePort") for port in list_at(old, "spec", "ports")}
    used = node_ports.ports_of(new)
    for port in list_at(new, "spec", "ports"):
        number = before.get(port.get("name"))
        if not port.get("nodePort") and number and number not in used:
            port["nodePort"] = number


def _drop_fields_of_other_types(new: JsonObject, old: JsonObject) -> None:
    """Drop the fields that only the old type allows, unless the update changes them."""
    spec, before = new["spec"], old["spec"]
    for may_have, names in _FIELDS:
        is_same = all(spec.get(name) == before.get(name) for name in names)
        if may_have(old) and not may_have(new) and is_same:
            for name in names:
                spec.pop(name, None)
    ports = {port.get("nodePort") for port in list_at(spec, "ports")} - {None}
    if has_node_ports(old) and not has_node_ports(new) and ports <= node_ports.ports_of(old):
        for port in list_at(spec, "ports"):
            port.pop("nodePort", None)
    if not is_balanced(new) and "status" in new:
        new["status"] = new["status"] | {"loadBalancer": {}}
