import gc
import weakref
from collections.abc import Sequence

import pytest

from kvstore.apply import Outcome, Reply, StateMachine, attributes_operation, joined, meta
from kvstore.apply.command import BatchId, OperationKind, encode_batch, encode_entry
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.errors import (
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    SpaceExceeded,
)
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.mvcc import decode_key_value
from kvstore.wire.pb import raft_pb2, rpc_pb2
from tests.support.storage.entries import batch_of

BATCH = BatchId(MemberId(7), 1, 1)


class Harness:
    """An in-memory state machine, and its applied index."""

    def __init__(self) -> None:
        self.backend = MemoryBackend()
        self.machine = StateMachine(self.backend)

    def apply(self, *operations: tuple[OperationKind, object]) -> Sequence[Outcome]:
        """Apply one entry with these operations; return their outcomes."""
        payloads = [
            (int(kind), request if isinstance(request, bytes) else request.SerializeToString())
            for kind, request in operations
        ]
        index = LogIndex(self.machine.applied.index + 1)
        applying = self.machine.begin_apply(0, 1)
        for _ in applying.apply(index, Term(1), encode_entry([batch_of(BATCH, payloads)])):
            pass
        self.applied = applying.commit()
        ((_, outcomes),) = self.applied.batches
        return joined(outcomes)

    def put(self, key: bytes, value: bytes = b"v", lease: int = 0) -> Outcome:
        return self.apply(
            (OperationKind.PUT, rpc_pb2.PutRequest(key=key, value=value, lease=lease))
        )[0]

    def value(self, key: bytes) -> bytes | None:
        view = self.machine.store.view()
        found = view.get(key)
        view.close()
        if found is None:
            return None
        return decode_key_value(found.key_value).value


@pytest.fixture
def harness() -> Harness:
    return Harness()


def test_each_request_of_an_entry_gets_its_own_revision(harness: Harness) -> None:
    put = rpc_pb2.PutRequest(key=b"k", value=b"v")

    outcomes = harness.apply((OperationKind.PUT, put), (OperationKind.PUT, put))

    assert list(outcomes) == [Reply(2, b""), Reply(3, b"")]
    assert [revision for revision, _ in harness.applied.changes] == [2, 3]


def test_a_refused_request_changes_nothing_and_the_next_one_is_applied(harness: Harness) -> None:
    unknown_lease = rpc_pb2.PutRequest(key=b"a", value=b"1", lease=9)

    refused, applied = harness.apply(
        (OperationKind.PUT, unknown_lease),
        (OperationKind.PUT, rpc_pb2.PutRequest(key=b"b", value=b"2")),
    )

    assert isinstance(refused, LeaseNotFound)
    assert applied == Reply(2, b"")
    assert harness.value(b"a") is None


def test_the_applied_index_is_stored_with_the_change_itself(harness: Harness) -> None:
    harness.put(b"k")

    txn = harness.backend.begin_read()
    assert meta.applied(txn) == meta.Applied(LogIndex(2), Term(1))
    txn.close()
    assert StateMachine(harness.backend).applied == harness.machine.applied


def test_an_entry_is_never_applied_twice(harness: Harness) -> None:
    harness.put(b"k")
    entry = encode_entry([encode_batch(BATCH, [])])
    applying = harness.machine.begin_apply(0, 1)

    with pytest.raises(AssertionError, match="2 applied after 2"):
        list(applying.apply(LogIndex(2), Term(1), entry))


def test_revoking_a_lease_deletes_its_keys_in_one_revision(harness: Harness) -> None:
    harness.apply((OperationKind.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=5, TTL=60)))
    harness.put(b"a", lease=5)
    harness.put(b"b", lease=5)
    harness.put(b"c")

    (outcome,) = harness.apply((OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=5)))

    assert outcome == Reply(5, b"")
    ((revision, events),) = harness.applied.changes
    assert (revision, [(event.key, event.is_delete) for event in events]) == (
        5,
        [(b"a", True), (b"b", True)],
    )
    assert harness.value(b"c") == b"v"


