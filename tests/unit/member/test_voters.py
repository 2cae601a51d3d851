"""The rules by which a leader keeps the voters."""

from dataclasses import replace
from random import Random

from kvstore.member.changes import ChangeKind, changed
from kvstore.member.voters import FORGIVEN_S, Roster, next_change, steady_after_s
from kvstore.raft.consensus import Membership

PROMOTE, DEMOTE, REMOVE = ChangeKind.PROMOTE, ChangeKind.DEMOTE, ChangeKind.REMOVE


def roster(voters, replicas=(), *, absent=(), wanted=3, can_demote=True, **sets) -> Roster:
    replicas = frozenset(replicas)
    return Roster(
        membership=Membership(voters=frozenset(voters), learners=replicas, read_replicas=replicas),
        leader=1,
        wanted=wanted,
        live=frozenset({*voters, *replicas}) - {*absent},
        current=replicas,
        can_demote=can_demote,
        **{name: frozenset(members) for name, members in sets.items()},
    )


def steps(now: Roster):
    """Yield each change with the roster after it, until there is nothing left to do."""
    for _ in range(20):
        if (change := next_change(now)) is None:
            return
        membership = changed(now.membership, change, learners_max=0)
        now = replace(
            now,
            membership=membership,
            current=membership.read_replicas,
            gone=now.gone & membership.members,
            forgotten=now.forgotten & membership.members,
        )
        yield change, now
    raise AssertionError("the changes do not end")


def changes(now: Roster) -> list[tuple[ChangeKind, int]]:
    return [(change.kind, change.member) for change, _ in steps(now)]


