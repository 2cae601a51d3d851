"""An apply transaction uses no more disk space than was reserved for it, and not much less."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest
from google.protobuf.message import Message

from kvstore.apply import StateMachine
from kvstore.apply.command import (
    BatchId,
    OperationKind,
    count_operations,
    decode_entry,
    encode_entry,
)
from kvstore.apply.demand import Demand
from kvstore.apply.fast.short import read_short, short_demand
from kvstore.backend.file_space import FileSpace
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import GIB
from kvstore.wire.pb import rpc_pb2
from tests.support.features import PAGE_BYTES
from tests.support.storage.entries import batch_of

KEYS = [b"%06d" % number for number in range(4000)]
LEASES = (5, 6)
Operation = tuple[OperationKind, Message]


def entry_of(*operations: Operation) -> bytes:
    pairs = [(int(kind), request.SerializeToString()) for kind, request in operations]
    return encode_entry([batch_of(BatchId(MemberId(1), 1, 1), pairs)])


def put(key: bytes, value: bytes = b"", lease: int = 0, *, keeps: bool = False) -> Operation:
    request = rpc_pb2.PutRequest(key=key, value=value, lease=lease, ignore_value=keeps)
    return OperationKind.PUT, request


def apply(machine: StateMachine, entry: bytes) -> int:
    """Apply `entry`; return the bound on the file's size that was known before the commit."""
    backend, read = machine.backend, read_short(entry)
    short = None if read is None else short_demand(backend, [read], len(entry))
    size, changes = short or (len(entry), count_operations(entry))
    applying = machine.begin_apply(size, changes, is_short=short is not None)
    space = space_of(backend)
    for _ in applying.apply(LogIndex(machine.applied.index + 1), Term(1), entry):
        pass
    if short is None:
        space._peak = 0
        backend.reserve_written()
    applying.commit()
    return space._peak


def space_of(backend: LmdbBackend) -> FileSpace:
    return backend._budget._space


@contextmanager
def full_keyspace(directory: Path, value_bytes: int, count: int) -> Iterator[StateMachine]:
    """Yield a keyspace with many randomly filled leaves, all of them pinned."""
    backend = LmdbBackend(directory, quota_bytes=GIB)
    machine = StateMachine(backend)
    grants = [rpc_pb2.LeaseGrantRequest(ID=lease, TTL=60) for lease in LEASES]
    apply(machine, entry_of(*((OperationKind.LEASE_GRANT, grant) for grant in grants)))
    keys = KEYS[:count]
    Random(1).shuffle(keys)
    for start in range(0, len(keys), 500):
        some = keys[start : start + 500]
        apply(machine, entry_of(*(put(key, b"." * value_bytes, LEASES[0]) for key in some)))
    pin = backend.begin_read()
    yield machine
    pin.close()
    backend.close()


def scattered_puts() -> bytes:
    return entry_of(*(put(key, b"", LEASES[1]) for key in Random(2).sample(KEYS, 1000)))


def delete_of_all() -> bytes:
    request = rpc_pb2.DeleteRangeRequest(key=b"0", range_end=b"\0")
    return entry_of((OperationKind.DELETE_RANGE, request))


def revoke() -> bytes:
    request = rpc_pb2.LeaseRevokeRequest(ID=LEASES[0])
    return entry_of((OperationKind.LEASE_REVOKE, request))


def long_transaction() -> bytes:
    request = rpc_pb2.TxnRequest()
    for key in Random(2).sample(KEYS, 1000):
        request.success.add().request_put.key = key
    return entry_of((OperationKind.TXN, request))


def puts_that_keep_values() -> bytes:
    return entry_of(*(put(key, lease=LEASES[1], keeps=True) for key in KEYS[:60]))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("make", "value_bytes", "count"),
    [
        (scattered_puts, 1500, 4000),
        (delete_of_all, 1500, 4000),
        (revoke, 1500, 4000),
        (long_transaction, 1500, 4000),
        (puts_that_keep_values, 200_000, 60),
    ],
)
def test_apply_grows_the_file_by_no_more_than_was_reserved_and_admitted(
    tmp_path: Path, make: Callable[[], bytes], value_bytes: int, count: int
) -> None:
    with full_keyspace(tmp_path, value_bytes, count) as machine:
        backend, entry = machine.backend, make()
        before = backend.size_bytes
        [(kind, payloads), *others] = next(decode_entry(entry)).operations
        demand = Demand(kind, payloads + [payload for _, some in others for payload in some])
        txn = backend.begin_read()
        list(demand.look_up_kept_values(txn, 0)), list(demand.look_up_deletes(txn))
        txn.close()
        admitted = 4096 * sum(
            backend._budget.estimate(demand.size, demand.changes, deletes=demand.deletes)
        )
        space_of(backend)._peak = 0
        reserved = apply(machine, entry) - before
        grown = backend.size_bytes - before
        assert grown > 100 * 4096, "the case is hard"
        assert grown <= reserved <= 4 * grown
        assert grown <= admitted <= 5 * grown


def test_a_short_revoke_reserves_space_for_stored_keys_and_for_those_of_its_entry(tmp_path):
    puts = [put(key + b"." * 3000, lease=LEASES[1]) for key in KEYS[:200:4]]
    revokes = [(OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=id_)) for id_ in LEASES]
    with full_keyspace(tmp_path, 400, 250) as machine:
        backend, entry = machine.backend, entry_of(*puts, *revokes)
        assert short_demand(backend, [read_short(entry)], len(entry)) is not None
        before = backend.size_bytes
        space_of(backend)._peak = 0
        reserved = apply(machine, entry) - before
        assert 100 * 4096 < backend.size_bytes - before <= reserved


def test_deletes_that_match_nothing_reserve_almost_nothing(tmp_path: Path) -> None:
    request = rpc_pb2.TxnRequest()
    for number in range(128):
        delete = request.success.add().request_delete_range
        delete.key, delete.range_end = b"none/%d/" % number, b"none/%d0" % number
    with full_keyspace(tmp_path, 100, 1000) as machine:
        before = machine.backend.size_bytes
        assert (
            apply(machine, entry_of(*[(OperationKind.TXN, request)] * 70)) - before
            < 64 * PAGE_BYTES
        )
