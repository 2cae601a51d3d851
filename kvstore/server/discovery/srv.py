"""Finds members by the SRV records of DNS, as etcd does.

    _etcd-server-ssl._tcp.DOMAIN   _etcd-server._tcp.DOMAIN   founders of a cluster, for each other
    _etcd-client-ssl._tcp.DOMAIN   _etcd-client._tcp.DOMAIN   where clients are served

The first of each pair means TLS. With a service name, `-NAME` stands before `._tcp`.
"""

from collections.abc import Callable
from typing import Literal

from kvstore.base.urls import cluster_urls, url_texts
from kvstore.server.config.discovery import DiscoveryRefused
from kvstore.server.net.resolver import Places

Records = list[tuple[str, int]]
"""Host and port of each, the preferred first."""


def urls_by_dns(
    whom: Literal["server", "client"],
    domain: str,
    name: str = "",
    *,
    look_up: Callable[[str], Records] | None = None,
) -> list[str]:
    """Return the URLs at which a domain's members serve other members, or clients.

    Raises:
        DiscoveryRefused: DNS names none.
    """
    found: list[str] = []
    problems = []
    for scheme, service in (("https", f"etcd-{whom}-ssl"), ("http", f"etcd-{whom}")):
        record = f"_{service}{name and f'-{name}'}._tcp.{domain}"
        try:
            records = (look_up or srv_records)(record)
        except LookupError as problem:
            problems.append(str(problem))
        else:
            found += [f"{scheme}://{host}:{port}" for host, port in records]
    if not found:
        raise DiscoveryRefused(f"DNS names no members: {'; '.join(problems)}")
    return found


def founders_by_dns(domain: str, name: str, own: str) -> str:
    """Return the founders of a cluster as `--initial-cluster` has them.

    `own`: this member, written in the same way; the others are known by numbers until they publish
    their names. May ask the system's resolver for half a minute: not for the loop.

    Raises:
        DiscoveryRefused: this member is not one of them.
    """
    ((own_name, own_urls),) = cluster_urls(own).items()
    urls = urls_by_dns("server", domain, name)
    advertised = url_texts(own_urls)
    mine = set(urls) & set(advertised)
    for places in (Places(patience_s=0), Places()):  # most often others are unknown
        mine = mine or {
            url for url in urls if any(places.are_same([url], [one]) for one in advertised)
        }
    if not mine:
        raise DiscoveryRefused(
            f'cannot find local member "{own_name}" in SRV records: they name {", ".join(urls)}, '
            f"--initial-advertise-peer-urls {','.join(advertised)}"
        )
    return ",".join(
        f"{own_name if url in mine else number}={url}" for number, url in enumerate(urls)
    )


def srv_records(record: str) -> Records:
    """Ask the system's name servers.

    Raises:
        LookupError: there is no such record, or nobody to ask.
        DiscoveryRefused: dnspython is missing.
    """
    try:
        import dns.exception  # noqa: PLC0415 - few members are found so
        import dns.rdatatype  # noqa: PLC0415
        import dns.resolver  # noqa: PLC0415
    except ImportError as missing:
        raise DiscoveryRefused(
            "discovery by DNS needs dnspython: pip install dnspython"
        ) from missing
    try:
        answer = dns.resolver.resolve(record, dns.rdatatype.SRV)
    except dns.exception.DNSException as problem:
        raise LookupError(str(problem)) from problem
    preferred = sorted(answer, key=lambda item: (item.priority, -item.weight))
    return [(item.target.to_text(omit_final_dot=True), item.port) for item in preferred]
