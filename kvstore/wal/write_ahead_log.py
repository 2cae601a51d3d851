"""One member's write-ahead log: makes entries, term and vote durable before they are used.

Appending only encodes records in memory. `begin_sync` packages the new records as a job for the
sync thread, and `finish_sync`, on the event loop, advances `durable_sequence`. Several jobs may be
outstanding; they run in order.
"""

from collections import deque
from dataclasses import dataclass, replace
from pathlib import Path
from threading import Lock
from typing import Final

from kvstore.base import failpoint
from kvstore.base.entropy import Entropy
from kvstore.base.errors import StorageFull
from kvstore.base.full_disk import MAKE_SPACE, is_full, translate_disk_full
from kvstore.base.limits import KIB, Limits
from kvstore.wal.directory import LogDirectory
from kvstore.wal.disk import Disk
from kvstore.wal.entry_reader import ReadJob
from kvstore.wal.jobs import (
    BLANK_SUFFIX,
    KEPT_NAME,
    SPARES_MAX,
    MaintenanceJob,
    Piece,
    Spare,
    SyncJob,
    make_fresh,
)
from kvstore.wal.record import (
    RECORD_HEADER_BYTES,
    RecordType,
    State,
    encode,
    encode_state,
    sealable,
)
from kvstore.wal.recovery import NO_BASE, Recovery, WalBase, WalEntry, lower_last_index, recover
from kvstore.wal.segment import HEADER_BYTES, SUFFIX, Segment, WalIdentity

_KEPT_FOR_VOTES_BYTES: Final = 64 * KIB
"""Kept free in the last segment on a full disk, so that term and vote can still be written."""

