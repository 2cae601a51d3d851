"""Elections that begin when the leader's links close, and the ranking of candidates."""

import copy
import itertools
from random import Random

import pytest

from kvstore.base.ids import MemberId
from kvstore.raft import messages as wire
from tests.unit.raft.raft_lab import Lab, cut, led


def leaders_at_once(lab: Lab, *members: int, seed: int = 0) -> list[int]:
    """Deliver the messages among `members` in a random order, while no time passes."""
    random, pairs = Random(seed), list(itertools.permutations(members, 2))
    lab.advance(*members)
    while busy := [pair for pair in pairs if lab.queue(*pair)]:
        lab.flow(*random.choice(busy), count=1)
    return [member for member in members if lab[member].leads]


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("seed", range(10))
def test_closed_links_elect_the_best_candidate_without_a_timer(size: int, seed: int) -> None:
    lab, others = led(size), range(2, size + 1)
    term = lab[1].engine.term
    cut(lab, 1, *others)
    assert leaders_at_once(lab, *others, seed=seed) == [size]
    assert lab[size].engine.term == term + 1


@pytest.mark.parametrize(("first", "second"), [(2, 3), (3, 2)])
def test_the_longer_log_wins_whichever_member_notices_first(first: int, second: int) -> None:
    lab = led()
    lab.put(1, "x")
    lab.flow(1, 2)
    cut(lab, 1, first)
    assert leaders_at_once(lab, 2, 3) == []
    cut(lab, 1, second)
    assert leaders_at_once(lab, 2, 3) == [2]


@pytest.mark.parametrize("seed", range(5))
def test_timers_that_run_out_together_split_no_vote(seed: int) -> None:
    lab = led()
    lab.pass_time(2.5)
    assert leaders_at_once(lab, 2, 3, seed=seed) == [3]


def test_another_wins_if_the_best_candidate_hears_nothing() -> None:
    lab = led(5)
    cut(lab, 1, 2, 3, 4, 5)
    for member in (2, 3, 4):
        lab.flow(5, member)
    lab.settle([2, 3, 4], periods=3)
    assert leaders_at_once(lab, 2, 3, 4)


def test_links_that_flap_in_turn_depose_nobody() -> None:
    lab = led()
    term = lab[1].engine.term
    for follower in (2, 3) * 3:
        cut(lab, 1, follower)
        assert leaders_at_once(lab, 2, 3) == []
        lab.link(MemberId(1))
    assert {(lab[at].engine.leader, lab[at].engine.term) for at in lab.ids} == {(1, term)}


def test_closed_links_cause_one_election_per_timeout() -> None:
    lab = led(5)
    cut(lab, 1, 2, 3, 4, 5)
    assert leaders_at_once(lab, 2, 3, 4, 5) == [5]
    cut(lab, 5, 2, 3, 4)
    assert leaders_at_once(lab, 2, 3, 4) == []
    lab.settle([2, 3, 4], periods=20)
    assert leaders_at_once(lab, 2, 3, 4)


def test_a_peer_that_refuses_the_early_pre_vote_is_asked_until_its_timeout() -> None:
    """An older release ignores the closed link, like a peer that has not noticed it."""
    lab = led()
    cut(lab, 1, 3)
    lab.settle([2, 3], periods=8)
    assert leaders_at_once(lab, 2, 3) == []
    lab.settle([2, 3], periods=6)
    assert leaders_at_once(lab, 2, 3)


def test_nobody_yields_to_the_lost_leader() -> None:
    lab = led()
    cut(lab, 1, 2, 3)
    engine = lab[1].engine
    lab.put(1, "x")
    lab.say(1, 3, wire.PreVoteRequest(engine.term, engine.last_index, engine.term))
    assert leaders_at_once(lab, 2, 3) == [3]


def test_a_leader_that_is_back_from_an_old_image_elects_no_lagging_member() -> None:
    lab = led()
    old_image = copy.deepcopy(lab[1].image)
    lab.put(1, "x")
    lab.flow(1, 2)
    lab.flow(2, 1)
    assert lab[1].commands == [b"x"]
    cut(lab, 1, 2, 3)
    lab.start(MemberId(1), old_image)
    lab.link(MemberId(1))

    lab.settle([1, 3], periods=30)

    assert leaders_at_once(lab, 1, 3) == []
