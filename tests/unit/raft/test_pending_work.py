"""Which events leave work for `Raft.advance`: most acknowledgements change nothing."""

from tests.unit.raft.raft_lab import Lab, led


def taken(lab: Lab, sender: int) -> list[bool]:
    """Deliver the messages of `sender` to the leader; return whether each one left work."""
    queue = lab.queue(sender, 1)
    return [lab[1].engine.receive(lab.ids[sender - 1], queue.popleft()) for _ in range(len(queue))]


def test_only_the_acknowledgement_that_commits_leaves_work() -> None:
    lab = led()
    lab.put(1, "x")
    for follower in (2, 3):
        lab.flow(1, follower)

    assert any(taken(lab, 2))
    lab[1].advance()
    assert lab[1].commands[-1] == b"x"
    assert not any(taken(lab, 3))


def test_an_acknowledgement_that_opens_the_window_leaves_work() -> None:
    lab = led(peer_frame_bytes_max=100, peer_window_bytes=100)
    lab.put(1, *("x" * 90 for _ in range(4)))
    for follower in (2, 3):
        lab.flow(1, follower)
    taken(lab, 2)
    lab[1].engine.apply()

    assert any(taken(lab, 3))
    lab[1].advance()
    assert lab.queue(1, 3)


def test_a_sync_that_commits_nothing_leaves_no_work() -> None:
    lab = Lab(3, syncs=False)
    lab.elect(1)
    lab.settle()
    for member in lab.members:
        lab[member].sync()
    lab.settle()
    lab.put(1, "x")
    lab[1].log.sync()

    assert not lab[1].engine.log_durable()