@pytest.mark.parametrize("long_sizes", [(), (480, 502, 503, 5000)])
def test_a_revoke_of_several_slices_deletes_in_key_order(harness, long_sizes):
    keys = [b"%03d" % number for number in range(700)]
    keys += [(b"%d" % size).ljust(size, b".") for size in long_sizes]
    for lease in (5, 6):
        harness.apply((OperationKind.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=lease, TTL=60)))
    leases = {key: 6 if number % 7 == 6 else 5 for number, key in enumerate(keys)}
    harness.apply(
        *((OperationKind.PUT, rpc_pb2.PutRequest(key=key, lease=leases[key])) for key in keys)
    )

    for lease in (5, 6):
        harness.apply((OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=lease)))
        ((_, events),) = harness.applied.changes
        assert [event.key for event in events] == sorted(k for k in keys if leases[k] == lease)


def test_a_key_put_without_its_lease_survives_the_revoke(harness: Harness) -> None:
    harness.apply((OperationKind.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=5, TTL=60)))
    harness.put(b"a", lease=5)
    harness.put(b"a", b"free")

    harness.apply((OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=5)))

    assert harness.value(b"a") == b"free"


def test_each_invalid_lease_request_gets_its_specific_error(harness: Harness) -> None:
    grant = rpc_pb2.LeaseGrantRequest(ID=5, TTL=60)
    harness.apply((OperationKind.LEASE_GRANT, grant))

    exists, unknown = harness.apply(
        (OperationKind.LEASE_GRANT, grant),
        (OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=6)),
    )

    assert isinstance(exists, LeaseExists)
    assert isinstance(unknown, LeaseNotFound)


def test_ignore_value_on_a_missing_key_is_refused(harness: Harness) -> None:
    (outcome,) = harness.apply((OperationKind.PUT, rpc_pb2.PutRequest(key=b"k", ignore_value=True)))

    assert isinstance(outcome, KeyNotFound)


def test_a_transaction_that_would_fail_half_way_writes_nothing(harness: Harness) -> None:
    request = rpc_pb2.TxnRequest(
        success=[
            rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"a", value=b"1")),
            rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"b", value=b"2", lease=9)),
        ]
    )

    (outcome,) = harness.apply((OperationKind.TXN, request))

    assert isinstance(outcome, LeaseNotFound)
    assert harness.value(b"a") is None
    assert harness.machine.store.revision == 1


@pytest.mark.parametrize("revision", [2, -5])
def test_a_range_of_a_compacted_revision_inside_a_transaction_is_refused_before_its_writes(
    harness: Harness, revision: int
) -> None:
    """etcd #18667: all members must take the same branch. A negative revision is compacted."""
    for number in range(5):
        harness.put(b"k", b"%d" % number)
    harness.apply((OperationKind.COMPACT, rpc_pb2.CompactionRequest(revision=4)))
    request = rpc_pb2.TxnRequest(
        success=[
            rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"new", value=b"1")),
            rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k", revision=revision)),
        ]
    )

    (outcome,) = harness.apply((OperationKind.TXN, request))

    assert isinstance(outcome, Compacted)
    assert harness.value(b"new") is None


@pytest.mark.parametrize("is_range_first", [True, False])
def test_a_transaction_gets_the_error_of_its_first_failing_operation(
    harness: Harness, *, is_range_first: bool
) -> None:
    put = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"none", ignore_value=True))
    read = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k", revision=99))
    nested = rpc_pb2.RequestOp(request_txn=rpc_pb2.TxnRequest(success=[put]))
    request = rpc_pb2.TxnRequest(success=[read, nested] if is_range_first else [nested, read])

    (outcome,) = harness.apply((OperationKind.TXN, request))

    assert isinstance(outcome, FutureRevision if is_range_first else KeyNotFound)


