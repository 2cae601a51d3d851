"""Validates Services. The API server has filled in IP families, but not yet allocated anything."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import Printed
from kvstore_kube.kube_api.objects import JsonObject, compact
from kvstore_kube.kube_api.service_types import (
    HEADLESS,
    SOURCE_RANGES,
    is_external,
    needs_health_check,
)
from kvstore_kube.kube_api.validation.core.endpoints import check_routable
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.formats import check_port
from kvstore_kube.kube_api.validation.ip_addresses import (
    check_legacy_address,
    check_legacy_network,
    family_of,
    is_one_per_family,
    parse_address,
)
from kvstore_kube.kube_api.validation.pods import PROTOCOLS
from kvstore_kube.kube_api.validation.rules import port_errors, shown

TOPOLOGY_HINTS = "service.kubernetes.io/topology-aware-hints"
TOPOLOGY_MODE = "service.kubernetes.io/topology-mode"
FAMILIES = ("IPv4", "IPv6")
_POLICIES = ("Cluster", "Local")
_ONLY_BALANCED = "may only be used when `type` is 'LoadBalancer'"
_FIXED = "may not change once set"
_AFFINITY_S_MAX = 86400


def _annotation(obj: Field, key: str) -> Field:
    return obj["metadata"]["annotations"][key].at(f"metadata.annotations[{key}]")


def _is_headless(spec: Field) -> bool:
    return spec["clusterIPs"].items == [HEADLESS]


def service(new: Field, old: Field) -> None:
    """Check a Service."""
    spec = new["spec"]
    if old.is_set:
        _update(new, old)
    mode, hints = _annotation(new, TOPOLOGY_MODE), _annotation(new, TOPOLOGY_HINTS)
    if mode.is_set and hints.is_set and mode.text != hints.text:
        mode.invalid(f"must match annotations[{TOPOLOGY_HINTS}] when both are specified")
    _type(spec)
    _ports(spec["ports"])
    spec["selector"].labels()
    spec["sessionAffinity"].one_of(("ClientIP", "None"))
    timeout = spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"]
    if spec["sessionAffinity"].text == "ClientIP" and not 0 < timeout.number <= _AFFINITY_S_MAX:
        timeout.invalid(f"must be greater than 0 and less than {_AFFINITY_S_MAX}")
    if spec["type"].text != "ExternalName":
        check_cluster_addresses(spec, old["spec"])
    for address in spec["externalIPs"]:
        if check_legacy_address(address, old["spec"]["externalIPs"].items):
            check_routable(address, allows_loopback=False)
    spec["type"].one_of(("ClusterIP", "ExternalName", "LoadBalancer", "NodePort"))
    _port_numbers(spec)
    _balancer(new)
    _traffic(new.value, spec)


def _type(spec: Field) -> None:
    kind = spec["type"].text
    if kind == "ExternalName":
        for name in ("clusterIPs", "ipFamilies", "ipFamilyPolicy"):
            if spec[name].is_set:
                spec[name].forbidden("may not be set for ExternalName services")
        target = spec["externalName"]
        target.holding(target.text.removesuffix(".")).require_name(names.dns_subdomain)
    elif not _is_headless(spec):
        spec["ports"].require()
    elif kind in ("LoadBalancer", "NodePort"):
        next(iter(spec["clusterIPs"])).invalid(f"may not be set to 'None' for {kind} services")


def _ports(ports: Field) -> None:
    seen: set[str] = set()
    for port in ports:
        if port["name"]:
            port["name"].follows(names.dns_label)
            port["name"].unique(seen)
        elif len(ports) > 1:
            port["name"].missing()
        check_port(port["port"])
        port["protocol"].one_of(PROTOCOLS)
        port.add(port_errors(port["targetPort"].value, port["targetPort"].path))
        port["appProtocol"].follows_if_set(names.qualified_name)


def _port_numbers(spec: Field) -> None:
    seen = set()
    for port in spec["ports"]:
        protocol, node_port, number = port["protocol"].text, port["nodePort"], port["port"].number
        if node_port and spec["type"].text == "ClusterIP":
            node_port.forbidden("may not be used when `type` is 'ClusterIP'")
        if node_port and ("node", protocol, node_port.number) in seen:
            node_port.duplicate()
        if ("service", protocol, number) in seen:
            port.duplicate(_shown_port(protocol, number))
        seen |= {("node", protocol, node_port.number), ("service", protocol, number)}


def _shown_port(protocol: str, number: int) -> Printed:
    if release.since(34):
        rest = '"TargetPort":0,"NodePort":0'
        return Printed(
            f'{{"Name":"","Protocol":{compact(protocol)},"AppProtocol":null,"Port":{number},{rest}}}'
        )
    return Printed(
        f'core.ServicePort{{Name:"", Protocol:{compact(protocol)}, AppProtocol:(*string)(nil),'
        f' Port:{number}, TargetPort:intstr.IntOrString{{Type:0, IntVal:0, StrVal:""}},'
        " NodePort:0}"
    )


def check_cluster_addresses(spec: Field, before: Field) -> None:
    """Check that cluster IPs and IP families are well formed, and agree."""
    first, addresses, families = spec["clusterIP"], spec["clusterIPs"], spec["ipFamilies"]
    if first and addresses.require() and addresses.items[0] != first.text:
        addresses.invalid("first value must match `clusterIP`")
    elif addresses and not first:
        addresses.invalid("must be empty when `clusterIP` is not specified")
    seen: set[str] = set()
    for family in families:
        family.one_of(FAMILIES)
        family.unique(seen)
    spec["ipFamilyPolicy"].one_of_if_set(("PreferDualStack", "RequireDualStack", "SingleStack"))
    if not _are_addresses(addresses, before):
        return
    if not is_one_per_family(addresses.items[:2]):
        addresses.invalid("may specify no more than one IP for each IP family")
    for index, (address, family) in enumerate(zip(addresses, families.items, strict=False)):
        if family in FAMILIES and family_of(address.text) != family:
            address.invalid(f"expected an {family} value as indicated by `ipFamilies[{index}]`")


def _are_addresses(addresses: Field, before: Field) -> bool:
    is_headless = addresses.items[:1] == [HEADLESS]
    if is_headless and len(addresses) > 1:
        addresses.invalid("'None' must be the first and only value")
    given = list(addresses)[is_headless:]
    verdicts = [check_legacy_address(address, before["clusterIPs"].items) for address in given]
    if len(addresses) > len(FAMILIES):
        addresses.invalid("may only hold up to 2 values")
    return all(verdicts) and not is_headless


def _balancer(new: Field) -> None:
    spec = new["spec"]
    field = spec["loadBalancerSourceRanges"].at("spec.LoadBalancerSourceRanges")
    ranges = list(field)
    if not ranges:
        field = _annotation(new, SOURCE_RANGES)
        ranges = [field.holding(text) for text in field.text.split(",") if field.text.strip()]
    for setting in (field, spec["allocateLoadBalancerNodePorts"], spec["loadBalancerClass"]):
        if setting.is_set and spec["type"].text != "LoadBalancer":
            setting.forbidden(_ONLY_BALANCED)
    for network in ranges:
        check_legacy_network(network.holding(network.text.strip()))
    if spec["type"].text == "LoadBalancer":
        spec["loadBalancerClass"].follows_if_set(names.qualified_name)


def _traffic(obj: JsonObject, spec: Field) -> None:
    policy, port = spec["externalTrafficPolicy"], spec["healthCheckNodePort"]
    if is_external(obj):
        policy.one_of_if_set(_POLICIES)
    elif policy:
        policy.invalid("may only be set for externally-accessible services")
    if port and needs_health_check(obj):
        check_port(port)
    elif port:
        why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        port.invalid(why)
    spec["internalTrafficPolicy"].one_of_if_set(_POLICIES)
    newer = ("PreferSameZone", "PreferSameNode")
    allowed = ("PreferClose", *(newer if release.enabled("PreferSameTrafficDistribution") else ()))
    spec["trafficDistribution"].one_of_if_set(allowed)


def _update(new: Field, old: Field) -> None:
    spec, before = new["spec"], old["spec"]
    kinds = {spec["type"].text, before["type"].text}
    if "ExternalName" not in kinds:
        addresses, families = spec["clusterIPs"], spec["ipFamilies"]
        for address, former in zip(addresses, before["clusterIPs"].items, strict=False):
            if address.text != former:
                address.invalid(_FIXED, shown(addresses.value))
        is_changed = families and families.items[:1] != before["ipFamilies"].items[:1]
        if is_changed and not _is_headless(spec) and not _is_headless(before):
            next(iter(families)).invalid(_FIXED, shown(families.value, "core.IPFamily"))
    name = "loadBalancerClass"
    if kinds == {"LoadBalancer"} and spec[name].value != before[name].value:
        spec[name].invalid(_FIXED)
    name = "healthCheckNodePort"
    is_checked = needs_health_check(new.value) and needs_health_check(old.value)
    if is_checked and spec[name].number != before[name].number:
        spec[name].forbidden("field is immutable")


def service_status(new: Field, _: Field) -> None:
    """Check the status of a Service."""
    entries = new["status"]["loadBalancer"]["ingress"]
    if entries and new["spec"]["type"].text != "LoadBalancer":
        entries.forbidden("may only be used when `spec.type` is 'LoadBalancer'")
        return
    for entry in entries:
        if entry["ip"]:
            check_legacy_address(entry["ip"])
            entry["ipMode"].one_of_if_set(("Proxy", "VIP"))
        elif entry["ipMode"].is_set:
            entry["ipMode"].forbidden("may not be specified when `ip` is not set")
        entry["hostname"].follows_if_set(names.dns_subdomain)
        if parse_address(entry["hostname"].text) is not None:
            entry["hostname"].invalid("must be a DNS name, not an IP address")
