"""Batches between members: a follower's writes travel to the leader as they were packed.

message := "b" batch                 (follower -> leader, once)
         | "r" sequence (u64)        (leader -> follower: certainly not appended)
         | "n" sequence (u64)        (the same, because no quorum has disk space for its data)
         | "s" applied (u64) writable bytes (u64)       (to the voters: see `quorum_space`)

The last two are only for members that know them (`PeerLinks.knows_disk_space`).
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
    """The batch with `sequence` is in no log: it adds more data than a quorum has space for."""

    sequence: int


class SpaceReport(NamedTuple):
    """How many bytes of requests the sender has disk space for, after the entry `applied`."""

    applied: LogIndex
    writable_bytes: int


def batch_message(batch: bytes) -> bytes:
    """Return the message that asks a leader to append `batch`."""
    return _BATCH + batch


def refusal_message(sequence: int) -> bytes:
    """Return the message that tells the origin of a batch that it is in no log."""
    return _REFUSAL + _SEQUENCE.pack(sequence)


def no_space_message(sequence: int) -> bytes:
    """Return the message of a `NoSpace`."""
    return _NO_SPACE + _SEQUENCE.pack(sequence)


def space_message(report: SpaceReport) -> bytes:
    """Return the message of `report`."""
    return _SPACE + _REPORT.pack(report.applied, report.writable_bytes)


def decode(sender: MemberId, message: bytes) -> bytes | int | NoSpace | SpaceReport:
    """Return the batch that `sender` forwards, the sequence that it refuses, or news of space.

    Raises:
        ProtocolError: `message` is malformed, or holds another member's batch.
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
    """Batches of other members that wait for this leader's next entry."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._waiting: deque[bytes] = deque()
        self.waiting_bytes = 0

    def add(self, batch: bytes) -> bool:
        """Take a batch; False if too much waits already."""
        if self.waiting_bytes > self._bytes_max:
            return False
        self._waiting.append(batch)
        self.waiting_bytes += len(batch)
        return True

    def take(self, capacity: int) -> list[bytes]:
        """Return the batches that go into an entry with `capacity` bytes left; at least one."""
        taken: list[bytes] = []
        while self._waiting and (not taken or len(self._waiting[0]) <= capacity):
            batch = self._waiting.popleft()
            self.waiting_bytes -= len(batch)
            capacity -= len(batch)
            taken.append(batch)
        return taken

    def take_all(self) -> list[bytes]:
        """Return everything that waits."""
        taken, self._waiting, self.waiting_bytes = list(self._waiting), deque(), 0
        return taken
