"""The recovering state: a member that has started without data serves no client until it has some.

An empty keyspace has no users, so it would pass for a store without authentication, and it is older
than anything that clients have seen at this member's URL. The state has no timeout, and the file
`recovering` in the WAL's directory carries it across restarts. A member that has fetched a keyspace
or lost the end of its log is in that state too, but keeps its log.
"""

import logging
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

from kvstore.base.errors import RpcError, WalFailed
from kvstore.base.full_disk import is_full
from kvstore.member.interfaces import Worker
from kvstore.member.maintenance.housekeeping import Housekeeping
from kvstore.member.member import Member
from kvstore.wal import Disk

logger = logging.getLogger(__name__)

RECOVERING_FILE: Final = "recovering"
_LOG_IS_KEPT: Final = b"fetched\n"
_LOG_INTERVAL_S: Final = 30.0
_FULL_DISK_RETRY_S: Final = 1.0


class RecoveryMark:
    """The file that exists while a member is recovering. Methods block on the disk."""

    def __init__(self, disk: Disk, wal_directory: Path) -> None:
        self._disk = disk
        self.path = wal_directory / RECOVERING_FILE
        self.is_set = RECOVERING_FILE in disk.names(wal_directory)
        self.started_empty = self.is_set and disk.read(self.path) != _LOG_IS_KEPT
        """Whether the member is recovering from a start without data, rather than from a fetch."""

    def set(self) -> None:
        """Record durably that the member has started without data."""
        with closing(self._disk.create(self.path)) as file:
            if self.is_set and not self.started_empty:
                file.sync()  # or a crash could bring the old content back
        self._disk.sync_directory(self.path.parent)
        self.is_set = self.started_empty = True

    def set_for_fetch(self) -> None:
        """Record durably that the member needs a peer's data. An earlier mark is kept."""
        if not self.is_set:
            with closing(self._disk.create(self.path)) as file:
                file.write_durably(_LOG_IS_KEPT, 0)
        self._disk.sync_directory(self.path.parent)
        self.is_set = True

    def clear(self) -> None:
        """Remove the file durably, if it is still there."""
        if RECOVERING_FILE in self._disk.names(self.path.parent):
            self._disk.unlink(self.path)
        self._disk.sync_directory(self.path.parent)
        self.is_set = self.started_empty = False


class Recovery:
    """Ends `Member.is_recovering` once a confirmed read index is applied and checkpointed.

    The read proves that the keyspace has every write that was acknowledged before this start. The
    checkpoint keeps a crash from taking it back to an earlier state, which no mark would guard.
    """

    def __init__(
        self, member: Member, mark: RecoveryMark, housekeeping: Housekeeping, disk_worker: Worker
    ) -> None:
        self._member = member
        self._mark = mark
        self._housekeeping = housekeeping
        self._disk = disk_worker
        self._has_asked = False
        self._log_at = member.clock.monotonic() + _LOG_INTERVAL_S
        self._listeners: list[Callable[[], None]] = []
        member.is_recovering, member.started_empty = mark.is_set, mark.started_empty
        if mark.is_set:
            logger.info("recovering: no clients are served until the member has caught up")

    def when_done(self, action: Callable[[], None]) -> None:
        """Call `action` once the member has recovered; now, if it is not recovering."""
        if self._member.is_recovering:
            self._listeners.append(action)
        else:
            action()

    def tick(self) -> None:
        """Ask for a read index until one is applied."""
        member = self._member
        if not member.is_recovering:
            return
        if not self._has_asked:
            self._has_asked = True
            member.read(self._read_ended)
        if (now := member.clock.monotonic()) >= self._log_at:
            self._log_at = now + _LOG_INTERVAL_S
            fields = {
                "has-leader": member.consensus.leader is not None,
                "applied-index": member.machine.applied.index,
            }
            logger.warning("still recovering: no clients are served", extra=fields)

    def _read_ended(self, error: RpcError | None) -> None:
        if error is None:
            self._housekeeping.when_checkpointed(self._clear_mark)
        else:
            self._has_asked = False

    def _clear_mark(self) -> None:
        self._disk.submit(self._mark.clear, self._mark_cleared)

    def _mark_cleared(self, problem: BaseException | None) -> None:
        member = self._member
        if isinstance(problem, OSError) and is_full(problem):
            member.scheduler.later(_FULL_DISK_RETRY_S, self._clear_mark)
        elif isinstance(problem, OSError):
            member.stop(WalFailed(f"cannot remove {self._mark.path}: {problem}"))
        elif problem is not None:
            member.stop(problem)
        elif member.failure is None:
            member.is_recovering = member.started_empty = False
            logger.info("recovered", extra={"applied-index": member.machine.applied.index})
            listeners, self._listeners = self._listeners, []
            for action in listeners:
                action()
