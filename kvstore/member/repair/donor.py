"""Sends a keyspace to a member that has lost its own, but not its log.

Any member can do that, with or without a leader: a keyspace holds only committed entries. So can
one that has lost its log, while it waits to be replaced. The recipient asks for one chunk at a
time, so nothing is queued here.
"""

import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final

from kvstore.apply import StateMachine
from kvstore.apply.alarms import CORRUPT, Alarms
from kvstore.backend.backend import Backend
from kvstore.base.errors import CorruptWal, DamagedDataDirectory, MemberFailed, StorageFull
from kvstore.base.ids import ClusterId, LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.member.bulk_reader import BulkReader
from kvstore.member.cluster import stored_membership
from kvstore.member.maintenance.retention import Retention
from kvstore.member.member import Member
from kvstore.member.repair.messages import NOBODY, Chunk, Request, Response, Verdict
from kvstore.member.repair.place import Label, is_foreign, registered_label
from kvstore.member.repair.recipient import Storage

logger = logging.getLogger(__name__)

_SILENCE_MAX_S: Final = 30.0
_FRAMES_PER_CHUNK: Final = 2


@dataclass(slots=True)
class _Transfer:
    stream: int
    index: LogIndex
    """The applied index of the snapshot."""
    reader: BulkReader
    chunks: Iterator[bytes]
    sent: int = 0


class Transfers:
    """The transfers of one keyspace: at most one for each recipient."""

    def __init__(
        self, cluster_id: ClusterId, limits: Limits, open_reader: Callable[[], BulkReader]
    ) -> None:
        self._cluster_id = cluster_id
        self._chunk_bytes = _FRAMES_PER_CHUNK * limits.peer_frame_bytes_max
        self._open_reader = open_reader
        self._running: dict[MemberId, _Transfer] = {}
        self.begun = 0

    @property
    def recipients(self) -> list[MemberId]:
        """The members that are fetching the keyspace, or are restarting with it."""
        return list(self._running)

    def index_for(self, recipient: MemberId) -> LogIndex | None:
        """Return the index after which `recipient` will need the log; None without a transfer."""
        transfer = self._running.get(recipient)
        return None if transfer is None else transfer.index

    def next_chunk(self, request: Request, term: Term, respond: Callable[[bytes], None]) -> None:
        """Respond with the chunk that the request names; without data if that is out of order."""
        if request.chunk == 0:
            self.end(request.old)
            self._begin(request)
        transfer = self._running.get(request.old)
        if (
            transfer is None
            or (transfer.stream, transfer.sent) != (request.stream, request.chunk)
            or transfer.reader.is_busy
        ):
            respond(Chunk(term, b"").encode())
            return
        transfer.sent += 1
        transfer.reader.run(lambda: Chunk(term, next(transfer.chunks, b"")).encode(), respond)

    def end(self, recipient: MemberId) -> None:
        """End the transfer to `recipient`, if there is one."""
        if (transfer := self._running.pop(recipient, None)) is not None:
            transfer.reader.close()

    def close(self) -> None:
        """End all transfers."""
        for recipient in self.recipients:
            self.end(recipient)

    def _begin(self, request: Request) -> None:
        reader = self._open_reader()
        head, chunks = reader.snapshot(self._cluster_id, self._chunk_bytes)
        self._running[request.old] = _Transfer(request.stream, head.index, reader, chunks)
        self.begun += 1
        fields = {"to": f"{request.old:x}", "index": head.index, "cause": request.cause}
        logger.warning("a member has lost its keyspace, and fetches this one", extra=fields)


class Donor:
    """A running member as a donor. `Responder` checks who asks."""

    def __init__(self, member: Member, retention: Retention) -> None:
        self._retention = retention
        self._member = member
        self._asked_at: dict[MemberId, float] = {}
        self.transfers = Transfers(
            member.config.cluster_id, member.config.limits, partial(BulkReader.of_applied, member)
        )

    def offered_index(self, request: Request) -> LogIndex:
        """Return the applied index, if the requester's log can continue from there; else 0."""
        member, base = self._member, LogIndex(request.base_index)
        if not base or _is_suspect(member.id, member.keyspace.tables.alarms):
            return LogIndex(0)
        known_term = member.consensus.journal.term_at(base)
        # --force-new-cluster removes the others before it applies what they never committed.
        is_removed = request.old in member.consensus.membership.removed
        if is_removed or known_term not in {None, request.base_term}:
            return LogIndex(0)  # another history
        if known_term is not None and not member.is_leader:
            # After a restart without a quorum, nothing else tells this member to apply that far.
            member.consensus.commit(base)
            member.schedule_iteration()
        applied = member.keyspace.applied_index
        return applied if applied >= base else LogIndex(0)

    def next_chunk(self, request: Request, respond: Callable[[bytes], None]) -> None:
        """Respond with the chunk that the request names."""
        self._asked_at[request.old] = self._member.clock.monotonic()
        self.transfers.next_chunk(request, self._member.consensus.term, respond)
        if (index := self.transfers.index_for(request.old)) is not None:
            self._retention.hold(request.old, index)

    def tick(self) -> None:
        """End the transfers whose recipients are back, or gone."""
        member = self._member
        for recipient, asked_at in list(self._asked_at.items()):
            is_silent = member.clock.monotonic() - asked_at > _SILENCE_MAX_S
            if is_silent or member.links.is_linked(recipient):
                del self._asked_at[recipient]
                self.transfers.end(recipient)


