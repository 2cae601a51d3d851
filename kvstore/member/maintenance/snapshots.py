"""Sends the whole keyspace to a member whose next entry is no longer in the leader's log.

    message := "c" stream (u64) number (u32) chunk       (leader -> member; numbered from 0)
             | "a" stream (u64) number (u32)             (member -> leader: acknowledgment)
             | "f" stream (u64)                          (member -> leader: this stream has failed)
             | "n" stream (u64)                          (the same, for lack of disk space)

The scan worker reads the chunks. Only a few are in flight, and each is stored in its own callback,
so heartbeats continue. The receiver builds the next generation next to its current
keyspace and makes it durable. The WAL's reset record then switches to it atomically: recovery finds
one complete keyspace on either side of that record. Watchers resume at their next revision, from
the new history.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from struct import Struct

from kvstore.apply import StateMachine
from kvstore.apply.snapshot import (
    CorruptSnapshot,
    SnapshotBuilder,
    version_of,
)
from kvstore.backend.backend import Backend
from kvstore.base import failpoint
from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.errors import ProtocolError, StorageFull
from kvstore.base.ids import LogIndex, MemberId
from kvstore.member.bulk_reader import BulkReader, take
from kvstore.member.interfaces import Keyspaces, Worker
from kvstore.member.maintenance.housekeeping import Housekeeping
from kvstore.member.maintenance.retention import Retention
from kvstore.member.member import Member
from kvstore.raft.membership import decode_membership
from kvstore.transport.session import Channel

logger = logging.getLogger(__name__)

_CHUNK, _ACK, _FAILED, _NO_SPACE = b"c", b"a", b"f", b"n"
_NUMBERED = Struct("<cQI")
_FAILURE = Struct("<cQ")
_CHUNKS_IN_FLIGHT_MAX = 8
_REPLICA_TRANSFERS_MAX = 2
"""Further read replicas wait, so that many starting at once do not occupy the leader."""
_BACKOFF_MIN_S, _BACKOFF_MAX_S = 0.5, 30.0
_FRAME_OVERHEAD_BYTES = 64
_SILENCE_MAX_S = 30.0
_SETTLING_S = 3.0
"""A member that still lags this long after its last acknowledgment is sent another snapshot."""
_RETRY_S = 0.05
_FORMER_KEYSPACE_S = 60.0
"""The minimum time that a replaced keyspace stays open for reads that still use it."""


@dataclass(slots=True)
class _Outgoing:
    stream: int
    index: LogIndex
    """The applied index of the snapshot."""
    reader: BulkReader
    """Open until all chunks are read."""
    chunks: Iterator[bytes]
    linked_since: float | None
    """Identifies the link in use: chunks sent on an earlier link may have been lost."""
    sent: int = 0
    acked: int = 0
    unsent: deque[bytes] = field(default_factory=deque)
    last_message_at: float = 0.0

    @property
    def is_all_sent(self) -> bool:
        return self.reader.is_closed and not self.unsent


@dataclass(frozen=True, slots=True)
class _Backoff:
    """The delay before the next snapshot for a member that had no space for the last one."""

    failed: _Outgoing
    pause_s: float
    until: float


@dataclass(slots=True)
class _Incoming:
    stream: int
    sender: MemberId
    generation: int
    backend: Backend
    builder: SnapshotBuilder
    next_number: int = 0
    last_message_at: float = 0.0
    is_finishing: bool = False


class Snapshots:
    """Sends and receives one member's snapshots."""

    def __init__(  # noqa: PLR0913
        self,
        member: Member,
        keyspaces: Keyspaces,
        generation: int,
        housekeeping: Housekeeping,
        disk_worker: Worker,
        *,
        retention: Retention,
        before_receiving: Callable[[], None],
        installed: Callable[[], None],
    ) -> None:
        """`installed` is called when a received snapshot has become the current keyspace."""
        self._member = member
        self._keyspaces = keyspaces
        self._generation = self._last_generation = generation
        self._housekeeping = housekeeping
        self._retention = retention
        self._disk = disk_worker
        self._outgoing: dict[MemberId, _Outgoing] = {}
        self._backoffs: dict[MemberId, _Backoff] = {}
        self._incoming: _Incoming | None = None
        self._is_no_space_logged = False
        self._next_stream = member.incarnation
        self._before_receiving = before_receiving
        self._installed = installed
        member.register(
            receivers={Channel.SNAPSHOT: self._receive}, on_snapshot_needed=self._wanted
        )

    @property
    def generation(self) -> int:
        """The generation of the current keyspace."""
        return self._generation

    def next_generation(self) -> int:
        """Allocate a generation number for a new keyspace."""
        self._last_generation += 1
        return self._last_generation

    @property
    def is_receiving(self) -> bool:
        """Whether a snapshot is being received."""
        return self._incoming is not None

    def moved_to(self, generation: int, former: Backend) -> None:
        """Record that a defragmented copy is now current, and retire the previous keyspace."""
        self._retire(former, self._generation)
        self._generation = generation

    def remove_later(self, generation: int) -> None:
        """Delete a closed keyspace on the disk worker."""
        self._disk.submit(partial(self._keyspaces.remove, generation, in_steps=True), _ignore)

    def tick(self) -> None:
        """Send the next chunks, and abort transfers that have timed out."""
        now = self._member.clock.monotonic()
        for to, outgoing in list(self._outgoing.items()):
            is_silent = now - outgoing.last_message_at > _SILENCE_MAX_S
            has_link = self._member.cluster.linked_since.get(to) == outgoing.linked_since
            if not self._member.is_leader or is_silent or not has_link:
                self._end_outgoing(to)
            else:
                self._send_chunks(to, outgoing)
        for to, backoff in list(self._backoffs.items()):
            # After a restart, the member may have a larger disk.
            has_link = self._member.cluster.linked_since.get(to) == backoff.failed.linked_since
            if not has_link or self._member.consensus.match_index(to) >= backoff.failed.index:
                del self._backoffs[to]
        incoming = self._incoming
        if incoming is not None and incoming.is_finishing:
            self._acknowledge(incoming)  # a long sync must not look like a lost snapshot
        elif incoming is not None and now - incoming.last_message_at > _SILENCE_MAX_S:
            self._drop_incoming("the sender timed out")

    def close(self) -> None:
        """Abort all transfers."""
        for to in list(self._outgoing):
            self._end_outgoing(to)
        if self._incoming is not None and not self._incoming.is_finishing:
            self._drop_incoming("this member is stopping")

    # --- the leader's side

    def _wanted(self, to: MemberId) -> None:
        # Deferred: Raft calls this in the middle of a step, when entries cannot be applied.
        self._member.scheduler.soon(partial(self._begin_sending, to))

    def _begin_sending(self, to: MemberId) -> None:
        if not self._is_known_to_lag(to) or self._is_in_flight(to):
            return
        if to in self._backoffs and self._member.clock.monotonic() < self._backoffs[to].until:
            return
        replicas = self._member.consensus.membership.read_replicas
        reading = [peer for peer, sent in self._outgoing.items() if not sent.is_all_sent]
        if to in replicas and len(replicas.intersection(reading)) >= _REPLICA_TRANSFERS_MAX:
            return
        if to in self._outgoing:
            self._end_outgoing(to)
        config = self._member.config
        reader = BulkReader.of_applied(self._member)
        chunk_bytes = config.limits.peer_frame_bytes_max - _FRAME_OVERHEAD_BYTES
        head, chunks = reader.snapshot(config.cluster_id, chunk_bytes)
        self._next_stream += 1
        outgoing = self._outgoing[to] = _Outgoing(
            self._next_stream,
            head.index,
            reader,
            chunks,
            self._member.cluster.linked_since.get(to),
            last_message_at=self._member.clock.monotonic(),
        )
        self._retention.hold(to, head.index)
        self._member.metrics.snapshots_sent.begin(to, outgoing.last_message_at)
        logger.info("sending a snapshot", extra={"to": f"{to:x}", "index": head.index})
        self._send_chunks(to, outgoing)

    def _is_known_to_lag(self, to: MemberId) -> bool:
        """Whether `to` has shown on this link that it lags. It may have fetched a keyspace."""
        consensus = self._member.consensus
        linked_since = self._member.cluster.linked_since.get(to)
        return (
            linked_since is not None
            and to in consensus.reachable
            and consensus.last_contact_at[to] > linked_since
            and consensus.next_index[to] <= consensus.journal.oldest_index
        )

    def _is_in_flight(self, to: MemberId) -> bool:
        """Whether a snapshot for `to` is being sent, or has just arrived and is being installed."""
        outgoing = self._outgoing.get(to)
        if outgoing is None:
            return False
        if not outgoing.is_all_sent or outgoing.acked < outgoing.sent:
            return True
        return self._member.clock.monotonic() - outgoing.last_message_at < _SETTLING_S

    def _send_chunks(self, to: MemberId, outgoing: _Outgoing) -> None:
        links = self._member.links
        while (
            outgoing.unsent
            and outgoing.sent - outgoing.acked < _CHUNKS_IN_FLIGHT_MAX
            and links.has_capacity(to, Channel.SNAPSHOT)
        ):
            chunk = outgoing.unsent.popleft()
            message = _NUMBERED.pack(_CHUNK, outgoing.stream, outgoing.sent) + chunk
            outgoing.sent += 1
            if not links.send(to, Channel.SNAPSHOT, message):
                self._end_outgoing(to)
                return
        reader = outgoing.reader
        if not (outgoing.unsent or reader.is_busy or reader.is_closed):
            reader.run(partial(take, outgoing.chunks), partial(self._on_read, to, outgoing))

    def _on_read(self, to: MemberId, outgoing: _Outgoing, chunks: list[bytes]) -> None:
        outgoing.unsent += chunks
        if not chunks:
            outgoing.reader.close()
        self._member.scheduler.soon(partial(self._send_more, to, outgoing))

    def _on_ack(self, sender: MemberId, stream: int, number: int) -> None:
        outgoing = self._outgoing.get(sender)
        if outgoing is None or outgoing.stream != stream:
            return
        outgoing.acked = max(outgoing.acked, number + 1)
        outgoing.last_message_at = self._member.clock.monotonic()
        self._member.scheduler.soon(partial(self._send_more, sender, outgoing))

    def _send_more(self, to: MemberId, outgoing: _Outgoing) -> None:
        if self._outgoing.get(to) is not outgoing:
            return
        self._send_chunks(to, outgoing)
        if outgoing.is_all_sent and outgoing.acked >= outgoing.sent:
            self._member.metrics.snapshots_sent.end(to, outgoing.last_message_at, has_arrived=True)

    def _back_off(self, to: MemberId, failed: _Outgoing) -> None:
        last = self._backoffs.get(to)
        if last is None:
            logger.warning(
                "a member has no disk space for a snapshot, and stays behind: free space there",
                extra={"to": f"{to:x}", "needed_bytes": self._member.machine.backend.live_bytes},
            )
        pause_s = _BACKOFF_MIN_S if last is None else min(2 * last.pause_s, _BACKOFF_MAX_S)
        self._backoffs[to] = _Backoff(failed, pause_s, self._member.clock.monotonic() + pause_s)

    def _end_outgoing(self, to: MemberId) -> None:
        outgoing = self._outgoing.pop(to)
        if not outgoing.is_all_sent:
            self._retention.release(to)
        outgoing.reader.close()
        now = self._member.clock.monotonic()
        self._member.metrics.snapshots_sent.end(to, now, has_arrived=False)

    # --- the receiver's side

    def _receive(self, sender: MemberId, message: bytes) -> None:
        kind = message[:1]
        if kind == _CHUNK and len(message) > _NUMBERED.size:
            _, stream, number = _NUMBERED.unpack_from(message)
            self._on_chunk(sender, stream, number, message[_NUMBERED.size :])
        elif kind == _ACK and len(message) == _NUMBERED.size:
            _, stream, number = _NUMBERED.unpack(message)
            self._on_ack(sender, stream, number)
        elif kind in {_FAILED, _NO_SPACE} and len(message) == _FAILURE.size:
            _, stream = _FAILURE.unpack(message)
            outgoing = self._outgoing.get(sender)
            if outgoing is not None and outgoing.stream == stream:
                self._end_outgoing(sender)
                self._retention.release(sender)
                if kind == _NO_SPACE:
                    self._back_off(sender, outgoing)
        else:
            raise ProtocolError("unknown message on the snapshot channel")

    def _on_chunk(self, sender: MemberId, stream: int, number: int, chunk: bytes) -> None:
        incoming = self._incoming
        if number == 0:
            if incoming is not None and incoming.is_finishing:
                return  # the previous one is nearly installed; the leader retries if needed
            if incoming is not None:
                self._drop_incoming("a newer snapshot has started")
            self._keyspaces.adds_checksums |= version_of(chunk) >= CHECKSUMS
            try:
                incoming = self._incoming = self._begin(sender, stream)
            except StorageFull as problem:
                self._refuse_for_space(sender, stream, problem)
                return
        if incoming is None or (incoming.sender, incoming.stream) != (sender, stream):
            self._report_failure(sender, stream)
            return
        try:
            if number != incoming.next_number:
                raise CorruptSnapshot(f"chunk {number} in place of {incoming.next_number}")  # noqa: TRY301
            incoming.builder.add(chunk)
        except StorageFull as problem:
            self._refuse_for_space(sender, stream, problem)
            return
        except CorruptSnapshot as problem:
            self._drop_incoming(str(problem))
            self._report_failure(sender, stream)
            return
        failpoint.hit("snapshot_after_chunk")
        incoming.next_number += 1
        incoming.last_message_at = self._member.clock.monotonic()
        self._acknowledge(incoming)
        if incoming.builder.is_complete:
            self._make_durable(incoming)

    def _acknowledge(self, incoming: _Incoming) -> None:
        ack = _NUMBERED.pack(_ACK, incoming.stream, incoming.next_number - 1)
        self._member.links.send(incoming.sender, Channel.SNAPSHOT, ack)

    def _begin(self, sender: MemberId, stream: int) -> _Incoming:
        config = self._member.config
        self._before_receiving()
        generation = self.next_generation()
        self._keyspaces.remove(generation)
        backend = self._keyspaces.open(generation)
        builder = SnapshotBuilder(
            backend,
            config.cluster_id,
            keyspace_format=self._member.machine.store.format_version,
        )
        logger.info("receiving a snapshot", extra={"from": f"{sender:x}"})
        now = self._member.clock.monotonic()
        self._member.metrics.snapshots_received.begin(sender, now)
        return _Incoming(stream, sender, generation, backend, builder, last_message_at=now)

    def _make_durable(self, incoming: _Incoming) -> None:
        incoming.is_finishing = True
        checkpoint = incoming.backend.begin_checkpoint()

        def finished(result: object) -> None:
            if self._member.failure is not None:
                incoming.backend.close()
            elif isinstance(result, StorageFull):
                self._refuse_for_space(incoming.sender, incoming.stream, result)
            elif isinstance(result, BaseException):
                self._member.stop(result)
            else:
                checkpoint.finish()
                self._switch(incoming)

        self._disk.submit(checkpoint.make_durable, finished)

    def _switch(self, incoming: _Incoming) -> None:
        """Make the new generation current. The WAL's reset record is the commit point."""
        head = incoming.builder.head
        assert head is not None
        member = self._member
        if member.is_applying:
            member.scheduler.later(_RETRY_S, partial(self._switch, incoming))
            return
        failpoint.hit("snapshot_before_switch")
        membership = decode_membership(head.membership)
        try:
            is_installed = member.consensus.install_snapshot(
                head.index, head.term, membership, incoming.generation
            )
        except StorageFull as problem:
            self._refuse_for_space(incoming.sender, incoming.stream, problem)
            return
        failpoint.hit("snapshot_after_switch")
        self._is_no_space_logged = False
        self._incoming = None
        now = member.clock.monotonic()
        member.metrics.snapshots_received.end(incoming.sender, now, has_arrived=is_installed)
        if not is_installed:
            logger.info("discarded a snapshot: the log has caught up", extra={"index": head.index})
            self._discard(incoming)
            return
        former, former_generation = member.machine.backend, self._generation
        self._generation = incoming.generation
        member.replace_machine(StateMachine(incoming.backend), membership)
        self._housekeeping.keyspace_replaced(head.index)
        self._installed()
        logger.info("installed a snapshot", extra={"index": head.index, "term": head.term})
        self._retire(former, former_generation)

    def _retire(self, former: Backend, generation: int) -> None:
        """Delete a replaced keyspace, after a grace period and once no readers are open."""

        def forget() -> None:
            if self._member.keyspace.readers:
                self._member.scheduler.later(_FORMER_KEYSPACE_S, forget)
                return
            self._disk.submit(former.close, _raise)  # unmapping takes long for a large file
            self.remove_later(generation)

        former.commit_shared()  # only this thread can end its write transaction
        self._member.scheduler.later(_FORMER_KEYSPACE_S, forget)

    def _refuse_for_space(self, sender: MemberId, stream: int, problem: StorageFull) -> None:
        if not self._is_no_space_logged:
            self._is_no_space_logged = True
            logger.error(
                "no disk space for a snapshot, which is a second copy of the data: free space or"
                " enlarge the disk, or remove this member and add it with an empty data directory",
                extra={"why": str(problem)},
            )
        if self._incoming is not None:
            self._end_incoming()
        kind = _NO_SPACE if self._member.links.knows_disk_space(sender) else _FAILED
        self._member.links.send(sender, Channel.SNAPSHOT, _FAILURE.pack(kind, stream))

    def _drop_incoming(self, why: str) -> None:
        logger.warning("dropped a snapshot", extra={"why": why})
        self._end_incoming()

    def _end_incoming(self) -> None:
        incoming = self._incoming
        assert incoming is not None
        self._incoming = None
        now = self._member.clock.monotonic()
        self._member.metrics.snapshots_received.end(incoming.sender, now, has_arrived=False)
        self._discard(incoming)

    def _discard(self, incoming: _Incoming) -> None:
        incoming.backend.close()
        self.remove_later(incoming.generation)

    def _report_failure(self, sender: MemberId, stream: int) -> None:
        message = _FAILURE.pack(_FAILED, stream)
        self._member.links.send(sender, Channel.SNAPSHOT, message)


def _raise(result: BaseException | None) -> None:
    if result is not None:
        raise result


def _ignore(result: object) -> None:
    """Ignore a failed deletion: the next startup deletes what is left."""
    del result
