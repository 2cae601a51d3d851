"""Keeps the voters of a cluster that was started with `--peers`, by the rules in `voters`.

A member that is about to stop or to leave *retires*. It tells the leader at each heartbeat, on the
cluster channel, and is released once it has no vote, or no read replica could take it. A member
whose --peers has itself and not the leader *claims* the lead in the same way.

    retirement := "s" (stops) | "l" (leaves)
    release    := "r"
    claim      := "c"
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from kvstore.base.cluster_version import READ_REPLICAS
from kvstore.base.errors import RpcError
from kvstore.base.ids import MemberId
from kvstore.member.changes import Change, ChangeKind
from kvstore.member.config import PeersConfig
from kvstore.member.member import Member
from kvstore.member.reconfiguration import Reconfiguration
from kvstore.member.voters import FORGIVEN_S, Roster, next_change, steady_after_s
from kvstore.transport.session import Channel

logger = logging.getLogger(__name__)

_STOPS, _LEAVES, _RELEASE, _CLAIM = b"s", b"l", b"r", b"c"
_HANDOVER_ELECTIONS: Final = 4
"""For how many election timeouts a member waits to be released."""
_HANDOVER_S_MAX: Final = 9.0
"""Less than supervisors give a process to stop."""
_NEWS_HEARTBEATS: Final = 2
"""How long a new leader listens for retirements before it changes anything."""


@dataclass(slots=True)
class _Retirement:
    message: bytes
    waits_until: float
    ends_at: float
    """A member that is still running then, since it could not leave, may vote again."""
    waiting: list[Callable[[], None]]


class _Notice(NamedTuple):
    """A retiring member's last message to the leader."""

    message: bytes
    received_at: float
    incarnation: int | None


