"""Faults beyond a minority, most of them the operator's.

The cluster may stop. It may not serve two histories once its members have met, or deny a write
that a reachable member holds, unless the operator has chosen that.
"""

import asyncio
import shutil

from kvstore.base.phase import Phase
from kvstore.wal.segment import SUFFIX
from kvstore.wire.pb import rpc_pb2
from tests.simulation.everything.histories import Endpoint, History
from tests.simulation.everything.hosts import Host
from tests.simulation.everything.site import Site

_MEETING_S = 8.0
"""A dead link times out, and its peer is dialed again, within this time."""


async def stop_in_any_order(site: Site, hosts: list[Host], *, is_graceful: bool = False) -> None:
    gap_s = site.rng.choice((0.0, 0.1, 0.5, 1.0, 3.0))

    async def stop(position: int, host: Host) -> None:
        await asyncio.sleep(position * gap_s)
        await host.stop(is_graceful=is_graceful)

    await asyncio.gather(*map(stop, range(len(hosts)), site.rng.sample(hosts, len(hosts))))


async def stop_all(site: Site) -> None:
    await stop_in_any_order(site, site.members)
    for host in site.rng.sample(site.members, len(site.members)):
        host.start()
        await site.linger(0.0, 1.0)


async def _force(site: Site, survivor: Host) -> None:
    await survivor.stop()
    site.put_in_service(site.history.up_to(survivor.endpoint.revision))
    survivor.endpoint = Endpoint(site.history)
    survivor.cluster_flags.append("--force-new-cluster")
    survivor.start()
    await site.expect_service([survivor])
    survivor.cluster_flags.pop()


async def _add_again(site: Site, survivor: Host) -> None:
    running = [survivor]
    for host in site.others(survivor):
        await host.stop()
        host.wipe()
    for host in site.others(survivor):

        async def is_added(url: str = host.peer_url) -> bool:
            await site.ask("Cluster/MemberAdd", rpc_pb2.MemberAddRequest(peerURLs=[url]), running)
            return url in await site.listed(running)

        await site.expect(is_added, f"{host} cannot be added")
        running.append(host)
        host.endpoint = Endpoint(site.history)
        host.configure(running, "existing")
        host.start()
        await site.expect_service(running)
    for host in site.members:
        host.configure(site.members, "existing")


async def forced_cluster(site: Site) -> None:
    """Force one member while the others are away. They return, and later restart out of reach."""
    await site.calm()
    await site.expect_service(site.members)
    survivor, former = site.rng.choice(site.members), site.history
    others = site.others(survivor)
    if are_paused := site.rng.random() < 0.7:
        for host in others:
            host.process.is_paused = True
    else:
        await stop_in_any_order(site, others)
    await _force(site, survivor)
    former.retired_at = site.sim.now + _MEETING_S
    for host in others:
        site.loop.resume(host.process) if are_paused else host.start()
    await asyncio.sleep(_MEETING_S)
    site.troubles.isolate(survivor, 6.0)
    for host in others:
        host.start()
    await site.calm()
    for host in others:
        await site.root.write(host)
    await _add_again(site, survivor)


async def _take_images(site: Site) -> History:
    """Copy the disks of the stopped cluster, and let it go on; return the images' history."""
    await site.calm()
    await site.expect_service(site.members)
    revision = min(host.endpoint.revision for host in site.members)
    await stop_in_any_order(site, site.members)
    for host in site.members:
        shutil.rmtree(f"{host.data_dir}.image", ignore_errors=True)
        shutil.copytree(host.data_dir, f"{host.data_dir}.image")
        host.start()
    await site.expect_service(site.members, rounds=2)
    return site.history.up_to(revision)


def _revert(site: Site, hosts: list[Host]) -> None:
    for host in hosts:
        host.wipe()
        shutil.move(f"{host.data_dir}.image", host.data_dir)
        host.endpoint = Endpoint(site.history)
        host.start()


async def _expect_to_yield(site: Site, stray: Host) -> None:
    """Expect that a member of the former history serves nothing, and stops or is repaired."""

    async def has_yielded() -> bool:
        if stray.phase in {Phase.STOPPED, Phase.REPAIRING}:
            return True
        if stray.is_alive:
            site.root.read(stray)
        return False

    await site.expect(has_yielded, f"{stray} stays on another history", every_s=0.1)
    if not any(stray.data_dir.glob(f"member/**/*{SUFFIX}")):
        site.oracle.fail("the_only_copy_is_kept", f"{stray} has deleted its log")
    if stray.phase is Phase.STOPPED:
        await stray.stop()
        stray.wipe()
    stray.endpoint = Endpoint(site.history)
    stray.start()


async def reverted_machines(site: Site) -> None:
    """Revert all machines, or two while the third is down. That one returns later."""
    imaged = await _take_images(site)
    await stop_in_any_order(site, site.members)
    reverted = site.rng.sample(site.members, site.rng.choice((2, 2, 3)))
    site.put_in_service(imaged)
    _revert(site, reverted)
    await site.expect_service(reverted, rounds=site.rng.choice((1, 20)))
    for kept in [host for host in site.members if host not in reverted]:
        kept.start()
        await asyncio.sleep(0.1)
        await _expect_to_yield(site, kept)


async def _crash_all_with_equal_logs(site: Site) -> None:
    async def are_equal() -> bool:
        members = [host.process.node.member for host in site.members]
        indexes = {member.consensus.last_index for member in members}
        return len(indexes | {member.machine.applied.index for member in members}) == 1

    await site.expect(are_equal, "the members do not apply their logs", every_s=0.01)
    await site.crash(*site.members)


async def reverted_beside_an_intact_member(site: Site) -> None:
    """Revert one or two machines while another runs, whose writes must then prevail."""
    await _take_images(site)
    await _crash_all_with_equal_logs(site)
    reverted = site.rng.sample(site.members, site.rng.choice((1, 2, 2)))
    for host in site.members:
        if host not in reverted:
            host.start()
    await site.linger(0.1, 2.0)
    _revert(site, reverted)


async def reverted_in_turn(site: Site) -> None:
    """Revert a follower, which has itself replaced, and then the others, which forget that."""
    imaged = await _take_images(site)
    first = next(host for host in site.members if not host.process.node.member.is_leader)
    await site.crash(first)
    _revert(site, [first])
    await site.expect_service(site.members, rounds=2)
    first.process.is_paused = True
    await site.crash(*site.others(first))
    site.put_in_service(imaged)
    _revert(site, site.others(first))
    await site.expect_service(site.others(first))
    site.loop.resume(first.process)
    await _expect_to_yield(site, first)


async def lost_log_ends(site: Site) -> None:
    """Two logs lose an acknowledged write in a crash of all members, and start first."""
    await site.calm()
    await site.expect_service(site.members)
    await _crash_all_with_equal_logs(site)
    intact, (_, _, value) = site.rng.choice(site.members), max(site.history.writes)
    for host in site.others(intact):
        for path in host.data_dir.glob(f"member/wal/*{SUFFIX}"):
            kept, found, rest = path.read_bytes().partition(value)
            path.write_bytes(kept + bytes(len(found + rest)))
        host.start()
    await site.linger(8.0)
    if all(host.phase is Phase.REPAIRING for host in site.others(intact)):
        # Their checkpoints have shown the loss, so they wait for the operator.
        await _force(site, intact)
        await _add_again(site, intact)
    intact.start()


EPISODES = (
    stop_all,
    forced_cluster,
    reverted_machines,
    reverted_beside_an_intact_member,
    reverted_in_turn,
    lost_log_ends,
)
