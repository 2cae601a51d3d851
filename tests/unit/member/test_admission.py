"""Disk space admission, on a real keyspace."""

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from google.protobuf.message import Message

from kvstore.apply import StateMachine
from kvstore.apply.command import BatchId, OperationKind, as_user, encode_entry
from kvstore.apply.demand import Demand
from kvstore.auth import Identity
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.base.errors import SpaceExceeded
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import GIB, MIB
from kvstore.member.loop.admission import Admission, EntryReservations
from kvstore.member.loop.proposals import DoneEach
from kvstore.wal import WriteAheadLog
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.manual_clock import ManualClock
from tests.support.storage.entries import batch_of
from tests.support.storage.limited_disk import LimitedDisk

RESERVE = 8 * MIB
KEYS = 30_000
LEASE = 7


class Store:
    """A keyspace with a lease that holds many keys, and one long value."""

    def __init__(self, directory: Path, disk: LimitedDisk) -> None:
        self.disk, self.clock, self.transfers = disk, ManualClock(), 0
        self.backend = LmdbBackend(directory, quota_bytes=GIB, reserve_bytes=RESERVE)
        self.admission = Admission(self.clock, 2 * MIB, transfer_leadership=self._transfer)
        puts = [
            rpc_pb2.PutRequest(key=b"k/%05d" % number, value=bytes(400), lease=LEASE)
            for number in range(KEYS)
        ]
        operations = [
            (OperationKind.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=LEASE, TTL=60)),
            (OperationKind.PUT, rpc_pb2.PutRequest(key=b"long", value=bytes(MIB))),
            *((OperationKind.PUT, put) for put in puts),
        ]
        pairs = [(int(kind), request.SerializeToString()) for kind, request in operations]
        entry = encode_entry([batch_of(BatchId(MemberId(1), 1, 1), pairs)])
        machine = StateMachine(self.backend)
        txn = machine.begin_apply(0, 0)
        list(txn.apply(LogIndex(machine.applied.index + 1), Term(1), entry))
        txn.commit()

    def leave(self, spare_bytes: int) -> None:
        """Leave `spare_bytes` free beyond the file and the reserve, and reset admission."""
        self.disk.capacity = self.backend.size_bytes + RESERVE + spare_bytes
        self.admission = Admission(self.clock, 2 * MIB, transfer_leadership=self._transfer)

    def admit(self, kind: int, request: Message) -> DoneEach | None:
        self.admission.tick()
        payload = as_user(Identity("u", 1), kind, request.SerializeToString())
        try:
            return self.admission.admit(
                self.backend, OperationKind.AS_USER, [payload], None, lambda *_: None
            )
        except SpaceExceeded:
            return None

    def _transfer(self) -> None:
        self.transfers += 1


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    with pytest.MonkeyPatch.context() as monkeypatch:
        made = Store(tmp_path_factory.mktemp("store"), LimitedDisk(monkeypatch, GIB))
        yield made
        made.backend.close()


def delete(start: bytes, end: bytes) -> rpc_pb2.DeleteRangeRequest:
    return rpc_pb2.DeleteRangeRequest(key=start, range_end=end)


ALL, FEW = delete(b"k/", b"k0"), delete(b"k/00000", b"k/00100")
PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
REVOKE = rpc_pb2.LeaseRevokeRequest(ID=LEASE)


@pytest.mark.slow
def test_a_delete_is_sized_by_the_keys_that_it_matches(store: Store) -> None:
    store.leave(4 * MIB)
    nested = rpc_pb2.TxnRequest()
    nested.failure.add().request_txn.success.add().request_delete_range.CopyFrom(ALL)
    assert not store.admit(OperationKind.DELETE_RANGE, ALL)
    assert not store.admit(OperationKind.TXN, nested)
    assert not store.admit(OperationKind.LEASE_REVOKE, REVOKE)
    assert store.admit(OperationKind.DELETE_RANGE, FEW)
    assert store.admit(OperationKind.DELETE_RANGE, delete(b"none/", b"none0"))
    assert store.admit(OperationKind.PUT, PUT)
    store.leave(40 * MIB)
    assert store.admit(OperationKind.LEASE_REVOKE, REVOKE)


@pytest.mark.slow
def test_a_put_with_ignore_value_counts_for_the_stored_value_until_it_completes(
    store: Store,
) -> None:
    store.leave(20 * MIB)
    keeps = rpc_pb2.PutRequest(key=b"long", ignore_value=True)
    admitted = list(filter(None, (store.admit(OperationKind.PUT, keeps) for _ in range(30))))
    assert 4 <= len(admitted) <= 20
    admitted[0](0, [])
    admitted[0](0, [])
    assert store.admit(OperationKind.PUT, keeps)
    assert not store.admit(OperationKind.PUT, keeps)


def test_a_full_store_refuses_puts_but_can_be_emptied_and_compacted(store: Store) -> None:
    store.leave(0)
    assert not store.admit(OperationKind.PUT, PUT)
    assert store.admit(OperationKind.DELETE_RANGE, FEW)
    assert store.admit(OperationKind.COMPACT, rpc_pb2.CompactionRequest(revision=2))


def test_only_a_full_disk_transfers_leadership_and_not_on_every_refusal(store: Store) -> None:
    store.leave(4 * MIB)
    store.transfers = 0
    assert not store.admit(OperationKind.DELETE_RANGE, ALL)
    assert store.transfers == 0
    store.leave(0)
    for _ in range(3):
        assert not store.admit(OperationKind.PUT, PUT)
    assert store.transfers == 1


