"""Decides which member of which cluster this process is, from its data directory or its flags."""

from collections.abc import Sequence
from dataclasses import replace

from kvstore.base.entropy import Entropy
from kvstore.base.errors import WrongDataDirectory
from kvstore.base.etcd_ids import cluster_id, may_be_restored_as, member_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.urls import cluster_urls, url_texts
from kvstore.member.bootstrap import Identity, new_birth, store_identity, stored_identity
from kvstore.member.repair.messages import Response, Verdict
from kvstore.raft.consensus import Membership
from kvstore.server.config.discovery import DiscoveryRefused
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig
from kvstore.server.discovery.join import join_cluster
from kvstore.server.lifecycle.checks import check_first_start
from kvstore.server.net.resolver import run_in_thread
from kvstore.transport.discovery import ContextFor


async def load_identity(
    config: ServerConfig, context_for: ContextFor, entropy: Entropy
) -> tuple[Identity, Membership]:
    """Load or create the member's identity; return it with the initial membership.

    Raises:
        WrongDataDirectory: the directory belongs to another member.
        ConfigurationRefused: the flags are invalid for a member without data.
    """
    stored = stored_identity(config.data_dir)
    if config.cluster.peers is not None:
        assert stored is not None  # `founding` has stored it, with the first membership
        return stored, Membership()
    listed = "" if stored is None else stored.initial_members
    if stored is None and config.cluster.discovery.is_wanted:
        listed = await _discover(config)
    if listed:
        members = cluster_urls(listed)
        config = replace(config, cluster=replace(config.cluster, initial_members=members))
    initial = config.cluster.membership()
    # Prefer the URLs in --initial-cluster, which may be aliases of the advertised ones.
    own = config.cluster.initial_members.get(config.name)
    own_urls = config.listen.advertised_peer_urls if own is None else url_texts(own)
    own_id = member_id(own_urls, token=config.cluster.token)
    if stored is not None:
        if own_id in initial.voters and stored.member_id in initial.voters - {own_id}:
            raise WrongDataDirectory(
                f"{config.data_dir} belongs to member {stored.member_id:x}, "
                f"but the flags describe member {own_id:x}"
            )
        return stored, initial
    problems = await run_in_thread(config.bootstrap_problems)
    if problems:
        raise ConfigurationRefused(problems)
    responses = await check_first_start(config, context_for)
    cluster = cluster_to_join(cluster_id(initial.voters), own_id, responses)
    if config.cluster.state == "existing":
        own_id, cluster, initial = await join_cluster(config, context_for)
    identity = Identity(
        cluster_id=cluster,
        member_id=own_id,
        birth=new_birth(entropy),
        initial_members=listed,
        founding_version=config.versions.version_max if config.cluster.state == "new" else 0,
    )
    store_identity(config.data_dir, identity)
    return identity, initial


def cluster_to_join(derived: ClusterId, own: MemberId, responses: Sequence[Response]) -> ClusterId:
    """Return the cluster ID for a first start: that of restored peers which wait for this member.

    Without such peers, or if they differ, it is `derived`, the one that the flags give.
    """
    waiting = [
        response
        for response in responses
        if (response.verdict, response.holder) == (Verdict.UNSTARTED, own)
        and may_be_restored_as(derived, response.cluster_id)
    ]
    confirmed = [response for response in waiting if response.is_confirmed]
    cluster_ids = {response.cluster_id for response in confirmed or waiting}
    return cluster_ids.pop() if len(cluster_ids) == 1 else derived


async def _discover(config: ServerConfig) -> str:
    """Run discovery, and return the initial members in `--initial-cluster` syntax."""
    from kvstore.server.discovery.initial_cluster import discover  # noqa: PLC0415 - grpcio is slow to load

    cluster, own_urls = config.cluster, config.listen.advertised_peer_urls
    try:
        return await discover(
            cluster.discovery, member_id(own_urls, token=cluster.token), str(cluster)
        )
    except (DiscoveryRefused, OSError, ValueError) as problem:
        raise ConfigurationRefused([str(problem)]) from problem
