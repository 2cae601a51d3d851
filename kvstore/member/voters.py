"""Pure rules for keeping the voters of a cluster that was started with `--peers`.

A replacement promotes before it demotes, and only members that respond are promoted. So the number
of further failures that the cluster survives never falls, unless it has more voters than wanted.

Listed nodes that have a majority of the votes keep it until they leave. So they can start without
the others, and the others cannot serve without them.
"""

from dataclasses import dataclass
from typing import Final

from kvstore.base.ids import MemberId
from kvstore.member.changes import Change, ChangeKind, shown_voters
from kvstore.raft.consensus import Membership

Members = frozenset[MemberId]

_STEADY_S: Final = 5.0
_DOUBLINGS_MAX: Final = 6
FORGIVEN_S: Final = 600.0
"""Once a link has lasted this long, the losses before it no longer count."""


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
    listed: Members = frozenset()
    """Those in the leader's --peers."""
    steady: Members = frozenset()
    """Those whose link has lasted for `steady_after_s`."""
    claiming: Members = frozenset()
    """Those whose own --peers has them, and not the leader."""
    can_demote: bool = True
    """Whether the cluster version has read replicas."""

    @property
    def successors(self) -> Members:
        """To whom an unlisted leader may hand over. They list themselves, so they keep the lead."""
        return self.claiming & self.listed & self.live - self.retiring

    @property
    def listed_voters(self) -> Members:
        """The voters in the leader's --peers, except those that leave."""
        return self.membership.voters & self.listed - self.leaving

    @property
    def movable_votes(self) -> int:
        """How many of their votes may go to other nodes: all, unless they are a majority."""
        surplus = len(self.listed_voters) - (self.wanted // 2 + 1)
        return surplus if surplus >= 0 else len(self.listed_voters)


def steady_after_s(lost_links: int) -> float:
    """Return how long a listed read replica must be linked before it displaces a voter."""
    return _STEADY_S * (1 << min(max(lost_links - 1, 0), _DOUBLINGS_MAX))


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
    unwanted = roster.forgotten - roster.membership.voters | roster.gone & {voter}
    return Change(kind=ChangeKind.REMOVE, member=min(unwanted)) if unwanted else None


def _to_promote(roster: Roster) -> MemberId | None:
    voters = roster.membership.voters
    ready = roster.current & roster.live - roster.retiring
    staying = shown_voters(roster.membership) - roster.gone - roster.retiring
    preferred = ready & roster.listed & roster.steady
    reserved = len(roster.listed_voters - staying) - roster.movable_votes
    if len(staying) + reserved >= roster.wanted:
        ready &= roster.listed
    if not ready or len(staying) >= roster.wanted:
        return _to_return(roster, preferred)
    # Two voters stop when either fails, so a single voter waits until it can grow to three.
    stops_at_two = len(voters) == len(ready) == 1 and roster.wanted > len(voters) + len(ready)
    return None if stops_at_two and not voters & roster.leaving else min(preferred or ready)


def _to_return(roster: Roster, replicas: Members) -> MemberId | None:
    """Return which of the listed replicas takes an unlisted voter's place, if all else is well."""
    voters = roster.membership.voters
    is_whole = len(voters) == roster.wanted and voters <= roster.live - roster.retiring
    if not is_whole or roster.membership.joining or not roster.can_demote:
        return None
    return min((new for new in replicas if _displaceable(roster, voters | {new})), default=None)


def _displaceable(roster: Roster, voters: Members) -> Members:
    unlisted = voters - roster.listed
    return unlisted if voters & roster.successors else unlisted - {roster.leader}


def _to_demote(roster: Roster) -> MemberId | None:
    membership, live = roster.membership, roster.live
    voters = membership.voters
    if len(voters) <= roster.wanted:
        is_complete = len(voters) == roster.wanted
        return min(membership.joining & roster.gone, default=None) if is_complete else None

    displaceable = _displaceable(roster, voters)

    def usefulness(voter: MemberId) -> tuple[bool, bool, bool, bool, bool, MemberId]:
        is_leader = voter == roster.leader
        return (
            voter not in roster.gone,
            voter not in roster.retiring,
            voter in live,
            voter not in displaceable,
            is_leader,
            voter,
        )

    movable = voters if roster.movable_votes else voters - roster.listed_voters
    if voters - movable - live:  # no healthy voter gives way to an absent one
        movable -= live - roster.retiring
    spare = [
        voter for voter in movable if 2 * len((voters - {voter}) & live) > len(voters) - 1
    ]  # those without which a majority of the rest responds
    return min(spare, key=usefulness, default=None)
