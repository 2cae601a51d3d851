"""Election and membership scenarios that each need one fix (F1, F5, F11-F14, F16-F23)."""

from collections.abc import Sequence
from random import Random

import pytest

from kvstore.base.errors import (
    BadLeaderTransferee,
    CorruptKeyspace,
    Diverged,
    NotLeader,
    TooManyRequests,
)
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.raft import messages as wire
from kvstore.raft.consensus import Entry, Membership, Role
from kvstore.raft.journal import Applied
from tests.unit.raft.raft_lab import Lab, cut, led

ONE, TWO, THREE, FOUR, FIVE = (MemberId(number) for number in range(1, 6))


class LosesAll(Random):
    """An RNG under which no unsynced data survives a power cut."""

    def randint(self, a: int, b: int) -> int:
        return a


def restarted(lab: Lab, member: int) -> None:
    """Cut a member's power, losing all unsynced data, and restart it."""
    lab[member].log.crash(LosesAll(0))
    lab.start(MemberId(member), lab[member].image)
    lab.link(MemberId(member))


# --- F1, F5: votes


def test_f01_a_vote_survives_a_power_cut_right_after_it() -> None:
    lab = Lab(3, syncs=False)
    lab.say(1, 2, wire.VoteRequest(Term(5), LogIndex(9), Term(4)))
    assert [wire.decode(message) for message in lab.queue(2, 1)] == [wire.Vote(Term(5))]
    restarted(lab, 2)
    lab.say(3, 2, wire.VoteRequest(Term(5), LogIndex(9), Term(4)))
    assert not lab.queue(2, 3), "the vote of term 5 is spent"


def test_f01_a_term_survives_a_power_cut_right_after_its_campaign() -> None:
    lab = Lab(3, syncs=False)
    lab.pass_time(3)
    lab.advance(1)
    lab.flow(1, 2)
    lab.flow(2, 1)
    sent = [wire.decode(message) for message in lab.queue(1, 2)]
    (request,) = [message for message in sent if isinstance(message, wire.VoteRequest)]
    restarted(lab, 1)
    assert lab[1].engine.term == request.term, "it may have been elected in this term"
    lab.say(3, 1, wire.VoteRequest(request.term, LogIndex(9), Term(4)))
    granted = [wire.decode(message) for message in lab.queue(1, 3)]
    assert not any(isinstance(message, wire.Vote) for message in granted), "its vote is its own"


def candidate(members: int) -> Lab:
    """Member 1 campaigns, and has no responses yet."""
    lab = Lab(members)
    lab.pass_time(3)
    lab.advance(1)
    for voter in range(2, members + 1):
        lab.flow(1, voter)
        lab[1].engine.receive(MemberId(voter), lab.queue(voter, 1).popleft())
    lab.advance(1)
    assert lab[1].engine.role is Role.CANDIDATE
    return lab


def test_f05_a_duplicate_vote_counts_once() -> None:
    lab = candidate(5)
    vote = wire.Vote(lab[1].engine.term)
    lab.say(2, 1, vote)
    lab.say(2, 1, vote)
    assert not lab[1].leads
    lab.say(3, 1, vote)
    assert lab[1].leads


def test_f05_a_vote_from_a_non_member_is_ignored() -> None:
    lab = candidate(3)
    lab.say(9, 1, wire.Vote(lab[1].engine.term))
    assert not lab[1].leads


# --- F11, F12, F22: membership


def with_learner(lab: Lab) -> Membership:
    return Membership(voters=lab.first.voters, learners=frozenset({FOUR}))


def test_f11_a_membership_takes_effect_as_soon_as_it_is_appended() -> None:
    lab = led()
    lab[1].engine.propose_membership(with_learner(lab))
    lab.advance(1)
    lab.flow(1, 2)
    assert lab[2].engine.membership == with_learner(lab)


def test_f11_an_uncommitted_membership_is_in_effect_after_a_restart() -> None:
    lab = led()
    lab[1].engine.propose_membership(with_learner(lab))
    lab.advance(1)
    lab.flow(1, 2)
    restarted(lab, 2)
    assert lab[2].engine.membership == with_learner(lab)


def test_f11_a_truncated_membership_is_rolled_back() -> None:
    lab = led()
    lab[1].engine.propose_membership(with_learner(lab))
    lab.advance(1)
    lab.lose(1, 2, 3)
    lab.elect(2, voters=[3])
    lab.put(2, "instead")
    lab.settle()
    assert lab[1].engine.membership == lab.first
    assert lab[1].engine.other_voters == (TWO, THREE)


def test_f11_a_joining_member_learns_the_membership_from_the_log() -> None:
    lab = led()
    joiner = lab.join(4)
    assert joiner.engine.membership == Membership()
    lab[1].engine.propose_membership(with_learner(lab))
    lab.settle()
    assert joiner.engine.membership == with_learner(lab)
    lab.pass_time(60)
    joiner.advance()
    assert joiner.engine.term == lab[1].engine.term, "a learner does not campaign"


