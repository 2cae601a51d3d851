"""Lists who changed what, by replaying a continuous backup.

The log has requests. Only applying them shows which keys a range held, which branch a transaction
took, and what was denied. Memory does not depend on the size of the store, as in `replay`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from kvstore.apply import Outcome, Reply, StateMachine
from kvstore.backend.backend import Backend
from kvstore.backup import replay
from kvstore.backup.ancestry import Ancestry
from kvstore.backup.archive import Archive
from kvstore.backup.catalog import ChainListing, StoredFull, gap_text, run_after
from kvstore.backup.contents import LogSlice, Manifest, TimedEntry
from kvstore.backup.errors import BadPiece
from kvstore.backup.log_reader import LogReader
from kvstore.backup.logged_requests import LoggedRequest, Subject, logged_requests
from kvstore.backup.names import Changes, Point
from kvstore.base.errors import AuthRevisionOld, PermissionDenied, UserNameEmpty
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.authors import ADDRESS, UNKNOWN
from kvstore.raft.consensus import EntryKind

_DENIALS: Final = (PermissionDenied, UserNameEmpty, AuthRevisionOld)


class Record(NamedTuple):
    """One changed key, one change to users or roles, or one thing that a request failed to do."""

    unix_ms: int
    revision: int
    """That of a changed key, or else 0."""
    author: str
    """As in `mvcc.authors`."""
    request: str
    result: str
    """"created", "changed" or "deleted" for a key; otherwise "done", "denied" or "refused"."""
    subject: Subject
    error: str = ""


@dataclass(frozen=True, slots=True)
class Filter:
    """Selects records. None selects all."""

    keys: KeyRange | None = None
    author: str | None = None
    """A user's name, or an address with or without its port."""
    since_ms: int | None = None
    until_ms: int | None = None

    def covers(self, first_ms: int, last_ms: int) -> bool:
        """Whether any of this time is selected."""
        is_early = self.since_ms is not None and last_ms < self.since_ms
        return not is_early and (self.until_ms is None or first_ms <= self.until_ms)

    def selects(self, record: Record) -> bool:
        """Whether to list a record."""
        return (
            self.covers(record.unix_ms, record.unix_ms)
            and (self.author is None or self.author in _names(record.author))
            and (self.keys is None or _overlap(self.keys, record.subject.keys))
        )


class Stretch(NamedTuple):
    """A full backup, and the pieces that follow it without a gap."""

    base: StoredFull
    pieces: list[Changes]
    listed_index: int
    """An earlier stretch has the entries up to this one."""

    @property
    def end(self) -> Point:
        """The state after its last piece."""
        return max([self.base.full.at, *(piece.end for piece in self.pieces)])


def plan_audit(found: Sequence[ChainListing], wanted: Filter) -> tuple[list[Stretch], list[str]]:
    """Return what to replay, oldest first, and a description of each gap in the selected time."""
    stretches: list[Stretch] = []
    gaps: list[str] = []
    for history in Ancestry(found).histories:
        listed_index = 0
        for listing in history.chains:
            pieces, fulls = sorted(listing.all_changes()), listing.complete
            if not fulls and wanted.covers(listing.chain.unix_ms, listing.reach.unix_ms):
                gaps.append(f"chain {listing.chain.id} has no complete full backup")
            while fulls:
                base = _base(fulls, wanted)
                run, following = run_after(base.full.at, pieces)
                stretch = Stretch(base, run, listed_index)
                end = stretch.end
                if run and wanted.covers(base.full.at.unix_ms, end.unix_ms):
                    stretches.append(stretch)
                    listed_index = max(listed_index, end.index)
                fulls = [stored for stored in fulls if stored.full.at.index > end.index]
                resumed = fulls[0].full.at if fulls else listing.last_written
                if resumed.index > end.index and wanted.covers(end.unix_ms, resumed.unix_ms):
                    cause = gap_text(end, following) if following else "a piece is missing"
                    gaps.append(f"the changes from {end} to {resumed} are left out: {cause}")
    return stretches, gaps


