"""Sends the commit index to followers: immediately if one waits for it, otherwise after a delay.

Every append carries the commit index, so under load no extra message is needed.
"""

from typing import Final

from kvstore.base.ids import LogIndex
from kvstore.member.cluster import ClusterState
from kvstore.member.interfaces import PeerLinks, Scheduler
from kvstore.raft.raft import Raft

_DELAY_S: Final = 0.002


class CommitAnnouncer:
    """Decides when a leader sends its commit index in a message of its own."""

    def __init__(
        self, consensus: Raft, cluster: ClusterState, *, links: PeerLinks, scheduler: Scheduler
    ) -> None:
        self._consensus = consensus
        self._cluster = cluster
        self._links = links
        self._scheduler = scheduler
        self.awaited_index = LogIndex(0)
        """The last entry with a forwarded batch, whose origin is waiting for the commit."""
        self._pending_commit = LogIndex(0)
        """The commit index that followers must have been sent when the timer fires."""
        self._is_timer_running = False

    def poll(self) -> None:
        """Announce a new commit index, or start the timer for it."""
        commit, pending = self._consensus.commit_index, self._pending_commit
        if commit == pending or not self._cluster.peers or not self._consensus.is_leader:
            return
        if self.awaited_index > pending:
            self._pending_commit = commit
            self._consensus.announce_commit()
        elif not self._is_timer_running:
            self._pending_commit = commit
            self._is_timer_running = True
            self._scheduler.later(_DELAY_S, self._announce)

    def _announce(self) -> None:
        self._is_timer_running = False
        if not self._consensus.is_leader:
            return
        announced = self._consensus.announced_commit
        if announced < self._pending_commit:
            self._consensus.announce_commit()
            self._links.flush()
        else:
            self._pending_commit = announced
            self.poll()
