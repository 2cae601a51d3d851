"""The operator's restores, with `kvstorectl`'s own commands."""

import io
import re
import shutil
from contextlib import closing, redirect_stderr
from pathlib import Path

from kvstore.apply import StateMachine
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backup.names import time_text
from kvstore.base.clock import SystemClock
from kvstore.base.limits import Limits
from kvstore.ctl.commands import backups, snapshots
from kvstore.ctl.failure import Stop
from tests.simulation.everything.clients import stored_state
from tests.simulation.everything.histories import Endpoint, History
from tests.simulation.everything.hosts import Host, initial_cluster
from tests.simulation.everything.site import Site

_SNAPSHOT_SHARE = 0.5
_BUMP = 1_000_000_000
"""The guide's."""
_RESTORED = re.compile(r"restored revision (\d+)")
_FOR_OTHERS = re.compile(r"restore the other members with: (.*)")


def _run(site: Site, command, arguments: list[str], host: Host, into: Path) -> str:
    """Run a restore for `host`, and return what it prints.

    Raises:
        Stop: it refuses.
    """
    site.sim.log("restore for", host, *arguments)
    member = [
        f"--data-dir={into}",
        f"--name={host.name}",
        f"--initial-cluster={initial_cluster(site.members)}",
        f"--initial-advertise-peer-urls={host.peer_url}",
    ]
    with redirect_stderr(io.StringIO()) as output:
        command.main([*arguments, *member], "kvstorectl", standalone_mode=False)
    site.sim.log(output.getvalue().strip())
    return output.getvalue()


def _bump_flags(bump: int) -> list[str]:
    return [f"--bump-revision={bump}", "--mark-compacted"] if bump else []


def _check(site: Site, data_dir: Path, source: History, revision: int) -> History:
    """Check that a directory holds the state of `source` at `revision`; return its history."""
    (keyspace,) = data_dir.glob("member/keyspace.[0-9]*")
    with closing(LmdbBackend(keyspace, quota_bytes=Limits().quota_bytes)) as backend:
        machine = StateMachine(backend)
        if not machine.auth.is_enabled:
            site.oracle.fail("a_backup_is_complete", f"revision {revision} has no users")
        source.observe(revision, stored_state(backend), "the restore")
        source.verify()
        return source.restored(revision, machine.store.revision)


