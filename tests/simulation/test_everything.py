"""A few seeds with everything on. `python -m tests.simulation.everything` runs many."""

import asyncio

import pytest

from tests.simulation.everything import fleets
from tests.simulation.everything.episodes import EPISODES
from tests.simulation.everything.restores import restore_with_stale_member
from tests.simulation.everything.seeds import run_seed

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", [1000, 1001])
def test_every_guarantee_holds_with_everything_on(seed: int) -> None:
    outcome = run_seed(seed)
    replay = f"python -m tests.simulation.everything --trace {seed}"
    assert not outcome.guarantee, f"{outcome.detail}; {replay}"
    assert outcome.is_counted


@pytest.mark.parametrize("episode", EPISODES, ids=lambda episode: episode.__name__)
def test_the_cluster_survives(episode) -> None:
    outcome = run_seed(0, episodes=[episode])
    assert not outcome.guarantee, outcome.detail
    assert outcome.counts["converged"]
    assert outcome.counts["anonymous: refused"]
    assert outcome.counts["narrow: denied"]


def test_a_cluster_from_a_snapshot_survives_a_stale_member() -> None:
    async def restore_a_snapshot(site) -> None:
        while not site.root.snapshots:
            await site.linger(1.0)
        await restore_with_stale_member(site, snapshot_share=1.0)

    outcome = run_seed(0, episodes=[restore_a_snapshot])
    assert not outcome.guarantee, outcome.detail
    assert outcome.counts["restore of a snapshot"]


def test_a_member_that_stops_before_its_log_is_replayed_opens_no_client_port() -> None:
    async def stop_during_the_replay(site) -> None:
        await site.calm()
        await site.expect_service(site.members)
        for host in site.members:
            host.is_enabled = False
            host.kill()
        opened, host = [], site.members[0]
        site.port_opened = opened.append
        await asyncio.sleep(1.0)
        host.start()
        await asyncio.sleep(1.0)
        host.post(0.0, host.process.terminate)
        await asyncio.sleep(1.0)
        assert (host.process, opened) == (None, [])
        for host in site.members:
            host.start()

    assert not run_seed(0, episodes=[stop_during_the_replay]).detail


@pytest.mark.parametrize("episode", fleets.EPISODES, ids=lambda episode: episode.__name__)
def test_hosts_with_peers_stay_one_cluster(episode) -> None:
    seed = fleets.EPISODES.index(episode)
    outcome = run_seed(seed, episodes=[episode], is_founding=True)
    assert not outcome.guarantee, outcome.detail
    assert outcome.counts["converged"]


def test_two_voters_of_five_nodes_can_stop_at_once() -> None:
    async def stop_two_voters(fleet) -> None:
        await fleet.calm()
        await fleet.settle()
        going = fleet.voters()[:2]
        fleet.members = [host for host in fleet.members if host not in going]
        await asyncio.gather(*(host.stop(is_graceful=True) for host in going))

    outcome = run_seed(0, episodes=[fleets.scale_up, stop_two_voters], is_founding=True)
    assert not outcome.guarantee, outcome.detail


def test_a_read_replica_takes_a_vote_right_after_its_restart() -> None:
    async def restart_the_replicas_and_stop_a_voter(fleet) -> None:
        await fleet.calm()
        await fleet.settle()
        voters = fleet.voters()
        replicas = [host for host in fleet.members if host not in voters]
        await asyncio.gather(*(host.stop(is_graceful=True) for host in replicas))
        for host in replicas:
            host.start()
        await fleet.expect_service(replicas)
        going = next(host for host in voters if not host.process.node.member.is_leader)
        fleet.members.remove(going)
        await going.stop(is_graceful=True)
        await asyncio.sleep(0.5)
        if going in fleet.voters():
            fleet.oracle.fail("a_member_hands_over", f"{going} took its vote along")

    episodes = [fleets.scale_up, restart_the_replicas_and_stop_a_voter]
    outcome = run_seed(0, episodes=episodes, is_founding=True)
    assert not outcome.guarantee, outcome.detail


def test_votes_return_to_the_listed_nodes_after_their_rolling_restart() -> None:
    async def restart_the_listed_and_lose_the_others(fleet) -> None:
        listed, others = fleet.hosts[:3], fleet.hosts[3:]
        await fleet.calm()
        for host in [*others, *listed]:
            await host.stop(is_graceful=True)
            fleet.enlist(host, listed)
            host.start()
            await fleet.settle()

        async def have_returned() -> bool:
            return fleet.voters() == listed

        await fleet.expect(have_returned, "the votes stay with nodes that are not listed")
        await fleet.settle()
        fleet.members = listed
        await fleet.crash(*others)

    episodes = [fleets.scale_up, restart_the_listed_and_lose_the_others]
    outcome = run_seed(0, episodes=episodes, is_founding=True)
    assert not outcome.guarantee, outcome.detail


def test_an_emptied_founder_that_lists_only_itself_asks_the_peers_that_dial_it() -> None:
    async def empty_the_founder(site) -> None:
        await site.calm()
        await site.expect_service(site.members)
        founder = site.members[0]
        await founder.stop()
        founder.wipe()
        founder.configure([founder])
        founder.start()

    outcome = run_seed(0, episodes=[empty_the_founder])
    assert not outcome.guarantee, outcome.detail
    assert outcome.counts["member replaced"]
