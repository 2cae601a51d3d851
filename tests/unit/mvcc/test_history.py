import pytest

from kvstore.backend.memory_backend import MemoryBackend
from kvstore.mvcc import changes
from tests.support.storage.counting_backend import Work, counting
from tests.support.storage.keyspace import EVERYTHING, Keyspace


def test_changes_stop_before_the_revision_that_would_exceed_the_size_limit(
    keyspace: Keyspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changes, "CHANGES_BYTES_MAX", 1000)
    for size in (100, 100, 5000, 600, 600):
        keyspace.put(b"k", b"v" * size)
    view = keyspace.store.view()
    at, found = 2, []
    while at <= keyspace.store.revision:
        page, at = view.changes(EVERYTHING, at, keyspace.store.revision, 1000)
        found.append([revision for revision, _ in page])
    view.close()

    assert found == [[2, 3], [4], [5], [6]], "what was there before counts as well"


@pytest.mark.parametrize(("with_previous", "reads"), [(False, 600), (True, 660)])
def test_only_the_wanted_previous_versions_are_read(with_previous, reads):
    work = Work()
    keyspace = Keyspace(counting(MemoryBackend(), work))
    for value in (b"old", b"new"):
        before = keyspace.range().kvs
        with keyspace.request() as writer:
            for number in range(600):
                writer.put(b"%03d" % number, value, 0)
    view = keyspace.store.view()
    work.take()

    [(_, events)], _ = view.changes(
        EVERYTHING, 3, 3, 1, with_previous=with_previous, is_wanted=lambda key: key.endswith(b"0")
    )
    view.close()

    assert work.take().records == reads
    assert [event.previous for event in events] == (before[::10] if with_previous else [None] * 60)
