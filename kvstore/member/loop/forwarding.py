"""The messages with which followers forward batches of writes to the leader.

    message := "b" batch                 (follower -> leader, sent at most once)
             | "t" term (u64) batch      (the same from cluster version 5: only for this term)
             | "r" sequence (u64)        (leader -> follower: the batch was not appended)
             | "n" sequence (u64)        (the same, because no quorum has disk space for it)
             | "s" applied (u64) writable bytes (u64)       (to the voters: see `quorum_space`)

Versions before 0.2.0 are not sent the last two (`PeerLinks.knows_disk_space`).
"""

from collections import deque
from struct import Struct
from typing import Final, NamedTuple

from kvstore.apply.command import batch_id_of, check_batch
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import LogIndex, MemberId, Term

_BATCH: Final = b"b"
_BOUND_BATCH: Final = b"t"
_REFUSAL: Final = b"r"
_NO_SPACE: Final = b"n"
_SPACE: Final = b"s"
_SEQUENCE: Final = Struct("<Q")
_REPORT: Final = Struct("<QQ")
_TERM: Final = Struct("<Q")

ANY_TERM: Final = Term(0)
"""The term of a batch that is not bound to one."""


class NoSpace(NamedTuple):
    """The leader refused the batch `sequence`, because no quorum has disk space for it."""

    sequence: int


class SpaceReport(NamedTuple):
    """How many bytes of requests the sender can store after the entry `applied`."""

    applied: LogIndex
    writable_bytes: int


def batch_message(batch: bytes, term: Term = ANY_TERM) -> bytes:
    """Encode a batch for the leader of `term` to append."""
    return (_BATCH if term == ANY_TERM else _BOUND_BATCH + _TERM.pack(term)) + batch


def is_for_term(message: bytes, term: Term) -> bool:
    """Whether the batch in a valid `message` may be appended in `term`."""
    return message[:1] == _BATCH or message[1 : 1 + _TERM.size] == _TERM.pack(term)


def refusal_message(sequence: int) -> bytes:
    """Encode the leader's refusal of the batch `sequence`."""
    return _REFUSAL + _SEQUENCE.pack(sequence)


def no_space_message(sequence: int) -> bytes:
    """Encode a `NoSpace`."""
    return _NO_SPACE + _SEQUENCE.pack(sequence)


def space_message(report: SpaceReport) -> bytes:
    """Encode a `SpaceReport`."""
    return _SPACE + _REPORT.pack(report.applied, report.writable_bytes)


def decode(sender: MemberId, message: bytes) -> bytes | int | NoSpace | SpaceReport:
    """Decode a forwarded batch, the sequence of a refused batch, or a disk space message.

    Raises:
        ProtocolError: `message` is malformed, or holds a batch that is not the sender's own.
    """
    kind = message[:1]
    body = message[1 + _TERM.size if kind == _BOUND_BATCH else 1 :]
    if kind in (_BATCH, _BOUND_BATCH):
        try:
            batch_id = check_batch(body)
        except ValueError as damage:
            raise ProtocolError(f"forwarded batch: {damage}") from damage
        if batch_id.origin != sender:
            raise ProtocolError(f"batch of member {batch_id.origin:x} forwarded by {sender:x}")
        return body
    if kind == _REFUSAL and len(body) == _SEQUENCE.size:
        (sequence,) = _SEQUENCE.unpack(body)
        return int(sequence)
    if kind == _NO_SPACE and len(body) == _SEQUENCE.size:
        return NoSpace(*_SEQUENCE.unpack(body))
    if kind == _SPACE and len(body) == _REPORT.size:
        return SpaceReport(*_REPORT.unpack(body))
    raise ProtocolError("unknown message on the forwarding channel")


class Relay:
    """The leader's queue of forwarded batches for its next entry."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._waiting: deque[bytes] = deque()
        self.waiting_bytes = 0
        self._latest: dict[MemberId, tuple[int, int]] = {}
        """The incarnation and the sequence of each origin's latest batch."""

    def arrives_in_order(self, batch: bytes) -> bool:
        """Record a batch's arrival; return False if a later one has overtaken it."""
        origin, incarnation, sequence = batch_id_of(batch)
        latest_incarnation, latest_sequence = self._latest.get(origin, (0, -1))
        if incarnation == latest_incarnation and sequence < latest_sequence:
            return False
        self._latest[origin] = (incarnation, sequence)
        return True

    def add(self, batch: bytes) -> bool:
        """Queue a batch; return False if the queue is full."""
        if self.waiting_bytes > self._bytes_max:
            return False
        self._waiting.append(batch)
        self.waiting_bytes += len(batch)
        return True

    def take(self, capacity: int) -> list[bytes]:
        """Dequeue the batches that fit into `capacity` bytes, but at least one."""
        taken: list[bytes] = []
        while self._waiting and (not taken or len(self._waiting[0]) <= capacity):
            batch = self._waiting.popleft()
            self.waiting_bytes -= len(batch)
            capacity -= len(batch)
            taken.append(batch)
        return taken

    def take_all(self) -> list[bytes]:
        """Dequeue all batches, at the end of a leadership."""
        self._latest.clear()
        taken, self._waiting, self.waiting_bytes = list(self._waiting), deque(), 0
        return taken
