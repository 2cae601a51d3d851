"""Decides whether refused connections stop a member. No I/O.

A refusal proves only that two data directories disagree, and the peer's may be the stale one. So a
member with data of its own yields to a majority, and one without yields to any peer
(docs/internals/repair.md).
"""

import logging
from typing import Final, NamedTuple

from kvstore.apply.meta import too_old
from kvstore.base.errors import ForeignDataDirectory, MemberFailed
from kvstore.base.ids import MemberId
from kvstore.base.log_throttle import LogThrottle
from kvstore.member import Member
from kvstore.raft.journal import FIRST_INDEX
from kvstore.server.lifecycle.requester import on_birth_refusal, on_removal
from kvstore.transport.session import Refusal

logger = logging.getLogger(__name__)

FOREIGN_AFTER_S: Final = 10.0
"""How long a majority must be of another cluster. Until then, its addresses may just be stale."""
_VALID_S: Final = 5.0
"""A peer that still refuses does so again within this time, since it is dialed every second."""

_FOREIGN: Final = (Refusal.WRONG_CLUSTER, Refusal.ALREADY_BOOTSTRAPPED, Refusal.OTHER_BIRTH)
_STALE: Final = (
    "one of the two members has an old disk, was restored differently, or has other cluster flags: "
    "stop that one"
)
_FIXES: Final = {
    Refusal.WRONG_CLUSTER: _STALE,
    Refusal.ALREADY_BOOTSTRAPPED: _STALE,
    Refusal.WRONG_VERSION: "it does not support the cluster version: upgrade or remove it",
    Refusal.REMOVED: (
        "if this member was not removed, stop that peer: it is of another cluster, or was started "
        "with --force-new-cluster by mistake"
    ),
    Refusal.TOO_OLD: "upgrade this member, or stop that peer if it is left from another cluster",
}
_NEXT_STEP: Final = (
    "Nothing was deleted. To join them, move the data directory away, and start this member again "
    "while they run. To keep this data instead, stop them; in a restore, restore every member from "
    "the same file with the same options"
)


class _Run(NamedTuple):
    """A peer's refusals without a pause."""

    reason: Refusal
    first_at: float
    last_at: float


class Refusals:
    """The recent refusals of one running member's peers."""

    def __init__(self, member: Member, *, repairs_itself: bool) -> None:
        self._member = member
        self._repairs_itself = repairs_itself
        self._runs: dict[MemberId, _Run] = {}
        self._log_throttle = LogThrottle(member.clock)

    def handle(self, peer: MemberId, reason: Refusal) -> None:
        """Log a refusal, and stop the member if it is the one that is wrong."""
        is_logged = reason is Refusal.OTHER_BIRTH  # by the connection
        if not is_logged and self._log_throttle.admits((peer, reason)):
            fields = {"peer": f"{peer:x}", "why": reason.name}
            if reason in _FIXES:
                fields["fix"] = _FIXES[reason]
            level = logging.WARNING if reason is Refusal.REMOVED else logging.ERROR
            logger.log(level, "a peer refused the connection", extra=fields)
        if (failure := self.decide(peer, reason)) is not None:
            self._member.stop(failure)

    def decide(self, peer: MemberId, reason: Refusal) -> MemberFailed | None:
        """Record a refusal; return the failure with which the member must stop, if it must."""
        member = self._member
        self._record(peer, reason)
        has_entries = not self._repairs_itself or member.consensus.last_index > FIRST_INDEX
        if reason is Refusal.REMOVED and self._is_removed(peer):
            return on_removal(has_entries=has_entries)
        if reason is Refusal.TOO_OLD and self._leaves_no_quorum(reason):
            cause = f"member {peer:x} has a newer cluster version"
            return too_old(cause, member.config.versions.version_max)
        if reason is Refusal.ALREADY_BOOTSTRAPPED and self._may_have_lost_data():
            return on_birth_refusal(member.id, has_entries=has_entries)
        return self._foreign(reason) if reason in _FOREIGN else None

    def _record(self, peer: MemberId, reason: Refusal) -> None:
        now, links = self._member.clock.monotonic(), self._member.links
        earlier = self._runs.get(peer)
        is_continued = earlier is not None and now - earlier.last_at <= _VALID_S
        self._runs[peer] = _Run(reason, earlier.first_at if earlier and is_continued else now, now)
        # A connected peer has not refused: another process listens at one of its URLs.
        self._runs = {
            other: run
            for other, run in self._runs.items()
            if now - run.last_at <= _VALID_S and not links.is_linked(other)
        }

    def _leaves_no_quorum(self, reason: Refusal) -> bool:
        membership = self._member.consensus.membership
        refusing = {peer for peer, run in self._runs.items() if run.reason is reason}
        return not membership.has_majority(membership.voters - refusing)

    def _may_have_lost_data(self) -> bool:
        """Whether the directory may be an emptied one, which must not wait for a second peer.

        It could form a quorum with members that do not know of the loss. An emptied founder whose
        flags list only itself is such a quorum, and is never recovering.
        """
        member = self._member
        return member.started_empty or member.consensus.membership.members == {member.id}

    def _is_removed(self, peer: MemberId) -> bool:
        member = self._member
        if member.started_empty or member.id in member.consensus.membership.removed:
            return True
        # --force-new-cluster removes a majority, which must not come back as a second cluster. So
        # a member believes a peer that has run in its own history; at a start, one that may have.
        has_unapplied = member.consensus.last_index > member.keyspace.applied_index
        is_known = peer in member.keyspace.tables.attributes
        if is_known or (has_unapplied and not member.leader_changes):
            return True
        return self._leaves_no_quorum(Refusal.REMOVED)

    def _foreign(self, reason: Refusal) -> ForeignDataDirectory | None:
        member = self._member
        lasting = {
            peer
            for peer, run in self._runs.items()
            if run.reason in _FOREIGN and run.last_at - run.first_at >= FOREIGN_AFTER_S
        }
        if not member.consensus.membership.has_majority(lasting):
            return None
        peers = ", ".join(f"{peer:x}" for peer in sorted(lasting))
        cause = (
            f"have another cluster ID than {member.config.cluster_id:x}. Either side was restored "
            "without the other, from another file or with other options, or was first started with "
            "another --initial-cluster or token"
            if reason is Refusal.WRONG_CLUSTER
            else "have the same cluster ID, but another history. Either side was restored or "
            "started anew without the other"
        )
        return ForeignDataDirectory(
            f"the data directory does not belong with the majority: members {peers} {cause}. "
            f"{_NEXT_STEP}"
        )
