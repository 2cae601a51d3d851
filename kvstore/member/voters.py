"""Pure rules for keeping the voters of a cluster that was started with `--peers`.

A replacement promotes before it demotes, and only members that respond are promoted. So the number
of further failures that the cluster survives never falls, unless it has more voters than wanted.
"""

from dataclasses import dataclass

from kvstore.base.ids import MemberId
from kvstore.member.changes import Change, ChangeKind, shown_voters
from kvstore.raft.consensus import Membership

Members = frozenset[MemberId]


@dataclass(frozen=True, slots=True, kw_only=True)
class Roster:
    """What the leader knows about the members."""

    membership: Membership
    leader: MemberId
    wanted: int
    """The number of voters to keep."""
    live: Members
    """The leader, and the members that respond to it."""
    current: Members = frozenset()
    """The read replicas that have caught up."""
    gone: Members = frozenset()
    """Absent for --replace-voter-after."""
    forgotten: Members = frozenset()
    """Absent for --forget-after."""
    retiring: Members = frozenset()
    """About to stop or to leave."""
    leaving: Members = frozenset()
    """Those of `retiring` that will not come back."""
    can_demote: bool = True
    """Whether the cluster version has read replicas."""


def next_change(roster: Roster) -> Change | None:
    """Return the next membership change; None if there is nothing to do, or no quorum."""
    if not roster.membership.has_majority(roster.live):
        return None
    if (replica := _to_promote(roster)) is not None:
        return Change(kind=ChangeKind.PROMOTE, member=replica)
    voter = _to_demote(roster)
    if voter is not None and roster.can_demote:
        return Change(kind=ChangeKind.DEMOTE, member=voter)
    # Without read replicas, a voter that is gone would also keep the cluster version from rising.
    unwanted = roster.forgotten | roster.gone & {voter}
    return Change(kind=ChangeKind.REMOVE, member=min(unwanted)) if unwanted else None


def _to_promote(roster: Roster) -> MemberId | None:
    voters = roster.membership.voters
    ready = roster.current & roster.live - roster.retiring
    staying = shown_voters(roster.membership) - roster.gone - roster.retiring
    if not ready or len(staying) >= roster.wanted:
        return None
    # Two voters stop when either fails, so a single voter waits until it can grow to three.
    stops_at_two = len(voters) == len(ready) == 1 and roster.wanted > len(voters) + len(ready)
    return None if stops_at_two and not voters & roster.leaving else min(ready)


def _to_demote(roster: Roster) -> MemberId | None:
    membership, live = roster.membership, roster.live
    voters = membership.voters
    if len(voters) <= roster.wanted:
        is_complete = len(voters) == roster.wanted
        return min(membership.joining & roster.gone, default=None) if is_complete else None

    def usefulness(voter: MemberId) -> tuple[bool, bool, bool, bool, MemberId]:
        is_leader = voter == roster.leader
        return (
            voter not in roster.gone,
            voter not in roster.retiring,
            voter in live,
            is_leader,
            voter,
        )

    spare = [
        voter for voter in voters if 2 * len((voters - {voter}) & live) > len(voters) - 1
    ]  # those without which a majority of the rest responds
    return min(spare, key=usefulness, default=None)