class WaitingDonor:
    """A member without its log as a donor: the peers that could replace it may need its keyspace.

    The keyspace is opened for the first request, at its checkpoint, and is not written to.
    """

    def __init__(self, storage: Storage, failure: BaseException) -> None:
        self._storage = storage
        # After any other failure, the keyspace is damaged too, or may be of another history.
        self._may_open = isinstance(failure, CorruptWal | DamagedDataDirectory)
        self._opened: tuple[StateMachine, Transfers] | None = None

    def serve(self, data: bytes, is_trusted: bool) -> bytes | None:  # noqa: FBT001
        """Return an offer or a chunk; None if there is nothing for this request.

        Raises:
            ProtocolError: the request is malformed.
        """
        request, identity = Request.decode(data), self._storage.identity
        if not (is_trusted and request.base_index and request.cluster_id == identity.cluster_id):
            return None
        try:
            if self._may_open:
                self._may_open = False
                self._open()
            return None if self._opened is None else self._respond(request, *self._opened)
        except (MemberFailed, StorageFull) as problem:
            logger.warning("cannot send the keyspace to a peer", extra={"why": str(problem)})
            self.close()
            return None

    def close(self) -> None:
        """Close the keyspace for good."""
        opened, self._opened, self._may_open = self._opened, None, False
        if opened is not None:
            machine, transfers = opened
            transfers.close()
            machine.backend.close()

    def _respond(
        self, request: Request, machine: StateMachine, transfers: Transfers
    ) -> bytes | None:
        identity, applied = self._storage.identity, machine.applied
        membership = stored_membership(machine.backend)
        published = machine.attributes.get(request.old)
        if published is None or published.birth != request.birth:
            return None
        registered = registered_label(request.old, machine, membership)
        if (
            request.old not in membership.members - {identity.member_id}
            or is_foreign(Label(request.name, request.peer_urls), registered)
            or applied.index < request.base_index
            or _is_suspect(identity.member_id, machine.alarms)
        ):
            return None
        if request.stream:
            responses: list[bytes] = []
            transfers.next_chunk(request, applied.term, responses.append)
            return responses[0]
        return Response(
            verdict=Verdict.ABSENT,
            is_confirmed=False,
            cluster_id=identity.cluster_id,
            membership=membership,
            holder=request.old,
            knows_birth=True,
            cluster_version=machine.cluster_version,
            donor=identity.member_id,
            offered_index=applied.index,
        ).encode()

    def _open(self) -> None:
        """Open the newest keyspace. The log named it, but each one is a committed state."""
        storage = self._storage
        if generations := storage.keyspaces.generations():
            is_alone = len(generations) == 1  # each opening verifies all pages
            newest = generations[0] if is_alone else max(generations, key=self._applied_index)
            backend = storage.keyspaces.open(newest)
            transfers = Transfers(
                storage.identity.cluster_id, storage.limits, partial(_blocking_reader, backend)
            )
            self._opened = _machine_on(backend), transfers

    def _applied_index(self, generation: int) -> LogIndex:
        machine = _machine_on(self._storage.keyspaces.open(generation))
        machine.backend.close()
        return machine.applied.index


def _blocking_reader(backend: Backend) -> BulkReader:
    """Return a reader whose steps run at once, for a process that serves nothing else."""
    txn = backend.begin_bulk_read()
    return BulkReader(txn, lambda step, done: done(step()), txn.close)


def _machine_on(backend: Backend) -> StateMachine:
    try:
        return StateMachine(backend)
    except MemberFailed:
        backend.close()
        raise


def _is_suspect(member: MemberId, alarms: Alarms) -> bool:
    """Whether a CORRUPT alarm names `member`, or blames nobody in particular."""
    return any(named in {member, NOBODY} for named, _ in alarms.raised(CORRUPT))
