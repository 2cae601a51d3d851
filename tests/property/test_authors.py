"""The stored authors equal a model, however the entries are applied, compacted and copied."""

from itertools import groupby
from random import Random

import pytest

from kvstore.apply import Reply, StateMachine, joined
from kvstore.apply.command import (
    BatchId,
    OperationKind,
    as_user,
    encode_batch,
    encode_entry,
    version_entry,
)
from kvstore.apply.fast.short import read_short
from kvstore.apply.snapshot import SnapshotBuilder, head_of, snapshot_chunks
from kvstore.auth import Identity
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.cluster_version import AUTHORS
from kvstore.lease.standby import MARKER, set_standby
from kvstore.mvcc import authors
from kvstore.mvcc.author_search import AuthorSearch
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.backup_lab import hash_of

KEYS = [b"a", b"ab", b"b", b"c", b"d" * 600, *(b"rare %d" % number for number in range(20))]
USERS = ["ann", "lease expired", "\x1b[2J<b>", "é" * 200]
ADDRESSES = ["10.0.0.1:1", "10.0.0.1:2", "[::1]:3", "unix:4", ""]


def entry_of(*requests, addresses=None):
    groups = [
        (kind, [payload for _, payload in group])
        for kind, group in groupby(requests, lambda request: request[0])
    ]
    return encode_entry([encode_batch(BatchId(1, 1, 1), groups, addresses)])


def put(key, lease=0):
    return OperationKind.PUT, rpc_pb2.PutRequest(
        key=key, value=b"v", lease=lease
    ).SerializeToString()


def compact(revision):
    return OperationKind.COMPACT, rpc_pb2.CompactionRequest(revision=revision).SerializeToString()


def delete(key, end=b""):
    request = rpc_pb2.DeleteRangeRequest(key=key, range_end=end)
    return OperationKind.DELETE_RANGE, request.SerializeToString()


def apply(machine, *entries, is_read=False):
    txn = machine.begin_apply(0, 0, is_awaited=lambda _: False)
    for index, entry in enumerate(entries, machine.applied.index + 1):
        for _ in txn.apply(index, 1, entry, read_short(entry) if is_read else None):
            pass
    return txn.commit()


def remove(machine, steps=10**6):
    while steps and (removal := machine.store.removal()) is not None:
        txn = machine.backend.begin_write()
        removal.step(txn, 20)
        txn.commit()
        steps -= 1


def new_machine(backend=None):
    machine = StateMachine(backend or MemoryBackend())
    apply(machine, version_entry(AUTHORS, 1, 2))
    return machine


def author_of(machine, key, revision):
    search = AuthorSearch(key, revision)
    while (found := search.step(machine.backend.peek(), machine.store.compact_revision)) is None:
        pass
    return found


def pages(machine):
    return [page for _, page in machine.backend.peek().scan(Tree.META, authors.PREFIX)]


def copied(machine):
    txn, builder = machine.backend.begin_read(), SnapshotBuilder(backend := MemoryBackend(), None)
    for chunk in snapshot_chunks(txn, head_of(txn, 1, b""), chunk_bytes_max=4096):
        builder.add(chunk)
    txn.close()
    return StateMachine(backend)


def drawn_request(rng, kind):
    key, lease = rng.choice(KEYS[: rng.choice((5, 5, 5, 25))]), rng.randrange(1, 4)
    match kind:
        case OperationKind.PUT:
            return put(key, rng.choice((0, 0, lease)))
        case OperationKind.SIMPLE_PUT:
            return kind, put(key[:9])[1]
        case OperationKind.DELETE_RANGE:
            return delete(key, rng.choice((b"", b"e")))
        case OperationKind.TXN:
            txn = rpc_pb2.TxnRequest()
            txn.compare.add(key=key, target="VERSION", version=rng.randrange(2))
            txn.success.add().request_put.key = key
            if rng.random() < 0.5:
                txn.failure.add().request_delete_range.key = rng.choice(KEYS[:4])
            return kind, txn.SerializeToString()
        case OperationKind.LEASE_GRANT:
            return kind, rpc_pb2.LeaseGrantRequest(ID=lease, TTL=9).SerializeToString()
        case _:
            return kind, rpc_pb2.LeaseRevokeRequest(ID=lease).SerializeToString()


KINDS = [
    *[OperationKind.PUT, OperationKind.SIMPLE_PUT, OperationKind.TXN] * 2,
    *(OperationKind.DELETE_RANGE, OperationKind.LEASE_GRANT),
    *(OperationKind.LEASE_REVOKE, OperationKind.LEASE_EXPIRE),
]


def drawn_batch(rng):
    """Return the requests, and the address and the expected author of each."""
    clients = rng.sample(ADDRESSES, rng.choice((1, 1, 3, 5)))
    drawn = []
    for kind in rng.choices(KINDS, k=rng.randrange(1, 4)):
        user = rng.choice(USERS) if rng.random() < 0.3 and kind in KINDS[::3] else ""
        for _ in range(rng.choice((1, 1, 3, 8, 70) if kind in KINDS[:3] else (1, 2))):
            request, address = drawn_request(rng, kind), rng.choice(clients)
            author = f"a{address}" if address else ""
            if user:
                request = OperationKind.AS_USER, as_user(Identity(user, 1), *request)
                author = f"u{user}" if len(user) < 100 else f"u{user[:62]}…"
            elif kind == OperationKind.LEASE_EXPIRE:
                author = "e"
            drawn.append((request, address, author))
    return zip(*drawn, strict=True)


