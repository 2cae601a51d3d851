"""Backs up a member while it leads: the changes every interval, a full backup when one is due.

This runs on the member's event loop, and never waits for the target: all I/O is on two workers, one
for changes and one for full backups and retention. Changes have no queue of their own. They stay in
the Raft log, within its limits; once it has dropped some, a new chain begins.

Only committed entries are written, and no file is changed. So a deposed leader that still writes
does no harm, and the target needs no lock.
"""

import logging
import math
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from kvstore.apply.alarms import CORRUPT
from kvstore.backup.ancestry import CLOCK_STEP_MS, History
from kvstore.backup.archive import Archive
from kvstore.backup.contents import LogSlice, TimedEntry, first_digest
from kvstore.backup.full import FullBackup
from kvstore.backup.lane import Lane
from kvstore.backup.marks import Marks
from kvstore.backup.names import Chain, Changes, Full, Origin, Point, writer_tag
from kvstore.backup.policy import Policy
from kvstore.backup.resuming import Head, Survey, continuable_tips, origin_of, own_history, survey
from kvstore.backup.retention import Sweep, sweep
from kvstore.backup.source import Source
from kvstore.base.entropy import Entropy
from kvstore.base.errors import RpcError
from kvstore.base.ids import LogIndex
from kvstore.member.failures import FailStopWorker
from kvstore.member.interfaces import Worker
from kvstore.member.node import Node

logger = logging.getLogger(__name__)

_TICK_S: Final = 0.1
_HOLD_INTERVAL_S: Final = 1.0
_FAILOVER_S: Final = 30.0
"""Every member keeps the entries of this period, in case it has to continue the backup."""
_SWEEP_INTERVAL_S: Final = 300.0
_CLOCK_STEP_MIN_S: Final = 2.0
_FULL_BACKOFF_MIN_S, _FULL_BACKOFF_MAX_S = 10.0, 600.0


@dataclass(slots=True)
class _Session:
    """The backup's state during one term of leadership."""

    term: int
    unsaved_since_ms: int | None
    """When the oldest change that cannot be restored was applied."""
    head: Head | None = None
    """None until a chain is chosen."""
    unsent_origin: Origin | None = None
    """Nothing else is written before it, so that no chain is seen without its origin."""
    unsent: tuple[Changes, LogSlice] | None = None
    """The piece after `head`. A retry sends it again, instead of building an ever larger one."""
    last_full: Point | None = None
    last_index: int | None = None
    """Set when the leadership ends: the entries up to here are still uploaded."""
    is_confirming: bool = False
    next_changes_at: float = 0.0
    next_sweep_at: float = 0.0
    next_full_at: float = 0.0
    full_backoff_s: float = 0.0
    clock_offset_s: float = math.inf
    """The wall clock less the monotonic one. It has been about the same from `steady_since` on."""
    steady_since: float = 0.0


