"""Pure rules for membership changes: the result of each, and etcd's reasons to refuse it.

A new voter that would enlarge the quorum starts as a *joining* learner. It counts toward no quorum
until it has caught up and the leader promotes it (Raft thesis §4.2.1), although etcd's clients see
it as a voter from the start. So adding a member that never starts does not reduce availability.

A *read replica* is a learner to Raft. Clients do not see it as one, and no check counts it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import IntEnum

from kvstore.base.errors import (
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    MemberNotVoter,
    NotEnoughStartedMembers,
    PeerUrlExists,
    TooManyLearners,
    TooManyReadReplicas,
    Unhealthy,
)
from kvstore.base.ids import MemberId
from kvstore.base.limits import READ_REPLICAS_MAX
from kvstore.raft.consensus import Membership

HEALTH_INTERVAL_S = 5.0
"""How long a member must have been connected to count as healthy (etcd's HealthInterval)."""


class ChangeKind(IntEnum):
    """The kinds of membership changes. The values are part of the peer protocol."""

    ADD = 1
    REMOVE = 2
    UPDATE = 3
    PROMOTE = 4
    """Makes a learner or a read replica a voter."""
    ADD_READ_REPLICA = 5
    DEMOTE = 6
    """Makes a voter a read replica."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A requested membership change. The ID of a new member is already chosen."""

    kind: ChangeKind
    member: MemberId
    peer_urls: tuple[str, ...] = ()
    is_learner: bool = False
    successor: MemberId | None = None
    """For a repair: the new member that takes the removed one's place. Never forwarded."""
    is_own_request: bool = False
    """Whether the new member has asked for its ID, which it gets only while that cannot vote."""

    @property
    def makes_read_replica(self) -> bool:
        """Whether the change needs a cluster version that has read replicas."""
        return self.kind in {ChangeKind.ADD_READ_REPLICA, ChangeKind.DEMOTE}


def shown_voters(membership: Membership) -> frozenset[MemberId]:
    """Return the voters as clients see them, which includes joining members."""
    return membership.voters | membership.joining


def shown_learners(membership: Membership) -> frozenset[MemberId]:
    """Return the learners as clients see them."""
    return membership.learners - membership.joining - membership.read_replicas


def has_free_vote(membership: Membership) -> bool:
    """Whether one more voter leaves the quorum as it is, and so costs nothing if it lags."""
    return len(membership.voters) % 2 == 0


def changed(now: Membership, change: Change, *, learners_max: int) -> Membership:
    """Return the membership after `change`, which is validated in etcd's order.

    Raises:
        RequestRefused: the change is invalid.
    """
    member = change.member
    if member in now.removed:
        raise MemberNotFound
    if change.kind in {ChangeKind.ADD, ChangeKind.ADD_READ_REPLICA}:
        return _with_added(now, change, learners_max)
    if member not in now.members:
        raise MemberNotFound
    if change.kind is ChangeKind.REMOVE:
        return _with_removed(now, member, change.successor)
    if change.kind is ChangeKind.UPDATE:
        others = {other: urls for other, urls in now.peer_urls.items() if other != member}
        _check_urls(others, change)
        return replace(now, peer_urls={**others, member: change.peer_urls})
    if change.kind is ChangeKind.DEMOTE:
        if member not in shown_voters(now):
            raise MemberNotVoter
        return _with_read_replica(now, member)
    if member in shown_voters(now):
        raise MemberNotLearner
    return with_voter(now, member)


def with_voter(now: Membership, learner: MemberId) -> Membership:
    """Return the membership `now` with `learner` promoted to a voter."""
    return replace(
        now,
        voters=now.voters | {learner},
        learners=now.learners - {learner},
        joining=now.joining - {learner},
        read_replicas=now.read_replicas - {learner},
    )


def applied_changes(before: Membership, after: Membership) -> list[tuple[str, MemberId]]:
    """Return the differences between two memberships, as etcd's log messages."""
    known = before.members
    changes = [("added member", member) for member in sorted(after.members - known)]
    changes += [("removed member", member) for member in sorted(known - after.members)]
    promoted = (before.learners - before.joining) & after.voters
    changes += [("promote member", member) for member in sorted(promoted)]
    demoted = shown_voters(before) & after.read_replicas
    changes += [("demote member", member) for member in sorted(demoted)]
    changes += [
        ("updated member", member)
        for member in sorted(known & after.members)
        if before.peer_urls.get(member) != after.peer_urls.get(member)
    ]
    return changes


def successors(before: Membership, after: Membership) -> frozenset[MemberId]:
    """Return the new members that have taken over the peer URLs of removed ones."""
    freed = {before.peer_urls.get(member) for member in before.members & after.removed}
    added = after.members - before.members
    return frozenset(member for member in added if after.peer_urls.get(member) in freed)


def _with_added(now: Membership, change: Change, learners_max: int) -> Membership:
    if change.member in now.members:
        raise MemberExists
    _check_urls(now.peer_urls, change)
    peer_urls = {**now.peer_urls, change.member: change.peer_urls}
    if change.kind is ChangeKind.ADD_READ_REPLICA:
        return _with_read_replica(replace(now, peer_urls=peer_urls), change.member)
    if change.is_learner and len(shown_learners(now)) >= learners_max:
        raise TooManyLearners
    if has_free_vote(now) and not (change.is_learner or change.is_own_request):
        return replace(now, voters=now.voters | {change.member}, peer_urls=peer_urls)
    return replace(
        now,
        learners=now.learners | {change.member},
        joining=now.joining if change.is_learner else now.joining | {change.member},
        peer_urls=peer_urls,
    )


def _with_read_replica(now: Membership, member: MemberId) -> Membership:
    if len(now.read_replicas) >= READ_REPLICAS_MAX:
        raise TooManyReadReplicas
    return replace(
        now,
        voters=now.voters - {member},
        learners=now.learners | {member},
        joining=now.joining - {member},
        read_replicas=now.read_replicas | {member},
    )


def _with_removed(now: Membership, member: MemberId, successor: MemberId | None) -> Membership:
    """Return `now` without `member`. A successor gets its role and its peer URLs."""
    rest = Membership(
        voters=now.voters - {member},
        learners=now.learners - {member},
        joining=now.joining - {member},
        read_replicas=now.read_replicas - {member},
        removed=now.removed | {member},
        peer_urls={other: urls for other, urls in now.peer_urls.items() if other != member},
    )
    if successor is None:
        return rest
    addition = Change(
        kind=ChangeKind.ADD_READ_REPLICA if member in now.read_replicas else ChangeKind.ADD,
        member=successor,
        peer_urls=now.peer_urls.get(member, ()),
        is_learner=member in shown_learners(now),
        is_own_request=True,
    )
    return changed(rest, addition, learners_max=len(now.members))


def _check_urls(used: Mapping[MemberId, tuple[str, ...]], change: Change) -> None:
    taken = {url for urls in used.values() for url in urls}
    if not taken.isdisjoint(change.peer_urls):
        raise PeerUrlExists


@dataclass(frozen=True, slots=True, kw_only=True)
class Health:
    """One member's view of the cluster's health, for checking a membership change."""

    membership: Membership
    started: frozenset[MemberId]
    """Members that have published their attributes."""
    active: frozenset[MemberId]
    """This member and its connected peers."""
    healthy: frozenset[MemberId]
    """Active members that have been connected for `HEALTH_INTERVAL_S`."""


def check_quorum(change: Change, health: Health) -> None:
    """Refuse a change that could cost the cluster its quorum (etcd's --strict-reconfig-check).

    Raises:
        NotEnoughStartedMembers: the new configuration would have no quorum of started members.
        Unhealthy: members have not been connected for long enough.
    """
    membership = health.membership
    voters = shown_voters(membership)
    if change.kind is ChangeKind.ADD:
        if not change.is_learner and not _can_grow(len(voters & health.started), len(voters)):
            raise NotEnoughStartedMembers
        # This is etcd's rule since 3.6.16, also for learners. Before, all voters had to be healthy.
        if not _can_grow(len(voters & health.healthy), len(voters)):
            raise Unhealthy
    elif _takes_vote(change, membership):
        rest = voters - {change.member}
        if not rest or len(rest & health.started) < len(rest) // 2 + 1:
            raise NotEnoughStartedMembers
        if change.member not in health.active:
            return  # a member that is down is not part of the working quorum
        if len(voters & health.healthy) - 1 < (len(voters) - 1) // 2 + 1:
            raise Unhealthy
    elif change.kind is ChangeKind.PROMOTE and not _can_grow(
        len(voters & health.started) + 1, len(voters)
    ):
        raise NotEnoughStartedMembers


def _takes_vote(change: Change, membership: Membership) -> bool:
    if change.kind is ChangeKind.DEMOTE:
        return change.member in shown_voters(membership)
    # As in etcd, an unknown member is checked like a voter.
    never_votes = membership.learners - membership.joining
    return change.kind is ChangeKind.REMOVE and change.member not in never_votes


def _can_grow(counted: int, voters: int) -> bool:
    """Whether `counted` members are a quorum after adding a voter. One member may always grow."""
    return (counted == 1 and voters == 1) or counted >= (voters + 1) // 2 + 1
