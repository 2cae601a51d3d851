"""Followers learn the commit index from an append, from a heartbeat, or on demand."""

from kvstore.base.ids import LogIndex
from kvstore.raft import messages as wire
from kvstore.raft.consensus import EntryKind
from tests.unit.raft.raft_lab import Lab


def committed_by_two() -> Lab:
    """Member 1 leads, and member 2 has just acknowledged its last entry."""
    lab = Lab(3)
    lab.elect(1)
    lab.settle()
    lab.put(1, "x")
    lab.flow(1, 2)
    while lab.queue(2, 1):
        lab[1].engine.receive(lab.ids[1], lab.queue(2, 1).popleft())
    lab.lose(1, 2, 3)
    return lab


def commits_sent(lab: Lab, receiver: int) -> list[LogIndex]:
    decoded = [wire.decode(message) for message in lab.queue(1, receiver)]
    return [message.commit for message in decoded if isinstance(message, wire.Append)]


def test_the_commit_index_alone_is_sent_only_on_demand() -> None:
    lab = committed_by_two()

    lab[1].advance(announces_commit=False)
    assert commits_sent(lab, 2) == []
    lab[1].engine.announce_commit()
    lab[1].engine.announce_commit()

    assert commits_sent(lab, 2) == [lab[1].engine.commit_index]
    assert lab[1].engine.commit_index == lab[1].engine.last_index


def test_the_next_append_carries_the_commit() -> None:
    lab = committed_by_two()
    lab[1].advance(announces_commit=False)
    committed = lab[1].engine.commit_index

    lab[1].engine.propose(b"y")
    lab[1].advance(announces_commit=False)
    lab[1].engine.announce_commit()

    assert commits_sent(lab, 2) == [committed]


def test_a_heartbeat_carries_the_commit_if_nothing_else_did() -> None:
    lab = committed_by_two()
    lab[1].advance(announces_commit=False)

    lab.pass_time(0.11)
    lab[1].advance(announces_commit=False)

    assert commits_sent(lab, 2) == [lab[1].engine.commit_index]


def test_a_reading_follower_gets_the_commit_index_with_its_read_index() -> None:
    """Otherwise its read would wait for the next heartbeat."""
    lab = committed_by_two()
    lab[1].advance(announces_commit=False)
    responses: list[object] = []
    lab[2].engine.read_index(responses.append)
    lab.advance(2)
    for _ in range(3):
        for sender, receiver in ((2, 1), (1, 2), (1, 3), (3, 1)):
            queue = lab.queue(sender, receiver)
            while queue:
                lab[receiver].engine.receive(lab.ids[sender - 1], queue.popleft())
            lab[receiver].advance(announces_commit=False)

    assert responses == [lab[1].engine.commit_index]
    assert lab[2].applied[-1].kind is EntryKind.COMMAND
    assert lab[2].commands == [b"x"]