class Model:
    """Applies one request at a time, and remembers every change."""

    def __init__(self):
        self.machine = StateMachine(MemoryBackend(), has_fast_paths=False)
        self.changes = {key: [] for key in [*KEYS, b"d" * 9]}

    def add(self, request, author):
        result = apply(self.machine, entry_of(request))
        assert isinstance(joined(result.batches[0][1])[0], Reply) or not list(result.changes)
        for revision, events in result.changes:
            for event in events:
                self.changes[event.key].append((revision, event.is_delete, author))

    def readable(self, key):
        compacted, changes = self.machine.store.compact_revision, self.changes[key]
        base = [change for change in changes if change[0] <= compacted][-1:]
        kept = [change for change in changes if change[0] >= compacted]
        kept += [change for change in base if not change[1]]
        return {revision: author for revision, _, author in kept}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_every_member_knows_the_author_of_each_readable_change_and_of_no_other(seed):
    rng, model = Random(seed), Model()
    members = [StateMachine(MemoryBackend(), has_fast_paths=is_on) for is_on in (False, True, True)]
    unapplied, rise = [[] for _ in members], rng.randrange(4)
    for step in range(45):
        requests, addresses, expected = drawn_batch(rng)
        store = model.machine.store
        if rng.random() < 0.15:
            revision = rng.randint(max(store.compact_revision, 1), store.revision)
            requests, addresses, expected = [compact(revision)], [""], [""]
        entries = [version_entry(AUTHORS, 1, 1)] if step == rise else []
        entries.append(entry_of(*requests, addresses=list(addresses) if step >= rise else None))
        for request, author in zip(requests, expected, strict=True):
            model.add(request, author if step >= rise else "")
        for number, waiting in enumerate(unapplied):
            waiting.extend(entries)
            if rng.random() < 0.5 or step % 15 == 14:
                apply(members[number], *waiting, is_read=number == 2)
                waiting.clear()
                remove(members[number], rng.choice((0, 2, 1000)))
            if rng.random() < 0.1:
                restarted = StateMachine(members[number].backend, has_fast_paths=number > 0)
                members[number] = rng.choice((restarted, copied(members[number])))
        if step % 15 != 14:
            continue
        for key, changes in model.changes.items():
            readable = model.readable(key)
            others = rng.choices(range(-1, model.machine.store.revision + 3), k=5)
            for revision in [*(change[0] for change in changes), *others]:
                found = [author_of(member, key, revision) for member in members]
                assert found == [readable.get(revision, "")] * 3, (key, revision)
    assert all(hash_of(member.store) == hash_of(model.machine.store) for member in members)
    assert not pages(model.machine), "nothing is stored before the rise"


@pytest.mark.slow
def test_compaction_keeps_only_the_authors_of_current_values():
    machine = new_machine()
    for page in range(30):
        addresses = [f"10.0.{page}.{number}:2379" for number in range(64)]
        apply(machine, entry_of(put(b"kept %d" % page), *[put(b"hot")] * 63, addresses=addresses))
    full_bytes = sum(map(len, pages(machine)))
    apply(machine, entry_of(compact(machine.store.revision)))
    remove(machine)
    assert sum(map(len, pages(machine))) < full_bytes / 25
    assert author_of(machine, b"kept 7", 2 + 7 * 64) == "a10.0.7.0:2379"

    apply(machine, entry_of(delete(b"\0", b"\0"), *[put(b"last")] * 64))
    apply(machine, entry_of(compact(machine.store.revision)))
    remove(machine)
    assert pages(machine) == []


def test_one_author_costs_one_run_for_each_page():
    machine = new_machine()
    for _ in range(130):
        apply(machine, entry_of(put(b"key"), addresses=["10.0.0.1:1"]))
    assert list(map(len, pages(machine))) == [3 + len("a10.0.0.1:1")] * 3


@pytest.mark.slow
def test_a_search_takes_steps_through_a_large_revision_and_a_long_history():
    machine, keys = new_machine(), [b"%04d" % number for number in range(700)]
    apply(machine, entry_of(put(b"hot"), *map(put, keys), addresses=["first"]))
    apply(
        machine, entry_of(compact(3), *[put(b"hot")] * 200, delete(b"0", b"1"), addresses=["2nd"])
    )
    for key, revision, author in ((b"hot", 2, "afirst"), (keys[-1], 903, "a2nd"), (b"1", 903, "")):
        assert AuthorSearch(key, revision).step(machine.backend.peek(), 3) is None
        assert author_of(machine, key, revision) == author


def test_a_migration_is_not_the_author_of_what_it_copies():
    txn = (backend := MemoryBackend()).begin_write()
    set_standby(txn, is_standby=True)
    txn.commit()
    machine = new_machine(backend)
    takeover = OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=MARKER).SerializeToString()
    for request in (put(b"key"), takeover, put(b"key")):
        apply(machine, entry_of(request, addresses=["10.0.0.1:1"]))
    assert [author_of(machine, b"key", revision) for revision in (2, 3)] == ["", "a10.0.0.1:1"]
