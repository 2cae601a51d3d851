"""ReadIndex scenarios: a read must see every write that was acknowledged before it (F15)."""

from kvstore.base.errors import (
    ReadLeaderChanged,
    ReadTimedOut,
    RpcError,
)
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.raft import messages as wire
from kvstore.raft.consensus import Membership
from tests.unit.raft.raft_lab import Lab, cut, led

ONE, TWO, THREE, FOUR, FIVE = (MemberId(number) for number in range(1, 6))


class Reads:
    def __init__(self) -> None:
        self.outcomes: list[LogIndex | RpcError] = []

    def __call__(self, outcome: LogIndex | RpcError) -> None:
        self.outcomes.append(outcome)


def read_pings(lab: Lab, leader: int, voter: int) -> list[wire.ReadPing]:
    """Return the ReadIndex pings in flight to a voter."""
    return [
        decoded
        for message in lab.queue(leader, voter)
        if isinstance(decoded := wire.decode(message), wire.ReadPing)
    ]


def read_replies(lab: Lab, leader: int, follower: int) -> list[wire.ReadReply]:
    """Return the read index replies in flight to a follower."""
    return [
        decoded
        for message in lab.queue(leader, follower)
        if isinstance(decoded := wire.decode(message), wire.ReadReply)
    ]


def test_f15_an_isolated_leader_serves_no_read() -> None:
    lab = led()
    reads = Reads()
    lab.queue(1, 2).clear()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    lab.lose(1, 2, 3)
    assert reads.outcomes == []
    lab.elect(2, voters=[3])
    lab.link(ONE)
    lab.settle()
    assert reads.outcomes == [lab[2].engine.first_own_index], "the index is its successor's"


def test_f15_a_read_is_served_once_a_majority_confirms() -> None:
    lab = led(5)
    lab.put(1, "x")
    lab.settle()
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    lab.flow(1, 2)
    lab.flow(2, 1)
    assert reads.outcomes == []
    lab.flow(1, 3)
    lab.flow(3, 1)
    assert reads.outcomes == [lab[1].engine.commit_index]


def pinged_in_a_round(lab: Lab, *, confirming: tuple[int, ...], took_s: float = 0.0) -> list[int]:
    """Let `confirming` respond to a round of member 1; return all members that it pinged."""
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    pinged = [voter for voter in lab.ids if read_pings(lab, 1, voter)]
    lab.pass_time(took_s)
    for voter in confirming:
        lab.flow(1, voter)
        lab.flow(voter, 1)
    lab.lose(1, *lab.ids)
    assert len(reads.outcomes) == 1
    return [*pinged]


def test_after_a_fast_round_only_the_fastest_majority_is_pinged() -> None:
    lab = led(5)
    assert pinged_in_a_round(lab, confirming=(3, 5)) == [2, 3, 4, 5]
    assert pinged_in_a_round(lab, confirming=(3, 5)) == [3, 5]


def test_all_voters_are_pinged_periodically_to_find_a_faster_one() -> None:
    lab = led()
    pinged_in_a_round(lab, confirming=(3,))
    rounds = [pinged_in_a_round(lab, confirming=(3,)) for _ in range(64)]
    assert (rounds.count([3]), rounds.count([2, 3])) == (63, 1)


def test_a_round_without_a_response_pings_all_voters() -> None:
    lab = led()
    pinged_in_a_round(lab, confirming=(2,))
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    lab.lose(1, 2, 3)
    lab.pass_time(lab[1].engine.timing.heartbeat_s / 2)
    lab.advance(1)
    assert [len(read_pings(lab, 1, voter)) for voter in (2, 3)] == [1, 1]
    lab.flow(1, 3)
    lab.flow(3, 1)
    assert len(reads.outcomes) == 1


def test_between_distant_members_no_round_waits_for_more_than_the_quickest_majority() -> None:
    lab = led()
    for _ in range(4):
        assert pinged_in_a_round(lab, confirming=(2,), took_s=0.01) == [2, 3]


def test_a_round_pings_the_reachable_voters() -> None:
    lab = led()
    pinged_in_a_round(lab, confirming=(2,))
    cut(lab, 1, 2)
    assert pinged_in_a_round(lab, confirming=(3,)) == [3]


def test_f15_a_read_index_is_durable_on_the_leader() -> None:
    lab = led()
    lab.syncs = False
    lab.put(1, "x")
    for follower in (2, 3):
        lab.flow(1, follower)
        lab[follower].sync()
        lab.advance(follower)
        lab.flow(follower, 1)
    leader = lab[1]
    assert leader.journal.durable_index < leader.journal.last_index
    assert leader.engine.committed == leader.journal.last_index, "the followers have it"
    reads = Reads()
    leader.engine.read_index(reads)
    lab.advance(1)
    lab.flow(1, 2)
    lab.flow(2, 1)
    assert reads.outcomes == [leader.journal.durable_index]


