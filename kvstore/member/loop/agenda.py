"""Says what is due: whether committed entries are applied now, and whether another turn follows.

A turn proposes, begins reads, and applies. Each of these may wait: requests that come while the
log's disk is at work share the next entry, reads share a round, and a follower applies entries for
which nobody waits together, since several in one transaction cost little more than one.
"""

from typing import Final

from kvstore.base import fast_paths
from kvstore.base.limits import KIB, Limits
from kvstore.member.keyspace import Keyspace
from kvstore.member.loop.applier import Applying
from kvstore.member.loop.proposals import Proposals
from kvstore.member.loop.proposer import Proposing
from kvstore.member.loop.publisher import Publishing
from kvstore.member.loop.reads import Reads
from kvstore.raft.raft import Raft
from kvstore.wal import WriteAheadLog

_PUT_OFF_BYTES_MAX: Final = 32 * KIB
"""The most bytes of committed entries to apply later; together they take a millisecond."""
_APPLIED_TOGETHER: Final = 4
"""So many entries are enough, however small: with forty, each fortieth lone put waited for them."""


class Agenda:
    """Looks at the parts of a member, and changes none."""

    def __init__(  # noqa: PLR0913 - the parts of its member
        self,
        limits: Limits,
        *,
        keyspace: Keyspace,
        consensus: Raft,
        proposals: Proposals,
        proposing: Proposing,
        reads: Reads,
        applying: Applying,
        publishing: Publishing,
        wal: WriteAheadLog,
    ) -> None:
        self._step_bytes = limits.apply_step_bytes
        self._unapplied_max = limits.unapplied_entries_max
        self._puts_off = fast_paths.ARE_ON
        """Whether entries for which nobody waits are applied later."""
        self._keyspace = keyspace
        self._consensus = consensus
        self._proposals = proposals
        self._proposing = proposing
        self._reads = reads
        self._applying = applying
        self._publishing = publishing
        self._wal = wal

    def is_turn_due(self, *, is_syncing: bool) -> bool:
        """Whether another turn could do something at once, without news from outside.

        `is_syncing`: the log's disk is at work.
        """
        return (
            (self._proposals.has_waiting and self._proposing.can_propose(is_syncing=is_syncing))
            or self._reads.can_begin
            or self._has_to_apply(is_syncing=is_syncing)
        )

    def can_apply_later(self, *, waits_for_disk: bool) -> bool:
        """Whether this is a follower on which nobody waits for the committed entries.

        `waits_for_disk`: the log's thread has work to do, and the loop would compete with it for
        the interpreter.
        """
        consensus = self._consensus
        if consensus.is_leader or not self._puts_off or self._reads.is_serving:
            return False
        commit = consensus.commit_index
        applied = self._keyspace.machine.applied.index
        if self._proposals.pending > 0 or commit - applied > self._unapplied_max:
            return False
        waiting_bytes = consensus.unapplied_bytes if applied < commit else 0
        if waiting_bytes >= self._step_bytes:
            return False
        if waits_for_disk:
            return True
        if self._reads.round is not None and applied < commit:
            return False  # reads need them in a moment, and until then this member would only wait
        return (
            commit - applied < _APPLIED_TOGETHER
            and waiting_bytes < _PUT_OFF_BYTES_MAX
            and not self._publishing.is_due
        )

    def is_overloaded(self) -> bool:
        """Whether too many committed entries are not applied yet."""
        applied = self._keyspace.machine.applied.index
        return self._consensus.commit_index - applied > self._unapplied_max

    def _has_to_apply(self, *, is_syncing: bool) -> bool:
        return (
            not self._applying.is_under_way
            and not self._applying.is_disk_full
            and self._consensus.applied_index < self._consensus.commit_index
            and not self.can_apply_later(waits_for_disk=is_syncing or self._wal.has_unsynced)
        )
