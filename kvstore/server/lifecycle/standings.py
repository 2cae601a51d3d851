"""How each peer stands to this member's history, and when the member yields to them. No I/O.

A disagreement proves only that two data directories differ, and the peer's may be the stale one.
`_RULES` says how many peers it takes (docs/internals/lifecycle.md).
"""

import logging
import shlex
from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from kvstore.apply.meta import too_old
from kvstore.base.cluster_version import HISTORIES
from kvstore.base.errors import (
    DataLost,
    ForeignDataDirectory,
    HistoryAbandoned,
    MemberFailed,
    MemberSuperseded,
    ReplicaDiffers,
)
from kvstore.base.etcd_ids import cluster_id
from kvstore.base.ids import MemberId
from kvstore.base.log_throttle import LogThrottle
from kvstore.member import Member
from kvstore.raft.journal import FIRST_INDEX
from kvstore.server.lifecycle.candidate import urls_of
from kvstore.server.lifecycle.history import History, fork_of
from kvstore.server.lifecycle.requester import on_birth_refusal, on_removal
from kvstore.transport.session import Refusal

logger = logging.getLogger(__name__)

FOREIGN_AFTER_S: Final = 10.0
"""How long another history must prevail. Until then, the peers' addresses may just be stale."""
_VALID_S: Final = 5.0
"""A peer that still disagrees does so again within this time, since it is dialed every second."""
_NO_VOTE: Final = (1 << 62, 0)
"""A floor that no log reaches."""


class Standing(Enum):
    """What a handshake has shown of a peer."""

    SAME = auto()
    """It has this history, of which either side may lack the end."""
    FORKED = auto()
    """It has another continuation of this history, as after a revert of disks."""
    FOREIGN = auto()
    """It has another cluster ID or other birth IDs, as after a restore."""
    SUPERSEDES = auto()
    """It is of this history, and serves without most of its voters: --force-new-cluster."""
    REMOVED = auto()
    """It is of this history, and has removed this member."""
    DISOWNS = auto()
    """It has removed this member's ID, but may be of another history."""
    REMEMBERS = auto()
    """It knows this member, which may have been emptied, with another data directory."""
    NEWER = auto()
    """It has a cluster version that this member lacks."""
    UNRELATED = auto()
    """It is another member than was dialed, or too old."""


class Yields(Enum):
    """When a member stops for the peers of one standing."""

    NEVER = auto()
    AT_ONCE = auto()
    WITHOUT_QUORUM = auto()
    """Once the other voters are no majority."""
    IF_OUTWEIGHED = auto()
    """Once `Standings._is_outweighed` has held for `FOREIGN_AFTER_S`."""


_STALE: Final = (
    "one of the two members has an old disk, was restored differently, or has other cluster flags: "
    "stop that one"
)
_RULES: Final[Mapping[Standing, tuple[Yields, str]]] = {
    Standing.SAME: (Yields.NEVER, ""),
    Standing.FORKED: (Yields.IF_OUTWEIGHED, _STALE),
    Standing.FOREIGN: (Yields.IF_OUTWEIGHED, _STALE),
    Standing.SUPERSEDES: (Yields.AT_ONCE, ""),
    Standing.REMOVED: (Yields.AT_ONCE, ""),
    Standing.DISOWNS: (Yields.WITHOUT_QUORUM, "if this member was not removed, stop that peer"),
    Standing.REMEMBERS: (Yields.AT_ONCE, ""),
    Standing.NEWER: (
        Yields.WITHOUT_QUORUM,
        "upgrade this member, or stop that peer if it is stale",
    ),
    Standing.UNRELATED: (Yields.NEVER, "check that peer's URL and release, and read its log"),
}
"""For each standing, when the member stops, and the advice that it logs until then."""


class _Meeting(NamedTuple):
    """A peer's handshakes with one result, and without a pause."""

    standing: Standing
    refusal: Refusal | None
    history: History | None
    first_at: float
    last_at: float


