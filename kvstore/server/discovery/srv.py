"""Finds the initial members through DNS SRV records, as etcd does."""

from kvstore.base.srv_records import DiscoveryFailed, urls_by_dns
from kvstore.base.urls import cluster_urls, url_texts
from kvstore.server.config.discovery import DiscoveryRefused
from kvstore.server.net.resolver import UrlComparer


def initial_cluster_by_dns(domain: str, name: str, own: str) -> str:
    """Return the initial members from SRV records, in `--initial-cluster` syntax.

    `own` is this member's entry in the same syntax. The others are numbered until they publish
    their names. May block on the resolver for 30 seconds, so do not call it on the event loop.

    Raises:
        DiscoveryRefused: there are no records, or this member is not listed.
    """
    ((own_name, own_urls),) = cluster_urls(own).items()
    try:
        urls = urls_by_dns("server", domain, name)
    except DiscoveryFailed as failure:
        raise DiscoveryRefused(str(failure)) from failure
    advertised = url_texts(own_urls)
    mine = set(urls) & set(advertised)
    for comparer in (UrlComparer(timeout_s=0), UrlComparer()):  # peers may not resolve yet
        mine = mine or {
            url for url in urls if any(comparer.are_same([url], [own]) for own in advertised)
        }
    if not mine:
        raise DiscoveryRefused(
            f'cannot find local member "{own_name}" in SRV records: they list {", ".join(urls)}, '
            f"--initial-advertise-peer-urls {','.join(advertised)}"
        )
    return ",".join(
        f"{own_name if url in mine else number}={url}" for number, url in enumerate(urls)
    )
