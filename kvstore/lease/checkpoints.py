"""The formats of lease checkpoints, which carry elapsed time across elections.

    operation := applied index (u64) lease time (u64) unix time (u64) (lease (i64) mark (i64))*
    META "lease_clock" -> lease time (u64) unix time (u64) first valid index (u64)

Integers are big endian, and times are milliseconds. *Lease time* passes only while a leader can
renew leases. A lease's *mark* is a lease time since which it has not been renewed.
"""

from struct import Struct
from typing import Final, NamedTuple

from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.ids import LeaseId

NO_MARK: Final = -1
_CLOCK_KEY: Final = b"lease_clock"
_HEAD: Final = Struct(">QQQ")
_CLOCK: Final = Struct(">QQQ")
_MARK: Final = Struct(">qq")


class LeaseClock(NamedTuple):
    """The replicated lease time."""

    time_ms: int
    unix_ms: int
    """The wall clock at `time_ms` on a lone embedded node; otherwise 0."""
    first_valid_index: int
    """Marks that earlier entries have set do not count."""


class Checkpoint(NamedTuple):
    """Advances the lease time, and sets or removes marks."""

    applied_index: int
    """What the leader had applied. A lease that was granted later is not the one it meant."""
    time_ms: int
    """A time before the stored one leaves the clock as it is."""
    unix_ms: int
    marks: list[tuple[LeaseId, int]]


def encode_checkpoint(checkpoint: Checkpoint) -> bytes:
    """Return the payload of the operation."""
    head = _HEAD.pack(checkpoint.applied_index, checkpoint.time_ms, checkpoint.unix_ms)
    return head + b"".join([_MARK.pack(lease, mark) for lease, mark in checkpoint.marks])


def decode_checkpoint(payload: bytes) -> Checkpoint:
    """Undo `encode_checkpoint`."""
    applied_index, time_ms, unix_ms = _HEAD.unpack_from(payload)
    marks = [(LeaseId(lease), mark) for lease, mark in _MARK.iter_unpack(payload[_HEAD.size :])]
    return Checkpoint(applied_index, time_ms, unix_ms, marks)


def records_written(payload: bytes) -> int:
    """Return an upper bound on the number of records that the operation writes."""
    return 1 + len(payload) // _MARK.size


def removes_marks(payload: bytes) -> bool:
    """Whether renewals wait for the operation."""
    return any(mark == NO_MARK for _, mark in decode_checkpoint(payload).marks)


def load_clock(txn: Reader) -> LeaseClock:
    """Return the stored clock, which starts at 0."""
    stored = txn.get(Tree.META, _CLOCK_KEY)
    return LeaseClock(0, 0, 0) if stored is None else LeaseClock(*_CLOCK.unpack(stored))


def store_clock(txn: WriteTxn, clock: LeaseClock) -> None:
    """Write the clock."""
    txn.put(Tree.META, _CLOCK_KEY, _CLOCK.pack(*clock))


def void_marks(txn: WriteTxn, index: int) -> None:
    """Void the marks of all entries up to `index`, because later renewals may have been lost."""
    if txn.get(Tree.META, _CLOCK_KEY) is not None:
        store_clock(txn, LeaseClock(load_clock(txn).time_ms, 0, index + 1))
