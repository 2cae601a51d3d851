"""Puts, deletes and the revisions they take."""

import pytest

from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.mvcc.event import Event
from kvstore.mvcc.key_value import KeyValue
from kvstore.mvcc.range import RangeQuery
from kvstore.mvcc.store import Store
from tests.support.storage.counting_backend import Work, counting
from tests.support.storage.keyspace import EVERYTHING, Keyspace


def test_a_fresh_store_is_at_revision_1_and_was_never_compacted(keyspace: Keyspace) -> None:
    assert (keyspace.store.revision, keyspace.store.compact_revision) == (1, -1)


def test_versions_count_within_a_generation_and_a_delete_ends_it(keyspace: Keyspace) -> None:
    keyspace.put(b"k")
    keyspace.put(b"k", b"w", lease=7)
    assert keyspace.live() == [KeyValue(b"k", 2, 3, 2, b"w", 7)]
    keyspace.delete(b"k")
    keyspace.put(b"k", b"")
    assert keyspace.live() == [KeyValue(b"k", 5, 5, 1, b"", 0)]
    assert keyspace.live(revision=3) == [KeyValue(b"k", 2, 3, 2, b"w", 7)]
    assert keyspace.live(revision=4) == []


def test_deleting_nothing_takes_no_revision_but_putting_the_same_value_does(
    keyspace: Keyspace,
) -> None:
    assert keyspace.delete(b"k") == 1
    assert keyspace.put(b"k") == 2
    assert keyspace.put(b"k") == 3


def test_changes_of_one_request_share_its_revision_in_their_order(keyspace: Keyspace) -> None:
    keyspace.put(b"b")
    with keyspace.request() as writer:
        writer.put(b"z", b"", 0)
        assert writer.delete_range(KeyRange(b"a", b"c")) == 1
        writer.put(b"a", b"", 0)
    assert [(main, [e.key for e in events]) for main, events in keyspace.changes(3)] == [
        (3, [b"z", b"b", b"a"])
    ]


def test_a_range_sees_the_writes_before_it_and_their_revision(keyspace: Keyspace) -> None:
    with keyspace.request() as writer:
        assert writer.range(RangeQuery(keys=EVERYTHING)).revision == 1
        writer.put(b"k", b"", 0)
        found = writer.range(RangeQuery(keys=EVERYTHING))
        assert (found.count, found.revision) == (1, 2)
        assert writer.get(b"k") is not None
        writer.delete_range(EVERYTHING)
        assert writer.range(RangeQuery(keys=EVERYTHING)).count == 0


def test_a_put_returns_the_lease_that_its_key_had(keyspace: Keyspace) -> None:
    keyspace.put(b"k", b"old", lease=7)
    with keyspace.request() as writer:
        assert writer.put(b"new", b"", 0) == 0
        assert writer.put(b"k", b"", 0) == 7


@pytest.mark.parametrize("way", ["delete", "put", "batch"])
def test_replaced_long_values_are_read_only_on_demand(way: str) -> None:
    work, value = Work(), bytes(100_000)
    keyspace = Keyspace(counting(MemoryBackend(), work))
    keys = [b"%02d" % number for number in range(20)]
    for key in keys:
        keyspace.put(key, value)
    before = keyspace.range().kvs
    work.take()

    with keyspace.request() as writer:
        if way == "delete":
            writer.delete_range(EVERYTHING)
        elif way == "batch":
            batch = writer.begin_batch()
            for key in keys:
                batch.delete(key)
            batch.end_request()
            writer.store_batch(batch)
        else:
            for key in keys:
                writer.put(key, b"short", 0)
    [(_main, events)] = writer.changes()

    assert work.take().value_bytes < len(value)
    assert [event.previous for event in events] == before


def test_the_history_of_a_large_delete_reads_most_values_only_on_demand() -> None:
    work = Work()
    keyspace = Keyspace(counting(MemoryBackend(), work))
    for number in range(20):
        keyspace.put(b"%02d" % number, bytes(MIB))
    before = keyspace.range().kvs
    revision = keyspace.delete(b"\0", b"\0")
    view = keyspace.store.view()
    work.take()

    [(_main, events)], _ = view.changes(EVERYTHING, revision, revision, 1)

    assert work.take().value_bytes < 6 * MIB
    assert [event.previous for event in events] == before
    view.close()


def test_the_previous_of_an_event_is_from_the_revision_before(keyspace: Keyspace) -> None:
    """If one request puts and deletes a key, watchers see the version from before the request."""
    keyspace.put(b"k", b"before")
    before = keyspace.range().kvs[0]
    with keyspace.request() as writer:
        writer.put(b"k", b"between", 0)
        writer.delete_range(EVERYTHING)
    [(_main, [put, delete])] = keyspace.changes(3)
    assert put.previous == delete.previous == before


def test_only_the_first_event_of_a_generation_is_a_create(keyspace: Keyspace) -> None:
    keyspace.put(b"k")
    keyspace.put(b"k")
    keyspace.delete(b"k")
    keyspace.put(b"k")
    events = [event for _main, events in keyspace.changes(1) for event in events]
    assert [event.is_create for event in events] == [True, False, False, True]
    assert [event.is_delete for event in events] == [False, False, True, False]
    assert [event.previous is None for event in events] == [True, False, False, True]
    assert all(isinstance(event, Event) for event in events)


def test_an_aborted_transaction_leaves_nothing(keyspace: Keyspace) -> None:
    txn = keyspace.backend.begin_write()
    writer = keyspace.store.begin(txn)
    writer.put(b"k", b"", 0)
    writer.end_request()
    writer.finish()
    txn.abort()
    assert keyspace.store.revision == 1
    assert keyspace.live() == []
    assert keyspace.put(b"k") == 2


def test_a_reopened_store_resumes_at_its_revision(keyspace: Keyspace) -> None:
    keyspace.put(b"k")
    keyspace.compact(1)
    again = Store(keyspace.backend)
    assert (again.revision, again.compact_revision) == (2, 1)


def test_a_delete_of_thousands_of_keys_comes_in_slices(keyspace: Keyspace) -> None:
    with keyspace.request() as writer:
        for number in range(2000):
            writer.put(b"%05d" % number, b"", 0)
    with keyspace.request() as writer:
        slices = list(writer.delete_slices(KeyRange(b"00100", b"01900")))
    assert max(len(some) for some in slices) <= 512
    assert [key for some in slices for key, _ in some] == [b"%05d" % n for n in range(100, 1900)]
    assert len(keyspace.keys()) == 200


def test_a_short_key_coexists_with_long_keys_that_share_its_prefix(keyspace: Keyspace) -> None:
    long_keys = [b"k" * size for size in (479, 480, 481, 960, 3000)]
    for key in long_keys:
        keyspace.put(key)
    assert keyspace.keys() == long_keys
    keyspace.delete(b"k" * 480)
    keyspace.put(b"k" * 3000, b"again")
    assert keyspace.live(KeyRange.single(b"k" * 3000))[0].version == 2
    assert [kv.key for kv in keyspace.live(KeyRange(b"k" * 480, None))] == long_keys[2:]
    view = keyspace.backend.begin_read()
    assert view.count(Tree.LONG_KEYS) > 0
    view.close()
