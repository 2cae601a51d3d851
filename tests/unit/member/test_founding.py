"""The rules by which nodes with `--peers` found a cluster, find one, or wait."""

from dataclasses import replace

import pytest

from kvstore.base.cluster_version import CHECKSUMS, READ_REPLICAS
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import DataLost, ForeignDataDirectory, MemberRemoved, PeersDisagree
from kvstore.member.config import PeersConfig
from kvstore.member.repair.messages import Request, Response, Verdict
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.candidate import (
    MISTAKE_TIMEOUT_S,
    Candidate,
    Enter,
    Leaderless,
    Refuse,
    Silence,
    WaitFor,
    check_cluster,
    waiting_response,
)
from kvstore.server.lifecycle.requester import Join, Requester
from tests.unit.member.test_read_replicas import new_cluster

A, B, C, D, E = URLS = tuple(f"https://{host}:2380" for host in "abcde")
CLUSTER, OTHER_CLUSTER = 7, 8
DOWN = Silence("connection refused")
REJECTS = Silence("unknown CA", is_rejection=True)
RUNNING = Membership(
    voters=frozenset({1, 2, 3}), peer_urls={1: (A,), 2: (D,), 3: (E,)}, removed=frozenset({9})
)


def member(verdict=Verdict.NOT_A_MEMBER, *, is_leader=False, cluster=CLUSTER) -> Response:
    return Response(verdict=verdict, is_confirmed=is_leader, cluster_id=cluster, membership=RUNNING)


class Nodes(dict):
    """By URL, a candidate, or the fixed result of asking it."""

    now = 10.0
    _last_id = 100

    def start(self, *urls: str, listed=(A, B, C), voters: int = 3, at: float = 0.0) -> "Nodes":
        for url in urls:
            self._last_id += 1
            self[url] = Candidate(
                PeersConfig(url=url, listed=listed, voters=voters), self._last_id, at
            )
        return self

    def survey(self, url: str):
        request = Request.decode(self[url].begin_survey().encode())
        results = {peer: self.get(peer, DOWN) for peer in self[url].contacts}
        for peer, node in results.items():
            if isinstance(node, Candidate):
                response = node.serve(request, self.now, is_trusted=True)
                results[peer] = Response.decode(response.encode())
        return results

    def step(self, url: str):
        self.now += 0.5
        return self[url].step(self.survey(url), self.now)

    def outcome(self, url: str):
        """Return the first step that is no wait, or else the last of many."""
        for _ in range(int(8 * MISTAKE_TIMEOUT_S)):
            if not isinstance(step := self.step(url), WaitFor):
                break
        return step


def test_the_first_listed_node_founds_with_the_first_three_as_voters() -> None:
    nodes = Nodes().start(*URLS, listed=URLS)
    assert nodes.outcome(B).peers == [A]
    join = nodes.outcome(A)
    assert join.member_id == 101
    assert join.membership.peer_urls == {101: (A,), 102: (B,), 103: (C,)}
    assert join.membership.voters == {101, 102, 103}


@pytest.mark.parametrize(
    "third", [DOWN, REJECTS, waiting_response(0), waiting_response(CLUSTER), member()]
)
def test_a_majority_without_data_founds_nothing(third) -> None:
    nodes = Nodes({C: third}).start(A, B)
    assert isinstance(nodes.outcome(A), WaitFor)


def test_a_node_says_for_whom_it_waits() -> None:
    assert Nodes().start(A, B).outcome(A).peers == [C]


def test_a_peer_that_was_emptied_between_two_surveys_is_surveyed_again() -> None:
    """It may have had the only copy meanwhile, and have passed it on to a peer asked earlier."""
    nodes = Nodes().start(A, B, C)
    assert isinstance(nodes.step(A), WaitFor)
    nodes.start(C)
    assert isinstance(nodes.step(A), WaitFor)
    assert isinstance(nodes.step(A), Join)


def test_a_candidate_that_has_confirmed_ignores_older_news_of_a_cluster() -> None:
    nodes = Nodes({A: member(Verdict.GRANTED)}).start(B, C)
    delayed = nodes.survey(B)
    assert isinstance(nodes.start(A).outcome(A), Join)  # the first founder has lost its disk
    assert nodes[B].step(delayed, nodes.now) == WaitFor()


def test_a_founder_takes_its_place_without_a_leader_and_anybody_else_needs_one() -> None:
    assert isinstance(Nodes({A: member(Verdict.GRANTED)}).start(B).step(B), Join)
    for verdict in (Verdict.NOT_A_MEMBER, Verdict.USED):
        nodes = Nodes({A: member(verdict)}).start(B)
        assert isinstance(nodes.outcome(B), WaitFor)
        nodes[E] = member(verdict, is_leader=True)  # which is not listed
        assert nodes.outcome(B) == Enter(CLUSTER)


def test_a_call_from_an_unlisted_member_prevents_a_founding() -> None:
    nodes = Nodes().start(B, C).start(A, at=10.0)
    assert isinstance(nodes.step(A), WaitFor)
    assert isinstance(nodes.step(A), WaitFor)  # it has not listened for long enough
    for _ in range(20):
        nodes[A].on_called(RUNNING, nodes.now)
        assert nodes.step(A).peers == [D, E]
    nodes[D] = member(is_leader=True)
    assert nodes.step(A) == Enter(CLUSTER)