def _base(fulls: Sequence[StoredFull], wanted: Filter) -> StoredFull:
    """Return the last full backup before the selected time, or else the first."""
    base = fulls[0]
    for stored in fulls:
        if wanted.since_ms is None or stored.full.at.unix_ms >= wanted.since_ms:
            break
        base = stored
    return base


def audit(archive: Archive, stretch: Stretch, wanted: Filter, backend: Backend) -> Iterator[Record]:
    """Replay a stretch in an empty `backend`, and yield the selected records.

    Raises:
        BackupError: a piece cannot be used.
        StorageFull: the keyspace does not fit on the disk.
    """
    base = stretch.base
    manifest = Manifest.decode(base.manifest, archive.read(base.manifest))
    replay.load_full(archive, base, backend, lambda _: None)
    machine = StateMachine(backend)
    log = LogReader(base.full.at.index, manifest.digest, base.manifest)
    reads = archive.read_each(map(str, stretch.pieces))
    for piece, read in zip(stretch.pieces, reads, strict=True):
        entries = log.add(piece, LogSlice.decode(piece, read.result()))
        if not entries:
            continue
        before = machine.store.revision
        for index, record in _replayed(machine, entries):
            if index > stretch.listed_index and wanted.selects(record):
                yield record
        if machine.store.revision != piece.end.revision:
            raise BadPiece(
                f"{piece} leads to revision {machine.store.revision}, not {piece.end.revision}, so "
                f"the list may be wrong after revision {before}: use the version that wrote it"
            )
        if wanted.until_ms is not None and piece.end.unix_ms > wanted.until_ms:
            return
        replay.free_space(machine)


def _replayed(machine: StateMachine, timed: Sequence[TimedEntry]) -> Iterator[tuple[int, Record]]:
    """Apply entries in one transaction; yield their records, each with its entry's index."""
    revision = machine.store.revision
    txn = replay.begin_entries(machine, [entry for entry, _ in timed])
    migrated_index = 0
    for entry, _ in timed:
        if machine.lessor.is_standby:
            migrated_index = entry.index
        replay.apply_entry(txn, entry)
    machine.backend.reserve_written()
    result = txn.commit()
    outcomes = (outcome for _, parts in result.batches for part in parts for outcome in part)
    changes = iter(result.changes)
    for entry, unix_ms in timed:
        for request in logged_requests(entry.data) if entry.kind is EntryKind.COMMAND else ():
            outcome = next(outcomes)
            author = UNKNOWN if entry.index <= migrated_index else request.author
            if not isinstance(outcome, Reply) or outcome.revision <= revision:
                for record in _without_revision(request, outcome, unix_ms, author):
                    yield entry.index, record
                continue
            revision, events = next(changes)
            assert revision == outcome.revision, "a revision without its request"
            for event in events:
                what = "deleted" if event.is_delete else "created" if event.is_create else "changed"
                subject = Subject(KeyRange.single(event.key))
                yield entry.index, Record(unix_ms, revision, author, request.name, what, subject)


def _without_revision(
    request: LoggedRequest, outcome: Outcome, unix_ms: int, author: str
) -> list[Record]:
    """Return the records of a request that has changed no key."""
    if isinstance(outcome, Reply):
        is_listed, result, error = request.is_administration, "done", ""
    else:
        is_listed, error = bool(request.name), outcome.message
        result = "denied" if isinstance(outcome, _DENIALS) else "refused"
    subjects = request.subjects() if is_listed else []
    return [Record(unix_ms, 0, author, request.name, result, named, error) for named in subjects]


def _names(author: str) -> tuple[str, ...]:
    """Return the names by which an author can be selected."""
    name = author[1:]
    if author.startswith(ADDRESS):
        return name, name.rpartition(":")[0].strip("[]")
    return (name,) if name else ()


def _overlap(wanted: KeyRange, keys: KeyRange | None) -> bool:
    if keys is None:
        return False
    start = max(wanted.start, keys.start)
    return all(end is None or start < end for end in (wanted.end, keys.end))
