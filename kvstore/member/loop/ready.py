"""Decides what the next iteration of the member's loop does, as `Ready` does in etcd's raft.

Work is held back where batching pays. Requests that arrive during an fsync share the next entry
(group commit), reads that arrive during a ReadIndex round share the next round, and a follower
applies a few entries in one transaction if no client waits for them.
"""

from typing import Final

from kvstore.base import fast_paths
from kvstore.base.limits import KIB, Limits
from kvstore.member.interfaces import PeerLinks
from kvstore.member.keyspace import Keyspace
from kvstore.member.loop.applier import Applier
from kvstore.member.loop.proposals import Proposals
from kvstore.member.loop.proposer import Proposer
from kvstore.member.loop.publisher import Publisher
from kvstore.member.loop.reads import Reads
from kvstore.member.loop.syncer import Syncer
from kvstore.raft.raft import Raft
from kvstore.wal import WriteAheadLog

_DEFERRED_BYTES_MAX: Final = 32 * KIB
"""Applying this much takes about a millisecond."""
_DEFERRED_ENTRIES_MAX: Final = 4
"""Larger batches raise the tail latency of sequential puts."""


class Ready:
    """The work that is due in one iteration. `Member.iterate` carries it out."""

    __slots__ = ("apply", "defer_apply", "has_work", "propose", "read_index", "sync")

    def __init__(  # noqa: PLR0913
        self,
        *,
        propose: bool,
        read_index: bool,
        apply: bool,
        defer_apply: bool,
        sync: bool,
        has_work: bool,
    ) -> None:
        self.propose = propose
        """Append the queued requests to the log, or forward them to the leader."""
        self.read_index = read_index
        """Start a ReadIndex round for the queued reads."""
        self.apply = apply
        """Apply committed entries, up to `Limits.apply_step_bytes`."""
        self.defer_apply = defer_apply
        """Leave committed entries to a later iteration, or to the first reader of the keyspace."""
        self.sync = sync
        """Start an fsync of the WAL."""
        self.has_work = has_work
        """Whether an iteration would make progress without new input, like etcd's `HasReady`."""


class ReadyPoller:
    """Computes `Ready` from the parts of a member, without changing them."""

    def __init__(  # noqa: PLR0913
        self,
        limits: Limits,
        *,
        keyspace: Keyspace,
        consensus: Raft,
        proposals: Proposals,
        proposer: Proposer,
        reads: Reads,
        applier: Applier,
        publisher: Publisher,
        syncer: Syncer,
        links: PeerLinks,
        wal: WriteAheadLog,
    ) -> None:
        self._limits = limits
        self._has_fast_paths = fast_paths.ARE_ON
        self._keyspace = keyspace
        self._consensus = consensus
        self._proposals = proposals
        self._proposer = proposer
        self._reads = reads
        self._applier = applier
        self._publisher = publisher
        self._syncer = syncer
        self._links = links
        self._wal = wal

    def poll(self, *, prefers_sync: bool) -> Ready:
        """Return the work that is due now.

        `prefers_sync`: a follower defers applying while its WAL thread has work, because the two
        compete for the GIL. Ticks and completed syncs pass False, which bounds the delay.
        """
        consensus, applier = self._consensus, self._applier
        is_leader, is_syncing = consensus.is_leader, self._syncer.is_under_way
        has_unsynced = self._wal.has_unsynced

        propose = self._proposer.has_queued and (
            (not is_syncing and self._can_append()) if is_leader else self._can_forward()
        )
        read_index = self._reads.round is None and self._reads.has_queued
        defer_apply = not (is_leader or propose) and self._can_defer_apply(
            is_wal_busy=prefers_sync and (is_syncing or has_unsynced), starts_round=read_index
        )
        apply = (
            consensus.applied_index < consensus.commit_index
            and not defer_apply
            and not applier.is_under_way
        )
        sync = not is_syncing and (has_unsynced or (propose and is_leader))
        return Ready(
            propose=propose,
            read_index=read_index,
            apply=apply,
            defer_apply=defer_apply,
            sync=sync,
            # On a full disk every iteration retries the apply, but none is scheduled for it.
            has_work=propose or read_index or sync or (apply and not applier.is_disk_full),
        )

    def _can_append(self) -> bool:
        """Whether the leader may append an entry. Requests wait out a leadership transfer."""
        consensus = self._consensus
        in_flight = consensus.last_index - consensus.commit_index
        return in_flight < self._limits.entries_in_flight_max and not consensus.is_transferring

    def _can_forward(self) -> bool:
        """Whether a follower is connected to a leader that accepts its batches."""
        leader = self._consensus.leader
        if leader is None or leader in {self._consensus.me, self._proposer.refused_by}:
            return False
        return self._links.is_linked(leader)

    def _can_defer_apply(self, *, is_wal_busy: bool, starts_round: bool) -> bool:
        """Whether a follower has few committed entries, and no client waits for them."""
        if not self._has_fast_paths or self._proposals.pending > 0 or self._reads.is_serving:
            return False
        consensus, limits = self._consensus, self._limits
        entries = consensus.commit_index - self._keyspace.machine.applied.index
        size = consensus.unapplied_bytes if entries > 0 else 0
        # A reader catches up with a single apply step.
        if entries > limits.unapplied_entries_max or size >= limits.apply_step_bytes:
            return False
        if is_wal_busy:
            return True
        if entries > 0 and (starts_round or self._reads.round is not None):
            return False  # the reads will need them as soon as their round is confirmed
        return (
            entries < _DEFERRED_ENTRIES_MAX
            and size < _DEFERRED_BYTES_MAX
            and not self._publisher.is_due
        )
