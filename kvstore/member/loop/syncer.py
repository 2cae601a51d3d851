"""Has the log's thread make appended records durable, and waits for room if the disk is full."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.errors import StorageFull
from kvstore.member.meters import Meters
from kvstore.member.ports import Scheduler, Worker
from kvstore.wal import SyncJob, WriteAheadLog

logger = logging.getLogger(__name__)

_FULL_DISK_RETRY_S: Final = 1.0


class Syncer:
    """Syncs a member's log.

    Invariant: at most one sync is under way; records appended meanwhile share the next one.
    """

    def __init__(  # noqa: PLR0913 - the parts of its member
        self,
        wal: WriteAheadLog,
        worker: Worker,
        *,
        clock: Clock,
        scheduler: Scheduler,
        meters: Meters,
        synced: Callable[[], None],
        disk_full: Callable[[], None],
        failed: Callable[[BaseException], None],
    ) -> None:
        """Report the end of each sync to one of `synced`, `disk_full` and `failed`."""
        self.is_under_way = False
        self.is_disk_full = False
        """Whether the sync under way waits for room on the disk."""
        self.is_stopped = False
        """Whether the member has stopped: no end of a sync is reported then."""
        self.started_at: float | None = None
        """When the log's thread got its present job; None if it has none."""
        self._wal = wal
        self._worker = worker
        self._clock = clock
        self._scheduler = scheduler
        self._meters = meters
        self._synced = synced
        self._disk_full = disk_full
        self._failed = failed

    def begin(self) -> None:
        """Begin to sync the new records, if there are any and the thread is free."""
        if self.is_under_way:
            return
        job = self._wal.begin_sync()
        if job is not None:
            self.is_under_way = True
            self._submit(job)

    def _submit(self, job: SyncJob) -> None:
        self.started_at = self._clock.monotonic()
        self._worker.submit(partial(_timed, job, self._clock), partial(self._ended, job))

    def _ended(self, job: SyncJob, result: float | BaseException) -> None:
        self.started_at = None
        if self.is_stopped:
            return
        if isinstance(result, StorageFull):
            self._retry_when_space_is_free(job, result)
            return
        self.is_under_way = self.is_disk_full = False
        if isinstance(result, BaseException):
            self._failed(result)
            return
        self._meters.wal_sync.observe(result)
        self._wal.finish_sync(job)
        self._synced()

    def _retry_when_space_is_free(self, job: SyncJob, problem: StorageFull) -> None:
        """Promise nothing until the log can be written again; try that at intervals."""
        if not self.is_disk_full:
            logger.error("disk full: the log waits for space", extra={"why": str(problem)})
        self.is_disk_full = True
        self._disk_full()
        self._scheduler.later(_FULL_DISK_RETRY_S, partial(self._submit, job))


def _timed(job: SyncJob, clock: Clock) -> float:
    """Do a job of the log, in its thread; return how long that took, in seconds."""
    started = clock.monotonic()
    job.run()
    return clock.monotonic() - started
