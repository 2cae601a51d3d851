"""Online defragmentation: replaces the keyspace with a compacted copy while serving requests.

A worker copies one pinned commit into the next generation. The copy then applies the newer entries
in time slices, is checkpointed, and applies the remainder. One WAL record makes it the current
generation: recovery finds the old keyspace before that record and the new one after it, each
complete. Entries that have left memory meanwhile are read from the WAL.
"""

import logging
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain

from kvstore.apply import StateMachine
from kvstore.apply.command import count_operations
from kvstore.backend.backend import Backend
from kvstore.base import failpoint
from kvstore.base.errors import (
    CheckpointPending,
    RpcError,
    SpaceExceeded,
    Stopped,
    StorageFull,
    Unavailable,
)
from kvstore.base.ids import LogIndex
from kvstore.base.limits import KIB
from kvstore.member.interfaces import Keyspaces, Worker
from kvstore.member.maintenance.housekeeping import Housekeeping
from kvstore.member.maintenance.retention import Retention
from kvstore.member.maintenance.snapshots import Snapshots
from kvstore.member.maintenance.turns import take_turn
from kvstore.member.member import Member
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.raft.membership import decode_membership

logger = logging.getLogger(__name__)

_RETRY_S = 0.005
_ENTRIES_BYTES = 256 * KIB
"""Of one transaction, whose commit cannot be sliced."""
_READ_BYTES = 8 * _ENTRIES_BYTES
"""The copy gets no slices during a read."""
_SHARE_MAX = 32.0
_SHARE_DECAY = 0.9
_CHECK_INTERVAL_S = 10.0
_AUTOMATIC_PAUSE_S = 3600.0
"""The time after an automatic defragmentation, even a failed one, in which no other starts."""
_FREE_PER_LIVE_BYTE = 2
"""Periodic compaction alone frees up to half of the file, which the next period fills again."""

Done = Callable[[RpcError | None], None]


class Superseded(Unavailable):
    """An incoming snapshot replaces the keyspace that was being defragmented."""

    message = "etcdserver: defragmentation was given up: a snapshot is being received"


class Outrun(Unavailable):
    """The WAL has reached its limit, and dropped entries that the copy lacks."""

    message = "etcdserver: defragmentation was given up: too much was written meanwhile"


def is_fragmented(size_bytes: int, live_bytes: int, free_bytes_min: int) -> bool:
    """Whether an automatic defragmentation would free enough, for good, to be worth a copy."""
    return size_bytes - live_bytes >= max(free_bytes_min, _FREE_PER_LIVE_BYTE * live_bytes)


class Pursuit:
    """The copy's share of the event loop, which grows while it does not gain on the log."""

    def __init__(self) -> None:
        self.share = 1.0
        self.has_caught_up = False
        self._lag = float("inf")

    def note(self, lag: int) -> None:
        """Take the number of entries that the copy lacks after a transaction."""
        self.has_caught_up |= not lag
        factor = 2 if 0 < self._lag <= lag else _SHARE_DECAY
        self.share, self._lag = min(max(factor * self.share, 1.0), _SHARE_MAX), lag


