"""A `WriteBatch` has the same effects as the same puts through `KeyspaceWriter.put`."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.mvcc.event import Changes
from kvstore.mvcc.fast.batch import WriteBatch
from kvstore.mvcc.write_txn import KeyspaceWriter
from kvstore.simulation.oracle import with_previous
from tests.support.storage.keyspace import Keyspace

KEYS = st.sampled_from([b"a", b"b", b"c", b"d" * 127, b"e" * 128, b"f" * 479])
VALUES = st.one_of(st.binary(min_size=1, max_size=200), st.just(b"x" * 16_383))
PUTS = st.lists(st.tuples(KEYS, VALUES), min_size=1, max_size=20)
EARLIER = st.lists(
    st.one_of(
        st.tuples(st.just("put"), KEYS, st.integers(0, 3)),
        st.tuples(st.just("delete"), KEYS, st.just(0)),
    ),
    max_size=10,
)


def put_each(writer: KeyspaceWriter, puts: list[tuple[bytes, bytes]]) -> WriteBatch:
    batch = writer.begin_batch()
    for key, value in puts:
        batch.put(key, value, 0)
        batch.end_request()
    writer.store_batch(batch)
    return batch


def keyspace_after(earlier: list[tuple[str, bytes, int]], idle_revisions: int) -> Keyspace:
    keyspace = Keyspace(MemoryBackend())
    for _ in range(idle_revisions):
        keyspace.put(b"other")
    for what, key, lease in earlier:
        if what == "put":
            keyspace.put(key, b"old" * 200, lease)
        else:
            keyspace.delete(key)
    return keyspace


def contents(keyspace: Keyspace) -> list[list[tuple[bytes, bytes]]]:
    txn = keyspace.backend.begin_read()
    return [list(txn.scan(tree)) for tree in Tree]


@pytest.mark.slow
@given(EARLIER, PUTS, st.sampled_from([0, 120]))
def test_batched_puts_give_the_same_trees_events_and_revisions(
    earlier: list[tuple[str, bytes, int]], puts: list[tuple[bytes, bytes]], idle_revisions: int
) -> None:
    together, apart = (keyspace_after(earlier, idle_revisions) for _ in range(2))
    events: list[list[Changes]] = []
    with together.request() as writer:
        first = writer.revision + 1
        detached = put_each(writer, puts).lease_changes
        assert writer.revision == first + len(puts) - 1
    events.append(with_previous(writer.changes()))
    counts = writer.counts
    expected_detached = []
    with apart.request() as writer:
        revisions = []
        for key, value in puts:
            if lease := writer.put(key, value, 0):
                expected_detached.append((key, lease, 0))
            revisions.append(writer.end_request())
    events.append(with_previous(writer.changes()))

    assert contents(together) == contents(apart)
    assert events[0] == events[1]
    assert list(range(first, first + len(puts))) == revisions
    assert counts == writer.counts
    assert detached == expected_detached
    assert together.store.revision == apart.store.revision


def test_requests_after_a_batch_continue_from_its_last_revision() -> None:
    keyspace = Keyspace(MemoryBackend())
    with keyspace.request() as writer:
        first = writer.revision + 1
        put_each(writer, [(b"a", b"1"), (b"a", b"2")])
        previous = writer.get(b"a")
        writer.put(b"a", b"3", 0)
        writer.end_request()

    assert previous is not None
    assert (previous.mod_revision, previous.version) == (first + 1, 2)
    assert keyspace.store.revision == first + 2
