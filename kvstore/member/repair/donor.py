"""Sends this member's keyspace to one that has lost its own, but not its log.

Any member can do that, with or without a leader: a keyspace holds only committed entries. The
recipient asks for one chunk at a time, so nothing is queued here.
"""

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from kvstore.apply import meta
from kvstore.apply.alarms import CORRUPT
from kvstore.apply.snapshot import head_of, snapshot_chunks
from kvstore.backend.backend import ReadTxn
from kvstore.base.ids import LogIndex, MemberId
from kvstore.member.member import Member
from kvstore.member.repair.messages import Chunk, Request

logger = logging.getLogger(__name__)

_SILENCE_MAX_S: Final = 30.0
_FRAMES_PER_CHUNK: Final = 2


@dataclass(slots=True)
class _Transfer:
    stream: int
    index: LogIndex
    """The applied index of the snapshot."""
    txn: ReadTxn
    chunks: Iterator[bytes]
    asked_at: float
    sent: int = 0


class Donor:
    """One member's transfers: at most one for each other member."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._transfers: dict[MemberId, _Transfer] = {}
        self.transfers_begun = 0

    @property
    def recipients(self) -> set[MemberId]:
        """The members that are fetching the keyspace, or are restarting with it."""
        return set(self._transfers)

    def lowest_sent_index(self) -> LogIndex | None:
        """Return the index after which the recipients will need the log."""
        return min((transfer.index for transfer in self._transfers.values()), default=None)

    def offered_index(self, request: Request) -> LogIndex:
        """Return the applied index, if the requester's log can continue from there; else 0."""
        member, base = self._member, LogIndex(request.base_index)
        if not base or self._is_suspect():
            return LogIndex(0)
        known_term = member.consensus.journal.term_at(base)
        if known_term not in {None, request.base_term}:
            return LogIndex(0)  # another history
        if known_term is not None and not member.is_leader:
            # After a restart without a quorum, nothing else tells this member to apply that far.
            member.consensus.commit(base)
            member.schedule_iteration()
        applied = member.keyspace.applied_index
        return applied if applied >= base else LogIndex(0)

    def next_chunk(self, request: Request) -> Chunk:
        """Return the chunk that the request names; one without data if that is out of order."""
        if request.chunk == 0:
            self._end(request.old)
            self._begin(request)
        term, transfer = self._member.consensus.term, self._transfers.get(request.old)
        if transfer is None or (transfer.stream, transfer.sent) != (request.stream, request.chunk):
            return Chunk(term, b"")
        transfer.sent += 1
        transfer.asked_at = self._member.clock.monotonic()
        return Chunk(term, next(transfer.chunks, b""))

    def tick(self) -> None:
        """End the transfers whose recipients are back, or gone."""
        member = self._member
        for recipient, transfer in list(self._transfers.items()):
            is_silent = member.clock.monotonic() - transfer.asked_at > _SILENCE_MAX_S
            if is_silent or member.links.is_linked(recipient):
                self._end(recipient)

    def close(self) -> None:
        """End all transfers."""
        for recipient in list(self._transfers):
            self._end(recipient)

    def _is_suspect(self) -> bool:
        """Whether a CORRUPT alarm names this member, or blames nobody in particular."""
        named = {member for member, _ in self._member.keyspace.tables.alarms.raised(CORRUPT)}
        return not named.isdisjoint({self._member.id, MemberId(0)})

    def _begin(self, request: Request) -> None:
        member = self._member
        txn = member.keyspace.open_trees(is_for_client=False)
        head = head_of(txn, member.config.cluster_id, meta.membership(txn))
        chunk_bytes = _FRAMES_PER_CHUNK * member.config.limits.peer_frame_bytes_max
        self._transfers[request.old] = _Transfer(
            request.stream,
            head.index,
            txn,
            snapshot_chunks(txn, head, chunk_bytes_max=chunk_bytes),
            member.clock.monotonic(),
        )
        self.transfers_begun += 1
        fields = {"to": f"{request.old:x}", "index": head.index, "cause": request.cause}
        logger.warning("a member has lost its keyspace, and fetches this one", extra=fields)

    def _end(self, recipient: MemberId) -> None:
        if (transfer := self._transfers.pop(recipient, None)) is not None:
            self._member.keyspace.close(transfer.txn)
