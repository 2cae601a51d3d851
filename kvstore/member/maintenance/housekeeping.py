"""Routine storage maintenance: checkpoints, WAL segments, and removal of compacted history.

Blocking work runs on the disk worker, and no step holds the event loop longer than a time slice.
"""

import logging
from collections.abc import Callable

from kvstore.base.errors import StorageFull
from kvstore.base.ids import LogIndex
from kvstore.base.limits import KIB, MIB
from kvstore.member.interfaces import Worker
from kvstore.member.maintenance.removal import Remover
from kvstore.member.maintenance.retention import Retention
from kvstore.member.member import Member
from kvstore.raft.journal import Journal
from kvstore.wal import MaintenanceJob, WriteAheadLog

logger = logging.getLogger(__name__)

_COMMIT_INTERVAL_S = 0.5
"""The longest that writes share an LMDB transaction, whose commit blocks the event loop."""
_FULL_DISK_RETRY_S = 1.0
_IDLE_S = 1.0
"""The member counts as idle after this long without a write."""
_WORTH_SAVING_BYTES = 256 * KIB
"""Replaying less than this at startup takes only tens of milliseconds."""
_WORTH_RELEASING_BYTES = MIB
"""Replaced pages that justify a checkpoint without new entries, as after a compaction."""
_RELEASE_INTERVAL_S = 1.0


class Housekeeping:
    """Schedules one member's storage maintenance. `tick` is called a few times per second."""

    def __init__(
        self,
        member: Member,
        wal: WriteAheadLog,
        journal: Journal,
        disk_worker: Worker,
        retention: Retention,
    ) -> None:
        self._member = member
        self._wal = wal
        self._journal = journal
        self._disk = disk_worker
        self._limits = member.config.limits
        self._checkpointed_index = member.machine.applied.index
        self._checkpointed_position = wal.position
        self._checkpointed_at = member.clock.monotonic()
        self._is_checkpointing = False
        self._waiting_for_checkpoint: list[tuple[LogIndex, Callable[[], None]]] = []
        self._awaited_not_before = 0.0
        """When a checkpoint that somebody waits for may be tried again."""
        self._last_seen_index = self._checkpointed_index
        self._idle_at = float("inf")
        """When the member becomes idle, unless an entry after `_last_seen_index` is applied."""
        self._is_disk_full = False
        """Whether a checkpoint or a new WAL segment last failed for lack of space."""
        self._wal_job_not_before = 0.0
        self._release_not_before = self._checkpointed_at + _RELEASE_INTERVAL_S
        self._commit_at = self._checkpointed_at + _COMMIT_INTERVAL_S
        self._retention = retention
        self._remover = Remover(member)

    @property
    def log_bytes(self) -> int:
        """The size of the retained WAL segments."""
        return self._wal.retained_bytes

    def when_removed(self, action: Callable[[], None]) -> None:
        """Call `action` once all history compacted so far has been physically removed."""
        self._remover.when_removed(action)

    def when_checkpointed(self, action: Callable[[], None]) -> None:
        """Call `action` once everything that is applied now is durable in the keyspace."""
        self._waiting_for_checkpoint.append((self._member.machine.applied.index, action))
        self._member.scheduler.soon(self.tick)

    def tick(self) -> None:
        """Start the work that is due."""
        self._notify_checkpointed()
        if self._checkpoint_is_due():
            self._begin_checkpoint()
        if self._retention.is_trim_due:
            self._retention.trim(self._checkpointed_index)
        now = self._member.clock.monotonic()
        # Under a long-lived reader, the pages that each commit replaces cannot be reused.
        if now >= self._commit_at and not self._member.keyspace.readers:
            self._commit_at = now + _COMMIT_INTERVAL_S
            self._member.machine.backend.commit_shared()
        if now >= self._release_not_before:
            self._release_not_before = now + _RELEASE_INTERVAL_S
            self._member.machine.backend.release_unused()
        if now < self._wal_job_not_before:
            return
        job = self._wal.begin_maintenance()
        if job is not None:
            self._disk.submit(job.run, lambda result: self._finish_wal_job(job, result))

    def keyspace_replaced(self, index: LogIndex) -> None:
        """Continue with a new keyspace, which is durable up to `index`."""
        self._checkpointed_index = index
        self._remover.poll()

    # --- checkpoints and the log

    def _checkpoint_is_due(self) -> bool:
        applied, now = self._member.machine.applied.index, self._member.clock.monotonic()
        if applied != self._last_seen_index:
            self._last_seen_index = applied
            self._idle_at = now + _IDLE_S
        if self._is_checkpointing:
            return False
        backend = self._member.machine.backend
        if backend.needs_checkpoint:
            return True
        if self._waiting_for_checkpoint and now >= self._awaited_not_before:
            return True
        if applied <= self._checkpointed_index and backend.replaced_bytes < _WORTH_RELEASING_BYTES:
            return False
        written = self._wal.position - self._checkpointed_position
        return (
            now - self._checkpointed_at >= self._limits.checkpoint_interval_s
            or written >= self._limits.checkpoint_wal_bytes
            or (now >= self._idle_at and self._is_worth_saving(applied))
        )

    def _is_worth_saving(self, applied: LogIndex) -> bool:
        """Whether a checkpoint would noticeably shorten the next startup.

        Entries that were replayed at the last startup count too.
        """
        unsaved = self._journal.bytes_between(self._checkpointed_index, applied)
        return unsaved >= _WORTH_SAVING_BYTES

    def _begin_checkpoint(self) -> None:
        machine = self._member.machine
        self._is_checkpointing = True
        self._idle_at = float("inf")  # once per idle period, even if it fails
        self._checkpointed_at = self._member.clock.monotonic()
        self._checkpointed_position = self._wal.position
        index = machine.applied.index
        backend = machine.backend
        checkpoint = backend.begin_checkpoint()
        if not self._member.is_applying:
            self._member.keyspace.changed()  # the shared views pin pages of older commits

        def finish(result: object) -> None:
            self._is_checkpointing = False
            if isinstance(result, StorageFull):
                checkpoint.abandon()
                self._awaited_not_before = self._member.clock.monotonic() + _FULL_DISK_RETRY_S
                self._report_full_disk("no disk space for a checkpoint", result)
                return
            if isinstance(result, BaseException):
                self._member.stop(result)
                return
            checkpoint.finish()
            self._is_disk_full = False
            if self._member.machine is machine and machine.backend is backend:
                self._checkpointed_index = index
                self._retention.trim(index)
                self._notify_checkpointed()

        self._disk.submit(checkpoint.make_durable, finish)

    def _notify_checkpointed(self) -> None:
        waiting = self._waiting_for_checkpoint
        while waiting and waiting[0][0] <= self._checkpointed_index:
            waiting.pop(0)[1]()

    def _finish_wal_job(self, job: MaintenanceJob, result: object) -> None:
        if isinstance(result, StorageFull):
            self._wal_job_not_before = self._member.clock.monotonic() + _FULL_DISK_RETRY_S
            self._report_full_disk("no disk space for the next log segment", result)
        elif isinstance(result, BaseException):
            self._member.stop(result)
            return
        self._wal.finish_maintenance(job)

    def _report_full_disk(self, what: str, problem: StorageFull) -> None:
        """Log only the first failure: the work is retried until there is space."""
        if not self._is_disk_full:
            logger.warning(what, extra={"why": str(problem)})
        self._is_disk_full = True
