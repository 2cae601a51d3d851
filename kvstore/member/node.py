"""Assembles a member and its services, identically for the server and for the simulation."""

import logging
from collections.abc import Callable, Iterable
from functools import partial

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore.base.errors import MemberFailed, Stopped, StorageFull
from kvstore.member.bootstrap import OpenedMember
from kvstore.member.cap_counter import CapCounter
from kvstore.member.config import MemberConfig
from kvstore.member.failures import FailStopWorker, request_failed, run_or_stop
from kvstore.member.interfaces import PeerLinks, Scheduler, Worker
from kvstore.member.lease_keeper import LeaseKeeper
from kvstore.member.maintenance.auto_compaction import AutoCompaction
from kvstore.member.maintenance.corruption import CorruptionCheck
from kvstore.member.maintenance.defragmentation import Defragmentation
from kvstore.member.maintenance.housekeeping import Housekeeping
from kvstore.member.maintenance.integrity import Integrity
from kvstore.member.maintenance.quota_keeper import QuotaKeeper
from kvstore.member.maintenance.retention import Retention
from kvstore.member.maintenance.snapshots import Snapshots
from kvstore.member.maintenance.timekeeper import Timekeeper
from kvstore.member.member import Member
from kvstore.member.reconfiguration import Reconfiguration
from kvstore.member.recovery import Recovery
from kvstore.member.repair.responder import Responder
from kvstore.member.versions import ClusterVersions
from kvstore.member.voter_keeper import VoterKeeper
from kvstore.member.watch_history import KeyspaceHistory
from kvstore.mvcc import Changes
from kvstore.raft.consensus import ConsensusHost
from kvstore.raft.raft import Raft
from kvstore.watch import WatchHub

logger = logging.getLogger(__name__)


