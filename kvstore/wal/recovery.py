"""Reads the WAL at startup: finds its end, and distinguishes a torn tail from data loss.

The chain of records is followed from the oldest segment until it ends. Everything after the end is
then searched for intact records, to find the highest durable position that any of them holds. If
that position is beyond the end, acknowledged data is lost, and `CorruptWal` is raised. Otherwise
nothing after the end was ever acknowledged, and it is truncated.

A directory that was copied twice, as by `rsync` without `--delete`, also has segments that were
released in between. They are ignored if the newer ones hold every entry above the base.

This module does not write: `Recovery` says where to truncate, and `WriteAheadLog.open` does it.
"""

from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from kvstore.base.errors import CorruptWal
from kvstore.wal.disk import Disk
from kvstore.wal.record import RECORD_HEADER_BYTES, Record, RecordType, decode_state
from kvstore.wal.segment import (
    HEADER_BYTES,
    SUFFIX,
    Segment,
    WalIdentity,
    parse_header,
    segment_name,
)
from kvstore.wal.segment_reader import PIECE_BYTES, SegmentReader

MAX_INDEX = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class WalBase:
    """The start of the log: entries at or below `index` exist only in the keyspace."""

    index: int
    term: int
    membership: bytes
    """The encoded membership at `index`."""
    generation: int
    """The number of the current keyspace directory."""


NO_BASE = WalBase(0, 0, b"", 0)


class WalEntry(NamedTuple):
    """An entry of the replicated log."""

    log_index: int
    term: int
    kind: int
    data: bytes


@dataclass(slots=True, kw_only=True)
class Recovery:
    """The result of reading a log."""

    base: WalBase
    entries: list[WalEntry]
    term: int
    vote: int
    last_index: int
    segments: list[Segment]
    """Oldest first; new records are appended to the last one."""
    last_crc: int
    watermark: int
    """The highest position known to be durable."""
    dirty_until: int
    """The offset in the last segment's records from which all bytes are zero."""
    missing_bytes: int
    """The number of bytes by which the last segment's file is too short."""
    dropped: list[Path]
    """Segments after the end of the log, to be removed newest first."""
    obsolete: list[Path]
    """Segments before the start of the log."""
    notes: list[str]


class _Hole(NamedTuple):
    """Records are missing before a segment. That is a loss unless the log can begin there."""

    next_segment: int
    text: str


def recover(
    directory: Path,
    names: list[str],
    disk: Disk,
    identity: WalIdentity,
    *,
    piece_bytes: int = PIECE_BYTES,
) -> Recovery | None:
    """Return the content of the log in `directory`, or None if no log was ever completed there.

    Files are read in pieces of `piece_bytes`, which must hold at least a segment header.

    Raises:
        CorruptWal: acknowledged data is lost; the message has the file and the offset.
        WrongDataDirectory: the log belongs to another member or cluster.
    """
    paths = [directory / name for name in sorted(names) if name.endswith(SUFFIX)]
    if not paths:
        return None
    found = _missing_segment(paths) or _read(directory, paths, disk, identity, piece_bytes)
    if not isinstance(found, _Hole):
        return found
    rest = [path.name for path in paths[found.next_segment :]]
    try:
        recovery = recover(directory, rest, disk, identity, piece_bytes=piece_bytes)
    except CorruptWal as problem:
        raise CorruptWal(found.text) from problem
    if recovery is None:
        raise CorruptWal(found.text)
    recovery.obsolete[:0] = paths[: found.next_segment]
    recovery.notes.append(f"{directory}: removed the obsolete segments before {rest[0]}")
    return recovery


