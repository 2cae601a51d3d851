"""Finds out whether a member exited because it was removed from the cluster."""

import asyncio
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from kvstore.base.certificate_files import load_key_pair_files
from kvstore.base.errors import DamagedDataDirectory
from kvstore.base.trust import client_context
from kvstore.local.tls_directory import MEMBER_NAME, TlsDirectory
from kvstore.local.topology import MemberPlan

if TYPE_CHECKING:
    from kvstore.transport.address import PeerAddress

_QUERY_TIMEOUT_S = 1.0


class Membership(NamedTuple):
    """Whether a member still belongs to its cluster."""

    is_member: bool
    joined_cluster: str = ""
    """If it was removed and added again, the `--initial-cluster` to rejoin with."""


def query_membership(member: MemberPlan, others: Sequence[MemberPlan]) -> Membership | None:
    """Query `others` for the membership of the member ID in the data directory of `member`.

    Returns None if none of them responds.
    """
    from kvstore.member.bootstrap import stored_identity
    from kvstore.transport.discovery import CannotDescribe, describe_cluster

    try:
        identity = stored_identity(member.data_dir)
    except DamagedDataDirectory:
        identity = None
    question = describe_cluster(
        [other.peer_url for other in others],
        lambda address: _context(member, address),
        timeout_s=_QUERY_TIMEOUT_S,
    )
    try:
        membership = asyncio.run(question).membership
    except CannotDescribe:
        return None
    if identity is not None and identity.member_id in membership.members:
        return Membership(is_member=True)
    if not any(member.peer_url in urls for urls in membership.peer_urls.values()):
        return Membership(is_member=False)
    if identity is None:
        return Membership(is_member=True)  # it exited before joining, or during a repair
    names = {plan.peer_url: plan.name for plan in (member, *others)}
    return Membership(
        is_member=False,
        joined_cluster=",".join(
            f"{names.get(url, f'{known:x}')}={url}"
            for known, urls in membership.peer_urls.items()
            for url in urls
        ),
    )


def old_data_dirs(member: MemberPlan) -> list[Path]:
    """Return the old data directories of `member` that `move_aside` has renamed."""
    return sorted(member.data_dir.parent.glob(f"{member.data_dir.name}.removed-*"))


def move_aside(member: MemberPlan) -> Path:
    """Rename the data directory of a removed member, and return its new path."""
    number = 1 + max(
        (int(path.name.rpartition("-")[2]) for path in old_data_dirs(member)), default=0
    )
    return member.data_dir.rename(f"{member.data_dir}.removed-{number}")


def _context(member: MemberPlan, address: "PeerAddress") -> ssl.SSLContext | None:
    if member.tls_directory is None or not address.is_tls:
        return None
    directory = TlsDirectory(member.tls_directory)
    context = client_context(file=directory.ca)
    load_key_pair_files(context, *directory.pair(MEMBER_NAME))  # peer ports refuse clients
    return context
