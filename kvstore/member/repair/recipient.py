"""Gives a stopped member with an intact log a peer's keyspace. It keeps its ID, log and vote.

The copy is built as the next generation, and made durable. One WAL record then switches to it, so a
crash at any point leaves either the damaged keyspace or the whole new one.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from kvstore.apply.snapshot import CorruptSnapshot, SnapshotBuilder, SnapshotHeader, version_of
from kvstore.backend.backend import Backend
from kvstore.base import failpoint
from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.entropy import Entropy
from kvstore.base.errors import CorruptKeyspace, CorruptWal, LogBehindKeyspace
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.member.bootstrap import Identity
from kvstore.member.interfaces import Keyspaces
from kvstore.member.recovery import RecoveryMark
from kvstore.member.repair.messages import Chunk, Request
from kvstore.raft.journal import Journal
from kvstore.raft.membership import decode_membership
from kvstore.wal import Disk, WalIdentity, WriteAheadLog
from kvstore.wal.write_ahead_log import Recovered

_STREAM_BITS = 63


class IntactLog(NamedTuple):
    """What a repair needs to know of a log that has passed its checks."""

    base_index: LogIndex
    base_term: Term
    generation: int
    """That of the damaged keyspace."""
    removed: frozenset[MemberId]


@dataclass(frozen=True, slots=True, kw_only=True)
class Storage:
    """The storage of a member that is not running. Methods block on the disk."""

    identity: Identity
    keyspaces: Keyspaces
    wal_directory: Path
    disk: Disk
    limits: Limits
    entropy: Entropy

    def intact_log(self, failure: BaseException) -> IntactLog | None:
        """Describe the log; None if `failure` or the log's own checks show that it has a loss."""
        if not isinstance(failure, CorruptKeyspace) or isinstance(failure, LogBehindKeyspace):
            return None
        try:
            with self.opened_log() as (wal, recovered):
                if not recovered.base.index:
                    return None
                journal = Journal(wal, recovered)
        except CorruptWal:
            return None
        generation, removed = recovered.base.generation, journal.membership.removed
        return IntactLog(journal.first_index, journal.first_term, generation, removed)

    @contextmanager
    def opened_log(self) -> Iterator[tuple[WriteAheadLog, Recovered]]:
        """Open the WAL for the block."""
        wal, recovered = WriteAheadLog.open(
            self.wal_directory,
            disk=self.disk,
            limits=self.limits,
            identity=WalIdentity(self.identity.cluster_id, self.identity.member_id),
            entropy=self.entropy,
        )
        try:
            yield wal, recovered
        finally:
            wal.close()


class Recipient:
    """One attempt to fetch a keyspace. Send `request`, and `add` the response, until it is done."""

    def __init__(self, storage: Storage, log: IntactLog, request: Request) -> None:
        self._storage = storage
        self._log = log
        self._generation = max((log.generation, *storage.keyspaces.generations())) + 1
        self._copy: tuple[Backend, SnapshotBuilder] | None = None
        self.request = replace(request, stream=storage.entropy.bits(_STREAM_BITS) or 1, chunk=0)

    def add(self, chunk: Chunk) -> bool:
        """Add the next chunk; return whether that has installed the keyspace.

        Raises:
            CorruptSnapshot, StorageFull: the attempt has failed; call `discard`.
        """
        if not chunk.data:
            raise CorruptSnapshot("the peer has ended the transfer")
        backend, builder = self._copy or self._begin(chunk.data)
        builder.add(chunk.data)
        if builder.head is not None and builder.head.index < self._log.base_index:
            raise CorruptSnapshot("the peer's keyspace does not reach the start of the log")
        self.request = replace(self.request, chunk=self.request.chunk + 1)
        if not builder.is_complete:
            return False
        backend.save()
        self._copy = None  # from here on the WAL may name it, so only a start may remove it
        backend.close()
        self._switch(builder.require_complete(), chunk.term)
        return True

    def discard(self) -> None:
        """Remove an unfinished copy."""
        if self._copy is not None:
            self._copy[0].close()
            self._copy = None
            self._storage.keyspaces.remove(self._generation)

    def _begin(self, header: bytes) -> tuple[Backend, SnapshotBuilder]:
        identity, keyspaces = self._storage.identity, self._storage.keyspaces
        keyspaces.adds_checksums = max(version_of(header), identity.founding_version) >= CHECKSUMS
        backend = keyspaces.open(self._generation)
        builder = SnapshotBuilder(
            backend, identity.cluster_id, keyspace_format=identity.keyspace_format
        )
        self._copy = backend, builder
        return self._copy

    def _switch(self, head: SnapshotHeader, donor_term: Term) -> None:
        storage = self._storage
        # The copy may be older than what clients have read from this member.
        RecoveryMark(storage.disk, storage.wal_directory).set_for_fetch()
        failpoint.hit("fetch_before_switch")
        with storage.opened_log() as (wal, recovered):
            journal = Journal(wal, recovered)
            if journal.term_at(head.index) == head.term:
                journal.switch_generation(self._generation)
            else:  # the log ends before the copy, or with entries that were never committed
                if donor_term > journal.term:  # a deposed leader would contradict the copy
                    journal.save_term(donor_term, None)
                membership = decode_membership(head.membership)
                journal.reset(head.index, head.term, membership, generation=self._generation)
        failpoint.hit("fetch_after_switch")