class Standings:
    """The peers of one running member. Owns Raft's `floor` from its creation on."""

    def __init__(
        self,
        member: Member,
        *,
        repairs_itself: bool,
        birth: int = 0,
        data_dir: str = "DATA_DIR",
        disconnect: Callable[[MemberId], None] = lambda _: None,
    ) -> None:
        self._member = member
        self._repairs_itself = repairs_itself
        self._birth = birth
        self._data_dir = data_dir
        self._disconnect = disconnect
        self._own_floor = member.consensus.floor
        self._meetings: dict[MemberId, _Meeting] = {}
        self._log_throttle = LogThrottle(member.clock)
        member.register(on_leader_change=self._compare_again)

    def history(self) -> History:
        """Return this member's history."""
        return History.of(self._member, self._birth)

    def handle(self, peer: MemberId, refusal: Refusal | None, history: bytes = b"") -> bool:
        """Act on a handshake, which may stop the member; return whether a link may open.

        Raises:
            ProtocolError: the peer's history is malformed.
        """
        theirs = History.decode(history) if history else None
        standing = self._standing(peer, refusal, theirs)
        is_logged = refusal is Refusal.OTHER_BIRTH  # by the connection
        if refusal and not is_logged and self._log_throttle.admits((peer, refusal)):
            fields = {"peer": f"{peer:x}", "why": refusal.name}
            if fix := _RULES[standing][1]:
                fields["fix"] = fix
            level = logging.WARNING if refusal is Refusal.REMOVED else logging.ERROR
            logger.log(level, "a peer refused the connection", extra=fields)
        if (failure := self.decide(peer, refusal, theirs)) is not None:
            self._member.stop(failure)
        return standing is Standing.SAME

    def decide(
        self, peer: MemberId, refusal: Refusal | None, history: History | None = None
    ) -> MemberFailed | None:
        """Record a handshake; return the failure with which the member must stop, if it must."""
        now, standing = self._member.clock.monotonic(), self._standing(peer, refusal, history)
        yields, _ = _RULES[standing]
        self._forget_outdated()
        is_continued = peer in self._peers(yields)
        first_at = self._meetings[peer].first_at if is_continued else now
        meeting = _Meeting(standing, refusal, history, first_at, now)
        if not self._member.links.is_linked(peer):  # or else this was another process
            self._meetings[peer] = meeting
        self._set_floor()
        if yields is Yields.IF_OUTWEIGHED:
            lasting = self._peers(yields, for_s=FOREIGN_AFTER_S)
            return self._outweighed(lasting) if self._is_outweighed(lasting) else None
        if yields is Yields.AT_ONCE or (
            yields is Yields.WITHOUT_QUORUM and not self._has_quorum_without(self._peers(yields))
        ):
            return self._failure(peer, meeting)
        return None

    def tick(self) -> None:
        """Stop waiting for peers that are gone."""
        if self._member.consensus.floor != self._own_floor:
            self._forget_outdated()
            self._set_floor()

    # --- what a handshake shows

    def _standing(
        self, peer: MemberId, refusal: Refusal | None, theirs: History | None
    ) -> Standing:
        member = self._member
        match refusal:
            case None:
                is_forked = theirs is not None and fork_of(self.history(), theirs)
                return Standing.FORKED if is_forked else Standing.SAME
            case Refusal.REMOVED:
                return self._standing_of_remover(peer, theirs)
            case Refusal.TOO_OLD:
                return Standing.NEWER
            case Refusal.WRONG_MEMBER | Refusal.WRONG_VERSION:
                return Standing.UNRELATED
            # An emptied member could form a quorum with those that do not know of the loss. A
            # founder whose flags list only itself is such a quorum, and is never recovering.
            case Refusal.ALREADY_BOOTSTRAPPED if member.started_empty or _is_lone_founder(member):
                return Standing.REMEMBERS
            case _:
                return Standing.FOREIGN

    def _standing_of_remover(self, peer: MemberId, theirs: History | None) -> Standing:
        member, membership = self._member, self._member.consensus.membership
        if member.started_empty or member.id in membership.removed:
            return Standing.REMOVED
        known = member.keyspace.tables.attributes.get(peer)
        if known is None:  # at a start, the peer's attributes may be in the log
            has_unapplied = member.consensus.last_index > member.keyspace.applied_index
            is_starting = has_unapplied and not member.leader_changes
            return Standing.REMOVED if is_starting else Standing.DISOWNS
        if theirs is None:  # before cluster version 5
            is_believed = known.version_max >= HISTORIES or not member.leader_changes
            return Standing.REMOVED if is_believed else Standing.DISOWNS
        if known.birth != theirs.birth:
            return Standing.DISOWNS
        if theirs.has_leader and membership.has_majority(theirs.membership.removed):
            return Standing.SUPERSEDES
        return Standing.FORKED if fork_of(self.history(), theirs) else Standing.REMOVED

    def _compare_again(self, _is_leader: bool) -> None:  # noqa: FBT001
        """A new term forks from a peer that was ahead. That peer must get none of its entries."""
        own = self.history()
        for peer, meeting in self._meetings.items():
            if meeting.history is not None and fork_of(own, meeting.history):
                self._disconnect(peer)

    def _forget_outdated(self) -> None:
        since, links = self._member.clock.monotonic() - _VALID_S, self._member.links
        self._meetings = {
            peer: met
            for peer, met in self._meetings.items()
            if (met.standing is Standing.SAME if links.is_linked(peer) else met.last_at >= since)
        }

    def _peers(self, yields: Yields, *, for_s: float = 0.0) -> set[MemberId]:
        return {
            peer
            for peer, met in self._meetings.items()
            if _RULES[met.standing][0] is yields and met.last_at - met.first_at >= for_s
        }

    # --- what follows from all of them

    def _set_floor(self) -> None:
        """Elect no leader that lacks what a voter has committed, or whose history is yielding."""
        raft = self._member.consensus
        committed = [
            (met.history.committed_term, met.history.committed)
            for peer, met in self._meetings.items()
            if met.standing is Standing.SAME and met.history and peer in raft.membership.voters
        ]
        if self._is_outweighed(self._peers(Yields.IF_OUTWEIGHED)):
            committed.append(_NO_VOTE)
        last = (raft.journal.last_term, raft.journal.last_index)
        raft.floor = max([self._own_floor, *(entry for entry in committed if entry > last)])

    def _has_quorum_without(self, peers: set[MemberId]) -> bool:
        membership = self._member.consensus.membership
        return membership.has_majority(membership.voters - peers)

    def _is_outweighed(self, peers: set[MemberId]) -> bool:
        """Whether `peers` are most of the voters or of --peers, or of a larger running cluster."""
        membership, config = self._member.consensus.membership, self._member.config.peers
        listed = set(config.listed if config else ())
        meetings = [self._meetings[peer] for peer in peers]
        forks = [met.history for met in meetings if met.standing is Standing.FORKED and met.history]
        return (
            membership.has_majority(peers)
            # An only listed node founds a new cluster by itself if it loses its disk.
            or 2 * len(urls_of(membership, peers) & listed) > len(listed) > 1
            or any(_prevails(theirs, self.history()) for theirs in forks)
        )

    def _failure(self, peer: MemberId, meeting: _Meeting) -> MemberFailed:
        member = self._member
        has_entries = not self._repairs_itself or member.consensus.last_index > FIRST_INDEX
        if meeting.standing is Standing.NEWER:
            cause = f"member {peer:x} has a newer cluster version"
            return too_old(cause, member.config.versions.version_max)
        if meeting.standing is Standing.REMEMBERS:
            return on_birth_refusal(member.id, has_entries=has_entries)
        if meeting.standing is Standing.SUPERSEDES and meeting.history:
            return MemberSuperseded(
                f"member {peer:x} has removed most of the voters, as --force-new-cluster does. It "
                f"has {self._compared(meeting.history)}. "
                + self._choices("run `kvstorectl member add`, and start it as that prints")
                + ". If the flag was left in by mistake, see docs/guides/repair.md for the undo"
            )
        return on_removal(has_entries=has_entries)

    def _outweighed(self, peers: set[MemberId]) -> MemberFailed:
        member, meeting = self._member, self._meetings[min(peers)]
        names = ", ".join(f"{peer:x}" for peer in sorted(peers))
        cause = f"the data directory does not belong with the majority: members {names} have "
        if meeting.standing is Standing.FORKED and (theirs := meeting.history):
            cause += f"{self._compared(theirs)}. One side's disks were reverted without the other's"
            # No quorum of theirs has rested on this directory, and a repair sets it aside.
            there = theirs.membership
            if self._repairs_itself and member.id not in there.voters | there.removed:
                return ReplicaDiffers(cause) if member.id in there.members else DataLost(cause)
        elif meeting.refusal is Refusal.WRONG_CLUSTER:
            cause += (
                f"another cluster ID than {member.config.cluster_id:x}. Either side was restored "
                "without the other, from another file or with other options, or was first started "
                "with another --initial-cluster or token. A restore needs the same file and "
                "options on every member"
            )
        else:
            cause += (
                "the same cluster ID, but another history. Either side was restored or started "
                "anew without the other"
            )
        kind = HistoryAbandoned if self._has_quorum_without(peers) else ForeignDataDirectory
        return kind(f"{cause}. {self._choices('and start this member again while they run')}")

    def _compared(self, theirs: History) -> str:
        own = self.history()
        text = f"{theirs}, and this member has {own}"
        if fork := fork_of(own, theirs):
            text += f"; they differ from about entry {fork.log_index} on"
        return text

    def _choices(self, to_join: str) -> str:
        move = shlex.join(["mv", self._data_dir, f"{self._data_dir}.old"])
        return (
            "Nothing was deleted, but the side that you give up loses the writes that only it has. "
            f"To join them, move the data directory away (`{move}`), {to_join}. "
            "To keep this data instead, stop them, move their data directories away, start this "
            "member once with --force-new-cluster, and add them again"
        )


def _is_lone_founder(member: Member) -> bool:
    """Whether it is alone, with the cluster ID of its flags. A restore gives another ID."""
    return member.consensus.journal.is_alone and member.config.cluster_id == cluster_id([member.id])


def _prevails(theirs: History, own: History) -> bool:
    """Whether another cluster is the one to go on. Both sides of a fork agree on that."""
    fork = fork_of(own, theirs)

    def rank(history: History) -> tuple[int, bool, bool]:
        has_branched_off = fork in history.marks.marks
        return len(history.membership.voters), history.has_leader, not has_branched_off

    return theirs.has_leader and rank(theirs) > rank(own)