class VoterKeeper:
    """One member's part. Without `--peers`, it only releases the members that retire."""

    def __init__(self, member: Member, reconfiguration: Reconfiguration) -> None:
        self._member = member
        self._reconfiguration = reconfiguration
        self._config = member.config.peers
        self._ticked_at = self._leader_changed_at = member.clock.monotonic()
        self._absent_s: dict[MemberId, float] = {}
        """For how long each member has had no link, counting only the time with a leader."""
        self._retiring: dict[MemberId, _Notice] = {}
        self._claimed_at: dict[MemberId, float] = {}
        self._linked_since: dict[MemberId, float] = {}
        """The links at the last tick."""
        self._lost_links: dict[MemberId, int] = {}
        self._own: _Retirement | None = None
        self._away_until = 0.0
        member.register(on_leader_change=self._leader_changed)
        for message in (_STOPS, _LEAVES):
            reconfiguration.notices[message] = partial(self._note_retiring, message)
        reconfiguration.notices[_RELEASE] = lambda _: self._release_own()
        reconfiguration.notices[_CLAIM] = self._note_claim
        if self._config is not None:
            reconfiguration.before_leaving = partial(self._retire, _LEAVES)

    @property
    def is_leaving(self) -> bool:
        """Whether this member has just asked for its own removal."""
        return self._own is not None and self._own.message == _LEAVES

    @property
    def was_away(self) -> bool:
        """Whether this member is just back from an absence for which it may have been forgotten."""
        return self._member.clock.monotonic() < self._away_until

    def before_stopping(self, done: Callable[[], None]) -> None:
        """Hand any vote to a read replica. `done` is called when that is over, or has failed."""
        if self._config is None:
            done()
        else:
            self._retire(_STOPS, done)

    def leave(self, refused: Callable[[str], None]) -> None:
        """Ask for this member's removal, as `MemberRemove` does. `refused` gets any failure."""

        def done(error: RpcError | None) -> None:
            if error is not None:
                refused(error.message)

        try:
            self._reconfiguration.change(
                Change(kind=ChangeKind.REMOVE, member=self._member.id), done
            )
        except RpcError as error:
            done(error)

    def tick(self) -> None:
        """Time the absences, continue this member's retirement, and, on the leader, act."""
        member, now = self._member, self._member.clock.monotonic()
        if self._config is None or now - self._ticked_at < member.config.heartbeat_s / 2:
            return
        away_s = max(now - self._ticked_at, member.seconds_without_leader())
        if 0 < self._config.forget_after_s < 2 * away_s:
            self._away_until = now + member.config.request_timeout_s
        # A process that was paused has seen nothing meanwhile.
        self._count_absences(min(now - self._ticked_at, member.config.election_timeout_s))
        self._count_lost_links(now)
        self._ticked_at = now
        self._continue_retirement(now)
        self._claim(self._config)
        has_listened = now - self._leader_changed_at >= _NEWS_HEARTBEATS * member.config.heartbeat_s
        if has_listened and self._reconfiguration.is_idle_leader:
            self._lead(self._roster(self._config, now))

    # --- any member

    def _count_absences(self, elapsed_s: float) -> None:
        member = self._member
        membership = member.consensus.membership
        if member.id not in membership.voters:  # only voters have links to all members
            self._absent_s = {}
            return
        counted_s = 0.0 if member.consensus.leader is None else elapsed_s
        absent = membership.members - member.cluster.linked_since.keys() - {member.id}
        self._absent_s = {other: self._absent_s.get(other, 0.0) + counted_s for other in absent}

    def _count_lost_links(self, now: float) -> None:
        membership, linked = self._member.consensus.membership, self._member.cluster.linked_since
        for other, since in self._linked_since.items():
            if now - since >= FORGIVEN_S:
                self._lost_links.pop(other, None)
            # Two read replicas drop their link on purpose.
            if linked.get(other) != since and membership.voters & {other, self._member.id}:
                self._lost_links[other] = self._lost_links.get(other, 0) + 1
        for removed in self._lost_links.keys() - membership.members:
            del self._lost_links[removed]
        self._linked_since = dict(linked)

    def _claim(self, config: PeersConfig) -> None:
        member, leader = self._member, self._member.consensus.leader
        if leader is None or member.machine.cluster_version < READ_REPLICAS:
            return
        if self._is_listed(config, member.id) and not self._is_listed(config, leader):
            member.links.send(leader, Channel.CLUSTER, _CLAIM)

    def _is_listed(self, config: PeersConfig, member: MemberId) -> bool:
        urls = self._member.consensus.membership.peer_urls.get(member, ())
        return any(url in config.listed for url in urls)

    def _retire(self, message: bytes, done: Callable[[], None]) -> None:
        member, now = self._member, self._member.clock.monotonic()
        until = now + min(_HANDOVER_ELECTIONS * member.config.election_timeout_s, _HANDOVER_S_MAX)
        earlier = [] if self._own is None else self._own.waiting
        message = _LEAVES if self.is_leaving else message
        ends_at = until + member.config.request_timeout_s
        self._own = _Retirement(message, until, ends_at, [*earlier, done])
        self._continue_retirement(now)

    def _continue_retirement(self, now: float) -> None:
        member, own = self._member, self._own
        if own is None:
            return
        membership, leader = member.consensus.membership, member.consensus.leader
        # Voters that are about to be read replicas can take a vote too.
        has_surplus = self._config is not None and len(membership.voters) > self._config.voters
        has_takers = member.machine.cluster_version >= READ_REPLICAS and (
            bool(membership.read_replicas) or has_surplus
        )
        if has_takers and leader == member.id:
            self._note_retiring(own.message, leader)
        elif has_takers and leader is not None:
            member.links.send(leader, Channel.CLUSTER, own.message)
        is_cut_off = member.seconds_without_leader() > 2 * member.config.election_timeout_s
        if not has_takers or is_cut_off or now >= own.waits_until:
            self._release_own()
        if now >= own.ends_at:
            self._own = None

    def _release_own(self) -> None:
        if self._own is not None:
            waiting, self._own.waiting = self._own.waiting, []
            for done in waiting:
                done()

    def _leader_changed(self, is_leader: bool) -> None:  # noqa: FBT001
        del is_leader
        self._leader_changed_at = self._member.clock.monotonic()
        self._retiring.clear()
        self._claimed_at.clear()

    # --- the leader

    def _note_retiring(self, message: bytes, sender: MemberId) -> None:
        if self._member.is_leader and self._config is None:
            self._release(sender)
        elif self._member.is_leader:
            incarnation = self._member.links.incarnation_of(sender)
            self._retiring[sender] = _Notice(message, self._member.clock.monotonic(), incarnation)

    def _has_restarted(self, sender: MemberId, notice: _Notice) -> bool:
        """Whether another process is linked than the one that retired. It can take a vote."""
        running = self._member.links.incarnation_of(sender)
        return None not in {running, notice.incarnation} and running != notice.incarnation

    def _note_claim(self, sender: MemberId) -> None:
        if self._member.is_leader and self._config is not None:
            self._claimed_at[sender] = self._member.clock.monotonic()

    def _release(self, retiring: MemberId) -> None:
        if retiring == self._member.id:
            self._release_own()
        else:
            self._member.links.send(retiring, Channel.CLUSTER, _RELEASE)

    def _roster(self, config: PeersConfig, now: float) -> Roster:
        member, consensus = self._member, self._member.consensus
        membership, since = consensus.membership, now - member.config.election_timeout_s
        self._retiring = {
            other: notice
            for other, notice in self._retiring.items()
            if notice.received_at > since and not self._has_restarted(other, notice)
        }
        self._claimed_at = {other: at for other, at in self._claimed_at.items() if at > since}
        live = {
            other
            for other in membership.members & member.cluster.linked_since.keys()
            if consensus.last_contact_at.get(other, since) > since
        }
        # One that has not published its birth ID could lose its disk unnoticed.
        started = membership.read_replicas & live & member.keyspace.tables.attributes.keys()
        return Roster(
            membership=membership,
            leader=member.id,
            wanted=config.voters,
            live=frozenset({*live, member.id}),
            current=frozenset(filter(self._reconfiguration.is_current, started)),
            gone=self._absent_for(config.replace_voter_after_s),
            forgotten=self._absent_for(config.forget_after_s),
            retiring=frozenset(self._retiring),
            leaving=frozenset(
                other for other, notice in self._retiring.items() if notice.message == _LEAVES
            ),
            listed=frozenset(filter(partial(self._is_listed, config), membership.members)),
            steady=frozenset(
                other
                for other, linked_at in self._linked_since.items()
                if now - linked_at >= steady_after_s(self._lost_links.get(other, 0))
            ),
            claiming=frozenset(self._claimed_at),
            can_demote=member.machine.cluster_version >= READ_REPLICAS,
        )

    def _absent_for(self, limit_s: float) -> frozenset[MemberId]:
        return frozenset(other for other, s in self._absent_s.items() if 0 < limit_s <= s)

    def _lead(self, roster: Roster) -> None:
        change = next_change(roster)
        for retiring in sorted(roster.retiring):
            if change is None or retiring not in roster.membership.voters:
                self._release(retiring)
        if change is None:
            return
        if change.member == roster.leader:
            self._step_aside(roster)
        else:
            _log(change, roster)
            self._reconfiguration.offer(change)

    def _step_aside(self, roster: Roster) -> None:
        """Transfer leadership to a voter that stays, which then demotes this one."""
        consensus = self._member.consensus
        staying = roster.membership.voters & roster.live - roster.retiring - {roster.leader}
        if best := staying & roster.successors or staying:
            consensus.transfer_leadership(max(sorted(best), key=consensus.match_index))
            self._member.schedule_iteration()


def _log(change: Change, roster: Roster) -> None:
    what = {
        ChangeKind.PROMOTE: "giving a vote to a read replica",
        ChangeKind.DEMOTE: "making a voter a read replica",
        ChangeKind.REMOVE: "removing a member that is gone",
    }[change.kind]
    fields = {
        "member": f"{change.member:x}",
        "gone": [f"{member:x}" for member in sorted(roster.gone)],
        "retiring": [f"{member:x}" for member in sorted(roster.retiring)],
    }
    logger.info(what, extra=fields)