class FromSnapshot:
    """Restores every member from one file."""

    def __init__(self, site: Site, *, is_bumped: bool) -> None:
        self._site = site
        self._snapshot = site.rng.choice(site.root.snapshots[-3:])
        # The command cannot know which revisions were used, so the guide asks for a larger bump.
        highest = max(history.acknowledged for history in site.histories)
        self.bump = (highest // _BUMP + 1) * _BUMP if is_bumped else 0
        site.oracle.record("restore of a snapshot")

    def restore(self, host: Host, into: Path, *, is_odd: bool = False) -> History:
        """With `is_odd`, the operator gets the flags wrong."""
        path, source, revision = self._snapshot
        bump = (0 if self.bump else _BUMP) if is_odd else self.bump
        _run(self._site, snapshots.restore, [str(path), *_bump_flags(bump)], host, into)
        return _check(self._site, into, source, revision)


class _FromBackup:
    """Restores the first member to a goal, and the others as its restore says."""

    def __init__(self, site: Site, *, is_bumped: bool) -> None:
        """The backup must have caught up since the clocks were last wrong."""
        self._site = site
        self._source = source = site.history
        self.bump = _BUMP if is_bumped else 0
        self._chain = next(agent for agent in site.agents() if agent.revision)._session.head.chain
        self._goal = site.rng.choice(("newest", "time", "time", "revision"))
        self._least = source.backed_up
        self._for_others: list[str] = []

    def restore(self, host: Host, into: Path, *, is_odd: bool = False) -> History:
        site, target = self._site, str(self._site.backup_target)
        if not self._for_others:
            output = self._restore_first(host, into)
            self._for_others = _FOR_OTHERS.search(output)[1].split()
        else:
            flags = self._for_others
            if is_odd:
                flags = flags[:4] if self.bump else [*flags, *_bump_flags(_BUMP)]
            output = _run(site, backups.restore, [target, *flags], host, into)
        revision = int(_RESTORED.search(output)[1])
        if revision < self._least:
            detail = f"revision {revision} is restored, but {self._least} was reported as backed up"
            site.oracle.fail("a_backup_is_complete", detail)
        return _check(site, into, self._source, revision)

    def _restore_first(self, host: Host, into: Path) -> str:
        site, goal = self._site, []
        if self._goal == "revision":
            goal = [f"--to-revision={self._least}"]
        elif self._goal == "time":
            goal = [f"--to-time={time_text(int(1000 * SystemClock().unix()))}"]
        arguments = [str(site.backup_target), *goal, *_bump_flags(self.bump)]
        site.oracle.record(f"restore of the backup: {self._goal}")
        try:
            return _run(site, backups.restore, arguments, host, into)
        except Stop as refusal:
            site.sim.log("the restore refuses:", refusal)
            if "--chain" not in str(refusal):
                site.oracle.fail("a_backup_is_complete", f"{goal} is refused: {refusal}")
        site.oracle.record("restore asks for a chain")
        return _run(site, backups.restore, [*arguments, f"--chain={self._chain.id}"], host, into)


async def drill(site: Site) -> None:
    """Restore the continuous backup beside the running cluster, and throw the result away."""
    await site.calm()
    await site.expect_service(site.members)
    await site.expect_backup()
    into = site.directory / "drill"
    _FromBackup(site, is_bumped=False).restore(site.members[0], into)
    shutil.rmtree(into)


class _Restore:
    """One restore of the cluster, from either source."""

    def __init__(self, site: Site, snapshot_share: float = _SNAPSHOT_SHARE) -> None:
        self._site = site
        has_file = bool(site.root.snapshots) and site.rng.random() < snapshot_share
        kind = FromSnapshot if has_file else _FromBackup
        self._source = kind(site, is_bumped=site.rng.random() < 0.6)
        self.history: History | None = None
        self.hosts = site.rng.sample(site.members, len(site.members))

    def onto(self, host: Host, *, is_odd: bool = False) -> None:
        """Replace the data of a stopped host, and start it."""
        site = self._site
        host.wipe()
        history = self._source.restore(host, host.data_dir, is_odd=is_odd)
        if not is_odd:
            self.history = self.history or history
            if history.revisions != self.history.revisions[:1]:
                detail = f"{host} is restored to {history.revisions}, unlike the first member"
                site.oracle.fail("a_revision_names_one_state", detail)
            history = self.history
        host.endpoint = Endpoint(history)
        host.configure(site.members)
        host.start()

    def take_over(self) -> None:
        """Note that the old cluster has lost its majority for good."""
        site, first = self._site, self.history.revisions[0]
        if self._source.bump and first <= site.history.acknowledged:
            detail = f"a bumped restore begins at {first}; {site.history.acknowledged} was in use"
            site.oracle.fail("a_revision_names_one_state", detail)
        site.put_in_service(self.history)

    async def bring_in(self, stray: Host, former_flags: list[str] | None = None) -> None:
        """Check that the majority serves beside a stray member, and then correct the mistake.

        It needs its former flags in a cluster that was not restored, and whose ID may stem from
        other members than today's.
        """
        site = self._site
        await site.linger(1.0, 5.0)
        await site.expect_service(site.others(stray), rounds=3)
        await stray.stop()
        stray.wipe()
        stray.endpoint = Endpoint(site.history)
        stray.configure(site.members, site.rng.choice(("new", "existing")))
        stray.cluster_flags = former_flags or stray.cluster_flags
        stray.start()


async def _after_a_disaster(site: Site, snapshot_share: float = _SNAPSHOT_SHARE) -> _Restore:
    """Stop all members, and restore two."""
    restore = _Restore(site, snapshot_share)
    await site.linger(0.1, 2.0)
    for host in site.members:
        await host.stop()
    restore.onto(restore.hosts[0])
    restore.take_over()
    await site.linger(0.1, 2.0)
    restore.onto(restore.hosts[1])
    return restore


async def restore_all(site: Site) -> None:
    """Restore every member, as the guide says. The last one may come late."""
    restore = await _after_a_disaster(site)
    await site.linger(0.1, 6.0)
    restore.onto(restore.hosts[2])


async def restore_twice(site: Site) -> None:
    """Restore, find that it was the wrong state, and restore again."""
    await restore_all(site)
    await site.settle()
    await restore_all(site)


async def restore_with_stale_member(site: Site, snapshot_share: float = _SNAPSHOT_SHARE) -> None:
    """Restore two members. The third boots with its old disk."""
    restore = await _after_a_disaster(site, snapshot_share)
    await site.linger(0.1, 6.0)
    restore.hosts[2].start()
    await restore.bring_in(restore.hosts[2])


async def restore_with_other_flags(site: Site) -> None:
    """Restore the last member with a bump that the others lack, or the reverse."""
    restore = await _after_a_disaster(site)
    restore.onto(restore.hosts[2], is_odd=True)
    await restore.bring_in(restore.hosts[2])


async def restore_one_by_one(site: Site) -> None:
    """Restore one member while the others run. Then go on with the others, or give up."""
    restore = _Restore(site)
    first, second, third = restore.hosts
    former_flags = first.cluster_flags
    await first.stop()
    restore.onto(first)
    if site.rng.random() < 0.3:
        await restore.bring_in(first, former_flags)
        return
    await site.linger(1.0, 5.0)
    await second.stop()
    restore.take_over()
    restore.onto(second)
    await site.expect_service([first, second])
    await third.stop()
    restore.onto(third)