@pytest.mark.parametrize("listed", [(B, C, D), (A, B, C, D)])
def test_a_fourth_node_waits_for_the_three_that_do_not_list_it(listed) -> None:
    nodes = Nodes().start(B, C, D, listed=(B, C, D)).start(A, listed=listed)
    assert isinstance(nodes.outcome(A), WaitFor)
    assert isinstance(nodes.outcome(B), Join)


@pytest.mark.parametrize("settings", [{"listed": (A, B, C, D)}, {"voters": 5}])
def test_founders_whose_settings_differ_are_refused(settings) -> None:
    refusal = Nodes().start(A, B).start(C, **settings).outcome(A)
    assert isinstance(refusal, Refuse)
    assert "the peer lists differ" in refusal.why
    assert f"{C} has --peers=" in refusal.why


def test_a_node_that_is_listed_under_another_url_is_refused() -> None:
    nodes = Nodes().start(D)
    nodes[A] = nodes[D]
    assert f"lists this node as {A}" in nodes.step(D).why


def test_peers_of_two_clusters_are_refused() -> None:
    nodes = Nodes({B: member(is_leader=True), C: member(cluster=OTHER_CLUSTER)}).start(A)
    assert "different clusters" in nodes.outcome(A).why


def test_only_the_node_that_most_peers_reject_is_refused() -> None:
    assert isinstance(Nodes({C: REJECTS}).start(A).outcome(A), WaitFor)
    refusal = Nodes({B: REJECTS, C: REJECTS}).start(A).outcome(A)
    assert isinstance(refusal, Refuse)
    assert "unknown CA" in refusal.why


def test_peers_that_die_during_a_survey_have_rejected_nothing() -> None:
    nodes = Nodes({B: REJECTS, C: REJECTS}).start(A)
    nodes.step(A)
    nodes[B] = nodes[C] = DOWN
    assert isinstance(nodes.outcome(A), WaitFor)


def test_a_directory_with_a_new_list_starts_only_if_the_peers_are_of_no_other_cluster() -> None:
    candidate = Nodes().start(A, B).survey(A)[B]
    assert check_cluster(CLUSTER, {B: member(), C: DOWN}, is_alone=True) is None
    assert check_cluster(CLUSTER, {B: candidate}, is_alone=True) is None
    assert check_cluster(CLUSTER, {B: candidate, C: DOWN}, is_alone=True).peers == [C]
    assert check_cluster(CLUSTER, {B: DOWN}, is_alone=False) is None
    assert isinstance(check_cluster(OTHER_CLUSTER, {B: member()}, is_alone=False), Refuse)


@pytest.mark.parametrize(
    ("result", "own", "has_met", "expected"),
    [
        (member(is_leader=True), 9, True, MemberRemoved),
        (member(), 9, False, type(None)),
        (member(is_leader=True), 1, False, type(None)),
        (member(is_leader=True, cluster=OTHER_CLUSTER), 1, False, ForeignDataDirectory),
        (member(cluster=OTHER_CLUSTER), 1, False, type(None)),
        (REJECTS, 1, False, PeersDisagree),
        (REJECTS, 1, True, type(None)),
        (DOWN, 1, False, type(None)),
    ],
)
def test_a_member_without_a_leader_stops_only_for_a_cause(result, own, has_met, expected) -> None:
    period = Leaderless(PeersConfig(url=A, listed=(A, B, C)), CLUSTER, own)
    for now in range(int(2 * MISTAKE_TIMEOUT_S)):
        failure = period.failure({B: result, C: result}, now, has_met=has_met)
    assert type(failure) is expected


@pytest.mark.parametrize(
    ("changes", "is_trusted", "is_added"),
    [
        ({}, True, True),
        ({}, False, False),
        ({"joins": False}, True, False),
        ({"surveys": True}, True, False),
        ({"peer_urls": ("nonsense",)}, True, False),
    ],
)
def test_a_node_joins_only_with_a_certificate_and_a_url(changes, is_trusted, is_added) -> None:
    lab = new_cluster()
    lab.elapse(1.0)
    leader = lab.leader().node.member
    leader.config = replace(leader.config, peers=PeersConfig(url=A, listed=(A, B, C)))
    request = replace(Request(cluster_id=0, peer_urls=(D,), new=77, joins=True), **changes)
    lab.leader().node.repairs.serve(request.encode(), is_trusted, lambda _: None)
    lab.elapse(0.5)
    membership = lab.leader().node.member.cluster.applied
    assert membership.members - membership.voters == membership.read_replicas
    assert (77 in membership.members) is is_added


@pytest.mark.parametrize("version", [CHECKSUMS, READ_REPLICAS])
def test_a_cluster_without_peers_gets_new_members_only_from_its_operator(version) -> None:
    lab = new_cluster(version=version)
    lab.elapse(1.0)
    lab.follower().kill()  # as in a rolling upgrade
    lab.elapse(1.0)
    request, responses = Request(cluster_id=0, peer_urls=(D,), new=77, joins=True), []
    lab.leader().node.repairs.serve(request.encode(), True, responses.append)
    lab.elapse(0.5)

    assert 77 not in lab.leader().node.member.cluster.applied.members
    requester = Requester(request, DataLost("no data"), SystemEntropy())
    assert "runs without --peers" in requester.step([Response.decode(*responses)], 0.0).why
