"""Long values are stored once in keyspace format 2, and twice in format 1."""

import pytest

from kvstore.apply import meta as applied_meta
from kvstore.apply.snapshot import SnapshotBuilder, head_of, snapshot_chunks
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import REVISIONS, Tree
from kvstore.base.errors import CorruptKeyspace
from kvstore.base.ids import ClusterId, LogIndex, Term
from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange
from kvstore.mvcc import RangeQuery, Store, meta
from kvstore.mvcc.key_value import decode_key_value

LONG = b"long" * 500
VALUES = {b"a": b"short", b"b": LONG, b"k" * 600: LONG, b"z": b""}
EVERYTHING = KeyRange.of(b"\x00", ALL_KEYS_FROM)


def keyspace(keyspace_format: int) -> MemoryBackend:
    backend = MemoryBackend()
    txn = backend.begin_write()
    meta.set_format(txn, keyspace_format)
    applied_meta.set_applied(txn, applied_meta.Applied(LogIndex(9), Term(2)))
    txn.commit()
    store = Store(backend)
    txn = backend.begin_write()
    writer = store.begin(txn)
    for key, value in VALUES.items():
        writer.put(key, value, 0)
        writer.end_request()
    writer.finish()
    txn.commit()
    return backend


def stored_bytes(backend: MemoryBackend, tree: Tree) -> int:
    txn = backend.begin_read()
    return sum(len(item) for _, item in txn.scan(tree))


def values_in(backend: MemoryBackend) -> dict[bytes, bytes]:
    view = Store(backend).view()
    kvs = map(decode_key_value, view.range(RangeQuery(keys=EVERYTHING)).kvs)
    return {kv.key: kv.value for kv in kvs}


def stream(backend: MemoryBackend) -> list[bytes]:
    txn = backend.begin_read()
    return list(snapshot_chunks(txn, head_of(txn, ClusterId(1), b""), chunk_bytes_max=4096))


def test_a_new_keyspace_has_a_long_value_once_and_one_of_format_1_twice() -> None:
    new, old = keyspace(2), keyspace(1)
    assert values_in(new) == values_in(old) == VALUES
    assert stored_bytes(new, Tree.KEYS) < len(LONG) < stored_bytes(old, Tree.KEYS)
    assert stored_bytes(new, REVISIONS) == stored_bytes(old, REVISIONS)


def test_a_keys_only_range_does_not_read_long_values() -> None:
    backend = keyspace(2)
    txn = backend.begin_write()
    for place, _ in list(txn.scan(REVISIONS)):
        txn.delete(REVISIONS, place)
    txn.commit()
    view = Store(backend).view()
    listed = view.range(RangeQuery(keys=EVERYTHING, keys_only=True))
    assert [decode_key_value(kv).key for kv in listed.kvs] == sorted(VALUES)
    assert view.range(RangeQuery(keys=EVERYTHING, count_only=True)).count == len(VALUES)
    with pytest.raises(CorruptKeyspace, match="revision 3 is missing"):
        view.get(b"b")


def test_members_of_any_version_understand_the_snapshots_of_both_formats() -> None:
    assert stream(keyspace(2)) == stream(keyspace(1))


@pytest.mark.parametrize("keyspace_format", [1, 2])
def test_a_snapshot_is_built_in_the_format_of_its_receiver(keyspace_format: int) -> None:
    built = MemoryBackend()
    builder = SnapshotBuilder(
        built, ClusterId(1), value_bytes_max=10_000, keyspace_format=keyspace_format
    )
    for chunk in stream(keyspace(2)):
        builder.add(chunk)
    expected = keyspace(keyspace_format)
    for tree in Tree:
        found, wanted = built.begin_read(), expected.begin_read()
        assert list(found.scan(tree)) == list(wanted.scan(tree))
