"""Removes compacted history: the scan worker finds and reads it, and the event loop deletes it."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.errors import CheckpointPending, StorageFull
from kvstore.member.bulk_reader import BulkReader
from kvstore.member.maintenance.turns import take_turn
from kvstore.member.member import Member
from kvstore.mvcc import Removal

logger = logging.getLogger(__name__)

_RETRY_S: Final = 0.05
_FULL_DISK_RETRY_S: Final = 1.0
_REMOVED_PER_STEP: Final = 125
"""The number of records removed between two checks of the clock."""


class Remover:
    """Drives the `Removal` of the current keyspace, which one thread uses at a time."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._started_at: float | None = None
        """None unless a read, a slice or a retry is pending."""
        self._waiting: list[Callable[[], None]] = []
        member.register(on_applied=self.poll)
        self.poll()

    def when_removed(self, action: Callable[[], None]) -> None:
        """Call `action` once all history compacted so far has been physically removed."""
        self._waiting.append(action)
        self.poll()

    def poll(self) -> None:
        """Start, if there is something to remove."""
        if self._started_at is not None:
            return
        if self._member.machine.store.removal() is not None:
            self._started_at = self._member.clock.monotonic()
            self._continue()
        elif self._waiting:
            waiting, self._waiting = self._waiting, []
            for action in waiting:
                action()

    def _continue(self) -> None:
        take_turn(self._member, self._slice)

    def _slice(self, deadline: float) -> None:
        member = self._member
        removal = member.machine.store.removal()  # the keyspace may have been replaced
        if removal is None:
            self._finish()
        elif member.is_applying or member.machine.backend.needs_checkpoint:
            member.scheduler.later(_RETRY_S, self._continue)
        elif removal.needs_read:
            self._read(removal)
        else:
            self._write(removal, deadline)

    def _read(self, removal: Removal) -> None:
        if removal.has_written:
            # The worker must see all that is compacted. This also keeps each commit short.
            self._member.machine.backend.commit_shared()
        reader = BulkReader.of_last_commit(self._member)

        def done(examined: int) -> None:
            reader.close()
            self._member.metrics.removal_records += examined
            self._continue()

        batch = self._member.config.limits.compaction_batch
        reader.run(partial(removal.read, reader.txn, max(batch, _REMOVED_PER_STEP)), done)

    def _write(self, removal: Removal, deadline: float) -> None:
        member = self._member
        started = member.clock.monotonic()
        try:
            self._write_until(removal, deadline)
        except StorageFull as problem:  # earlier steps are committed
            delay_s = _RETRY_S if isinstance(problem, CheckpointPending) else _FULL_DISK_RETRY_S
            member.scheduler.later(delay_s, self._continue)
        else:
            member.metrics.removal_slices_ms.observe(1000 * (member.clock.monotonic() - started))
            if removal.needs_read:  # at once: on a saturated member, each iteration is long
                self._read(removal)
            else:
                self._continue()
        member.keyspace.changed()

    def _write_until(self, removal: Removal, deadline: float) -> None:
        clock, backend = self._member.clock, self._member.machine.backend
        while True:
            # May use the disk reserve, because removal is what frees space on a full disk.
            backend.reserve(0, 0, removals=_REMOVED_PER_STEP, may_use_reserve=True)
            txn = backend.begin_write(is_short=True)
            is_done = removal.write(txn, _REMOVED_PER_STEP)
            txn.commit()
            if is_done or removal.needs_read or clock.monotonic() >= deadline:
                return

    def _finish(self) -> None:
        clock, metrics = self._member.clock, self._member.metrics
        assert self._started_at is not None
        metrics.removals_ms.observe(1000 * (clock.monotonic() - self._started_at))
        metrics.removed_unix_s = clock.unix()
        logger.info("finished scheduled compaction")
        self._started_at = None
        self.poll()
