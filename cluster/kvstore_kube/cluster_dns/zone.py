"""Builds the cluster's DNS records from Services and EndpointSlices. Pure."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import NamedTuple

from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import labels_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.service_types import SERVICE_NAME

SCHEMA_VERSION = "1.1.0"
TTL_S = 5


class Record(NamedTuple):
    """A resource record's type, and its data in zone file syntax."""

    kind: str
    data: str


class Endpoint(NamedTuple):
    """An address behind a headless Service, and its label under the Service's domain."""

    address: str
    host: str


@dataclass(slots=True)
class Zone:
    """All records, keyed by lowercase, fully qualified name."""

    domain: str
    records: dict[str, set[Record]] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)
    """All existing names, including empty non-terminals."""

    def add(self, name: str, kind: str, data: str) -> None:
        """Add a record, and register its name and all parent names."""
        name = name.lower()
        self.records.setdefault(name, set()).add(Record(kind, data))
        while name not in self.names and name:
            self.names.add(name)
            name = name.partition(".")[2]

    def find(self, name: str, kind: str) -> list[Record] | None:
        """Return a name's records of one type, or its CNAME; None means NXDOMAIN."""
        found = self.records.get(name.lower()) or self._pod_records(name.lower())
        if not found and name.lower() not in self.names:
            return None
        return sorted(record for record in found if record.kind in (kind, "CNAME") or kind == "ANY")

    def _pod_records(self, name: str) -> set[Record]:
        """Synthesize the address record for a name such as `10-1-0-2.NAMESPACE.pod`."""
        host, _, rest = name.partition(".")
        namespace, _, parent = rest.partition(".")
        if parent != f"pod.{self.domain}" or not namespace:
            return set()
        for kind, dot in (("A", "."), ("AAAA", ":")):
            if _is_address(address := host.replace("-", dot)):
                return {Record(kind, address)}
        return set()

    def covers(self, name: str) -> bool:
        """Whether a name is in the zone's domain."""
        name = name.lower()
        is_reverse = name.endswith((".in-addr.arpa.", ".ip6.arpa."))
        return (
            name.endswith(f".{self.domain}")
            or name == self.domain
            or (is_reverse and name in self.names)
        )


def zone_of(services: Iterable[JsonObject], slices: Iterable[JsonObject], domain: str) -> Zone:
    """Build the zone. `domain` must be fully qualified, such as `cluster.local.`."""
    zone = Zone(domain)
    zone.add(domain, "NS", f"ns.dns.{domain}")
    zone.add(f"dns-version.{domain}", "TXT", f'"{SCHEMA_VERSION}"')
    by_service: dict[str, list[JsonObject]] = {}
    for endpoint_slice in slices:
        name = labels_of(endpoint_slice).get(SERVICE_NAME, "")
        key = f"{namespace_of(endpoint_slice)}/{name}"
        by_service.setdefault(key, []).append(endpoint_slice)
    for service in services:
        metadata = object_at(service, "metadata")
        name = f"{string_at(metadata, 'name')}.{string_at(metadata, 'namespace')}.svc.{domain}"
        _add_service(zone, name, service, by_service.get(key_of(service), []))
    return zone


def _add_service(zone: Zone, name: str, service: JsonObject, slices: list[JsonObject]) -> None:
    if string_at(service, "spec", "type") == "ExternalName":
        target = string_at(service, "spec", "externalName").rstrip(".")
        if _is_address(target):
            _add_address(zone, name, target)
        else:
            zone.add(name, "CNAME", f"{target}.")
    elif string_at(service, "spec", "clusterIP") == "None":
        _add_headless(zone, name, slices)
    else:
        addresses = list_at(service, "spec", "clusterIPs")
        for address in addresses or [string_at(service, "spec", "clusterIP")]:
            if address:
                _add_address(zone, name, str(address))
                zone.add(reverse_of(str(address)), "PTR", name)
        for port in list_at(service, "spec", "ports"):
            _add_srv(zone, name, port, name)


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _add_headless(zone: Zone, name: str, slices: list[JsonObject]) -> None:
    for endpoint_slice in slices:
        for endpoint in _ready(endpoint_slice):
            host = f"{endpoint.host}.{name}"
            _add_address(zone, name, endpoint.address)
            _add_address(zone, host, endpoint.address)
            zone.add(reverse_of(endpoint.address), "PTR", host)
            for port in list_at(endpoint_slice, "ports"):
                _add_srv(zone, name, port, host)


def _ready(endpoint_slice: JsonObject) -> Iterator[Endpoint]:
    for endpoint in list_at(endpoint_slice, "endpoints"):
        if member(endpoint, "conditions", "ready") is False:
            continue
        for address in list_at(endpoint, "addresses"):
            host = string_at(endpoint, "hostname") or _dashed(str(address))
            yield Endpoint(str(address), host)


def _dashed(address: str) -> str:
    return address.replace(".", "-").replace(":", "-")


def _add_address(zone: Zone, name: str, address: str) -> None:
    zone.add(name, "AAAA" if ":" in address else "A", address)


def _add_srv(zone: Zone, name: str, port: JsonObject, target: str) -> None:
    if port_name := string_at(port, "name"):
        protocol = (string_at(port, "protocol") or "TCP").lower()
        zone.add(f"_{port_name}._{protocol}.{name}", "SRV", f"0 100 {port['port']} {target}")


def reverse_of(address: str) -> str:
    """Return the reverse lookup (PTR) name of an address."""
    return f"{ip_address(address).reverse_pointer}."
