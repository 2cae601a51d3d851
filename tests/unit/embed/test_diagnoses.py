"""A node that cannot start names the cause, and advises in terms of its arguments."""

from kvstore.base.phase import Phase, PhaseReport
from kvstore.embed.status import Status
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.asking import log_wait, problem_text
from kvstore.server.lifecycle.founding import why_leaderless
from kvstore.server.lifecycle.loop import Lifecycle
from kvstore.server.lifecycle.requester import _DUPLICATE

MEMBERSHIP = Membership(
    voters=frozenset({1, 2, 3}), peer_urls={n: (f"http://app{n}:2380",) for n in (1, 2, 3)}
)


def test_a_member_without_a_leader_blames_the_voters_only_at_its_own_url():
    assert "majority of the 3 voters. Start" in why_leaderless("http://app1:2380", 1, MEMBERSHIP)
    moved = why_leaderless("http://app4:2380", 1, MEMBERSHIP)
    assert "A copy" in moved
    assert "member update 1 --peer-urls http://app4:2380" in moved
    assert "A secret or certificates" in why_leaderless("https://app1:2380", 1, MEMBERSHIP)


def test_only_a_node_without_tls_is_told_that_it_may_lack_the_secret():
    assert "secret" in problem_text("http://app1:2380", EOFError())
    assert "secret" not in problem_text("https://app1:2380", EOFError())


def test_the_suspicion_of_a_copy_outlasts_later_waits():
    status = Status()
    copy = "the data directory may be a copy, so the member waits until a peer dials it"
    lifecycle = Lifecycle(None, status.update, rejoins=True)
    lifecycle.note_doubt(f"{copy}. start it with --name app1:2380")
    log_wait(lifecycle.note_wait, ["a"], "b", [])
    assert status.waiting == f'a (b). Also, {copy}. open the node with name="app1:2380"'


def test_a_duplicate_is_advised_on_its_address():
    status = Status()
    status.update(PhaseReport(Phase.STOPPED, cause="DuplicateMember", error=_DUPLICATE))
    status.exited(1)
    assert status.failure.message.endswith("is a duplicate. Give each node its own address")