class BackupAgent:
    """The continuous backup of one member. It schedules its own timer."""

    def __init__(  # noqa: PLR0913
        self,
        node: Node,
        archive: Archive,
        policy: Policy,
        *,
        birth: int,
        entropy: Entropy,
        changes_worker: Worker,
        bulk_worker: Worker,
        source: Source | None = None,
    ) -> None:
        """`source` is the state that this member was restored to."""
        self._source = source
        self._member = member = node.member
        self._retention = node.retention
        self._journal = member.consensus.journal
        self._archive = archive
        self._policy = policy
        self._writer = writer_tag(birth)
        self._entropy = entropy
        self._changes = Lane("changes", FailStopWorker(changes_worker, member), member.clock)
        self._bulk = Lane("full backups", FailStopWorker(bulk_worker, member), member.clock)
        self._marks = Marks(self._applied())
        self._session: _Session | None = None
        self._full: FullBackup | None = None
        self._is_stopping = False
        self._next_hold_at = 0.0
        self._fulls_given_up = 0
        self.written_bytes = 0
        member.register(on_applied=self._mark)
        self._tick()

    # --- for the metrics

    @property
    def is_active(self) -> bool:
        """Whether this member is the one that backs up."""
        return self._session is not None and self._session.last_index is None

    @property
    def lag_s(self) -> float:
        """The age of the oldest change that cannot be restored yet; 0 unless active."""
        since = self._session.unsaved_since_ms if self._session and self.is_active else None
        return 0.0 if since is None else max(self._now_ms() - since, 0) / 1000

    @property
    def revision(self) -> int:
        """The newest revision that can be restored; 0 unless active and known."""
        session = self._session
        if session is None or session.head is None or session.last_full is None:
            return 0
        return session.head.at.revision if self.is_active else 0

    @property
    def last_full_unix_s(self) -> float:
        """The time of the newest full backup; 0 unless active and known."""
        last = self._session.last_full if self._session and self.is_active else None
        return 0.0 if last is None else last.unix_ms / 1000

    @property
    def failures(self) -> int:
        """The number of failed jobs, and of full backups that were given up."""
        return self._changes.failures + self._bulk.failures + self._fulls_given_up

    # --- shutdown

    def stop(self) -> None:
        """Release the keyspace, and upload the last changes; see `is_stopped`."""
        self._is_stopping = True
        self._drop_full()
        self._step()

    @property
    def is_stopped(self) -> bool:
        """Whether the last changes are uploaded, or cannot be."""
        return self._session is None or self._member.failure is not None

    # --- the loop

    def _tick(self) -> None:
        self._step()
        self._member.scheduler.later(_TICK_S, self._tick)

    def _step(self) -> None:
        if self._member.failure is not None:  # its state may be damaged
            return
        self._mark()  # a snapshot replaces the state without an apply transaction
        self._follow_leadership()
        session = self._session
        if session is not None:
            self._check_head(session)
            self._advance_changes(session)
            if session.head and session.last_index is None and session.unsent_origin is None:
                self._advance_bulk(session, session.head)
            self._note_lag(session)
        self._hold_log()

    def _follow_leadership(self) -> None:
        member, session, term = self._member, self._session, self._member.consensus.term
        # With an entry of its own term, a leader has applied all that earlier leaders uploaded.
        leads = member.is_leader and member.machine.applied.term == term and not self._is_stopping
        if leads and (session is None or session.term != term):
            self._drop_full()
            self._session = _Session(term, self._now_ms())
        elif not leads and session is not None:
            if session.last_index is None:
                self._drop_full()
                session.last_index = self._marks.newest.index
            head = session.head
            if head is None or head.at.index >= session.last_index or self._changes.is_failing:
                self._session = None

    def _check_head(self, session: _Session) -> None:
        head = session.head
        if head is None:
            return
        if head.at.index < self._journal.first_index:
            why = "the log has dropped entries that the target did not accept in time"
        elif not self._is_timely(head, session.last_full):
            why = "the clock was set back"
        else:
            return
        logger.warning("the backup chain ends", extra={"chain": head.chain.id, "why": why})
        self._drop_full()
        session.head = session.unsent_origin = session.unsent = session.last_full = None
        if session.unsaved_since_ms is None:
            session.unsaved_since_ms = self._now_ms()

    def _note_lag(self, session: _Session) -> None:
        head = session.head
        if head is None or session.last_full is None:
            return
        is_behind = head.at.index < self._marks.newest.index
        session.unsaved_since_ms = (
            self._marks.covering(head.at.index + 1).unix_ms if is_behind else None
        )

    def _hold_log(self) -> None:
        now, marks = self._member.clock.monotonic(), self._marks
        if now < self._next_hold_at:  # each change lets the log be trimmed, which writes a record
            return
        self._next_hold_at = now + _HOLD_INTERVAL_S
        marks.trim(self._journal.first_index)
        held = marks.index_at(self._now_ms() - int(1000 * (_FAILOVER_S + self._policy.interval_s)))
        if self._session is not None:
            # Until a chain is chosen, any entry may be needed.
            held = 0 if self._session.head is None else min(held, self._session.head.at.index)
        held = max(held, marks.newest.index - self._policy.held_entries_max)
        self._retention.backup_index = LogIndex(held)

    # --- choosing a chain

    def _choose_chain(self, session: _Session, surveyed: Survey) -> None:
        if session is not self._session or session.last_index is not None:
            return
        evidence = (self._journal, self._marks, self._members())
        own = own_history(surveyed, *evidence)
        # Only the preferred one: to fall back to an earlier chain would interleave the two.
        for tip in continuable_tips(surveyed, own, *evidence)[:1] if own else ():
            if self._is_timely(tip.head, tip.last_full):
                session.head, session.last_full = tip.head, tip.last_full
                extra = {"chain": tip.head.chain.id, "revision": tip.head.at.revision}
                logger.info("continuing the backup", extra=extra)
                self._step()
                return
        # A deposed leader finds its successor's entries, and must not take them for foreign.
        session.is_confirming = True
        self._member.read(partial(self._confirmed, session, surveyed, own))

    def _confirmed(
        self, session: _Session, surveyed: Survey, own: History | None, error: RpcError | None
    ) -> None:
        session.is_confirming = False
        if error is not None or session is not self._session or not self._member.is_leader:
            return
        at = replace(self._marks.newest, unix_ms=self._now_ms())
        chain_id = f"{self._entropy.bits(32):08x}"
        chain = Chain(at.unix_ms, self._member.config.cluster_id, at.revision, chain_id)
        session.head = Head(chain, at, first_digest(chain))
        origin = origin_of(
            Origin(chain, at.index, self._writer, chain_id), surveyed, own, self._source
        )
        session.unsent_origin = origin
        session.next_full_at = session.next_sweep_at = 0.0
        extra = {"chain": chain_id, "revision": at.revision, "parent": origin.parent}
        logger.info("starting a backup chain", extra=extra)
        self._member.scheduler.soon(self._step)

    def _origin_sent(self, session: _Session, origin: Origin, size: int) -> None:
        self.written_bytes += size
        if session is self._session and session.unsent_origin is origin:
            session.unsent_origin = None
            self._step()

    # --- changes

    def _advance_changes(self, session: _Session) -> None:
        head, now = session.head, self._member.clock.monotonic()
        if not self._changes.is_ready:
            return
        if head is None:
            if session.last_index is None and not session.is_confirming:
                read = partial(survey, self._archive, self._member.config.cluster_id, self._source)
                self._changes.run(read, partial(self._choose_chain, session))
            return
        if (origin := session.unsent_origin) is not None:
            write = partial(self._archive.write, str(origin), b"")
            self._changes.run(write, partial(self._origin_sent, session, origin))
            return
        upto = session.last_index or self._marks.newest.index
        is_due = now >= session.next_changes_at or session.last_index is not None
        if self._full is not None and head.at.index < self._full.full.at.index:
            upto, is_due = self._full.full.at.index, True  # its manifest needs the digest there
        after = LogIndex(head.at.index)
        if upto <= after:
            return
        if is_due or self._journal.bytes_between(after, LogIndex(upto)) >= self._policy.piece_bytes:
            session.next_changes_at = now + self._policy.interval_s
            session.unsent = session.unsent or self._next_piece(head, LogIndex(upto), session.term)
            piece, content = session.unsent
            if piece.end.index < upto:
                session.next_changes_at = now
            work = partial(_write_changes, self._archive, piece, content)
            self._changes.run(work, partial(self._changes_sent, session, head))

    def _next_piece(self, head: Head, upto: LogIndex, term: int) -> tuple[Changes, LogSlice]:
        """Return the entries after `head`, up to a mark: only there is the revision known."""
        journal, first = self._journal, LogIndex(head.at.index + 1)
        upto = min(upto, LogIndex(head.at.index + self._policy.piece_entries_max))
        last = journal.batch(first, self._policy.piece_bytes, upto=upto)[-1]
        end = self._marks.covering(last.index)
        size = journal.bytes_between(LogIndex(head.at.index), LogIndex(end.index))
        timed, unix_ms = [], head.at.unix_ms
        mark = self._marks.covering(first)
        for entry in journal.batch(first, size, upto=LogIndex(end.index)):
            if entry.index > mark.index:
                mark = self._marks.covering(entry.index)
            unix_ms = max(unix_ms, mark.unix_ms)
            timed.append(TimedEntry(entry, unix_ms))
        piece = Changes(head.chain, first, replace(end, unix_ms=unix_ms), term, self._writer)
        return piece, LogSlice(head.digest, timed)

    def _changes_sent(self, session: _Session, before: Head, result: tuple[Head, int]) -> None:
        head, size = result
        self.written_bytes += size
        if session is self._session and session.head is before:
            session.head, session.unsent = head, None
            if self._full is not None and head.at.index == self._full.full.at.index:
                self._full.digest = head.digest
            self._step()

    # --- full backups and retention

    def _advance_bulk(self, session: _Session, head: Head) -> None:
        full, now = self._full, self._member.clock.monotonic()
        if full is None:
            if not self._bulk.is_ready or self._is_corrupt():
                return
            if now >= session.next_sweep_at:
                self._sweep(session, head.chain)
            elif now >= session.next_full_at and self._is_full_due(session.last_full):
                self._begin_full(session, head)
        elif full.is_complete:
            logger.info("finished a full backup", extra={"revision": full.full.at.revision})
            self._drop_full()
            session.last_full = full.full.at
            session.next_sweep_at = session.full_backoff_s = 0.0
        elif why := "a corruption alarm is raised" if self._is_corrupt() else full.why_hopeless():
            logger.error("gave up a full backup, which is retried", extra={"why": why})
            self._drop_full()
            self._fulls_given_up += 1
            backoff_s = max(2 * session.full_backoff_s, _FULL_BACKOFF_MIN_S)
            session.full_backoff_s = min(backoff_s, _FULL_BACKOFF_MAX_S)
            session.next_full_at = now + session.full_backoff_s
            session.next_sweep_at = 0.0  # frees the space of its parts
        else:
            full.advance()

    def _is_full_due(self, last: Point | None) -> bool:
        if last is None:
            return True
        is_old = self._now_ms() - last.unix_ms >= 1000 * self._policy.full_interval_s
        return is_old and last.index < self._marks.newest.index and not self._changes.is_failing

    def _begin_full(self, session: _Session, head: Head) -> None:
        at = replace(self._marks.newest, unix_ms=max(self._now_ms(), head.at.unix_ms))
        if self._member.keyspace.applied_index != at.index:
            return  # that applied deferred entries
        self._full = FullBackup(
            self._member,
            Full(head.chain, at, session.term, self._writer),
            archive=self._archive,
            lane=self._bulk,
            policy=self._policy,
            written=self._count_written,
        )
        if head.at.index == at.index:
            self._full.digest = head.digest
        self._full.advance()

    def _drop_full(self) -> None:
        if self._full is not None:
            self._full.close()
            self._full = None

    def _sweep(self, session: _Session, chain: Chain) -> None:
        now_ms, retention_s = self._now_ms(), self._policy.retention_s
        horizon_ms = now_ms - int(1000 * retention_s) if retention_s else -1
        # Set now: a target that forbids deletes must still get full backups.
        session.next_sweep_at = self._member.clock.monotonic() + _SWEEP_INTERVAL_S

        def swept(last_full: Point | None) -> None:
            if session.head is None or session.head.chain != chain:
                return
            if last_full is None and session.last_full is not None:
                logger.error("the target has lost its full backups", extra={"chain": chain.id})
                session.unsaved_since_ms = now_ms
            session.last_full = last_full

        fulls = self._fulls_to_keep(session)
        job = Sweep(chain, self._members(), session.term, now_ms, horizon_ms, fulls)
        self._bulk.run(partial(sweep, self._archive.target, job), swept)

    def _fulls_to_keep(self, session: _Session) -> int:
        """Return a period's worth, unless this leader's clock has been steady for a period."""
        clock, policy = self._member.clock, self._policy
        now = clock.monotonic()
        offset_s = clock.unix() - now
        if abs(offset_s - session.clock_offset_s) > _CLOCK_STEP_MIN_S:
            session.clock_offset_s, session.steady_since = offset_s, now
        if now - session.steady_since > policy.retention_s:
            return 0
        return int(policy.retention_s / policy.full_interval_s) + 1  # both ends have one

    # --- the member's state

    def _mark(self) -> None:
        self._marks.add(self._applied())

    def _applied(self) -> Point:
        machine = self._member.machine
        return Point(machine.applied.index, machine.store.revision, self._now_ms())

    def _members(self) -> frozenset[str]:
        attributes = self._member.machine.attributes.values()
        return frozenset({self._writer, *(writer_tag(member.birth) for member in attributes)})

    def _now_ms(self) -> int:
        return int(1000 * self._member.clock.unix())

    def _is_timely(self, head: Head, last_full: Point | None) -> bool:
        """Times in a chain never decrease, so a clock that is far behind them needs a new one."""
        newest_ms = max(head.at.unix_ms, last_full.unix_ms if last_full else 0)
        return newest_ms <= self._now_ms() + CLOCK_STEP_MS

    def _is_corrupt(self) -> bool:
        """Whether this keyspace may be wrong, so that it must not replace older backups."""
        return self._member.machine.alarms.is_raised(CORRUPT)

    def _count_written(self, size: int) -> None:
        self.written_bytes += size


def _write_changes(archive: Archive, piece: Changes, content: LogSlice) -> tuple[Head, int]:
    size = archive.write(str(piece), content.encode())
    return Head(piece.chain, piece.end, content.digest_after()), size