class Node:
    """A member with its watch hub, lease keeper and maintenance services."""

    def __init__(  # noqa: PLR0913
        self,
        config: MemberConfig,
        opened: OpenedMember,
        consensus: Callable[[ConsensusHost], Raft],
        *,
        incarnation: int,
        links: PeerLinks,
        scheduler: Scheduler,
        log_worker: Worker,
        disk_worker: Worker,
        copy_worker: Worker | None = None,
        scan_worker: Worker | None = None,
        clock: Clock,
        entropy: Entropy,
        header: Callable[[int, int], bytes],
        stopped: Callable[[BaseException], None],
        flush_responses: Callable[[], None] = lambda: None,
        round_confirmed: Callable[[], None] | None = None,
        publish: Callable[[Iterable[Changes]], None] | None = None,
    ) -> None:
        """Build the member, the watch hub and the maintenance services.

        * `copy_worker` runs long jobs, and `scan_worker` long scans; by default `disk_worker` does.
        * `header` returns the header field of a response at (store revision, term).
        * `stopped` is called once, with the exception that stopped the member.
        * `flush_responses` writes responses to the sockets without waiting for the event loop.
        * `round_confirmed` is called for each confirmed ReadIndex round.
        * `publish` replaces the call of `hub.publish`, so that a simulation sees all changes.
        """
        self._wal = opened.wal
        self._clock = clock
        self._is_catching_up = False
        self.member = member = Member(
            config,
            opened.machine,
            opened.wal,
            consensus,
            incarnation=incarnation,
            links=links,
            scheduler=scheduler,
            log_worker=log_worker,
            scan_worker=scan_worker or disk_worker,
            clock=clock,
            stopped=stopped,
            publish=publish or self._publish,
            has_watchers=self._has_watchers,
            flush_responses=flush_responses,
            round_confirmed=round_confirmed,
        )
        history = self._history = KeyspaceHistory(member, self._run_hub_step, self._fail_hub)
        self.hub = WatchHub(
            history,
            lambda revision: header(revision, member.consensus.term),
            config.limits,
            entropy,
            progress_interval_s=config.watch_progress_interval_s,
            wake=self._watchers_fell_behind,
            flush=member.publisher.flush,
        )
        worker = FailStopWorker(disk_worker, member)
        self.keeper = LeaseKeeper(member)
        self.reconfiguration = Reconfiguration(member)
        self.voters = VoterKeeper(member, self.reconfiguration)
        self.retention = Retention(member, opened.wal)
        self.repairs = Responder(member, self.reconfiguration, self.retention)
        self.versions = ClusterVersions(member, opened.identity)
        self.timekeeper = Timekeeper(member)
        self._auto_compaction = AutoCompaction(member, self.timekeeper, config.auto_compaction)
        self._quota_keeper = QuotaKeeper(member, config.auto_compaction)
        self._cap_counter = CapCounter(member)
        self.corruption = CorruptionCheck(member, config.corruption)
        self.housekeeping = Housekeeping(member, opened.wal, opened.journal, worker, self.retention)
        self.recovery = Recovery(member, opened.recovery_mark, self.housekeeping, worker)
        self._snapshots = Snapshots(
            member,
            opened.keyspaces,
            opened.applied.generation,
            self.housekeeping,
            worker,
            retention=self.retention,
            before_receiving=self._cancel_defragmentation,
            installed=partial(self.hub.rebase, history),
        )
        copier = FailStopWorker(copy_worker or disk_worker, member)
        self.defragmentation = Defragmentation(
            member,
            opened.keyspaces,
            self.retention,
            self._snapshots,
            self.housekeeping,
            copier,
        )
        self.integrity = Integrity(member, opened.keyspaces, self.defragmentation, copier)

    @property
    def is_receiving_snapshot(self) -> bool:
        """Whether a snapshot is being received."""
        return self._snapshots.is_receiving

    def start(self) -> None:
        """Connect to the peers. The caller must then call `tick` a few times per heartbeat."""
        self.member.links.refuse(self.member.cluster.applied.removed)
        self.member.membership_changed(self.member.consensus.membership)

    def tick(self) -> None:
        """Run the timers: elections, lease expiry, watch progress and maintenance."""
        run_or_stop(self.member, self._tick)

    def stop(self) -> None:
        """Stop serving. Workers may still have running jobs."""
        self._snapshots.close()
        self.repairs.donor.transfers.close()
        self.member.stop(Stopped())

    def close(self) -> None:
        """Close the files. The workers must be idle.

        A clean shutdown checkpoints the keyspace, so that the next start replays nothing.
        """
        self._wal.close()
        backend = self.member.machine.backend
        if isinstance(self.member.failure, Stopped):
            try:
                backend.save()
            except (StorageFull, MemberFailed) as problem:
                logger.warning("the next start replays the log", extra={"why": str(problem)})
        backend.close()

    def _tick(self) -> None:
        self.integrity.tick()
        self.member.tick()
        self.keeper.tick()
        self.reconfiguration.tick()
        self.voters.tick()
        self.versions.tick()
        self._run_hub_step(partial(self.hub.tick, self._clock.monotonic()))
        self._history.tick()
        self.recovery.tick()
        self.housekeeping.tick()
        self._auto_compaction.tick()
        self._quota_keeper.tick()
        self._cap_counter.tick()
        self.defragmentation.tick()
        self.timekeeper.tick()
        self._snapshots.tick()
        self.repairs.donor.tick()
        self.corruption.tick()

    def _cancel_defragmentation(self) -> None:
        self.defragmentation.cancel()

    def _has_watchers(self) -> bool:
        return self.hub.stream_count > 0

    def _publish(self, changes: Iterable[Changes]) -> None:
        self._run_hub_step(partial(self.hub.publish, changes))

    def _run_hub_step(self, step: Callable[[], None]) -> None:
        """Run a step of the watch hub. If it raises, fail all watch streams."""
        member = self.member
        started = member.clock.monotonic()
        try:
            step()
        except Exception as cause:  # does not affect the log or the keyspace
            self._fail_hub(cause)
        member.metrics.watch_s += member.clock.monotonic() - started

    def _fail_hub(self, cause: Exception) -> None:
        self.hub.fail(request_failed(cause))

    def _watchers_fell_behind(self) -> None:
        if not self._is_catching_up:
            self._is_catching_up = True
            self.member.scheduler.soon(self._catch_up)

    def _catch_up(self) -> None:
        """Send one slice of history to unsynced watchers, and schedule the next."""
        self._run_hub_step(self.hub.catch_up)
        self._is_catching_up = self.hub.has_backlog
        if self._is_catching_up:
            self.member.scheduler.soon(self._catch_up)