def test_under_the_nospace_alarm_only_requests_that_free_space_are_applied(
    harness: Harness,
) -> None:
    harness.put(b"k")
    alarm = rpc_pb2.AlarmRequest(
        action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=7, alarm=rpc_pb2.NOSPACE
    )
    harness.apply((OperationKind.ALARM, alarm))
    puts = rpc_pb2.TxnRequest(failure=[rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"x"))])

    put, txn, grant, delete = harness.apply(
        (OperationKind.PUT, rpc_pb2.PutRequest(key=b"x")),
        (OperationKind.TXN, puts),
        (OperationKind.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=1, TTL=5)),
        (OperationKind.DELETE_RANGE, rpc_pb2.DeleteRangeRequest(key=b"k")),
    )

    assert isinstance(put, SpaceExceeded)
    assert isinstance(txn, SpaceExceeded)
    assert isinstance(grant, SpaceExceeded)
    assert isinstance(delete, Reply)


def test_alarms_and_attributes_survive_a_restart(harness: Harness) -> None:
    alarm = rpc_pb2.AlarmRequest(
        action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=7, alarm=rpc_pb2.CORRUPT
    )
    attributes = raft_pb2.MemberAttributes(name="n1", client_urls=["http://127.0.0.1:2379"])
    harness.apply(
        (OperationKind.ALARM, alarm),
        (OperationKind.MEMBER_ATTRIBUTES, attributes_operation(MemberId(7), attributes)),
    )

    again = StateMachine(harness.backend)

    assert again.alarms.raised() == [(MemberId(7), rpc_pb2.CORRUPT)]
    assert again.attributes == {MemberId(7): attributes}


def test_later_requests_in_a_transaction_see_its_simple_puts(harness: Harness) -> None:
    put = rpc_pb2.PutRequest(key=b"k", value=b"v")

    *puts, deleted, again = harness.apply(
        (OperationKind.SIMPLE_PUT, put),
        (OperationKind.SIMPLE_PUT, put),
        (OperationKind.DELETE_RANGE, rpc_pb2.DeleteRangeRequest(key=b"k")),
        (OperationKind.SIMPLE_PUT, put),
    )

    assert puts == [Reply(2, b""), Reply(3, b"")]
    assert deleted == Reply(4, b"\x10\x01")
    assert again == Reply(5, b"")
    assert harness.value(b"k") == b"v"


def test_a_simple_put_is_refused_under_the_nospace_alarm(harness: Harness) -> None:
    alarm = rpc_pb2.AlarmRequest(
        action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=7, alarm=rpc_pb2.NOSPACE
    )
    put = rpc_pb2.PutRequest(key=b"k", value=b"v")

    before, _, refused = harness.apply(
        (OperationKind.SIMPLE_PUT, put),
        (OperationKind.ALARM, alarm),
        (OperationKind.SIMPLE_PUT, put),
    )

    assert before == Reply(2, b"")
    assert isinstance(refused, SpaceExceeded)


def test_a_long_delete_pauses_between_slices_and_is_one_revision(harness: Harness) -> None:
    for number in range(600):
        harness.put(b"k%03d" % number)
    request = rpc_pb2.DeleteRangeRequest(key=b"k", range_end=b"l").SerializeToString()
    applying = harness.machine.begin_apply(0, 1)
    entry = encode_entry([encode_batch(BATCH, [(OperationKind.DELETE_RANGE, [request])])])

    pauses = sum(1 for _ in applying.apply(LogIndex(602), Term(1), entry))
    applied = applying.commit()

    assert pauses >= 2
    ((_, events),) = applied.changes
    assert len(events) == 600


def test_a_committed_apply_transaction_is_freed_without_the_garbage_collector(
    harness: Harness,
) -> None:
    applying = harness.machine.begin_apply(0, 1)
    delete = rpc_pb2.DeleteRangeRequest(key=b"k", prev_kv=True).SerializeToString()
    put = rpc_pb2.PutRequest(key=b"k", prev_kv=True).SerializeToString()
    payloads = [(int(OperationKind.PUT), put), (int(OperationKind.DELETE_RANGE), delete)]
    index = LogIndex(harness.machine.applied.index + 1)
    for _ in applying.apply(index, Term(1), encode_entry([batch_of(BATCH, payloads)])):
        pass
    applying.commit()
    gone = weakref.ref(applying)
    gc.disable()
    try:
        del applying
        assert gone() is None
    finally:
        gc.enable()