def test_f12_a_change_waits_for_the_one_before() -> None:
    lab = led()
    more = Membership(voters=lab.first.voters | {FOUR})
    lab[1].engine.propose_membership(more)
    with pytest.raises(TooManyRequests):
        lab[1].engine.propose_membership(Membership(voters=more.voters | {FIVE}))


def test_f12_a_change_waits_for_an_entry_of_the_leaders_own_term() -> None:
    lab = Lab(3)
    lab.elect(1)
    with pytest.raises(TooManyRequests):
        lab[1].engine.propose_membership(with_learner(lab))
    lab.settle()
    lab[1].engine.propose_membership(with_learner(lab))


def test_f22_a_leader_transfers_leadership_before_it_is_removed() -> None:
    lab = led()
    without_me = Membership(voters=frozenset({TWO, THREE}), removed=frozenset({ONE}))
    with pytest.raises(NotLeader):
        lab[1].engine.propose_membership(without_me)
    lab.settle(periods=2)
    successor = next(lab[member] for member in (2, 3) if lab[member].leads)
    successor.engine.propose_membership(without_me)
    lab.settle([2, 3])
    assert successor.engine.commit_index == successor.engine.last_index


def test_f22_a_removed_member_does_not_count_toward_the_quorum() -> None:
    lab = led()
    lab[1].engine.propose_membership(
        Membership(voters=frozenset({ONE, TWO}), removed=frozenset({THREE}))
    )
    lab.settle([1, 2])
    lab.put(1, "x")
    lab.say(3, 1, wire.Ack(lab[1].engine.term, lab[1].engine.last_index))
    lab.advance(1)
    assert b"x" not in lab[1].commands


# --- F23: uncommitted removals


def with_removal_cut_short(members: int) -> Lab:
    """Only the last member has its own removal; the leader, member 1, lost it in a power cut."""
    lab = led(members)
    gone = lab.ids[-1]
    lab.syncs = False
    lab[1].engine.propose_membership(
        Membership(voters=lab.first.voters - {gone}, removed=frozenset({gone}))
    )
    lab.advance(1)
    lab.flow(1, gone)
    lab[gone].sync()
    for member in lab.ids:
        lab.lose(1, member)
        lab.lose(member, 1)
    restarted(lab, 1)
    lab.syncs = True
    assert lab[1].engine.membership == lab.first
    assert gone not in lab[gone].engine.membership.voters
    return lab


def test_f23_a_member_that_alone_has_its_removal_leads_until_it_is_committed() -> None:
    lab = with_removal_cut_short(2)
    lab.settle(periods=60)
    assert lab[1].leads
    assert not lab[2].leads
    assert lab[1].engine.membership.voters == {ONE}
    lab.put(1, "alone")
    assert lab[1].commands == [b"alone"]


def test_f23_a_non_voting_candidate_does_not_count_itself() -> None:
    lab = with_removal_cut_short(3)
    lab.pass_time(3)
    lab.advance(3)
    lab.say(1, 3, wire.PreVote(lab[3].engine.term, lab[3].engine.term, granted=True))
    lab.say(2, 3, wire.PreVote(lab[3].engine.term, lab[3].engine.term, granted=True))
    lab.advance(3)
    assert lab[3].engine.role is Role.CANDIDATE
    lab.say(1, 3, wire.Vote(lab[3].engine.term))
    assert not lab[3].leads, "one of two voters is no majority"
    lab.say(2, 3, wire.Vote(lab[3].engine.term))
    assert lab[3].leads


def test_f23_a_member_whose_removal_is_committed_does_not_campaign() -> None:
    lab = led()
    lab[1].engine.propose_membership(
        Membership(voters=frozenset({ONE, TWO}), removed=frozenset({THREE}))
    )
    lab.settle()
    assert lab[3].engine.committed >= lab[3].journal.membership_index, (
        "the removal is known to be committed"
    )
    sent = len(lab.queue(3, 1))
    lab.pass_time(60)
    lab.advance(3)
    assert len(lab.queue(3, 1)) == sent


# --- F13, F14: leadership


def test_f13_a_partitioned_member_does_not_disrupt_the_leader() -> None:
    lab = led()
    term = lab[1].engine.term
    cut(lab, 3, 1, 2)
    for _ in range(30):
        lab.settle([1, 2], periods=1)
        lab.advance(3)
    lab.link(THREE)
    lab.settle()
    assert lab[1].leads
    assert lab[1].engine.term == term


def test_f13_no_pre_vote_is_granted_while_the_leader_is_alive() -> None:
    lab = led()
    last = lab[2].journal
    lab.say(3, 2, wire.PreVoteRequest(lab[2].engine.term, last.last_index, last.last_term))
    assert wire.decode(lab.queue(2, 3)[-1]) == wire.PreVote(
        lab[2].engine.term, lab[2].engine.term, granted=False
    )


def test_f14_a_stale_leader_is_notified_and_steps_down() -> None:
    lab = led()
    old = lab[1].engine.term
    cut(lab, 1, 2, 3)
    lab.elect(2, voters=[3])
    lab.settle([2, 3])
    lab.link(ONE)
    assert lab[1].leads, "it does not know of the new term yet"
    lab.say(1, 3, wire.Append(old, LogIndex(1), 1, LogIndex(1), Term(0), []))
    response = lab.queue(3, 1)[-1]
    assert wire.decode(response) == wire.StaleTerm(lab[2].engine.term)
    lab[1].engine.receive(THREE, response)
    assert not lab[1].leads
    assert lab[1].engine.term == lab[2].engine.term


