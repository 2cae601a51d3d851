from kvstore.backend.backend import SLICE
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.mvcc import Store
from kvstore.mvcc.layout import SLICE_BYTES
from tests.support.storage.counting_backend import Work, counting
from tests.support.storage.keyspace import Keyspace


def test_a_hash_is_computed_in_slices_and_is_the_same(keyspace: Keyspace) -> None:
    with keyspace.request() as writer:
        for number in range(3000):
            writer.put(b"%05d" % number, b"v", 0)
    view = keyspace.store.view()
    pauses = sum(1 for _ in view.hash_kv(0))
    view.close()
    assert pauses > 5
    before = keyspace.hash()
    keyspace.put(b"k")
    assert keyspace.hash(2).crc == before.crc


def test_below_revision_0_there_is_nothing_to_hash(keyspace: Keyspace) -> None:
    nothing = keyspace.hash()
    keyspace.put(b"k")
    for revision in (-1, -2, -(2**63)):
        found = keyspace.hash(revision)
        assert (found.crc, found.hash_revision) == (nothing.crc, revision)


def work_of_steps(backend: MemoryBackend, revision: int) -> list[int]:
    """Hash at `revision`; return how many records each step read."""
    work = Work()
    view = Store(counting(backend, work)).view()
    steps = [work.take().records for _ in view.hash_kv(revision)]
    view.close()
    return [*steps, work.take().records]


def test_a_hash_right_after_a_compaction_reads_each_record_a_few_times() -> None:
    backend, versions = MemoryBackend(), 1000
    keyspace = Keyspace(backend)
    with keyspace.request() as writer:
        for _ in range(versions):
            writer.put(b"k", b"v", 0)
            writer.end_request()
    keyspace.compact(versions // 2)
    before = keyspace.hash(versions // 2 + 1)

    steps = work_of_steps(backend, versions // 2 + 1)

    assert sum(steps) < 3 * versions
    assert max(steps) <= 3 * SLICE
    keyspace.remove()
    assert keyspace.hash(versions // 2 + 1) == before


def test_long_values_are_hashed_in_slices_of_bounded_size(keyspace: Keyspace) -> None:
    for number in range(20):
        keyspace.put(b"%d" % number, bytes(SLICE_BYTES))
    view = keyspace.store.view()
    assert sum(1 for _ in view.hash_kv(0)) >= 20
    assert sum(1 for _ in view.hash_all()) >= 40
    view.close()
