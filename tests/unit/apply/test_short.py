"""Short entries are applied in one step, so they can share an LMDB transaction."""

import pytest
from google.protobuf.message import Message

from kvstore.apply.command import BatchId, OperationKind, as_user, encode_entry
from kvstore.apply.fast.short import read_short, short_demand
from kvstore.auth import Identity
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import MemberId
from kvstore.lease.lease_keys import attach
from kvstore.mvcc.layout import HEAD_BYTES, put_head
from kvstore.wire.pb import rpc_pb2
from tests.support.storage.entries import batch_of

PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
DELETE = rpc_pb2.DeleteRangeRequest(key=b"k")
DELETE_ALL = rpc_pb2.DeleteRangeRequest(key=b"k", range_end=b"\0")


def entry_of(*operations: tuple[int, bytes]) -> bytes:
    batch = batch_of(BatchId(MemberId(1), 1, 1), list(operations))
    return encode_entry([batch, batch])


def txn_of(*requests: Message | bytes) -> bytes:
    txn = rpc_pb2.TxnRequest()
    for request in requests:
        operation = txn.failure.add()
        if isinstance(request, rpc_pb2.PutRequest):
            operation.request_put.CopyFrom(request)
        elif isinstance(request, rpc_pb2.DeleteRangeRequest):
            operation.request_delete_range.CopyFrom(request)
        else:
            operation.request_txn.MergeFromString(request)
    return txn.SerializeToString()


SHORT = {
    "a put": (OperationKind.PUT, PUT.SerializeToString()),
    "a simple put": (OperationKind.SIMPLE_PUT, PUT.SerializeToString()),
    "a delete": (OperationKind.DELETE_RANGE, DELETE.SerializeToString()),
    "a transaction": (OperationKind.TXN, txn_of(PUT, DELETE)),
    "a transaction in a transaction": (OperationKind.TXN, txn_of(DELETE, txn_of(DELETE))),
    "a compaction": (OperationKind.COMPACT, b""),
    "the end of a lease": (OperationKind.LEASE_REVOKE, b""),
    "the end of a lease's time": (OperationKind.LEASE_EXPIRE, b""),
}
LONG = {
    "a compare of a range's values": (
        OperationKind.TXN,
        rpc_pb2.TxnRequest(
            compare=[{"key": b"a", "range_end": b"b", "target": "VALUE"}]
        ).SerializeToString(),
    ),
    "a put that keeps its value": (
        OperationKind.PUT,
        rpc_pb2.PutRequest(key=b"k", ignore_value=True).SerializeToString(),
    ),
    "a delete of a range": (OperationKind.DELETE_RANGE, DELETE_ALL.SerializeToString()),
    "a transaction that deletes a range": (OperationKind.TXN, txn_of(PUT, DELETE_ALL)),
    "a nested delete of a range": (OperationKind.TXN, txn_of(PUT, txn_of(DELETE_ALL))),
    "many nested steps": (OperationKind.TXN, txn_of(*[txn_of(*[DELETE] * 4)] * 4)),
}


@pytest.mark.parametrize("name", [*SHORT, *LONG])
@pytest.mark.parametrize("is_of_user", [False, True])
def test_an_entry_that_may_take_long_is_not_short(name: str, *, is_of_user: bool) -> None:
    kind, payload = (SHORT | LONG)[name]
    if is_of_user:
        kind, payload = OperationKind.AS_USER, as_user(Identity("u", 1), kind, payload)
    assert (read_short(entry_of((kind, payload))) is not None) == (name in SHORT)
    after_a_put = entry_of(SHORT["a simple put"], (kind, payload))
    assert (read_short(after_a_put) is not None) == (name in SHORT)


def test_the_changes_of_nested_transactions_count() -> None:
    entry = entry_of((OperationKind.TXN, txn_of(*[txn_of(*[DELETE] * 3)] * 3)))
    assert read_short(entry).changes >= 2 * 3 * 3


def test_an_entry_without_operations_is_short() -> None:
    assert read_short(encode_entry([])) is not None
    assert read_short(entry_of()) is not None


@pytest.mark.parametrize("kind", [OperationKind.LEASE_REVOKE, OperationKind.LEASE_EXPIRE])
@pytest.mark.parametrize(
    ("leases", "is_short"),
    [([1], True), ([2], True), ([7], True), ([2, 3], False), ([4], False), ([2**63 - 1], False)],
)
def test_revocations_are_short_if_together_they_delete_few_keys(kind, leases, is_short):
    held = {2: [3] * 200, 3: [3] * 200, 4: [3, 600], 7: [502], 2**63 - 1: [3] * 300}
    backend = MemoryBackend()
    txn = backend.begin_write()
    for lease, sizes in held.items():
        for number, size in enumerate(sizes):
            attach(txn, lease, b"%0*d" % (size, number))
    txn.commit()
    requests = [(kind, rpc_pb2.LeaseRevokeRequest(ID=id_).SerializeToString()) for id_ in leases]
    entry = encode_entry([batch_of(BatchId(MemberId(1), 1, 1), requests)])

    demand = short_demand(backend, [read_short(entry)], len(entry))

    assert (demand is not None) == is_short
    if is_short:
        sizes = held.get(leases[0], [])
        assert demand[0] > sum(sizes)
        assert demand[1] > len(sizes)


@pytest.mark.parametrize(
    ("starts", "puts", "is_short"),
    [
        ([b"empty"], 0, True),
        ([b"few"], 0, True),
        ([b"few"] * 2, 0, False),
        ([b"empty"] * 17, 0, False),
        ([b"empty"], 300, False),
        ([b"l"], 0, False),
        ([b"l" * 500], 0, False),
    ],
)
def test_compares_of_ranges_are_short_if_together_they_visit_few_keys(starts, puts, is_short):
    backend = MemoryBackend()
    txn = backend.begin_write()
    for key in (b"l" * 600, *(b"few%d" % number for number in range(200))):
        put_head(txn, key, bytes(HEAD_BYTES))
    txn.commit()
    requests = [SHORT["a put"]] * puts
    for start in starts:
        request = rpc_pb2.TxnRequest(compare=[{"key": start, "range_end": start + b"~"}])
        requests.append((OperationKind.TXN, request.SerializeToString()))
    entry = encode_entry([batch_of(BatchId(MemberId(1), 1, 1), requests)])

    assert (short_demand(backend, [read_short(entry)], len(entry)) is not None) == is_short
