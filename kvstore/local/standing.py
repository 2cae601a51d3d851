"""Asks a cluster why a member ended by itself: members do so when they are removed."""

import asyncio
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from kvstore.base.certificate_files import identify_by_files
from kvstore.base.trust import client_context
from kvstore.local.tls_directory import TlsDirectory
from kvstore.local.topology import MemberPlan

if TYPE_CHECKING:
    from kvstore.transport.address import PeerAddress

_ASK_TIMEOUT_S = 1.0


class Standing(NamedTuple):
    """Whether a member still belongs to its cluster."""

    is_member: bool
    joined_cluster: str = ""
    """If it was removed and added again: the `--initial-cluster` with which it joins."""


def standing(member: MemberPlan, others: Sequence[MemberPlan]) -> Standing | None:
    """Ask the others about the member whose data lie in the directory of `member`.

    Returns None if nobody answers.
    """
    from kvstore.member.bootstrap import stored_identity
    from kvstore.transport.discovery import CannotDescribe, describe_cluster

    identity = stored_identity(member.data_dir)
    if identity is None:
        return Standing(is_member=True)  # it ended before it had joined a cluster
    question = describe_cluster(
        [other.peer_url for other in others],
        lambda address: _context(member, address),
        timeout_s=_ASK_TIMEOUT_S,
    )
    try:
        membership = asyncio.run(question).membership
    except CannotDescribe:
        return None
    if identity.member_id in membership.members:
        return Standing(is_member=True)
    if not any(member.peer_url in urls for urls in membership.peer_urls.values()):
        return Standing(is_member=False)
    names = {plan.peer_url: plan.name for plan in (member, *others)}
    return Standing(
        is_member=False,
        joined_cluster=",".join(
            f"{names.get(url, f'{known:x}')}={url}"
            for known, urls in membership.peer_urls.items()
            for url in urls
        ),
    )


def kept_aside(member: MemberPlan) -> list[Path]:
    """Return the data that `keep_aside` has moved out of the way of `member`."""
    return sorted(member.data_dir.parent.glob(f"{member.data_dir.name}.removed-*"))


def keep_aside(member: MemberPlan) -> Path:
    """Move the data of a removed member out of the way; return where they are."""
    number = 1 + max((int(path.name.rpartition("-")[2]) for path in kept_aside(member)), default=0)
    return member.data_dir.rename(f"{member.data_dir}.removed-{number}")


def _context(member: MemberPlan, address: "PeerAddress") -> ssl.SSLContext | None:
    if member.tls_directory is None or not address.is_tls:
        return None
    files = TlsDirectory(member.tls_directory).client()
    context = client_context(file=files["cacert"])
    identify_by_files(context, files["cert"], files["key"])
    return context
