import pytest

from kvstore.mvcc import changes
from tests.support.keyspace import EVERYTHING, Keyspace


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
