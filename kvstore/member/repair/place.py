"""Tells a member from a process that runs on a copy of its disk. No I/O.

The member is the process that its registered peer URL leads to. Where that URL leads nowhere, the
member may be down or behind NAT, so these rules decide from what else is known.
"""

from collections.abc import Collection
from typing import NamedTuple

from kvstore.base.ids import MemberId
from kvstore.member.keyspace import Tables
from kvstore.member.repair.messages import Request
from kvstore.raft.consensus import Membership


class Label(NamedTuple):
    """A member's name and peer URLs, from its flags or as its cluster has them."""

    name: str
    """Empty if it is unknown."""
    peer_urls: Collection[str]


def registered_label(member: MemberId, tables: Tables, membership: Membership) -> Label:
    """Return the name that `member` has published, and its peer URLs in `membership`."""
    published = tables.attributes.get(member)
    return Label("" if published is None else published.name, membership.peer_urls.get(member, ()))


def is_foreign(flags: Label, registered: Label) -> bool:
    """Whether flags describe another member than the registered one.

    Either part may differ alone: a member can be renamed, and the advertised peer URLs have no
    effect after its first start.
    """
    is_renamed = bool(registered.name) and flags.name != registered.name
    return is_renamed and set(flags.peer_urls).isdisjoint(registered.peer_urls)


def must_be_dialed(flags: Label, registered: Label, *, is_copy: bool) -> bool:
    """Whether a starting process may open no link until a peer has dialed it.

    `is_copy`: its data directory was somewhere else when peers last dialed it.
    """
    return is_copy or is_foreign(flags, registered)


def is_in_place(request: Request, holder: int, registered: Label, *, is_dialable: bool) -> bool:
    """Whether a requester may replace `holder`.

    `is_dialable`: the leader has reached a member at the registered URLs before.
    """
    if request.dialed_as is None:  # an earlier release, which does not listen during a repair
        return not set(request.peer_urls).isdisjoint(registered.peer_urls)
    if request.dialed_as == holder:
        return True
    return not (is_dialable or is_foreign(Label(request.name, request.peer_urls), registered))