def spare_failures(now: Roster) -> int:
    voters = now.membership.voters
    return len(voters & now.live) - (len(voters) // 2 + 1)


def test_a_replica_is_promoted_before_the_voter_that_is_gone_is_demoted() -> None:
    assert changes(roster({1, 2, 3}, {4}, absent={3})) == []
    assert changes(roster({1, 2, 3}, {4}, absent={3}, gone={3})) == [(PROMOTE, 4), (DEMOTE, 3)]


def test_a_voter_that_is_gone_keeps_its_vote_if_no_replica_can_take_it() -> None:
    assert changes(roster({1, 2, 3}, {4}, absent={3, 4}, gone={3})) == []
    lagging = replace(roster({1, 2, 3}, {4}, absent={3}, gone={3}), current=frozenset())
    assert changes(lagging) == []


def test_nothing_changes_without_a_quorum() -> None:
    assert changes(roster({1, 2, 3}, {4, 5}, absent={2, 3}, gone={2, 3}, forgotten={3})) == []


def test_retiring_voters_hand_over_to_replicas_that_stay() -> None:
    found = changes(roster({1, 2, 3}, {4, 5}, retiring={2, 4}))
    assert found == [(PROMOTE, 5), (DEMOTE, 2)]


def test_one_voter_grows_to_three_but_not_to_two_unless_it_leaves() -> None:
    assert changes(roster({1}, {2})) == []
    assert changes(roster({1}, {2, 3})) == [(PROMOTE, 2), (PROMOTE, 3)]
    assert changes(roster({1}, {2}, retiring={1}, leaving={1})) == [(PROMOTE, 2)]


def test_a_member_is_forgotten_after_its_vote_has_moved() -> None:
    found = changes(roster({1, 2, 3}, {4}, absent={3}, gone={3}, forgotten={3}))
    assert found == [(PROMOTE, 4), (DEMOTE, 3), (REMOVE, 3)]


def test_before_the_version_has_risen_only_a_voter_that_is_gone_makes_room() -> None:
    assert changes(roster({1, 2, 3, 4}, can_demote=False)) == []
    assert changes(roster({1, 2, 3, 4}, absent={3}, gone={3}, can_demote=False)) == [(REMOVE, 3)]


def test_votes_return_to_listed_replicas_that_are_steady() -> None:
    drifted = roster({1, 2, 3}, {4, 5}, listed={1, 4, 5}, steady={4, 5})
    assert changes(drifted) == [(PROMOTE, 4), (DEMOTE, 2), (PROMOTE, 5), (DEMOTE, 3)]
    assert changes(replace(drifted, steady=frozenset())) == []
    assert changes(replace(drifted, current=frozenset())) == []
    assert changes(replace(drifted, retiring=frozenset({4, 5}))) == []
    assert changes(replace(drifted, live=drifted.live - {3})) == []
    assert changes(replace(drifted, can_demote=False)) == []
    assert changes(replace(drifted, listed=drifted.live)) == []


def test_a_vote_that_is_free_goes_to_a_listed_replica() -> None:
    found = changes(roster({1, 2, 3}, {4, 5}, retiring={2}, listed={1, 2, 3, 5}, steady={4, 5}))
    assert found == [(PROMOTE, 5), (DEMOTE, 2)]


def test_an_unlisted_leader_makes_room_only_for_a_successor_that_lists_itself() -> None:
    drifted = roster({1, 2, 3}, {4}, listed={2, 3, 4}, steady={4})
    assert changes(drifted) == []
    assert next_change(replace(drifted, claiming=frozenset({2}))).member == 4
    assert next_change(roster({1, 2, 3, 4}, listed={2, 3, 4}, claiming={2})).member == 1


def test_a_replica_that_flaps_waits_longer_each_time() -> None:
    assert [steady_after_s(losses) for losses in range(5)] == [5, 5, 10, 20, 40]
    assert steady_after_s(10_000) == 320 < FORGIVEN_S


def test_the_votes_come_to_rest_whatever_each_member_lists() -> None:
    rng, members = Random(0), frozenset(range(1, 7))
    for _ in range(300):
        lists = {member: frozenset(rng.sample(sorted(members), 3)) for member in members}
        is_agreed = rng.random() < 0.3
        lists = dict.fromkeys(members, lists[1]) if is_agreed else lists
        voters = set(range(1, rng.choice((1, 3)) + 1))
        now = roster(voters, members - voters, wanted=len(voters), steady=members)
        for _step in range(20):
            claiming = {m for m in members if m in lists[m] and now.leader not in lists[m]}
            now = replace(now, listed=lists[now.leader], claiming=frozenset(claiming))
            if (change := next_change(now)) is None:
                break
            if change.member == now.leader:
                now = replace(
                    now, leader=rng.choice(sorted(now.successors & now.membership.voters))
                )
            else:
                _, now = next(steps(now))
        assert change is None
        assert len(now.membership.voters) == now.wanted
        assert not is_agreed or now.membership.voters <= lists[1]


def test_no_change_costs_availability_and_the_changes_end() -> None:
    rng = Random(0)
    for _ in range(1000):
        members = range(1, rng.randint(2, 8))
        voters = set(members[: rng.randint(1, len(members))])
        absent = {member for member in members[1:] if rng.random() < 0.3}
        gone = {member for member in absent if rng.random() < 0.7}
        before = roster(
            voters,
            set(members) - voters,
            absent=absent,
            wanted=rng.choice((1, 3, 5)),
            gone=gone,
            listed={member for member in members if rng.random() < 0.5},
            steady=members,
            forgotten={member for member in absent if rng.random() < 0.3},
        )
        for _change, after in steps(before):
            wanted_spare = (after.wanted - 1) // 2
            assert spare_failures(after) >= min(spare_failures(before), wanted_spare) >= 0
            majority = after.wanted // 2 + 1
            assert len(after.listed_voters) >= majority or len(before.listed_voters) < majority
            assert len(after.membership.voters) >= min(len(voters), after.wanted)
            before = after
        left = before.membership
        keeps_absent_voter = not before.movable_votes and before.listed_voters - before.live
        has_enough = len(left.members & before.live) >= before.wanted
        if spare_failures(before) >= 0 and has_enough and not keeps_absent_voter:
            assert len(left.voters - before.gone) == len(left.voters) == before.wanted


def test_a_voter_without_a_successor_is_never_forgotten() -> None:
    assert changes(roster({1, 2, 3}, absent={3}, gone={3}, forgotten={3})) == []


def test_only_a_leave_takes_the_majority_from_the_listed_nodes() -> None:
    listed = {1, 2, 3}
    both_stop = roster({1, 2, 3}, {4, 5}, listed=listed, retiring={2, 3})
    assert changes(both_stop) == [(PROMOTE, 4), (DEMOTE, 2)]
    assert changes(roster({1, 2, 4}, {5}, listed=listed, absent={2}, gone={2})) == []
    leaves = roster({1, 2, 4}, {5}, listed=listed, retiring={2}, leaving={2})
    assert changes(leaves) == [(PROMOTE, 5), (DEMOTE, 2)]


def test_other_votes_still_move_while_a_listed_voter_is_gone() -> None:
    sets = {"listed": {1, 2, 3}, "absent": {2}, "gone": {2}}
    assert changes(roster({1, 2, 4}, {3}, **sets)) == [(PROMOTE, 3), (DEMOTE, 2)]
    assert changes(roster({1, 2, 4}, {5}, retiring={4}, **sets)) == [(PROMOTE, 5), (DEMOTE, 4)]