def test_f15_the_index_is_the_one_at_the_start_of_the_round() -> None:
    lab = led()
    lab.put(1, "before")
    lab.settle()
    at_start = lab[1].engine.commit_index
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    lab.put(1, "later")
    lab.settle(periods=1)
    assert lab[1].engine.commit_index > at_start
    assert reads.outcomes == [at_start]


def test_f15_a_pong_of_an_earlier_term_is_ignored() -> None:
    lab = led()
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    (ping,) = read_pings(lab, 1, 2)
    lab.say(2, 1, wire.ReadPong(Term(ping.term - 1), ping.round))
    assert reads.outcomes == []
    lab.say(2, 1, wire.ReadPong(ping.term, ping.round))
    assert len(reads.outcomes) == 1


def test_f15_only_current_voters_confirm_a_round() -> None:
    lab = led(5)
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    (ping,) = read_pings(lab, 1, 2)
    for stranger in (8, 9):
        lab.say(stranger, 1, wire.ReadPong(ping.term, ping.round))
    assert reads.outcomes == []


def test_f15_a_pong_of_a_member_removed_since_does_not_count() -> None:
    lab = led(5)
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    (ping,) = read_pings(lab, 1, 2)
    lab.say(5, 1, wire.ReadPong(ping.term, ping.round))
    lab[1].engine.propose_membership(
        Membership(voters=frozenset({ONE, TWO, THREE, FOUR}), removed=frozenset({FIVE}))
    )
    lab.flow(1, 2)
    lab.flow(2, 1)
    assert reads.outcomes == [], "two of four voters are no majority"
    lab.flow(1, 3)
    lab.flow(3, 1)
    assert len(reads.outcomes) == 1


def test_f15_a_response_to_an_earlier_round_is_ignored() -> None:
    lab = led()
    first, second = Reads(), Reads()
    lab[1].engine.read_index(first)
    lab.advance(1)
    lab.flow(1, 2)
    response = lab.queue(2, 1)[-1]
    lab.flow(2, 1)
    lab.lose(1, 2, 3)
    lab[1].engine.read_index(second)
    lab.advance(1)
    lab[1].engine.receive(TWO, response)
    assert (len(first.outcomes), second.outcomes) == (1, [])


def test_f15_a_new_leader_serves_reads_only_after_committing_in_its_term() -> None:
    lab = Lab(3)
    lab.elect(1, voters=[2])
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    assert not any(isinstance(wire.decode(message), wire.ReadPing) for message in lab.queue(1, 3))
    lab.settle(periods=2)
    assert reads.outcomes == [lab[1].journal.last_index]


def test_f15_a_follower_requests_a_read_index_and_retries() -> None:
    lab = led()
    reads = Reads()
    lab[3].engine.read_index(reads)
    lab[3].engine.read_index(reads)
    lab.advance(3)
    assert len(lab.queue(3, 1)) == 1, "one question for all that wait"
    lab.lose(3, 1)
    lab.settle(periods=8)
    assert reads.outcomes == [lab[1].engine.commit_index] * 2


def test_a_follower_of_three_needs_only_the_leaders_response() -> None:
    lab = led()
    reads = Reads()
    lab[3].engine.read_index(reads)
    lab.advance(3)
    lab.flow(3, 1)
    assert read_pings(lab, 1, 2) == []
    lab.flow(1, 3)
    assert reads.outcomes == [lab[1].engine.commit_index]


def test_f15_a_follower_of_five_is_served_once_a_majority_confirms() -> None:
    lab = led(5)
    reads = Reads()
    lab[5].engine.read_index(reads)
    lab.advance(5)
    lab.flow(5, 1)
    lab.flow(1, 5)
    assert reads.outcomes == []
    for voter in (2, 3):
        lab.flow(1, voter)
        lab.flow(voter, 1)
    lab.flow(1, 5)
    assert reads.outcomes == [lab[1].engine.commit_index]


def test_f15_a_new_leader_serves_followers_only_after_committing_in_its_term() -> None:
    lab = Lab(3)
    lab.elect(1, voters=[2])
    lab.say(3, 1, wire.ReadRequest(lab[1].engine.term, 7))
    assert read_replies(lab, 1, 3) == []
    lab.settle(periods=2)
    lab.say(3, 1, wire.ReadRequest(lab[1].engine.term, 8))
    (reply,) = read_replies(lab, 1, 3)
    assert (reply.request, reply.read_index) == (8, lab[1].journal.last_index)


def test_f15_a_read_without_a_quorum_times_out() -> None:
    lab = led()
    cut(lab, 3, 1, 2)
    reads = Reads()
    lab[3].engine.read_index(reads)
    for _ in range(80):
        lab.pass_time(0.1)
        lab.advance(3)
    assert len(reads.outcomes) == 1
    assert isinstance(reads.outcomes[0], ReadLeaderChanged | ReadTimedOut)


def test_f15_a_single_member_needs_no_confirmation() -> None:
    lab = Lab(1)
    lab.advance(1)
    reads = Reads()
    lab[1].engine.read_index(reads)
    lab.advance(1)
    assert reads.outcomes == [2]
