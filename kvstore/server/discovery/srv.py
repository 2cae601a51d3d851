"""Finds members through DNS SRV records, as etcd does.

    _etcd-server-ssl._tcp.DOMAIN   _etcd-server._tcp.DOMAIN   peer URLs of the initial members
    _etcd-client-ssl._tcp.DOMAIN   _etcd-client._tcp.DOMAIN   client URLs

The first of each pair means TLS. With a service name, `-NAME` is inserted before `._tcp`.
"""

from collections.abc import Callable
from typing import Literal

from kvstore.base.urls import cluster_urls, url_texts
from kvstore.server.config.discovery import DiscoveryRefused
from kvstore.server.net.resolver import UrlComparer

Records = list[tuple[str, int]]
"""The host and port of each record, in order of preference."""


def urls_by_dns(
    role: Literal["server", "client"],
    domain: str,
    name: str = "",
    *,
    look_up: Callable[[str], Records] | None = None,
) -> list[str]:
    """Return the peer ("server") or client URLs that a domain's SRV records list.

    Raises:
        DiscoveryRefused: there are no such records.
    """
    found: list[str] = []
    problems = []
    for scheme, service in (("https", f"etcd-{role}-ssl"), ("http", f"etcd-{role}")):
        record = f"_{service}{name and f'-{name}'}._tcp.{domain}"
        try:
            records = (look_up or srv_records)(record)
        except LookupError as problem:
            problems.append(str(problem))
        else:
            found += [f"{scheme}://{host}:{port}" for host, port in records]
    if not found:
        raise DiscoveryRefused(f"no SRV records found: {'; '.join(problems)}")
    return found


def initial_cluster_by_dns(domain: str, name: str, own: str) -> str:
    """Return the initial members from SRV records, in `--initial-cluster` syntax.

    `own` is this member's entry in the same syntax. The others are numbered until they publish
    their names. May block on the resolver for 30 seconds, so do not call it on the event loop.

    Raises:
        DiscoveryRefused: this member is not listed.
    """
    ((own_name, own_urls),) = cluster_urls(own).items()
    urls = urls_by_dns("server", domain, name)
    advertised = url_texts(own_urls)
    mine = set(urls) & set(advertised)
    for comparer in (UrlComparer(timeout_s=0), UrlComparer()):  # peers may not resolve yet
        mine = mine or {
            url for url in urls if any(comparer.are_same([url], [one]) for one in advertised)
        }
    if not mine:
        raise DiscoveryRefused(
            f'cannot find local member "{own_name}" in SRV records: they list {", ".join(urls)}, '
            f"--initial-advertise-peer-urls {','.join(advertised)}"
        )
    return ",".join(
        f"{own_name if url in mine else number}={url}" for number, url in enumerate(urls)
    )


def srv_records(record: str) -> Records:
    """Query the system's name servers for SRV records.

    Raises:
        LookupError: there is no such record, or no name server responds.
        DiscoveryRefused: dnspython is not installed.
    """
    try:
        import dns.exception  # noqa: PLC0415  # optional dependency
        import dns.rdatatype  # noqa: PLC0415
        import dns.resolver  # noqa: PLC0415
    except ImportError as missing:
        raise DiscoveryRefused(
            "discovery by DNS needs dnspython: pip install dnspython"
        ) from missing
    try:
        records = dns.resolver.resolve(record, dns.rdatatype.SRV)
    except dns.exception.DNSException as problem:
        raise LookupError(str(problem)) from problem
    preferred = sorted(records, key=lambda item: (item.priority, -item.weight))
    return [(item.target.to_text(omit_final_dot=True), item.port) for item in preferred]
