"""Runs the WAL's fsyncs on its thread, and retries them while the disk is full."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.errors import StorageFull
from kvstore.member.interfaces import Scheduler, Worker
from kvstore.member.metrics import MemberMetrics
from kvstore.wal import SyncJob, WriteAheadLog

logger = logging.getLogger(__name__)

_FULL_DISK_RETRY_S: Final = 1.0
_SLOW_SYNC_S: Final = 0.1


class Syncer:
    """Makes appended WAL records durable.

    Invariant: at most one sync runs at a time. Records appended meanwhile share the next one.
    """

    def __init__(  # noqa: PLR0913
        self,
        wal: WriteAheadLog,
        worker: Worker,
        *,
        clock: Clock,
        scheduler: Scheduler,
        metrics: MemberMetrics,
        synced: Callable[[], None],
        disk_full: Callable[[], None],
        failed: Callable[[BaseException], None],
    ) -> None:
        """Each sync ends with a call of `synced`, `disk_full` or `failed`."""
        self.is_under_way = False
        self.is_disk_full = False
        """Whether the current sync is waiting for disk space."""
        self.is_stopped = False
        """Whether the member has stopped, after which completed syncs are ignored."""
        self.started_at: float | None = None
        """When the WAL thread was given its current job; None if it is idle."""
        self.slow_s = 0.0
        """The total duration of slow syncs, without the time until the loop noticed their ends."""
        self._wal = wal
        self._worker = worker
        self._clock = clock
        self._scheduler = scheduler
        self._metrics = metrics
        self._synced = synced
        self._disk_full = disk_full
        self._failed = failed

    def begin(self) -> None:
        """Start syncing the new records, if there are any and the WAL thread is idle."""
        if self.is_under_way:
            return
        job = self._wal.begin_sync()
        if job is not None:
            self.is_under_way = True
            self._submit(job)

    def _submit(self, job: SyncJob) -> None:
        self.started_at = self._clock.monotonic()
        self._worker.submit(partial(_timed, job, self._clock), partial(self._ended, job))

    def _ended(self, job: SyncJob, result: tuple[float, float] | BaseException) -> None:
        submitted_at, self.started_at = self.started_at, None
        if self.is_stopped:
            return
        if isinstance(result, StorageFull):
            self._retry_when_space_is_free(job, result)
            return
        self.is_under_way = self.is_disk_full = False
        if isinstance(result, BaseException):
            self._failed(result)
            return
        began_at, ended_at = result
        if submitted_at is not None and ended_at - submitted_at >= _SLOW_SYNC_S:
            self.slow_s += ended_at - submitted_at
        self._metrics.wal_sync.observe(ended_at - began_at)
        self._wal.finish_sync(job)
        self._synced()

    def _retry_when_space_is_free(self, job: SyncJob, problem: StorageFull) -> None:
        """Retry `job` periodically. Its records are not acknowledged until it succeeds."""
        if not self.is_disk_full:
            logger.error("disk full: the log waits for space", extra={"why": str(problem)})
        self.is_disk_full = True
        self._disk_full()
        self._scheduler.later(_FULL_DISK_RETRY_S, partial(self._submit, job))


def _timed(job: SyncJob, clock: Clock) -> tuple[float, float]:
    """Run `job` on the WAL thread, and return when it began and ended."""
    started = clock.monotonic()
    job.run()
    return started, clock.monotonic()
