"""A member's view of the cluster membership, and the peer links that follow from it."""

import logging
from collections.abc import Callable, Mapping

from kvstore.apply import meta
from kvstore.backend.backend import Backend
from kvstore.base.errors import MemberRemoved
from kvstore.base.ids import MemberId
from kvstore.member.changes import applied_changes, shown_learners, successors
from kvstore.member.config import MemberConfig
from kvstore.member.interfaces import PeerLinks, Scheduler
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import decode_membership

logger = logging.getLogger(__name__)


class ClusterState:
    """Tracks the current and the removed members, and keeps the peer links in step."""

    def __init__(
        self,
        config: MemberConfig,
        applied: Membership,
        *,
        links: PeerLinks,
        scheduler: Scheduler,
        stop: Callable[[BaseException], None],
    ) -> None:
        """`applied` is the keyspace's membership. `stop` is called if this member is removed."""
        self.applied = applied
        """The membership at the applied index. Unlike the active one, it is always committed."""
        self.peers: Mapping[MemberId, tuple[str, ...]] = {}
        """The members to keep links to, with their peer URLs.

        These are the others in the active membership, except that read replicas have no links to
        each other: their number would grow with the square of the replicas.
        """
        self.is_learner = False
        """Whether clients see this member as a learner, which serves few methods."""
        self.is_read_replica = False
        self.linked_since: dict[MemberId, float] = {}
        """The connected peers, and when each link came up."""
        self.removal_listeners: list[Callable[[], None]] = []
        """Called when this member has applied its own removal, shortly before it stops."""
        self.successors: frozenset[MemberId] = frozenset()
        """The members that this process has seen take another's place in a repair."""
        self.replacements = 0
        self._config = config
        self._links = links
        self._scheduler = scheduler
        self._stop = stop
        self._leaving: Mapping[MemberId, tuple[str, ...]] = {}
        """Removed members that stay connected until they have learned of their removal."""

    def follow(self, membership: Membership) -> None:
        """Keep links to the active members, and briefly to those just removed."""
        me = self._config.member_id
        self.is_learner = me in shown_learners(membership)
        self.is_read_replica = me in membership.read_replicas
        unlinked = membership.read_replicas if self.is_read_replica else frozenset({me})
        peers: Mapping[MemberId, tuple[str, ...]] = {
            member: membership.peer_urls.get(member, ()) for member in membership.members - unlinked
        }
        leaving = {
            member: urls
            for member, urls in self.peers.items()
            # A replaced member is gone already, and its successor would refuse the connection.
            if member in membership.removed and not (urls and urls in membership.peer_urls.values())
        }
        self.peers = peers
        if leaving:
            self._leaving = {**self._leaving, **leaving}
            self._scheduler.later(2 * self._config.election_timeout_s, self._disconnect_removed)
        self._links.set_peers({**self._leaving, **peers})

    def set_applied(self, membership: Membership) -> None:
        """Record an applied membership: refuse removed peers, and stop if this member is one."""
        for what, member in applied_changes(self.applied, membership):
            logger.info(what, extra={"member": f"{member:x}"})
        added = successors(self.applied, membership)
        self.replacements += len(added)
        self.successors = (self.successors | added) & membership.members
        self.applied = membership
        self._links.refuse(membership.removed)
        if self._config.member_id in membership.removed:
            for listener in self.removal_listeners:
                listener()
            # Delayed, so that the client that requested the removal gets its response.
            self._scheduler.later(self._config.heartbeat_s, self._stop_removed)

    def _disconnect_removed(self) -> None:
        self._leaving = {}
        self._links.set_peers(self.peers)

    def _stop_removed(self) -> None:
        self._stop(MemberRemoved("this member was removed from the cluster"))


def stored_membership(backend: Backend) -> Membership:
    """Return the membership at the applied index; an empty one if none is stored."""
    stored = backend.begin_read()
    try:
        encoded = meta.membership(stored)
    finally:
        stored.close()
    return decode_membership(encoded) if encoded else Membership()