def _read(
    directory: Path, paths: list[Path], disk: Disk, identity: WalIdentity, piece_bytes: int
) -> Recovery | _Hole | None:
    replay = _Replay()
    segments: list[Segment] = []
    dropped: list[Path] = []
    position = crc = watermark = tail_length = tail_until = 0
    for path in paths:
        reader = SegmentReader(disk, path, piece_bytes)
        segment = parse_header(path, reader.piece, identity)
        if not segments:
            position, crc = segment.start, segment.previous
        is_next = not dropped and (segment.start, segment.previous) == (position, crc)
        if is_next:
            crc, promised = _follow(replay, path, reader, segment, crc)
            watermark = max(watermark, promised)
            position = segment.end
        end = HEADER_BYTES + segment.used
        until, length = reader.zeros_from(end)
        watermark = max(watermark, reader.watermark_between(segment.seal, end, until))
        if is_next:
            segments.append(segment)
            tail_length, tail_until = length, until
        else:
            dropped.append(path)
    tail = segments[-1]
    if watermark > position:
        text = (
            f"{directory / tail.name}: offset {HEADER_BYTES + tail.used}: damaged, "
            f"though {watermark - position} bytes from there on were durable"
        )
        if dropped and tail_until <= HEADER_BYTES + tail.used:  # it may be an early copy
            return _Hole(len(segments), text)
        raise CorruptWal(text)
    _check_not_cut(directory, tail, zeros_from=tail_until, file_bytes=tail_length)
    if tail.used == 0:
        if len(segments) == 1:
            _check_never_completed(directory, tail)
            return None
        # A crash came before the segment's state record was written, so it holds nothing.
        dropped.insert(0, directory / tail.name)
        segments.pop()
        tail = segments[-1]
        _check_not_empty(directory, tail)
        tail_length = tail_until = HEADER_BYTES + tail.capacity
    notes = []
    if tail_until > HEADER_BYTES + tail.used or dropped:
        notes.append(
            f"{directory / tail.name}: offset {HEADER_BYTES + tail.used}: "
            "truncated the tail, which was never acknowledged"
        )
    replay.check(directory)
    return Recovery(
        base=replay.base,
        entries=replay.entries,
        term=replay.term,
        vote=replay.vote,
        last_index=replay.last_index,
        segments=segments,
        last_crc=crc,
        watermark=watermark,
        dirty_until=max(0, tail_until - HEADER_BYTES),
        missing_bytes=max(0, HEADER_BYTES + tail.capacity - tail_length),
        dropped=dropped,
        obsolete=[],
        notes=notes,
    )


def _missing_segment(paths: list[Path]) -> _Hole | None:
    """Find a gap. Segments are created and removed one at a time, so no crash leaves one."""
    numbers = [_sequence_of(path) for path in paths]
    for position, newer in enumerate(paths[1:], 1):
        expected = newer.with_name(segment_name(numbers[position - 1] + 1))
        if newer != expected:
            return _Hole(position, f"{expected}: missing, though {newer.name} is there")
    return None


def _sequence_of(path: Path) -> int:
    try:
        return int(path.name.removesuffix(SUFFIX), 16)
    except ValueError:
        raise CorruptWal(f"{path}: not the name of a log segment; move it elsewhere") from None


def _follow(
    replay: "_Replay", path: Path, reader: SegmentReader, segment: Segment, crc: int
) -> tuple[int, int]:
    """Replay the segment's chain of records; return its last CRC and the highest watermark."""
    segment.last_index_before = replay.last_index if replay.first_present else MAX_INDEX
    replay.segments.append(segment)
    offset = HEADER_BYTES
    promised = 0
    while (record := reader.record_at(segment.seal, offset)) and record.previous == crc:
        problem = replay.apply(record)
        if problem:
            raise CorruptWal(f"{path}: offset {offset}: {problem}")
        if record.type == RecordType.ENTRY:
            segment.note_entry(record.log_index, offset - HEADER_BYTES)
        promised = max(promised, record.durable)
        crc = record.crc
        offset += RECORD_HEADER_BYTES + len(record.data)
    segment.used = offset - HEADER_BYTES
    return crc, promised


