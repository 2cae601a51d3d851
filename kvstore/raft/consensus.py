"""The types that Raft shares with its member, and the interface that the member implements."""

from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from typing import Protocol

from kvstore.base.errors import RpcError
from kvstore.base.ids import LogIndex, MemberId, Term


class EntryKind(IntEnum):
    """The kinds of log entries."""

    NOOP = 0
    """The first entry of every log, and of every leader's term."""
    COMMAND = 1
    MEMBERSHIP = 2
    """A complete `Membership`, which takes effect as soon as it is appended (thesis §4.1)."""


@dataclass(slots=True)  # not frozen, which would make construction much slower
class Entry:
    """One entry of the Raft log."""

    index: LogIndex
    term: Term
    kind: EntryKind
    data: bytes


class Role(Enum):
    """The three server states of Raft (§5.1)."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True, kw_only=True)
class Membership:
    """A cluster configuration: its voters and learners. The latest one in the log is in effect."""

    voters: frozenset[MemberId] = frozenset()
    learners: frozenset[MemberId] = frozenset()
    peer_urls: Mapping[MemberId, tuple[str, ...]] = field(default_factory=dict)
    removed: frozenset[MemberId] = frozenset()
    """IDs of removed members, which may never rejoin."""
    joining: frozenset[MemberId] = frozenset()
    """Learners that the leader promotes to voters as soon as they have caught up."""
    read_replicas: frozenset[MemberId] = frozenset()
    """Learners that serve clients like voters, and are promoted only on request."""

    @property
    def members(self) -> frozenset[MemberId]:
        """Voters and learners."""
        return self.voters | self.learners

    def has_majority(self, members: Set[MemberId]) -> bool:
        """Whether more than half of the voters are among `members`."""
        return len(self.voters & members) * 2 > len(self.voters)


ReadIndexCallback = Callable[[LogIndex | RpcError], None]
"""Called once, with either the index to apply before reading or an error."""


class ConsensusHost(Protocol):
    """The callbacks from `Raft` to the member that drives it. All are synchronous."""

    def apply(self, entries: Sequence[Entry]) -> bool:
        """Apply committed, locally durable entries, in order and exactly once.

        Return False to decline; Raft then offers the entries again later. After returning True, the
        host may still be applying them. An exception stops the member.
        """
        ...

    def send(self, member: MemberId, message: bytes) -> None:
        """Pass a Raft message to the peer transport, which may drop it."""
        ...

    def leader_changed(self, leader: MemberId | None, term: Term) -> None:
        """The term or the known leader has changed."""
        ...

    def membership_changed(self, membership: Membership) -> None:
        """The effective membership has changed; the new one may not be committed yet."""
        ...

    def snapshot_wanted(self, member: MemberId) -> None:
        """`member` needs entries that were compacted. Called repeatedly until it has caught up."""
        ...
