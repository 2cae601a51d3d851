"""Responds to members that have lost their data. Any offers its keyspace; the leader replaces them.

One log entry removes the old ID and adds the new one as a learner with the same peer URLs, so a
replacement happens entirely or not at all. A response never waits for it: the requester asks again.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from kvstore.base.cluster_version import READ_REPLICAS
from kvstore.base.etcd_ids import may_be_restored_as
from kvstore.base.ids import MemberId
from kvstore.base.urls import url
from kvstore.member.changes import Change, ChangeKind
from kvstore.member.failures import run_or_stop
from kvstore.member.maintenance.retention import Retention
from kvstore.member.member import Member
from kvstore.member.reconfiguration import Reconfiguration
from kvstore.member.repair.donor import Donor
from kvstore.member.repair.messages import NOBODY, Chunk, Request, Response, Verdict
from kvstore.member.repair.place import is_in_place, registered_label

logger = logging.getLogger(__name__)

CONFIRMATION_S_MAX: Final = 3.0
"""Bounds the wait for a quorum, below the time after which a silent connection is closed."""
_URL_CHARACTERS_MAX: Final = 512
_WAITING_SHOWN_S: Final = 30.0
"""A member counts as waiting for this long after its last request."""


class Responder:
    """One running member's part in the repair of others."""

    def __init__(
        self, member: Member, reconfiguration: Reconfiguration, retention: Retention
    ) -> None:
        self._member = member
        self._reconfiguration = reconfiguration
        self._asked_at: dict[MemberId, float] = {}
        self.donor = Donor(member, retention)

    def serve(self, data: bytes, is_trusted: bool, respond: Callable[[bytes], None]) -> None:  # noqa: FBT001
        """Respond to a request. `is_trusted`: it came with a certificate, or TLS is not in use.

        Raises:
            ProtocolError: the request is malformed.
        """
        request, member = Request.decode(data), self._member
        term = member.consensus.term

        def send_chunk() -> None:
            if self._decide(request, is_trusted=is_trusted, is_confirmed=False).donor:
                self.donor.next_chunk(request, respond)
            else:
                respond(Chunk(term, b"").encode())

        if request.stream:
            run_or_stop(member, send_chunk)  # this keyspace may turn out to be damaged too
            return

        def decide(has_quorum: bool) -> None:  # noqa: FBT001
            if member.failure is None:
                is_confirmed = has_quorum and member.is_leader and member.consensus.term == term
                response = self._decide(request, is_trusted=is_trusted, is_confirmed=is_confirmed)
                respond(response.encode())

        if member.is_leader:
            timeout_s = min(2 * member.config.election_timeout_s, CONFIRMATION_S_MAX)
            member.wait_until_applied(decide, timeout_s=timeout_s)
        else:
            decide(False)  # noqa: FBT003

    def states(self) -> dict[MemberId, str]:
        """Return the members under repair: "waiting" to be replaced, or "catching_up"."""
        cluster = self._member.cluster
        since = self._member.clock.monotonic() - _WAITING_SHOWN_S
        waiting = {
            peer: "waiting"
            for peer, asked_at in self._asked_at.items()
            if asked_at > since
            and peer in cluster.applied.members
            and peer in cluster.peers
            and not self._is_connected(peer)
        }
        behind = cluster.applied.joining | self._reconfiguration.lagging_voters
        successors = dict.fromkeys(cluster.successors & behind, "catching_up")
        return successors | waiting | dict.fromkeys(self.donor.transfers.recipients, "catching_up")

    def _decide(self, request: Request, *, is_trusted: bool, is_confirmed: bool) -> Response:
        member = self._member
        holder = self._holder(request)
        published = member.machine.attributes.get(holder)
        response = Response(
            verdict=self._verdict(request, holder),
            is_confirmed=is_confirmed,
            cluster_id=member.config.cluster_id,
            membership=member.cluster.applied,
            holder=holder,
            knows_birth=published is not None and 0 != published.birth == request.birth,
            cluster_version=member.machine.cluster_version,
            admits=member.config.peers is not None,
        )
        if request.surveys:
            return response if is_trusted else replace(response, verdict=Verdict.UNTRUSTED)
        if request.joins and response.verdict is Verdict.NOT_A_MEMBER and not holder:
            return self._admit(request, response, is_trusted=is_trusted)
        if response.verdict not in {Verdict.ABSENT, Verdict.UNSTARTED} or not request.cause:
            return response
        return self._repair(request, response, is_trusted=is_trusted)

    def _repair(self, request: Request, response: Response, *, is_trusted: bool) -> Response:
        """Offer the keyspace to a member that has a place, or replace that member."""
        member, holder, is_confirmed = self._member, response.holder, response.is_confirmed
        if not (is_trusted or response.knows_birth):
            return replace(response, verdict=Verdict.UNTRUSTED)
        # The birth ID also shows that both have the same history: a restore chooses new ones.
        may_fetch = is_trusted and response.knows_birth and not request.new
        has_place = self._is_in_place(request, holder)
        if may_fetch and has_place and (index := self.donor.offered_index(request)):
            return replace(response, donor=member.id, offered_index=index)
        if is_confirmed and not has_place:
            # An earlier release knows only this verdict for a duplicate.
            is_earlier = request.dialed_as is None
            return replace(response, verdict=Verdict.CONNECTED if is_earlier else Verdict.ELSEWHERE)
        if may_fetch and request.base_index and not has_place:
            return response  # the offer follows once a peer has dialed it
        self._note_waiting(holder, request.cause)
        if is_confirmed and request.new and request.replaces == holder:
            change = Change(kind=ChangeKind.REMOVE, member=holder, successor=request.new)
            self._reconfiguration.offer(change)
        return response

    def _admit(self, request: Request, response: Response, *, is_trusted: bool) -> Response:
        """Add a node that has no place. It learns of the result when it asks again."""
        if not is_trusted:
            return replace(response, verdict=Verdict.UNTRUSTED)
        has_replicas = response.cluster_version >= READ_REPLICAS
        # The version cannot rise while a voter is absent, so the node may have to take its place.
        is_needed = not all(map(self._is_connected, response.membership.voters))
        is_due = response.admits and response.is_confirmed and (has_replicas or is_needed)
        if is_due and request.new and _are_valid(request.peer_urls):
            kind = ChangeKind.ADD_READ_REPLICA if has_replicas else ChangeKind.ADD
            change = Change(
                kind=kind, member=request.new, peer_urls=request.peer_urls, is_own_request=True
            )
            self._reconfiguration.offer(change)
        return response

    def _holder(self, request: Request) -> MemberId:
        membership = self._member.cluster.applied
        if request.new in membership.members | membership.removed:
            return request.new
        if request.old:
            return request.old
        urls = set(request.peer_urls)
        holders = (peer for peer, own in membership.peer_urls.items() if not urls.isdisjoint(own))
        return min(holders, default=NOBODY)

    def _verdict(self, request: Request, holder: MemberId) -> Verdict:
        member = self._member
        if not self._is_for_this_cluster(request):
            return Verdict.OTHER_CLUSTER
        if holder not in member.cluster.applied.members:
            return Verdict.NOT_A_MEMBER
        has_run = holder in member.machine.attributes or member.consensus.match_index(holder) > 0
        if holder == request.new:
            is_promoted = holder in member.consensus.membership.voters and not request.surveys
            is_used = has_run or is_promoted  # a founder is a voter before it has run
            return Verdict.USED if is_used else Verdict.GRANTED
        if self._is_connected(holder):
            return Verdict.CONNECTED
        return Verdict.ABSENT if has_run else Verdict.UNSTARTED

    def _is_for_this_cluster(self, request: Request) -> bool:
        own, applied = self._member.config.cluster_id, self._member.cluster.applied
        if request.cluster_id in {0, own} or request.derived in applied.members | applied.removed:
            return True
        is_from_flags = not (request.old or request.new)
        return is_from_flags and may_be_restored_as(request.cluster_id, own)

    def _is_in_place(self, request: Request, holder: MemberId) -> bool:
        member = self._member
        registered = registered_label(holder, member.machine, member.cluster.applied)
        is_dialable = member.links.is_dialable(holder)
        return is_in_place(request, holder, registered, is_dialable=is_dialable)

    def _is_connected(self, other: MemberId) -> bool:
        return other == self._member.id or self._member.links.is_linked(other)

    def _note_waiting(self, holder: MemberId, cause: str) -> None:
        states = self.states()
        if states.get(holder) != "waiting":
            fields = {"member": f"{holder:x}", "cause": cause}
            logger.warning("a member has lost its data, and asks to be replaced", extra=fields)
        self._asked_at = {peer: at for peer, at in self._asked_at.items() if peer in states}
        self._asked_at[holder] = self._member.clock.monotonic()


def _are_valid(peer_urls: tuple[str, ...]) -> bool:
    """Whether these are what --peers allows: one URL, in its normal form."""
    try:
        (text,) = peer_urls
        return len(text) <= _URL_CHARACTERS_MAX and str(url(text)) == text
    except ValueError:
        return False
