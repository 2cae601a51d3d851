"""Joins a running cluster: fetches its ID and membership, and finds this member in it.

As with etcd's `--initial-cluster-state existing`, the entries of `--initial-cluster` are matched to
the cluster's members by their peer URLs.
"""

import ssl
from collections.abc import Callable, Mapping

from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.urls import url_texts
from kvstore.raft.consensus import Membership
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig
from kvstore.server.net.resolver import UrlComparer, run_in_thread
from kvstore.transport.address import PeerAddress
from kvstore.transport.discovery import CannotDescribe, describe_cluster

_REQUEST_TIMEOUT_S = 5.0


async def join_cluster(
    config: ServerConfig, context_for: Callable[[PeerAddress], ssl.SSLContext | None]
) -> tuple[MemberId, ClusterId, Membership]:
    """Return this member's ID, the cluster's ID, and the current membership.

    Raises:
        ConfigurationRefused: no other member responds, or the membership differs from the flags.
    """
    listed = {name: url_texts(urls) for name, urls in config.cluster.initial_members.items()}
    others = [text for name, texts in listed.items() if name != config.name for text in texts]
    try:
        cluster = await describe_cluster(others, context_for, timeout_s=_REQUEST_TIMEOUT_S)
    except CannotDescribe as problem:
        raise ConfigurationRefused(
            [
                "cannot fetch cluster info from peer urls: could not retrieve cluster information "
                f"from the given URLs ({problem})"
            ]
        ) from problem
    known = {urls: member for member, urls in cluster.membership.peer_urls.items()}
    replicas = cluster.membership.read_replicas
    ids, problems = await run_in_thread(
        lambda: match_members(*_without_other_replicas(config.name, listed, known, replicas))
    )
    if problems:
        raise ConfigurationRefused(problems)
    return ids[config.name], cluster.cluster_id, cluster.membership


def _without_other_replicas(
    name: str,
    listed: Mapping[str, tuple[str, ...]],
    known: Mapping[tuple[str, ...], MemberId],
    replicas: frozenset[MemberId],
) -> tuple[dict[str, tuple[str, ...]], dict[tuple[str, ...], MemberId]]:
    """Leave out the read replicas other than `name`: they come and go, so flags need not list them.

    The URLs are compared one by one, because etcdctl prints all unstarted members under one name.
    """
    comparer, own = UrlComparer(), listed[name]
    candidates = [own] if own in known else [urls for urls in known if comparer.are_same(own, urls)]
    kept = {
        urls: peer for urls, peer in known.items() if peer not in replicas or urls in candidates
    }
    ignored = {url for urls in known.keys() - kept.keys() for url in urls}
    rest = {name: tuple(url for url in urls if url not in ignored) for name, urls in listed.items()}
    return {name: urls for name, urls in rest.items() if urls}, kept


def match_members(
    listed: Mapping[str, tuple[str, ...]], known: Mapping[tuple[str, ...], MemberId]
) -> tuple[dict[str, MemberId], list[str]]:
    """Return the IDs of the members that the flags list, and the problems with that list."""
    if len(listed) != len(known):
        texts = ", ".join(sorted(",".join(sorted(urls)) for urls in known))
        return {}, [
            "error validating peerURLs: member count is unequal: "
            f"--initial-cluster names {len(listed)}, the cluster has {len(known)} ({texts}). "
            "List exactly these in --initial-cluster. If this member is not among them, add it "
            "first (kvstorectl member add), and use the list that it prints"
        ]
    comparer, ids, problems = UrlComparer(), {}, []
    for name, urls in listed.items():
        # Try identical URLs first, since they need no DNS lookup.
        candidates = sorted(known, key=lambda other: sorted(other) != sorted(urls))
        match = next((other for other in candidates if comparer.are_same(urls, other)), None)
        if match is not None:
            ids[name] = known[match]
            continue
        why = comparer.difference and f", last resolver error ({comparer.difference})"
        problems.append(
            f"error validating peerURLs: PeerURLs: no match found for existing member "
            f"({name}, [{' '.join(urls)}]){why}"
        )
    return ids, problems