_GROWTH: Final = 4
"""The factor by which each segment is larger than the previous one, up to the limit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovered:
    """The content of a log when it was opened; all of it is durable."""

    base: WalBase
    entries: list[WalEntry]
    """The entries above the base, without gaps."""
    term: int
    vote: int
    """0 if there was no vote in `term`."""
    is_new: bool
    """Whether the directory had no log, so that an empty one was created."""
    failure: str
    """The failure that an earlier run recorded, or empty. See `WriteAheadLog.forget_failure`."""
    notes: list[str]
    """Messages for the operator about torn tails that were truncated."""


class WriteAheadLog:
    """The WAL. Its methods run on the event loop, and the jobs that it returns in other threads.

    Invariants: positions and sequences only grow. `durable_sequence` and the durable position never
    pass the end of a finished sync. After the first failed write or fsync, every call raises.
    """

    def __init__(
        self,
        directory: LogDirectory,
        limits: Limits,
        identity: WalIdentity,
        entropy: Entropy,
    ) -> None:
        """Use `open` instead of calling this directly."""
        self._directory = directory
        self._limits = limits
        self._identity = identity
        self._entropy = entropy
        self._io_lock = Lock()
        self._base = NO_BASE
        self._retained_after: int | None = None
        self._term = 0
        self._vote = 0
        self._last_index = 0
        self._segments: list[Segment] = []
        self._crc = 0
        self._sequence = 0
        self._durable_sequence = 0
        self._durable_position = 0
        self._pieces: list[Piece] = []
        self._buffers: list[bytes] = []
        self._outstanding: deque[SyncJob] = deque()
        self._released: deque[tuple[int, Segment]] = deque()
        self._retired: list[Segment] = []
        self._spares: deque[Spare] = deque()
        self.is_full = False
        """Whether the last attempt to create a spare segment found the disk full."""
        self._maintenance: MaintenanceJob | None = None
        self._maintenance_count = 0

    @classmethod
    def open(
        cls,
        directory: Path,
        *,
        disk: Disk,
        limits: Limits,
        identity: WalIdentity,
        entropy: Entropy,
    ) -> "tuple[WriteAheadLog, Recovered]":
        """Open the log in `directory`, or create an empty one. Blocks on the disk.

        Truncates a torn tail, and makes the remaining records durable.

        Raises:
            CorruptWal: durable records are damaged. Nothing was changed.
            WrongDataDirectory: the log has another cluster, member or format version.
            WalFailed: the disk failed.
            StorageFull: there is no space for a log.
        """
        place = LogDirectory(directory, disk)
        wal = cls(place, limits, identity, entropy)
        try:
            with translate_disk_full(f"{directory}: {MAKE_SPACE}"):
                return wal, wal._open()
        except StorageFull:
            wal.close()  # the caller tries again
            raise
        except OSError as error:
            raise place.fail(error) from error

    # --- appending

    def append_entry(self, index: int, term: int, kind: int, data: bytes) -> int:
        """Append the next entry; return the record's sequence number."""
        assert index == self._last_index + 1, (index, self._last_index)
        sequence = self._append(RecordType.ENTRY, kind, index, term, data)
        segment = self._segments[-1]
        segment.note_entry(index, segment.used - RECORD_HEADER_BYTES - len(data))
        self._last_index = index
        return sequence

    def append_truncation(self, index: int) -> int:
        """Discard the entries from `index` on, which must be above the commit index."""
        assert self._base.index < index <= self._last_index, (index, self._last_index)
        sequence = self._append(RecordType.TRUNCATION, 0, index, 0, b"")
        self._last_index = index - 1
        lower_last_index(self._segments, index - 1)
        return sequence

    def append_hard_state(self, term: int, vote: int) -> int:
        """Set the term and the vote (0 for none).

        The term may be lower than the previous one, if that did not fit on disk and was never used.
        """
        sequence = self._append(RecordType.HARD_STATE, 0, vote, term, b"")
        self._term, self._vote = term, vote
        return sequence

    def append_reset(self, index: int, term: int, membership: bytes, generation: int) -> int:
        """Discard all entries; the keyspace `generation` at (index, term) becomes the base."""
        base = WalBase(index, term, membership, generation)
        sequence = self._append_state(RecordType.RESET, base)
        self._last_index = index
        self._retained_after = None
        lower_last_index(self._segments, 0)
        self._release_segments()
        return sequence

    def append_generation(self, generation: int) -> int:
        """Record which keyspace directory is current, without changing the entries."""
        return self._append_state(RecordType.STATE, replace(self._base, generation=generation))

    def release(self, index: int, term: int, membership: bytes) -> int:
        """Advance the base, because entries at or below `index` are durable in the keyspace.

        `term` and `membership` are those at `index`. Once the record is durable,
        `begin_maintenance` removes the segments that hold only such entries, but see `retain`.
        """
        assert self._base.index <= index <= self._last_index, (index, self._last_index)
        base = WalBase(index, term, membership, self._base.generation)
        sequence = self._append_state(RecordType.STATE, base)
        self._release_segments()
        return sequence

    # --- reading

    def retain(self, after: int | None) -> None:
        """Keep the entries after this index readable, also below the base, until a restart."""
        self._retained_after = after
        self._release_segments()
        self._retire_released()

    def begin_read(self, since: int, upto: int, bytes_max: int) -> ReadJob:
        """Return a job that reads the first of these entries, which are durable and committed."""
        for segment in reversed(self._segments):
            if segment.last_index_before < since:
                directory, wanted = self._directory, range(since, upto + 1)
                return ReadJob(directory.disk, directory.path, segment, wanted, bytes_max)
            upto = min(upto, segment.last_index_before)
        raise AssertionError(f"entry {since} was not retained")

    # --- syncing

    def begin_sync(self) -> SyncJob | None:
        """Return a job for the new records; None if there are none or too many jobs are pending."""
        self._directory.check_usable()
        if len(self._outstanding) >= self._limits.entries_in_flight_max:
            return None
        return self._begin_sync()

    def finish_sync(self, job: SyncJob) -> None:
        """Finish a job that has run: everything up to `job.sequence` is now durable.

        Raises:
            WalFailed: this job or an earlier one failed.
        """
        self._directory.check_usable()
        assert job.is_durable
        if job.position <= self._durable_position:
            return  # `sync` has overtaken it
        while self._outstanding and self._outstanding[0].position <= job.position:
            assert self._outstanding.popleft().is_durable
        self._durable_sequence = job.sequence
        self._durable_position = job.position
        if self._released:
            self._retire_released()

    def sync(self) -> None:
        """Make all appended records durable before returning, even if jobs are pending.

        Raises:
            WalFailed: the disk failed.
            StorageFull: the disk is full; the records remain queued.
        """
        self._directory.check_usable()
        own = self._begin_sync()
        try:
            while self._outstanding:
                job = self._outstanding[0]
                job.run()
                self.finish_sync(job)
        except StorageFull:
            if own is not None:  # nothing else would retry it, so merge it into the next job
                assert self._outstanding.pop() is own
                self._pieces = own.pieces
                self._buffers = self._pieces[-1].buffers
            raise

    def ensure_space(self, data_bytes: int) -> None:
        """Make all appended records durable, and ensure that there is space for one more.

        This is for records that must be written synchronously and cannot wait for the sync thread.

        Raises:
            WalFailed: the disk failed.
            StorageFull: the disk is full; retrying is cheap.
        """
        self._directory.check_usable()
        if any(job.lacks_space for job in self._outstanding):
            raise StorageFull(
                f"{self._directory.path}: appended records are waiting for disk space"
            )
        self.sync()
        segment = self._segments[-1]
        if segment.used + RECORD_HEADER_BYTES + data_bytes <= segment.capacity or self._spares:
            return
        if self.is_full:
            raise StorageFull(f"{self._directory.path}: no space for the next segment")
        try:
            with translate_disk_full():
                capacity = self._next_capacity()
                blank = make_fresh(self._directory, KEPT_NAME, capacity)
                self._spares.append(Spare(blank, capacity))
        except OSError as error:
            raise self._directory.fail(error) from error

    @property
    def has_unsynced(self) -> bool:
        """Whether there are appended records that are not part of a job yet."""
        return bool(self._pieces)

    @property
    def sequence(self) -> int:
        """The sequence number of the last appended record."""
        return self._sequence

    @property
    def durable_sequence(self) -> int:
        """All records up to this sequence number survive a power failure."""
        return self._durable_sequence

    # --- space

    def begin_maintenance(self) -> MaintenanceJob | None:
        """Return a job that removes and prepares segments, or None if there is nothing to do.

        At most one runs at a time. Without it, released segments are not removed, and an append
        must wait while a new segment is created.
        """
        self._directory.check_usable()
        if self._maintenance is not None or (self._spares and not self._retired):
            return None
        self._maintenance_count += 1
        self._maintenance = MaintenanceJob(
            self._directory,
            retired=self._retired,
            spares=len(self._spares),
            number=self._maintenance_count,
            capacity=self._next_capacity(),
        )
        self._retired = []
        return self._maintenance

    def finish_maintenance(self, job: MaintenanceJob) -> None:
        """Finish a maintenance job that has run, whether or not it raised `StorageFull`."""
        self._directory.check_usable()
        assert job is self._maintenance
        self._maintenance = None
        if job.spare is not None:
            self._spares.append(job.spare)
        # Appends may have used the last spare meanwhile, which does not mean the disk is full.
        self.is_full = job.lacks_space and not self._spares

    def require_space(self, data_bytes: int) -> None:
        """Check that there appears to be space for an entry, without reserving it.

        Raises:
            StorageFull: the entry needs a new segment, and there is no space for one.
        """
        segment = self._segments[-1]
        needed = (
            RECORD_HEADER_BYTES + data_bytes + min(_KEPT_FOR_VOTES_BYTES, segment.capacity // 8)
        )
        if self.is_full and segment.used + needed > segment.capacity:
            raise StorageFull(f"{self._directory.path}: no space for the next segment")

    @property
    def position(self) -> int:
        """Bytes appended since the log was created."""
        return self._segments[-1].end

    @property
    def retained_bytes(self) -> int:
        """Bytes from the start of the oldest retained segment to the end of the log."""
        return self._segments[-1].end - self._segments[0].start

    def index_to_retain(self, bytes_max: int) -> int:
        """Return the lowest index to `release` so that at most `bytes_max` are retained.

        The result is at or below the current base if nothing needs to be released. The last segment
        is always retained.
        """
        end = self._segments[-1].end
        for segment in self._segments:
            if end - segment.start <= bytes_max:
                return segment.last_index_before
        return self._segments[-1].last_index_before

    # --- failure and shutdown

    def forget_failure(self) -> None:
        """Remove the record of an earlier run's failure, once the keyspace has been restored."""
        try:
            self._directory.forget_failure()
        except OSError as error:
            raise self._directory.fail(error) from error

    def close(self) -> None:
        """Close the files without syncing; records after the last sync may be lost."""
        for segment in [*self._segments, *self._retired, *[each for _, each in self._released]]:
            segment.close()

    # --- internals: appending

    def _append(self, record_type: int, kind: int, index: int, term: int, data: bytes) -> int:
        if self._directory.failure:
            self._directory.check_usable()
        segment = self._segments[-1]
        size = RECORD_HEADER_BYTES + len(data)
        if segment.used + size > segment.capacity:
            segment = self._begin_segment(size)
        self._encode(segment, record_type, kind, index, term, data)
        self._sequence += 1
        return self._sequence

    def _encode(  # noqa: PLR0913, PLR0917  # the fields of a record, positional for the hot path
        self, segment: Segment, record_type: int, kind: int, index: int, term: int, data: bytes
    ) -> None:
        header, self._crc = encode(
            segment.seal, record_type, kind, index, term, data, self._crc, self._durable_position
        )
        if not self._pieces:
            self._pieces.append(Piece(segment, segment.used))
            self._buffers = self._pieces[-1].buffers
        buffers = self._buffers
        buffers.append(header)
        if data:
            buffers.append(data)
        segment.used += RECORD_HEADER_BYTES + len(data)

    def _append_state(self, record_type: RecordType, base: WalBase) -> int:
        last_index = self._last_index
        state = State(base.generation, self._term, self._vote, last_index, base.membership)
        sequence = self._append(record_type, 0, base.index, base.term, encode_state(state))
        self._base = base
        return sequence

    def _begin_segment(self, size: int) -> Segment:
        """Start a new segment with space for its state record and a record of `size` bytes."""
        base = self._base
        state = encode_state(
            State(base.generation, self._term, self._vote, self._last_index, base.membership)
        )
        older = self._segments[-1] if self._segments else None
        needed = RECORD_HEADER_BYTES + len(state) + size
        capacity = max(self._next_capacity(), needed)
        blank: Path | None = None
        if self._spares and self._spares[0].capacity >= needed:
            blank, capacity = self._spares.popleft()
        segment = Segment(
            identity=self._identity,
            sequence=older.sequence + 1 if older is not None else 1,
            segment_id=sealable(self._entropy.bits(64)),
            start=older.end if older is not None else 0,
            previous=self._crc,
            capacity=capacity,
            last_index_before=self._last_index,
        )
        self._segments.append(segment)
        self._pieces.append(Piece(segment, 0, is_new=True, spare=blank))
        self._buffers = self._pieces[-1].buffers
        self._encode(segment, RecordType.STATE, 0, base.index, base.term, state)
        return segment

    def _next_capacity(self) -> int:
        limits = self._limits
        grown = _GROWTH * self._segments[-1].capacity if self._segments else 0
        return min(max(grown, limits.wal_first_segment_bytes), limits.wal_segment_bytes)

    def _release_segments(self) -> None:
        """Queue the oldest segments that the base covers, for removal once the base is durable."""
        segments, upto = self._segments, self._base.index
        if self._retained_after is not None:
            upto = min(upto, self._retained_after)
        while len(segments) > 1 and segments[1].last_index_before <= upto:
            self._released.append((self._sequence, segments.pop(0)))

    def _retire_released(self) -> None:
        while self._released and self._released[0][0] <= self._durable_sequence:
            self._retired.append(self._released.popleft()[1])

    # --- internals: syncing

    def _begin_sync(self) -> SyncJob | None:
        if not self._pieces:
            return None
        job = SyncJob(
            self._directory,
            self._io_lock,
            self._pieces,
            sequence=self._sequence,
            position=self._segments[-1].end,
        )
        self._pieces = []
        self._outstanding.append(job)
        return job

    # --- internals: opening

    def _open(self) -> Recovered:
        disk, directory = self._directory.disk, self._directory.path
        disk.make_directory(directory)
        names = disk.names(directory)
        failure = self._directory.recorded_failure()
        recovery = recover(directory, names, disk, self._identity)
        for name in names:
            if name.endswith(BLANK_SUFFIX):
                self._take_or_remove(directory / name)
        if recovery is None:
            self._make_first(names)
        else:
            self._settle(recovery)
        return Recovered(
            base=self._base,
            entries=recovery.entries if recovery is not None else [],
            term=self._term,
            vote=self._vote,
            is_new=recovery is None,
            failure=failure,
            notes=recovery.notes if recovery is not None else [],
        )

    def _take_or_remove(self, blank: Path) -> None:
        """Reuse a spare from the previous run. Remove other files, which may be partly zeroed."""
        numbered = Spare.found(blank)
        if numbered is None or len(self._spares) >= SPARES_MAX:
            self._directory.disk.unlink(blank)
            return
        number, spare = numbered
        self._spares.append(spare)
        self._maintenance_count = max(self._maintenance_count, number)

    def _make_first(self, names: list[str]) -> None:
        disk, directory = self._directory.disk, self._directory.path
        for name in names:
            if name.endswith(SUFFIX):
                disk.unlink(directory / name)  # a first segment, never completed
        disk.sync_directory(directory)
        self._begin_segment(0)
        self.sync()

    def _settle(self, recovery: Recovery) -> None:
        """Truncate the part that was never acknowledged, and make the rest durable."""
        disk, directory = self._directory.disk, self._directory.path
        self._segments = recovery.segments
        self._crc = recovery.last_crc
        self._base = recovery.base
        self._term, self._vote = recovery.term, recovery.vote
        self._last_index = recovery.last_index
        for path in reversed(recovery.dropped):
            failpoint.hit("wal_before_drop")
            disk.unlink(path)
            disk.sync_directory(directory)
        for segment in recovery.segments:
            if segment.end > recovery.watermark or segment is recovery.segments[-1]:
                self._settle_segment(segment, recovery)
        for path in recovery.obsolete:
            disk.unlink(path)
        self._durable_position = self._segments[-1].end
        self._release_segments()
        self._retire_released()

    def _settle_segment(self, segment: Segment, recovery: Recovery) -> None:
        disk, path = self._directory.disk, self._directory.path / segment.name
        file = segment.file = disk.open(path)
        # Rewrite the tail: after a failed fsync, which may not have been recorded, the page cache
        # can hold data that is marked clean but is not on disk.
        promised = max(0, recovery.watermark - segment.start)
        start = HEADER_BYTES + promised
        file.write(disk.read(path, start, segment.used - promised), start)
        if segment is recovery.segments[-1]:
            size = HEADER_BYTES + segment.capacity
            try:
                file.allocate(size)
            except OSError as error:
                if recovery.missing_bytes or not is_full(error):
                    raise
                # The file already has its full size and blocks, but some filesystems still require
                # free space for this call.
            dirty = max(recovery.dirty_until, 0) - segment.used
            if dirty > 0:
                failpoint.hit("wal_before_truncate")
                file.write_zeros(HEADER_BYTES + segment.used, dirty)
            if recovery.missing_bytes:
                file.write_zeros(size - recovery.missing_bytes, recovery.missing_bytes)
        failpoint.hit("wal_before_sync")
        file.sync()
        failpoint.hit("wal_after_sync")
