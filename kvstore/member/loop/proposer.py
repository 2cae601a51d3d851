"""Proposes queued requests: a leader appends them to its log, a follower forwards them."""

import logging
from collections.abc import Sequence

from kvstore.apply.command import BATCH_OVERHEAD_BYTES, batch_id_of, encode_entry
from kvstore.base.cluster_version import BOUND_BATCHES
from kvstore.base.errors import (
    ProposalConnectionLost,
    ProposalLeaderLost,
    SpaceExceeded,
    StorageFull,
)
from kvstore.base.ids import MemberId, Term
from kvstore.member.config import MemberConfig
from kvstore.member.interfaces import PeerLinks
from kvstore.member.keyspace import Keyspace
from kvstore.member.loop import forwarding
from kvstore.member.loop.admission import Admission, EntryReservations, adds_data
from kvstore.member.loop.commit_announcer import CommitAnnouncer
from kvstore.member.loop.forwarding import ANY_TERM, NoSpace, Relay, SpaceReport
from kvstore.member.loop.proposals import Proposals
from kvstore.member.loop.quorum_space import QuorumSpace
from kvstore.raft.raft import Raft
from kvstore.transport.session import Channel
from kvstore.wal import WriteAheadLog

logger = logging.getLogger(__name__)


class Proposer:
    """Builds log entries on the leader, and forwards batches on a follower."""

    def __init__(  # noqa: PLR0913
        self,
        config: MemberConfig,
        consensus: Raft,
        proposals: Proposals,
        *,
        admission: Admission,
        quorum_space: QuorumSpace,
        keyspace: Keyspace,
        announcer: CommitAnnouncer,
        links: PeerLinks,
        wal: WriteAheadLog,
    ) -> None:
        self._id = config.member_id
        self._limits = config.limits
        self._consensus = consensus
        self._proposals = proposals
        self._admission = admission
        self._keyspace = keyspace
        self._announcer = announcer
        self._links = links
        self._relay = Relay(config.limits.forwarded_bytes_max)
        self._reservations = EntryReservations(wal)
        self._quorum_space = quorum_space
        self._term = Term(0)
        self.refused_by: MemberId | None = None
        """The leader that refused a batch; nothing is forwarded to it until the next tick."""

    @property
    def has_queued(self) -> bool:
        """Whether requests or forwarded batches wait for an entry."""
        return self._proposals.has_waiting or self._relay.waiting_bytes > 0

    def propose(self) -> None:
        """Append one entry as the leader, or else forward all queued requests to the leader."""
        if self._consensus.is_leader:
            self._append_entry()
            return
        leader = self._consensus.leader
        assert leader is not None
        capacity, term = self._limits.entry_bytes_max, self._batch_term()
        while batch := self._proposals.take_batch(leader, capacity=capacity, term=term):
            self._links.send(leader, Channel.FORWARD, forwarding.batch_message(batch, term))

    def receive(self, sender: MemberId, message: bytes) -> None:
        """Handle a forwarded batch, a refusal, or a disk space report.

        Raises:
            ProtocolError: the message is malformed.
        """
        received = forwarding.decode(sender, message)
        if isinstance(received, int):
            if self._admission.is_overcommitted(self._keyspace.machine.backend):
                self._proposals.reject(received, SpaceExceeded())  # no retry would succeed
            else:
                self._proposals.refused(received)
            self.refused_by = sender
        elif isinstance(received, SpaceReport):
            self._quorum_space.receive(sender, received)
        elif isinstance(received, NoSpace):
            # Resend the deletes that shared the batch, and refuse puts until the next tick.
            self._admission.quorum_bytes = 0
            self._proposals.refused(received.sequence)
            self._proposals.reject_waiting(adds_data, SpaceExceeded())
        elif self._consensus.is_leader and not self._admission.quorum_admits_forwarded(received):
            self._refuse_for_space(sender, received)
        elif not (
            self._consensus.is_leader
            and forwarding.is_for_term(message, self._consensus.term)
            and self._relay.arrives_in_order(received)
            and self._admission.admit_forwarded(self._keyspace.machine.backend, received)
            and self._relay.add(received)
        ):
            self._refuse([received])

    def tick(self) -> None:
        """End the pause after a refusal, refresh the disk limit, and give up without a leader."""
        self.refused_by = None
        self._limit_to_quorum()
        consensus = self._consensus
        if consensus.leader is None and consensus.leader_silence_s() >= consensus.timing.give_up_s:
            self._proposals.abandon(consensus.term, consensus.linked)

    def peer_connected(self, member: MemberId) -> None:
        """Find out which batches were lost with the previous link to the leader."""
        term = self._consensus.term
        if fence := self._proposals.take_fence(member, term):
            self._links.send(member, Channel.FORWARD, forwarding.batch_message(fence, term))

    def peer_disconnected(self, member: MemberId) -> None:
        """Handle a lost link: the batches sent to `member` may or may not have arrived."""
        self._proposals.lose(ProposalConnectionLost, sent_to=member, keeps_bound=True)

    def leader_changed(self) -> None:
        """Reset the state that belongs to the previous leadership."""
        self.refused_by = None
        self._reservations.clear()
        self._admission.release_forwarded()
        if not self._consensus.is_leader:
            self._refuse(self._relay.take_all())
        self._limit_to_quorum()
        # Within one term a follower keeps all its batches: the same leader may still commit them.
        sent_to = self._id if self._consensus.term == self._term else None
        self._term = self._consensus.term
        self._proposals.lose(ProposalLeaderLost, sent_to=sent_to, keeps_bound=True)
        if not self._consensus.is_leader:
            self._proposals.withdraw()

    def _batch_term(self) -> Term:
        is_bound = self._keyspace.machine.cluster_version >= BOUND_BATCHES
        return self._consensus.term if is_bound else ANY_TERM

    def _limit_to_quorum(self) -> None:
        writable = self._quorum_space.writable_bytes()
        queued = self._proposals.waiting_bytes + self._relay.waiting_bytes
        self._admission.quorum_bytes = None if writable is None else writable - queued

    def _append_entry(self) -> None:
        capacity = self._limits.entry_bytes_max
        relayed = self._relay.take(capacity)
        capacity -= sum(map(len, relayed))
        own = None
        if not relayed or capacity > BATCH_OVERHEAD_BYTES:
            own = self._proposals.take_batch(self._id, capacity=capacity, term=self._batch_term())
        entry = encode_entry(relayed if own is None else [*relayed, own])
        try:
            operations = self._reservations.reserve(self._keyspace.machine, entry)
            index = self._consensus.propose(entry)
            self._reservations.add(index, len(entry), operations)
            if relayed:
                self._announcer.awaited_index = index
        except StorageFull:
            self._refuse(relayed)
            if own is not None:
                self._proposals.reject(self._proposals.sequence, SpaceExceeded())
            logger.exception("disk full: refusing writes and transferring leadership")
            self.transfer_leadership()

    def transfer_leadership(self) -> None:
        """Transfer leadership away from this member's full disk, if another voter is connected."""
        others = self._consensus.membership.voters - {self._id}
        if self._consensus.is_leader and any(map(self._links.is_linked, others)):
            self._consensus.transfer_leadership()

    def _refuse_for_space(self, origin: MemberId, batch: bytes) -> None:
        if self._links.knows_disk_space(origin):
            _, _, sequence = batch_id_of(batch)
            self._links.send(origin, Channel.FORWARD, forwarding.no_space_message(sequence))
        else:
            self._refuse([batch])  # an older version retries until its requests time out

    def _refuse(self, batches: Sequence[bytes]) -> None:
        for batch in batches:
            origin, _, sequence = batch_id = batch_id_of(batch)
            self._admission.release(batch_id)
            self._links.send(origin, Channel.FORWARD, forwarding.refusal_message(sequence))