def test_f14_a_member_of_a_higher_term_is_not_left_out() -> None:
    lab = led()
    lab.say(9, 3, wire.StaleTerm(Term(50)))
    lab.settle(periods=40)
    leaders = [member for member in lab.members.values() if member.leads]
    assert len(leaders) == 1
    assert {member.engine.term for member in lab.members.values()} == {leaders[0].engine.term}


def test_f14_a_leader_without_a_quorum_steps_down() -> None:
    lab = led()
    cut(lab, 1, 2, 3)
    for _ in range(12):
        lab.pass_time(0.1)
        lab.advance(1)
    assert not lab[1].leads
    assert lab[1].engine.leader is None


# --- F16, F18, F19: proposals, apply, start


def test_f16_a_follower_forwards_nothing() -> None:
    lab = led()
    with pytest.raises(NotLeader):
        lab[2].engine.propose(b"x")
    assert not lab.queue(2, 1)


def test_f18_a_failed_apply_is_not_repeated() -> None:
    lab = led()
    calls: list[int] = []

    def fail(entries: Sequence[Entry]) -> None:
        calls.append(len(entries))
        raise OSError("disk")

    lab[1].on_apply = fail
    lab.put(1, "x")
    lab.flow(1, 2)
    with pytest.raises(OSError, match="disk"):
        lab.flow(2, 1)
    with pytest.raises(AssertionError, match="earlier apply failed"):
        lab.advance(1)
    assert len(calls) == 1


def test_f19_a_keyspace_ahead_of_the_log_resets_it() -> None:
    lab = led()
    journal = lab[2].journal
    journal.agree_with(Applied(LogIndex(90), Term(7), lab.first, 3))
    assert (journal.first_index, journal.last_index, journal.last_term) == (90, 90, 7)
    assert lab[2].image.base.generation == 3


def test_f19_a_log_that_begins_after_the_keyspace_is_refused() -> None:
    lab = led()
    journal = lab[2].journal
    journal.reset(LogIndex(90), Term(7), lab.first, generation=3)
    with pytest.raises(CorruptKeyspace, match="applied up to 5"):
        journal.agree_with(Applied(LogIndex(5), Term(1), lab.first, 2))


def test_f19_unapplied_entries_are_not_assumed_committed_after_a_restart() -> None:
    lab = led()
    lab.put(1, "x")
    lab.flow(1, 2)
    restarted(lab, 2)
    assert lab[2].engine.commit_index == 1
    lab[2].advance()
    assert lab[2].commands == []


# --- F21: transfer


def test_f21_leadership_is_transferred_under_load() -> None:
    lab = led()
    lab.put(1, "in flight")
    lab[1].engine.transfer_leadership(THREE)
    with pytest.raises(NotLeader):
        lab[1].engine.propose(b"late")
    lab.settle(periods=1)
    assert lab[3].leads
    assert lab[3].commands == [b"in flight"]


def test_f21_a_failed_transfer_times_out() -> None:
    lab = led()
    cut(lab, 1, 3)
    lab[1].engine.transfer_leadership(THREE)
    lab.settle([1, 2], periods=12)
    assert lab[1].leads
    lab.put(1, "again")


def test_f21_a_transfer_needs_another_voter() -> None:
    lab = led()
    with pytest.raises(BadLeaderTransferee):
        lab[1].engine.transfer_leadership(FIVE)
    with pytest.raises(NotLeader):
        lab[2].engine.transfer_leadership(ONE)


def test_a_leader_that_hears_of_another_in_its_own_term_stops() -> None:
    lab = led()
    with pytest.raises(Diverged, match="both lead term"):
        lab.say(2, 1, wire.Contact(lab[1].engine.term))


def test_only_a_leader_changes_the_membership_and_by_one_voter_at_a_time() -> None:
    lab = led()
    with pytest.raises(NotLeader):
        lab[2].engine.propose_membership(Membership(voters=frozenset({ONE, TWO})))
    with pytest.raises(ValueError, match="voter"):
        lab[1].engine.propose_membership(Membership(voters=frozenset({ONE})))
    assert lab[1].engine.membership.voters == {ONE, TWO, THREE}


def test_members_that_know_of_a_lost_entry_elect_only_one_that_has_it() -> None:
    lab = led()
    lab.put(1, "x")
    cut(lab, 1, 2, 3)
    term, index = lab[1].engine.term, lab[1].engine.last_index
    lab[2].engine.floor = (term, index)
    lab.settle([2, 3], periods=100)
    assert (lab[2].engine.term, lab[3].engine.term) == (term, term)
    lab.say(3, 2, wire.VoteRequest(term + 1, index - 1, term))
    assert lab[2].engine.journal.vote is None
    lab.link(ONE)
    lab.settle(periods=100)
    assert b"x" in lab[2].commands
