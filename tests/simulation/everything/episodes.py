"""What happens to a healthy cluster. After each episode it must become healthy again."""

import asyncio
import shutil
from pathlib import Path

from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.wal.segment import HEADER_BYTES, SUFFIX
from kvstore.wire.pb import rpc_pb2
from tests.simulation.everything import mistakes, restores
from tests.simulation.everything.clients import CONFIDENTIAL
from tests.simulation.everything.histories import Endpoint
from tests.simulation.everything.hosts import Host
from tests.simulation.everything.site import Site

_HOUR_S = 3600.0
_STEADY_S = 5.0
"""Longer than a supervisor waits before it restarts a clone."""


def _flip(path: Path, offset: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        (byte,) = file.read(1)
        file.seek(offset)
        file.write(bytes([byte ^ 1]))


def _damage_values(host: Host) -> None:
    """Flip a bit in every copy of every value, also under a running server."""
    for path in sorted(host.data_dir.glob(f"member/keyspace.*/{DATA_FILE}")):
        content, offset = path.read_bytes(), -1
        while (offset := content.find(CONFIDENTIAL, offset + 1)) >= 0:
            _flip(path, offset)


async def _await_repair(site: Site, damaged: list[Host]) -> None:
    """Wait until the damage is found and gone; a member that serves it fails a client's check."""

    async def is_repaired() -> bool:
        flipped = bytes([CONFIDENTIAL[0] ^ 1]) + CONFIDENTIAL[1:]
        files = [path for host in damaged for path in host.data_dir.glob("member/keyspace.*/*")]
        return not any(flipped in path.read_bytes() for path in files if path.name == DATA_FILE)

    await site.expect(is_repaired, f"{damaged} keep their damaged keyspaces")


async def damaged_keyspace(site: Site) -> None:
    host = site.rng.choice(site.members)
    _damage_values(host)
    await site.expect_service(site.others(host))
    await _await_repair(site, [host])


async def two_damaged_keyspaces(site: Site) -> None:
    damaged = site.rng.sample(site.members, 2)
    for host in damaged:
        _damage_values(host)
        await site.linger(0.01, 1.0)
    await _await_repair(site, damaged)


async def damaged_log(site: Site) -> None:
    host = site.rng.choice(site.members)
    await host.stop()
    segments = sorted(host.data_dir.glob(f"member/wal/*{SUFFIX}"))
    if site.rng.random() < 0.5:
        _flip(segments[0], HEADER_BYTES + 1)
    else:
        for segment in segments:
            segment.unlink()
    host.start()


async def empty_disk(site: Site) -> None:
    """Start a member without its data, perhaps while it cannot reach the others."""
    host = site.rng.choice(site.members)
    await host.stop()
    host.wipe()
    if site.rng.random() < 0.3:
        site.troubles.isolate(host, 6.0)
    host.start()
    await site.expect_service(site.others(host))


async def old_disk(site: Site) -> None:
    """Roll a member back to an image of its disk."""
    host, image = site.rng.choice(site.members), site.directory / "image"
    await host.stop()
    shutil.copytree(host.data_dir, image)
    host.start()
    await site.expect_service(site.members)
    await site.calm()  # Raft cannot survive such a loss while the write's other copy is away
    await site.expect_service(site.members)
    await host.stop()
    host.wipe()
    image.rename(host.data_dir)
    host.endpoint = Endpoint(site.history)
    host.start()
    await site.linger(6.0)


async def returning_disk(site: Site) -> None:
    """Start a member without its volume, and again with it once the member has been replaced."""
    host = site.rng.choice(site.members)
    volume, root_disk = site.directory / "volume", site.directory / "root-disk"
    await host.stop()
    host.data_dir.rename(volume)
    host.start()
    await site.expect_service([host])
    await host.stop()
    host.data_dir.rename(root_disk)
    volume.rename(host.data_dir)
    endpoint, host.endpoint = host.endpoint, Endpoint(site.history)
    host.start()
    await site.linger(3.0)
    await site.calm()
    await site.expect_service(site.others(host))
    await host.stop()  # it takes itself for removed if no peer can tell it of its successor
    host.start()
    await site.linger(3.0)
    if not host.is_enabled:
        site.oracle.fail("a_mistake_is_reported", f"{host} exits with 0 on its old volume")
    await host.stop()
    host.wipe()
    root_disk.rename(host.data_dir)
    host.endpoint = endpoint
    host.start()


async def cloned_disk(site: Site) -> None:
    """Start a copy of a member's disk as a staging cluster, while that member runs and reboots."""
    host, clone = site.rng.choice(site.members), site.spare
    before = (await site.listed(site.members))[host.peer_url].ID
    await host.stop()
    shutil.copytree(host.data_dir, clone.data_dir)
    host.start()
    await site.expect_service(site.members)
    clone.endpoint = Endpoint(site.history.copy())
    clone.configure([clone], "new", "--initial-cluster-token=staging")

    async def keeps_its_links() -> bool:
        if not host.is_alive:
            return False
        process, transport = host.process, host.process.node.member.links
        links_begun = transport.links_begun
        await asyncio.sleep(_STEADY_S)
        return host.process is process and transport.links_begun == links_begun

    async def reboot() -> None:
        await host.stop()
        clone.start()
        await site.linger(2.0, 8.0)
        await site.root.write(clone)
        host.start()

    if boots_first := site.rng.random() < 0.5:
        await reboot()
    clone.start()
    await site.expect(keeps_its_links, f"{host} keeps losing its links")
    if not boots_first:
        await reboot()
    await site.expect_service(site.members)
    after = (await site.listed(site.members))[host.peer_url].ID
    if after != before:
        site.oracle.fail("a_clone_evicts_nobody", f"{host} has been replaced")
    await clone.stop()
    clone.wipe()


async def clock_step(site: Site) -> None:
    """Let some clocks be hours off for a while, and then try a restore."""
    error_s = site.rng.choice((2, 2, -2, 30)) * _HOUR_S
    wrong = site.rng.sample(site.members, site.rng.choice((1, 3, 3)))
    for host in wrong:
        host.clock_error_s = error_s
    await site.expect_service(site.members)
    await site.linger(2.0, 4.0)
    for host in wrong:
        host.clock_error_s = 0.0
    await site.linger(2.0)
    await restores.drill(site)


async def membership_change(site: Site) -> None:
    """Move a member to the spare host, or replace it by hand on its own."""
    old = site.rng.choice(site.members)
    new, kept = site.rng.choice((old, site.spare)), site.others(old)

    async def is_removed() -> bool:
        if (member := (await site.listed(kept)).get(old.peer_url)) is not None:
            await site.ask("Cluster/MemberRemove", rpc_pb2.MemberRemoveRequest(ID=member.ID), kept)
        return member is None

    async def is_added() -> bool:
        if (member := (await site.listed(kept)).get(new.peer_url)) is None:
            request = rpc_pb2.MemberAddRequest(peerURLs=[new.peer_url], isLearner=is_learner)
            await site.ask("Cluster/MemberAdd", request, kept)
        return member is not None

    async def is_voter() -> bool:
        if (member := (await site.listed(kept))[new.peer_url]).isLearner:
            request = rpc_pb2.MemberPromoteRequest(ID=member.ID)
            await site.ask("Cluster/MemberPromote", request, kept)
        return not member.isLearner

    is_learner = site.rng.random() < 0.5
    await site.expect(is_removed, f"{old} cannot be removed")
    await old.stop()
    old.wipe()
    await site.expect(is_added, f"{new} cannot be added")
    site.members = [*kept, new]
    for host in site.members:
        host.configure(site.members, "existing")
    if new is not old:
        new.endpoint = Endpoint(site.history)
    new.start()
    await site.expect(is_voter, f"{new} cannot be promoted")


EPISODES = (
    damaged_keyspace,
    two_damaged_keyspaces,
    damaged_log,
    empty_disk,
    old_disk,
    returning_disk,
    cloned_disk,
    clock_step,
    membership_change,
    restores.restore_all,
    restores.restore_twice,
    restores.restore_with_stale_member,
    restores.restore_with_other_flags,
    restores.restore_one_by_one,
    *mistakes.EPISODES,
)
