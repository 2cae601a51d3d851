"""Raises the cluster version once every member supports a newer one.

Members publish the newest version that they support with their attributes. The leader proposes the
rise in a new cluster, when a timer has run out, or on request. docs/internals/cluster_version.md
explains why a member that is too old never gets past it.
"""

import logging
from collections.abc import Callable
from typing import Final

from kvstore.apply import meta
from kvstore.apply.command import version_entry
from kvstore.apply.deep_txn import TXN_DEPTH_MAX
from kvstore.base.cluster_version import FIRST_VERSION
from kvstore.base.errors import (
    NotLeader,
    ProposalLeaderLost,
    ProposalTimedOut,
    RpcError,
    TooManyRequests,
    VersionNotRaised,
)
from kvstore.base.ids import MemberId
from kvstore.member.bootstrap import Identity
from kvstore.member.member import Member
from kvstore.wire.pb import raft_pb2

logger = logging.getLogger(__name__)

_REQUESTS_MAX: Final = 64

Done = Callable[[RpcError | None], None]


class ClusterVersions:
    """One member's part in the cluster version."""

    def __init__(self, member: Member, identity: Identity) -> None:
        """Check that the member supports the version of its data.

        Raises:
            MemberTooOld: it does not.
        """
        self._member = member
        self._identity = identity
        self._config = member.config.versions
        self._version = meta.require_supported(
            member.machine.cluster_version, self._config.version_max
        )
        self._common = 0
        """The newest version that all members have published."""
        self._common_since = 0.0
        self._proposed = 0
        """The newest version that this member has proposed during its current leadership."""
        self._requests: list[tuple[int, float, Done]] = []
        """The version, the deadline and the callback of each request."""
        member.register(on_leader_change=self._leader_changed)

    @property
    def version(self) -> int:
        """The cluster version that this member has applied."""
        return self._member.machine.cluster_version

    def attributes(self) -> raft_pb2.MemberAttributes:
        """Return what this member publishes at each start."""
        config = self._member.config
        return raft_pb2.MemberAttributes(
            name=config.name,
            client_urls=config.client_urls,
            birth=self._identity.birth,
            txn_depth_max=TXN_DEPTH_MAX,
            version_max=self._config.version_max,
            incarnation=self._member.incarnation,
            founding_version=self._identity.founding_version,
            knows_hashed_tokens=True,
        )

    def supported(self) -> dict[MemberId, int]:
        """Return the newest version that each member has published; 0 if it has never started.

        Read replicas are listed only while they run, so that a dead one holds nothing back.
        """
        published, membership = self._member.machine.attributes, self._member.consensus.membership
        return {
            peer: max(published[peer].version_max, FIRST_VERSION) if peer in published else 0
            for peer in sorted(membership.members)
            if peer not in membership.read_replicas
            or (peer in published and published[peer].incarnation == self._incarnation_of(peer))
        }

    def _incarnation_of(self, other: MemberId) -> int | None:
        member = self._member
        return member.incarnation if other == member.id else member.links.incarnation_of(other)

    def rises_in_s(self) -> float | None:
        """Return the time left on the timer; None if it is not running."""
        if self._common <= self.version or self._config.delay_s <= 0:
            return None
        due = self._common_since + self._config.delay_s
        return max(due - self._member.clock.monotonic(), 0.0)

    def request(self, version: int, done: Done) -> None:
        """Raise the cluster version to `version`, or with 0 to the newest that all support.

        `done` is called once this member has applied it.

        Raises:
            RequestRefused: this member is not the leader, or the version cannot rise.
        """
        member = self._member
        if not member.is_leader:
            raise NotLeader
        if not version:
            supported = self.supported().values()
            # If no newer version is common to all, the refusal names those that lack it.
            version = min(supported) if min(supported) > self.version else max(supported)
            version = max(version, self.version)
        if version < self.version:
            raise VersionNotRaised(f"it is {self.version} already, and never falls")
        if version == self.version:
            done(None)
            return
        if len(self._requests) >= _REQUESTS_MAX:
            raise TooManyRequests
        if obstacles := self._obstacles(version):
            raise VersionNotRaised("; ".join(obstacles))
        self._propose(version)
        deadline = member.clock.monotonic() + member.config.request_timeout_s
        self._requests.append((version, deadline, done))

    def tick(self) -> None:
        """Follow the applied version, and raise it if that is due.

        Raises:
            MemberTooOld: the version has risen above what this member agrees to.
        """
        version, now = self.version, self._member.clock.monotonic()
        if version != self._version:
            self._version = meta.require_supported(version, self._config.version_max)
            logger.info("the cluster version has risen", extra={"version": version})
        requests, self._requests = self._requests, []
        for wanted, deadline, done in requests:
            if wanted <= version:
                done(None)
            elif deadline <= now:
                done(ProposalTimedOut())
            else:
                self._requests.append((wanted, deadline, done))
        self.raise_if_due()

    def raise_if_due(self) -> None:
        """Propose the rise of a new cluster, or of one whose timer has run out."""
        if self.version >= self._config.version_max or self._member.failure is not None:
            return
        now = self._member.clock.monotonic()
        common = min(self.supported().values(), default=0)
        if common != self._common:
            self._common, self._common_since = common, now
        if common <= max(self.version, self._proposed) or not self._member.is_leader:
            return
        due = common if self.rises_in_s() == 0.0 else min(common, self._founding_version())
        if due <= self.version or self._obstacles(due) or self._member.consensus.is_transferring:
            return
        self._propose(due)

    def _founding_version(self) -> int:
        """Return the version at which all members expect a new cluster to start."""
        published = self._member.machine.attributes
        return min(published[peer].founding_version for peer in self.supported())

    def _obstacles(self, version: int) -> list[str]:
        """Return why members may not support `version`.

        A member may have been downgraded since it published its attributes. So they count only if
        they come from the process that is connected now.
        """
        member, obstacles = self._member, []
        for peer, supported in self.supported().items():
            if not supported:
                obstacles.append(f"member {peer:x} has not started yet: start or remove it")
                continue
            published = member.machine.attributes[peer]
            name = f"member {peer:x} ({published.name})"
            running = self._incarnation_of(peer)
            if supported < version:
                obstacles.append(f"{name} supports at most version {supported}: upgrade it")
            elif running is None:
                obstacles.append(f"{name} is not connected: start or remove it")
            elif running != published.incarnation:
                obstacles.append(f"{name} is still starting: try again")
        return obstacles

    def _propose(self, version: int) -> None:
        if version <= self._proposed:
            return
        consensus = self._member.consensus
        consensus.propose(version_entry(version, consensus.term, consensus.last_index + 1))
        self._proposed = version
        self._member.schedule_iteration()

    def _leader_changed(self, is_leader: bool) -> None:  # noqa: FBT001
        del is_leader
        self._proposed = 0
        requests, self._requests = self._requests, []
        for _, _, done in requests:
            done(ProposalLeaderLost())
