"""Matching a joining member's flags to the members of a running cluster."""

from kvstore.base.ids import MemberId
from kvstore.server.discovery.join import _without_other_replicas, match_members

ONE, TWO = MemberId(1), MemberId(2)


def test_members_are_matched_by_resolved_urls() -> None:
    known = {("http://127.0.0.1:1", "http://[::1]:2"): ONE, ("http://127.0.0.1:3",): TWO}
    listed = {"b": ("http://localhost:3",), "a": ("http://localhost:2", "http://localhost:1")}
    assert match_members(listed, known) == ({"a": ONE, "b": TWO}, [])


def test_a_member_that_the_cluster_does_not_know_is_named() -> None:
    _, problems = match_members({"a": ("http://10.0.0.1:1",)}, {("http://10.0.0.2:1",): ONE})
    assert problems == [
        "error validating peerURLs: PeerURLs: no match found for existing member "
        '(a, [http://10.0.0.1:1]), last resolver error (resolved urls: "http://10.0.0.1:1" != '
        '"http://10.0.0.2:1")'
    ]


def test_a_list_of_another_length_is_refused_with_the_next_step() -> None:
    _, (problem,) = match_members({"a": ("http://10.0.0.1:1",)}, {})
    assert "member count is unequal: --initial-cluster names 1, the cluster has 0" in problem
    assert "List exactly these in --initial-cluster" in problem
    assert "kvstorectl member add" in problem


def test_other_read_replicas_need_not_be_listed() -> None:
    urls = [f"http://127.0.0.1:{port}" for port in range(5)]
    known = {(url,): MemberId(number) for number, url in enumerate(urls)}
    replicas = frozenset(map(MemberId, (1, 2, 3, 4)))
    # As etcdctl prints it with two unstarted replicas. The last one was added since.
    listed = {"voter": (urls[0],), "me": ("http://localhost:1",), "": (urls[2], urls[3])}
    matched = match_members(*_without_other_replicas("me", listed, known, replicas))
    assert matched == ({"voter": 0, "me": 1}, [])
