"""Rebuilds a state in an empty keyspace: loads a full backup, and applies the entries after it.

Memory does not depend on the size of the store: each piece is read, applied and dropped.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Final, NamedTuple, assert_never

from kvstore.apply import ApplyTxn, StateMachine
from kvstore.apply.attribution import address_at
from kvstore.apply.command import count_operations, decode_entry, encode_batch, encode_entry
from kvstore.apply.snapshot import CorruptSnapshot, SnapshotBuilder, SnapshotHeader
from kvstore.backend.backend import Backend
from kvstore.backup.archive import Archive
from kvstore.backup.catalog import StoredFull
from kvstore.backup.contents import LogSlice, Manifest, TimedEntry, decode_part, next_digest
from kvstore.backup.errors import BadPiece
from kvstore.backup.log_reader import LogReader
from kvstore.backup.names import Changes
from kvstore.backup.planning import Goal, Recipe
from kvstore.base.ids import LogIndex
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.raft.membership import decode_membership

_REMOVED_PER_STEP: Final = 1000


class Replayed(NamedTuple):
    """The state that a replay has reached."""

    head: SnapshotHeader
    unix_ms: int
    """The time of its last change."""
    fingerprint: bytes
    """Equal for two replays only if they have applied the same requests."""
    has_alarms: bool
    revision: int


def replay(
    archive: Archive, recipe: Recipe, backend: Backend, progress: Callable[[int], None]
) -> Replayed:
    """Fill `backend` with the state at the recipe's goal. `progress` gets the size of each piece.

    Raises:
        BackupError: a piece cannot be used. Discard the backend.
        StorageFull: the keyspace does not fit on the disk.
    """
    base = recipe.base
    try:
        manifest = Manifest.decode(base.manifest, archive.read(base.manifest))
        head = load_full(archive, base, backend, progress)
    except BadPiece as problem:
        raise BadPiece(
            f"{problem}. Move {base.full} away to use an earlier full backup"
        ) from problem
    replayer = _Replayer(backend, recipe.goal, manifest.digest, base.full.at.unix_ms)
    for piece, entries in _new_entries(archive, recipe, manifest, progress):
        replayer.apply(piece, entries)
    applied = replayer.machine.applied
    return Replayed(
        replace(head, index=applied.index, term=applied.term),
        replayer.unix_ms,
        replayer.digest,
        replayer.machine.alarms.any_raised,
        replayer.machine.store.revision,
    )


def load_full(
    archive: Archive, base: StoredFull, backend: Backend, progress: Callable[[int], None]
) -> SnapshotHeader:
    """Load a full backup into an empty keyspace. Raises `BadPiece` if that is impossible."""
    builder = SnapshotBuilder(backend, None)
    name = base.manifest
    try:
        for name, read in zip(base.part_names(), archive.read_each(base.part_names()), strict=True):
            for chunk in decode_part(read.result()):
                builder.add(chunk)
            _release_pages(backend)
            progress(base.sizes[name])
        head = builder.require_complete()
    except CorruptSnapshot as problem:
        raise BadPiece(f"{name}: {problem}") from problem
    if head.index != base.full.at.index:
        raise BadPiece(f"{base.full} is foreign: it holds the state at log entry {head.index}")
    progress(base.sizes[base.manifest])
    return head


def _new_entries(
    archive: Archive, recipe: Recipe, manifest: Manifest, progress: Callable[[int], None]
) -> Iterator[tuple[Changes, list[TimedEntry]]]:
    log = LogReader(recipe.base.full.at.index, manifest.digest, recipe.base.manifest)
    reached = recipe.base.full.at
    reads = archive.read_each(map(str, recipe.changes))
    for (piece, size), read in zip(recipe.changes.items(), reads, strict=True):
        try:
            entries = log.add(piece, LogSlice.decode(piece, read.result()))
        except BadPiece as problem:
            if not recipe.goal.is_after(reached):
                return  # it holds no change that the goal needs
            hint = f"--to-revision {reached.revision} restores the state before that"
            raise BadPiece(f"{problem}. {hint}") from problem
        if entries:
            yield piece, entries
            reached = piece.end
        progress(size)


class _Replayer:
    """Applies entries until the goal is reached, and ignores the rest."""

    def __init__(self, backend: Backend, goal: Goal, digest: bytes, unix_ms: int) -> None:
        self.machine = StateMachine(backend)
        self.digest = digest
        self.unix_ms = unix_ms
        self._goal = goal
        self._is_done = False

    def apply(self, piece: Changes, timed: Sequence[TimedEntry]) -> None:
        if self._is_done:
            return
        entries = [entry for entry, _ in timed]
        if self._goal.is_before(piece.end):
            self._is_done = True
            entries = self._until_goal(timed)
        if not entries:
            return
        txn = begin_entries(self.machine, entries)
        for entry in entries:
            apply_entry(txn, entry)
            self.digest = next_digest(self.digest, entry)
        self.machine.backend.reserve_written()
        txn.commit()
        # A new leader's clock may be behind the time of the full backup.
        self.unix_ms = max(self.unix_ms, timed[len(entries) - 1].unix_ms)
        revision = self.machine.store.revision
        expected = self._goal.revision if self._is_done else piece.end.revision
        if expected not in {None, revision}:
            raise BadPiece(
                f"{piece} leads to revision {revision}, not {expected}: restore it with the "
                "version that wrote it"
            )
        free_space(self.machine)

    def _until_goal(self, timed: Sequence[TimedEntry]) -> list[Entry]:
        revision, unix_ms = self._goal.revision, self._goal.unix_ms
        if unix_ms is not None:
            return [entry for entry, _ in takewhile(lambda item: item.unix_ms <= unix_ms, timed)]
        assert revision is not None
        entries = [entry for entry, _ in timed]
        # Only applying a request shows whether it creates a revision, and one request cannot be
        # rolled back. So the place to stop is found in a transaction that is thrown away.
        trial = begin_entries(self.machine, entries)
        try:
            return _until_revision(trial, entries, revision)
        finally:
            trial.txn.abort()
            self.machine = StateMachine(self.machine.backend)  # its leases and users have changed


def begin_entries(machine: StateMachine, entries: Sequence[Entry]) -> ApplyTxn:
    """Begin the transaction in which `apply_entry` applies these entries."""
    size = sum(len(entry.data) for entry in entries)
    return machine.begin_apply(
        size, sum(map(_operation_count, entries)), is_awaited=lambda _: False
    )


def free_space(machine: StateMachine) -> None:
    """Free compacted history as a member does, so that the result is no larger than it."""
    backend = machine.backend
    while (removal := machine.store.removal()) is not None:
        backend.reserve(0, 0, removals=_REMOVED_PER_STEP)
        txn = backend.begin_write(is_short=True)
        removal.step(txn, _REMOVED_PER_STEP)
        txn.commit()
        _release_pages(backend)
    _release_pages(backend)


def _release_pages(backend: Backend) -> None:
    """Checkpoint when a member would: until then no page is reused, and the file only grows."""
    if backend.needs_checkpoint:
        checkpoint = backend.begin_checkpoint()
        checkpoint.make_durable()
        checkpoint.finish()


def _until_revision(trial: ApplyTxn, entries: Sequence[Entry], revision: int) -> list[Entry]:
    """Return the entries up to the request that creates `revision + 1`; the last may be cut."""
    index = entries[0].index
    for position, entry in enumerate(entries):
        # A request creates at most one revision.
        may_cross = trial.revision + _operation_count(entry) > revision
        steps = _single_requests(entry) if may_cross else [entry.data]
        for count, data in enumerate(steps):
            apply_entry(trial, replace(entry, index=index, data=data))
            index = LogIndex(index + 1)
            if trial.revision > revision:
                batches = [step.removeprefix(encode_entry([])) for step in steps[:count]]
                cut = [replace(entry, data=encode_entry(batches))] if count else []
                return [*entries[:position], *cut]
    return list(entries)


def _single_requests(entry: Entry) -> list[bytes]:
    """Split a command entry into one for each request."""
    singles = []
    for batch in decode_entry(entry.data):
        requests = [(kind, [raw]) for kind, payloads in batch.operations for raw in payloads]
        for position, request in enumerate(requests):
            address = address_at(batch.addresses, position)
            encoded = encode_batch(batch.id, [request], [address] if address else None)
            singles.append(encode_entry([encoded]))
    return singles


def _operation_count(entry: Entry) -> int:
    return count_operations(entry.data) if entry.kind is EntryKind.COMMAND else 0


def apply_entry(txn: ApplyTxn, entry: Entry) -> None:
    """Apply an entry of any kind, without yielding."""
    match entry.kind:
        case EntryKind.COMMAND:
            for _ in txn.apply(entry.index, entry.term, entry.data):
                pass
        case EntryKind.MEMBERSHIP:
            membership = decode_membership(entry.data)
            txn.set_membership(entry.data, membership.removed, len(membership.members))
            txn.skip(entry.index, entry.term)
        case EntryKind.NOOP:
            txn.apply_noop(entry.index, entry.term, entry.data)
        case _:
            assert_never(entry.kind)
