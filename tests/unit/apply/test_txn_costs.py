"""The cost of a transaction on members where no client is waiting for it."""

import pytest

from kvstore.apply import Outcome, Reply, StateMachine, joined
from kvstore.apply.command import BatchId, OperationKind, encode_entry
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.errors import Compacted, FutureRevision
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.mvcc import Store
from kvstore.wire.pb.rpc_pb2 import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from tests.support.storage.counting_backend import Work, counting
from tests.support.storage.entries import batch_of
from tests.support.storage.keyspace import Keyspace
from tests.support.storage.slices import finished

VALUE = bytes(10_000)
PUT = RequestOp(request_put=PutRequest(key=b"k00", prev_kv=True))


def apply(request: TxnRequest, *, is_awaited: bool) -> tuple[Outcome, Work, int]:
    """Apply it to 50 long values, compacted at 10; return the outcome, work and keyspace hash."""
    keyspace, work = Keyspace(MemoryBackend()), Work()
    for number in range(50):
        keyspace.put(b"k%02d" % number, VALUE)
    keyspace.compact(10)
    machine = StateMachine(counting(keyspace.backend, work))
    batch = batch_of(BatchId(MemberId(1), 1, 1), [(OperationKind.TXN, request.SerializeToString())])
    applying = machine.begin_apply(0, 1, is_awaited=lambda _: is_awaited)
    list(applying.apply(LogIndex(machine.applied.index + 1), Term(1), encode_entry([batch])))
    ((_, outcomes),) = applying.commit().batches
    view = Store(keyspace.backend).view()
    crc = finished(view.hash_kv()).crc
    view.close()
    return joined(outcomes)[0], work, crc


def test_nothing_is_read_for_a_response_without_a_waiting_client() -> None:
    everything = RequestOp(request_range=RangeRequest(key=b"k", range_end=b"l"))
    single = RequestOp(request_range=RangeRequest(key=b"k01"))
    delete = DeleteRangeRequest(key=b"k10", range_end=b"l", prev_kv=True)
    request = TxnRequest(success=[PUT, everything, single, RequestOp(request_delete_range=delete)])

    outcome, work, crc = apply(request, is_awaited=False)

    assert outcome == Reply(52, b"")
    assert work.value_bytes < len(VALUE)
    assert crc == apply(request, is_awaited=True)[2]


@pytest.mark.parametrize(("revision", "refusal"), [(5, Compacted), (99, FutureRevision)])
def test_an_invalid_range_refuses_its_transaction_even_if_it_is_not_read(
    revision: int, refusal: type[Exception]
) -> None:
    read = RequestOp(request_range=RangeRequest(key=b"k", range_end=b"l", revision=revision))
    unchanged = apply(TxnRequest(), is_awaited=True)[2]
    for is_awaited in (True, False):
        outcome, _, crc = apply(TxnRequest(success=[PUT, read]), is_awaited=is_awaited)
        assert isinstance(outcome, refusal)
        assert crc == unchanged
