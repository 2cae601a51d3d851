"""The messages with which followers forward batches of writes to the leader.

    message := "b" batch                 (follower -> leader, sent at most once)
             | "r" sequence (u64)        (leader -> follower: the batch was not appended)
             | "n" sequence (u64)        (the same, because no quorum has disk space for it)
             | "s" applied (u64) writable bytes (u64)       (to the voters: see `quorum_space`)

Versions before 0.2.0 are not sent the last two (`PeerLinks.knows_disk_space`).
"""

from collections import deque
from struct import Struct
from typing import Final, NamedTuple

from kvstore.apply.command import check_batch
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import LogIndex, MemberId

_BATCH: Final = b"b"
_REFUSAL: Final = b"r"
_NO_SPACE: Final = b"n"
_SPACE: Final = b"s"
_SEQUENCE: Final = Struct("<Q")
_REPORT: Final = Struct("<QQ")


class NoSpace(NamedTuple):
    """The leader refused the batch `sequence`, because no quorum has disk space for it."""

    sequence: int


class SpaceReport(NamedTuple):
    """How many bytes of requests the sender can store after the entry `applied`."""

    applied: LogIndex
    writable_bytes: int


def batch_message(batch: bytes) -> bytes:
    """Encode a batch for the leader to append."""
    return _BATCH + batch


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
    kind, body = message[:1], message[1:]
    if kind == _BATCH:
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
        """Dequeue all batches."""
        taken, self._waiting, self.waiting_bytes = list(self._waiting), deque(), 0
        return taken
