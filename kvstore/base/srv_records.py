"""Finds URLs through DNS SRV records, as etcd does.

    _etcd-server-ssl._tcp.DOMAIN   _etcd-server._tcp.DOMAIN   peer URLs of the initial members
    _etcd-client-ssl._tcp.DOMAIN   _etcd-client._tcp.DOMAIN   client URLs

The first of each pair means TLS. With a service name, `-NAME` is inserted before `._tcp`.
"""

from typing import Literal


class DiscoveryFailed(Exception):
    """DNS lists no URLs, or cannot be queried."""


def urls_by_dns(role: Literal["server", "client"], domain: str, name: str = "") -> list[str]:
    """Return the peer ("server") or client URLs that a domain's SRV records list, best first.

    Raises:
        DiscoveryFailed: there are no such records, or dnspython is not installed.
    """
    try:
        import dns.exception  # noqa: PLC0415  # optional dependency
        import dns.rdatatype  # noqa: PLC0415
        import dns.resolver  # noqa: PLC0415
    except ImportError as missing:
        raise DiscoveryFailed(
            "discovery by DNS needs dnspython: pip install dnspython"
        ) from missing
    urls: list[str] = []
    problems = []
    for scheme, service in (("https", f"etcd-{role}-ssl"), ("http", f"etcd-{role}")):
        query = f"_{service}{name and f'-{name}'}._tcp.{domain}"
        try:
            records = dns.resolver.resolve(query, dns.rdatatype.SRV)
        except dns.exception.DNSException as problem:
            problems.append(str(problem))
            continue
        urls += [
            f"{scheme}://{record.target.to_text(omit_final_dot=True)}:{record.port}"
            for record in sorted(records, key=lambda srv: (srv.priority, -srv.weight))
        ]
    if not urls:
        raise DiscoveryFailed(f"no SRV records found: {'; '.join(problems)}")
    return urls