def admit_simple_puts(store: Store, payloads: list[bytes]) -> DoneEach | None:
    try:
        return store.admission.admit(
            store.backend, OperationKind.SIMPLE_PUT, payloads, None, lambda *_: None
        )
    except SpaceExceeded:
        return None


def test_small_puts_that_fit_one_by_one_are_not_all_admitted(store: Store) -> None:
    """They may share an entry, whose transaction then copies a leaf page for each."""
    store.leave(4 * MIB)
    puts = [PUT.SerializeToString()] * 10
    admitted = sum(10 for _ in range(500) if admit_simple_puts(store, puts))
    assert 100 < admitted * 4096 <= 4 * MIB


def test_ignore_value_may_keep_the_value_of_an_unapplied_put(store: Store) -> None:
    store.leave(100 * MIB)
    keeps = rpc_pb2.PutRequest(key=b"k/00000", ignore_value=True)
    done = admit_simple_puts(
        store, [rpc_pb2.PutRequest(key=keeps.key, value=bytes(MIB)).SerializeToString()]
    )
    assert done is not None
    admitted = list(filter(None, (store.admit(OperationKind.PUT, keeps) for _ in range(200))))
    assert 10 < len(admitted) < 100
    for finish in (done, *admitted):
        finish(0, [])
    assert all(store.admit(OperationKind.PUT, keeps) for _ in range(200))


def test_kept_values_beyond_the_lookup_budget_do_not_count_for_the_whole_store(
    store: Store,
) -> None:
    store.leave(GIB)
    keeps = [rpc_pb2.PutRequest(key=b"long", ignore_value=True).SerializeToString()]
    for _ in range(100):  # within one tick
        store.admission.admit(store.backend, OperationKind.PUT, keeps, None, lambda *_: None)


def forwarded(origin: int, kind: int, request: Message) -> tuple[BatchId, bytes]:
    batch_id = BatchId(MemberId(origin), 1, 1)
    return batch_id, batch_of(batch_id, [(int(kind), request.SerializeToString())])


def test_a_leader_counts_what_other_members_have_admitted(store: Store) -> None:
    part = delete(b"k/00000", b"k/01200")
    (first_id, first), (_, second) = (
        forwarded(origin, OperationKind.DELETE_RANGE, part) for origin in (2, 3)
    )
    for spare_mib in range(3, 64):  # just enough for one, which depends on the page size
        store.leave(spare_mib * MIB)
        store.transfers = 0
        if store.admission.admit_forwarded(store.backend, first):
            break
    assert not store.admission.admit_forwarded(store.backend, second)
    assert not store.admit(OperationKind.DELETE_RANGE, part)
    store.admission.release(first_id)
    assert store.admission.admit_forwarded(store.backend, second)
    store.admission.release_forwarded()
    assert store.admit(OperationKind.DELETE_RANGE, part)
    assert store.transfers == 0


def test_a_compaction_is_proposed_when_deletes_have_used_their_share(store: Store) -> None:
    store.leave(-RESERVE * 3 // 4)
    compact = rpc_pb2.CompactionRequest(revision=2)
    assert not store.admit(OperationKind.DELETE_RANGE, FEW)
    assert store.admit(OperationKind.COMPACT, compact)
    entry = encode_entry([forwarded(1, OperationKind.COMPACT, compact)[1]])
    wal = Mock(spec=WriteAheadLog, is_full=False)
    assert EntryReservations(wal).reserve(StateMachine(store.backend), entry) == 1


@pytest.mark.parametrize("is_looked_up", [False, True])
def test_the_demand_of_a_delete_covers_the_tombstones_of_long_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_looked_up: bool
) -> None:
    disk, keys = LimitedDisk(monkeypatch, GIB), 3000
    backend = LmdbBackend(tmp_path, quota_bytes=GIB)
    txn = backend.begin_write()
    writer = StateMachine(backend).store.begin(txn)
    for number in range(keys):
        writer.put((b"%05d" % number).rjust(2050, b"k"), b"", 0)
    writer.end_request()
    writer.finish()
    txn.commit()
    demand = Demand(OperationKind.DELETE_RANGE, [delete(b"k", b"l").SerializeToString()])
    look = backend.peek()
    if is_looked_up:
        list(demand.look_up_deletes(look))
    else:
        demand.assume_all_deleted(look, backend.head_bytes)
    look.close()
    disk.capacity = backend.size_bytes
    while not backend.has_space(demand.size, demand.changes, demand.deletes):
        disk.capacity += MIB
    txn = backend.begin_write()
    assert StateMachine(backend).store.begin(txn).delete_range(KeyRange(b"k", b"l")) == keys
    txn.commit()
    assert backend.size_bytes <= disk.capacity
    backend.close()


def test_retries_of_a_refused_delete_do_not_read_the_whole_range_again(store: Store) -> None:
    store.leave(4 * MIB)
    for _ in range(3):
        assert not store.admit(OperationKind.DELETE_RANGE, ALL)
    store.admission.tick()
    assert store.admission._lookup_bytes <= MIB
    assert store.admit(OperationKind.DELETE_RANGE, FEW)


def test_admitted_requests_may_lose_their_space_before_the_leader_takes_them(store: Store) -> None:
    store.leave(4 * MIB)
    done = store.admit(OperationKind.PUT, PUT)
    assert done is not None
    assert not store.admission.is_overcommitted(store.backend)
    store.disk.capacity -= 4 * MIB
    assert store.admission.is_overcommitted(store.backend)
    done(0, [])
    assert not store.admission.is_overcommitted(store.backend)
