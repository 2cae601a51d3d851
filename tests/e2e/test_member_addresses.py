"""Changing members' peer URLs, including to wrong ones, while clients write."""

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.e2e.test_membership import STEP_S, add, ids, put, until_healthy
from tests.support.clients.target import Target
from tests.support.clients.writing_load import WritingLoad, check_members_agree
from tests.support.clusters.process import ClusterProcess, Program, wait_until
from tests.support.ports import free_ports

pytestmark = [pytest.mark.slow]


def move(cluster: ClusterProcess, member: int, url: str, via: int = 0) -> None:
    """Update a member's peer URL to `url`."""
    request = rpc_pb2.MemberUpdateRequest(ID=member, peerURLs=[url])
    outcome = until_healthy(cluster, "MemberUpdate", request, via)
    assert outcome.is_ok, outcome


def wrong_url() -> str:
    return f"http://127.0.0.1:{free_ports(1)[0]}"


@pytest.mark.parametrize("count", [2, 3])
def test_no_write_fails_while_each_member_gets_a_wrong_address_and_its_own_back(
    candidate: Program, count: int
) -> None:
    with ClusterProcess(candidate, count) as cluster:
        target = Target("candidate", cluster.endpoints)
        number_of = ids(cluster)
        with WritingLoad(target, writers=2) as load:
            for via, member in enumerate(cluster.members):
                for url in (wrong_url(), wrong_url(), member.peer_url):
                    move(cluster, number_of[member.name], url, via)
                    load.wait_for_progress(puts=20, timeout_s=STEP_S)
        assert not load.outcomes.unknown, load.outcomes.failures
        check_members_agree(target, load.outcomes)
        target.close()


def test_a_wrong_address_can_be_corrected_after_every_member_was_started_again(
    candidate: Program,
) -> None:
    with ClusterProcess(candidate, 2) as cluster:
        number_of = ids(cluster)
        moved = cluster.members[1]
        move(cluster, number_of[moved.name], wrong_url())
        for member in cluster.members:
            member.kill()
        cluster.start()
        put(cluster, 0, b"k", b"v")
        move(cluster, number_of[moved.name], moved.peer_url)
        put(cluster, 1, b"k", b"w")


def test_a_member_that_was_down_is_found_at_its_new_address(candidate: Program) -> None:
    """The member is a learner, so that writes do not wait for it."""
    with ClusterProcess(candidate, 1) as cluster:
        newcomer = cluster.newcomer("m1")
        learner = add(cluster, newcomer, is_learner=True)
        cluster.join(newcomer)
        joined = cluster.members[1]
        joined.kill()
        put(cluster, 0, b"k", b"v")
        url = wrong_url()
        move(cluster, learner, url)
        joined.start_with("--listen-peer-urls", url)
        calls = Target("candidate", cluster.endpoints)
        read = rpc_pb2.RangeRequest(key=b"k", serializable=True)
        wait_until(
            lambda: bool(getattr(calls.call("Range", read, 1).response, "kvs", ())),
            STEP_S,
            "the learner does not catch up",
        )
        calls.close()