class Defragmentation:
    """Runs one defragmentation at a time. Concurrent callers wait for the same one."""

    def __init__(  # noqa: PLR0913, PLR0917
        self,
        member: Member,
        keyspaces: Keyspaces,
        retention: Retention,
        snapshots: Snapshots,
        housekeeping: Housekeeping,
        copy_worker: Worker,
    ) -> None:
        self._member = member
        self._keyspaces = keyspaces
        self._journal = member.consensus.journal
        self._retention = retention
        self._snapshots = snapshots
        self._housekeeping = housekeeping
        self._copier = copy_worker
        self._waiting: list[Done] = []
        self._started = 0.0
        self._generation = 0
        self._former_bytes = 0
        self._copy: StateMachine | None = None
        self._applying: Iterator[None] | None = None
        self._durable_index = LogIndex(0)
        self._pursuit = Pursuit()
        self._is_checkpointing = False
        self._error: RpcError | None = None
        """Why the defragmentation ends, as soon as no worker uses the copy."""
        self._check_at = member.clock.monotonic() + _CHECK_INTERVAL_S

    @property
    def is_running(self) -> bool:
        """Whether a defragmentation is in progress."""
        return bool(self._generation)

    def tick(self) -> None:
        """With automatic defragmentation, start one if most of the database file is unused."""
        member = self._member
        free_bytes_min = member.config.auto_defragmentation_bytes
        if not free_bytes_min or member.clock.monotonic() < self._check_at or member.is_applying:
            return
        backend = member.machine.backend
        is_due = is_fragmented(backend.size_bytes, backend.live_bytes, free_bytes_min)
        pause_s = _AUTOMATIC_PAUSE_S if is_due else _CHECK_INTERVAL_S
        self._check_at = member.clock.monotonic() + pause_s
        if is_due:
            self.start(lambda error: None)  # `_end` logs the result

    def start_if_worthwhile(self, free_bytes_min: int) -> None:
        """Start if at least `free_bytes_min` of the database file is unused."""
        backend = self._member.machine.backend
        free_bytes = backend.size_bytes - backend.live_bytes
        if free_bytes >= free_bytes_min:
            self.start(lambda error: None)  # `_end` logs the result
        else:
            logger.info(
                "Skipping defragmentation",
                extra={"free bytes": free_bytes, "threshold": free_bytes_min},
            )

    def start(self, done: Done) -> None:
        """Start a defragmentation or join the running one. `done` is called when it ends."""
        if self._member.failure is not None:
            done(Stopped())
            return
        if self._snapshots.is_receiving:
            done(Superseded())
            return
        self._waiting.append(done)
        if self.is_running:
            return
        self._started = self._member.clock.monotonic()
        backend = self._member.machine.backend
        self._generation = self._snapshots.next_generation()
        self._former_bytes = backend.size_bytes
        self._durable_index = LogIndex(0)
        self._error = None
        self._retention.copy_index = self._journal.first_index
        logger.info(
            "starting to defragment",
            extra={"bytes": self._former_bytes, "in use": backend.live_bytes},
        )
        generation = self._generation
        self._keyspaces.remove(generation)
        self._member.keyspace.readers += 1  # keeps the source open if a snapshot replaces it
        copy = partial(self._keyspaces.copy, backend, generation, self._raise_if_canceled)
        self._copier.submit(copy, self._copied)

    def _raise_if_canceled(self) -> None:
        """End the worker's copy, for which a shutdown would otherwise wait."""
        if self._member.failure is not None:
            raise Stopped
        if self._error is not None:
            raise Superseded

    def _copied(self, result: Backend | BaseException) -> None:
        self._member.keyspace.readers -= 1
        if isinstance(result, StorageFull):
            self._end(SpaceExceeded(str(result)), None)
        elif isinstance(result, Stopped | Superseded):
            self._end(result, None)
        elif isinstance(result, BaseException):
            self._member.stop(result)
        elif self._member.failure is not None or self._error is not None:
            self._end(self._error or Stopped(), result)
        else:
            logger.info("the copy is written, and catches up", extra={"bytes": result.size_bytes})
            self._copy, self._pursuit = StateMachine(result), Pursuit()
            self._catch_up()

    # --- catching up with the log

    def _catch_up(self) -> None:
        if self._member.failure is None:
            take_turn(self._member, self._slice, self._pursuit.share)
        elif self._copy is not None and not self._is_checkpointing:
            self._end(Stopped(), self._copy.backend)

    def _slice(self, deadline: float) -> None:
        """Apply one slice of entries to the copy; once it has caught up, take the next step."""
        member, copy = self._member, self._copy
        assert copy is not None
        if member.is_waiting_for_space:
            # Avoid a deadlock: the switch waits for that transaction, which needs the copy's space.
            self._error = SpaceExceeded("the disk has no space for writes beside a copy")
        elif self._error is None:
            self._advance(copy, deadline)
        if self._error is None:
            self._continue(copy)
        elif self._is_checkpointing:
            member.scheduler.later(_RETRY_S, self._catch_up)
        else:
            self._end(self._error, copy.backend)

    def _advance(self, copy: StateMachine, deadline: float) -> None:
        try:
            self._apply_slice(copy, deadline)
        except CheckpointPending:  # before a transaction began
            self._applying = None
            self._make_durable(copy)
        except StorageFull as problem:
            self._error = SpaceExceeded(str(problem))
        self._retention.copy_index = copy.applied.index
        if self._applying is None and copy.applied.index < self._journal.oldest_index:
            self._error = Outrun()

    def _continue(self, copy: StateMachine) -> None:
        member, journal, index = self._member, self._journal, copy.applied.index
        if self._applying is not None:
            self._catch_up()
        elif index < journal.first_index:
            self._retention.read(LogIndex(index + 1), _READ_BYTES, partial(self._read, copy))
        elif member.is_applying or self._is_checkpointing or index < member.machine.applied.index:
            member.scheduler.later(_RETRY_S, self._catch_up)
        elif self._durable_index < journal.first_index:  # a start could not replay from there
            self._make_durable(copy)
            self._catch_up()
        else:
            self._switch(copy)

    def _read(self, copy: StateMachine, entries: list[Entry]) -> None:
        self._applying = chain.from_iterable(
            map(partial(self._apply_steps, copy), _batches(entries))
        )
        self._catch_up()

    def _apply_slice(self, copy: StateMachine, deadline: float) -> None:
        """Apply entries to the copy for one time slice, or until none is left in memory."""
        member, journal = self._member, self._journal
        while True:
            for _ in self._applying or ():
                if member.clock.monotonic() >= deadline:
                    return
            self._applying = None
            index, upto = copy.applied.index, member.machine.applied.index
            if not journal.first_index <= index < upto:
                return
            entries = journal.batch(LogIndex(index + 1), _ENTRIES_BYTES, upto=upto)
            self._applying = self._apply_steps(copy, entries)

    def _apply_steps(self, copy: StateMachine, entries: list[Entry]) -> Iterator[None]:
        size = sum(len(entry.data) for entry in entries)
        commands = [entry.data for entry in entries if entry.kind is EntryKind.COMMAND]
        apply_txn = copy.begin_apply(
            size, sum(map(count_operations, commands)), is_awaited=lambda _: False
        )
        for entry in entries:
            if entry.kind is EntryKind.COMMAND:
                yield from apply_txn.apply(entry.index, entry.term, entry.data)
            elif entry.kind is EntryKind.MEMBERSHIP:
                membership = decode_membership(entry.data)
                apply_txn.set_membership(entry.data, membership.removed, len(membership.members))
                apply_txn.skip(entry.index, entry.term)
            else:
                apply_txn.apply_noop(entry.index, entry.term, entry.data)
            yield
        try:
            copy.backend.reserve_written()
        except StorageFull:
            apply_txn.txn.abort()
            raise
        apply_txn.commit()
        self._pursuit.note(self._member.machine.applied.index - copy.applied.index)
        # A checkpoint lets it reuse the pages that it replaces, but would put off the switch.
        if copy.backend.needs_checkpoint and not self._pursuit.has_caught_up:
            self._make_durable(copy)

    # --- the switch

    def _make_durable(self, copy: StateMachine) -> None:
        """Start a checkpoint, unless one is running. The copy keeps catching up meanwhile."""
        if self._is_checkpointing:
            return
        index = self._retention.copy_checkpoint = copy.applied.index
        checkpoint = copy.backend.begin_checkpoint()
        self._is_checkpointing = True

        def finished(result: object) -> None:
            self._is_checkpointing = False
            if isinstance(result, StorageFull):
                self._error = SpaceExceeded(str(result))
            elif isinstance(result, BaseException):
                self._member.stop(result)
            else:
                checkpoint.finish()
                self._durable_index = index
            if self._member.failure is not None:
                self._end(Stopped(), copy.backend)

        # Not on the disk worker, which a checkpoint of the current keyspace may occupy for seconds.
        self._copier.submit(checkpoint.make_durable, finished)

    def _switch(self, copy: StateMachine) -> None:
        member = self._member
        former = member.machine.backend
        failpoint.hit("defragmentation_before_switch")
        try:
            self._journal.switch_generation(self._generation)
        except StorageFull as problem:
            self._end(SpaceExceeded(str(problem)), copy.backend)
            return
        failpoint.hit("defragmentation_after_switch")
        member.move_machine(copy)
        self._snapshots.moved_to(self._generation, former)
        self._housekeeping.keyspace_replaced(self._durable_index)
        logger.info(
            "finished defragmenting directory",
            extra={"bytes": copy.backend.size_bytes, "before": self._former_bytes},
        )
        self._end(None, None)

    def cancel(self) -> None:
        """Cancel the running defragmentation, because a snapshot will replace the keyspace."""
        if self.is_running:
            self._error = Superseded()  # the next step removes the copy

    def _end(self, error: RpcError | None, unused: Backend | None) -> None:
        if unused is not None:
            unused.close()
            self._snapshots.remove_later(self._generation)
        now = self._member.clock.monotonic()
        self._member.metrics.defragmentation.observe(now - self._started)
        if error is not None:
            logger.warning("defragmentation ended", extra={"why": str(error)})
        self._generation = 0
        self._copy = None
        self._applying = None
        self._retention.copy_index = self._retention.copy_checkpoint = None
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done(error)


def _batches(entries: list[Entry]) -> Iterator[list[Entry]]:
    start = size = 0
    for end, entry in enumerate(entries, 1):
        size += len(entry.data)
        if size >= _ENTRIES_BYTES or end == len(entries):
            yield entries[start:end]
            start, size = end, 0
