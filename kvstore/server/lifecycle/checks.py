"""Finds, around a start, the losses that the files' own checksums cannot show."""

from dataclasses import replace
from pathlib import Path

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    DamagedDataDirectory,
    DataLost,
    MemberReplaced,
)
from kvstore.member.bootstrap import Identity, OpenedMember, new_birth, store_identity
from kvstore.member.repair.messages import NOBODY, Response
from kvstore.raft.journal import FIRST_INDEX
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.asking import (
    ask_peers,
    cause_of,
    peers_that_dial,
    peers_to_ask,
    request_by_flags,
)
from kvstore.server.lifecycle.directory import RepairDirectory
from kvstore.server.lifecycle.requester import (
    has_run_before,
    successor_of,
)
from kvstore.server.tls_setup import make_tls
from kvstore.transport.address import PeerAddress
from kvstore.transport.discovery import ContextFor


def check_files(config: ServerConfig) -> None:
    """Check, before a start, for an unfinished repair and for data without an identity.

    Raises:
        DataLost, DamagedDataDirectory: the member must be repaired.
        MemberSuperseded, HistoryAbandoned: an earlier run has yielded to another history.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    if _has_asked_with_other_flags(config, files):
        with files.locked():
            files.forget_request()
    if files.record.exists():
        raise DataLost(
            f"{files.record} holds an unfinished repair. Remove that file only to start on the "
            "old data, if no other copy is left"
        )
    if (verdict := files.stored_verdict()) is not None and not config.cluster.is_forced_alone:
        raise verdict
    identity = files.member / "identity.json"
    is_lost = not identity.exists() and files.has_data()
    if is_lost and config.cluster.repairs_itself and peers_to_ask(config, files):
        raise DamagedDataDirectory(f"{identity} is missing, though there is data")
    # With --peers, the flags cannot recreate either of the two.
    if config.cluster.peers is not None and identity.exists() != files.has_data():
        raise DamagedDataDirectory(f"{files.member} has lost its identity, or its log and keyspace")


def _has_asked_with_other_flags(config: ServerConfig, files: RepairDirectory) -> bool:
    """Whether an empty directory has asked for another place, as after a wrong --name."""
    stored = files.stored_request()
    if stored is not None and stored.surveys and not files.has_identity():
        return True  # it was last started with --peers, and has found no cluster
    if stored is None or stored.new or stored.old or files.has_data():
        return False
    return set(stored.peer_urls).isdisjoint(request_by_flags(config).peer_urls)


async def check_first_start(config: ServerConfig, context_for: ContextFor) -> list[Response]:
    """Ask the peers whether the member of an empty data directory has run; return their responses.

    Raises:
        DataLost: it has.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    request, contacts = request_by_flags(config), peers_to_ask(config, files)
    if config.cluster.repairs_itself and not contacts and _is_reachable_by_others(config):
        contacts = await peers_that_dial(config)  # kubeadm's first member lists only itself
    if not (config.cluster.repairs_itself and contacts):
        return []
    responses, _ = await ask_peers(contacts, request, context_for)
    if has_run_before([*responses.values()], request.derived):
        lost = DataLost(f"{config.data_dir} is empty, but its member has already been bootstrapped")
        # Stored now: after a restart, the peers that know this may be unreachable.
        with files.locked():
            files.store_request(replace(request, cause=cause_of(lost)))
            files.store_peers(contacts)
        raise lost
    return [*responses.values()]


def _is_reachable_by_others(config: ServerConfig) -> bool:
    """Whether other machines can dial the member. A local one must not pay for the wait."""
    return not all(PeerAddress.of(url).is_loopback for url in config.listen.advertised_peer_urls)


async def check_not_replaced(config: ServerConfig) -> None:
    """Ask the peers whether a removed member has a successor, as after a start without its volume.

    Such a directory is not repaired: it may be the wrong one, and would evict that successor.

    Raises:
        MemberReplaced: it has one.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    identity = files.identity()
    if identity is None or config.cluster.peers is not None:
        return
    request = replace(request_by_flags(config), cluster_id=identity.cluster_id, derived=NOBODY)
    tls = await make_tls(config.listen, config.data_dir, SystemClock())
    responses, _ = await ask_peers(peers_to_ask(config, files), request, tls.context_for_peer)
    if successor := successor_of(identity.member_id, [*responses.values()]):
        raise MemberReplaced(
            f"{config.data_dir} belongs to member {identity.member_id:x}, which member "
            f"{successor:x} has replaced at the same peer URL, as happens after a start without "
            f"this volume. Start with the data directory of {successor:x}, or move "
            f"{files.member} and any --wal-dir away and start again, to be repaired"
        )


def renew_unused_birth(data_dir: Path, opened: OpenedMember) -> Identity:
    """Give a member a new birth ID if its log has no term; return its identity.

    Such a member has never published the old one, unless it has lost both log and keyspace. Then
    the old one would let it vote as if it had never had them.
    """
    if not opened.journal.term and opened.journal.last_index == FIRST_INDEX:
        opened.identity = replace(opened.identity, birth=new_birth(SystemEntropy()))
        store_identity(data_dir, opened.identity)
    return opened.identity