def _check_not_cut(directory: Path, tail: Segment, *, zeros_from: int, file_bytes: int) -> None:
    """Allow a file to be too short only if zeros show that its records end before the cut.

    No crash shortens a segment, and the records that a cut removes take their watermarks with them.
    """
    is_end_left = zeros_from == HEADER_BYTES + tail.used < file_bytes
    if file_bytes < HEADER_BYTES + tail.capacity and not is_end_left:
        raise CorruptWal(f"{directory / tail.name}: offset {file_bytes}: the file was cut short")


def _check_not_empty(directory: Path, segment: Segment) -> None:
    """Only the newest segment can lack its state record."""
    if segment.used == 0:
        raise CorruptWal(f"{directory / segment.name}: empty, though another segment follows")


def _check_never_completed(directory: Path, segment: Segment) -> None:
    """Allow a missing record only if it is the log's very first, when nothing was acknowledged."""
    if segment.start:
        raise CorruptWal(
            f"{directory / segment.name}: offset {HEADER_BYTES}: damaged, "
            "and the preceding segments were already released"
        )


@dataclass(slots=True)
class _Replay:
    """The state that a chain of records describes."""

    base: WalBase = NO_BASE
    entries: list[WalEntry] = field(default_factory=list)
    """The entries from `first_present` to `last_index`, without gaps, all above the base."""
    first_present: int = 0
    """0 until the first record has been replayed."""
    last_index: int = 0
    term: int = 0
    vote: int = 0
    segments: list[Segment] = field(default_factory=list)

    def apply(self, record: Record) -> str:
        """Replay one record; return a description of any inconsistency, or an empty string."""
        if not self.first_present and record.type != RecordType.STATE:
            return "the oldest segment does not begin with a state record"
        match record.type:
            case RecordType.ENTRY:
                return self._entry(record)
            case RecordType.TRUNCATION:
                return self._truncation(record.log_index)
            case RecordType.HARD_STATE:
                self.term, self.vote = record.term, record.log_index
                return ""
            case RecordType.STATE | RecordType.RESET:
                return self._state(record)
            case unknown:
                return f"unknown record type {unknown}"

    def check(self, directory: Path) -> None:
        """Raise CorruptWal if entries above the base are missing from the segments."""
        if self.base.index + 1 < self.first_present:
            raise CorruptWal(
                f"{directory}: entries {self.base.index + 1} to {self.first_present - 1} are "
                "missing: their segment is gone"
            )

    def _entry(self, record: Record) -> str:
        if record.log_index != self.last_index + 1:
            return f"entry {record.log_index} follows entry {self.last_index}"
        self.entries.append(WalEntry(record.log_index, record.term, record.kind, record.data))
        self.last_index = record.log_index
        return ""

    def _truncation(self, index: int) -> str:
        if index <= self.base.index:
            return f"truncation at {index}, at or below the base {self.base.index}"
        lower_last_index(self.segments, index - 1)
        del self.entries[max(0, index - self.first_present) :]
        self.first_present = min(self.first_present, index)
        self.last_index = min(self.last_index, index - 1)
        return ""

    def _state(self, record: Record) -> str:
        state = decode_state(record.data)
        if state is None:
            return "a state record that is too short"
        if not self.first_present:
            self.last_index = state.last_index
            self.first_present = state.last_index + 1
            lower_last_index(self.segments, state.last_index)
        if state.last_index != self.last_index:
            return f"state of a log that ends at {state.last_index}, not at {self.last_index}"
        if record.type == RecordType.RESET:
            self.entries.clear()
            self.last_index = record.log_index
            self.first_present = record.log_index + 1
            lower_last_index(self.segments, 0)
        elif record.log_index > self.last_index:
            return f"base {record.log_index} above the last entry {self.last_index}"
        self.base = WalBase(record.log_index, record.term, state.membership, state.generation)
        self.term, self.vote = state.term, state.vote
        covered = record.log_index + 1 - self.first_present
        if covered > 0:
            del self.entries[:covered]
            self.first_present += covered
        return ""


def lower_last_index(segments: list[Segment], last_index: int) -> None:
    """Record that older segments hold no valid entry above `last_index`."""
    for segment in segments:
        segment.last_index_before = min(segment.last_index_before, last_index)
