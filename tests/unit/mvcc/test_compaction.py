"""The immediate effects of a compaction, and the physical removal that follows."""

import struct
from pathlib import Path
from random import Random

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.schema import Tree
from kvstore.base.errors import Compacted, FutureRevision
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import GIB
from kvstore.mvcc import meta
from kvstore.mvcc.revision import encode_revision
from kvstore.mvcc.store import Store
from tests.support.storage.keyspace import Keyspace


def stored(keyspace: Keyspace, tree: Tree) -> int:
    view = keyspace.backend.begin_read()
    try:
        return view.count(tree)
    finally:
        view.close()


def test_a_fresh_store_can_be_compacted_at_0_once(keyspace: Keyspace) -> None:
    keyspace.compact(0)
    with pytest.raises(Compacted):
        keyspace.compact(0)
    with pytest.raises(Compacted):
        keyspace.compact(-1)
    keyspace.compact(1)


def test_compacting_the_future_is_refused(keyspace: Keyspace) -> None:
    with pytest.raises(FutureRevision):
        keyspace.compact(2)


def test_reads_below_the_compact_revision_are_refused_and_reads_at_it_succeed(
    keyspace: Keyspace,
) -> None:
    for _ in range(3):
        keyspace.put(b"k")
    keyspace.compact(3)
    with pytest.raises(Compacted):
        keyspace.range(revision=2)
    with pytest.raises(Compacted):
        keyspace.changes(2)
    assert keyspace.live(revision=3)[0].version == 2
    assert keyspace.store.revision == 4


def test_a_view_opened_before_a_compaction_is_unaffected(keyspace: Keyspace) -> None:
    keyspace.put(b"k", b"old")
    keyspace.put(b"k", b"new")
    view = keyspace.store.view()
    keyspace.compact(3)
    keyspace.remove()
    assert len(view.changes(KeyRange(b"\x00", None), 2, 3, 10)[0]) == 2
    view.close()


def test_removal_keeps_the_latest_version_of_each_key(keyspace: Keyspace) -> None:
    for _ in range(10):
        keyspace.put(b"a")
        keyspace.put(b"b")
    keyspace.compact(keyspace.store.revision)
    keyspace.remove()
    assert stored(keyspace, Tree.REVISIONS) == 2
    assert keyspace.store.removal() is None


def test_a_key_deleted_below_the_revision_vanishes(keyspace: Keyspace) -> None:
    keyspace.put(b"k" * 1000)
    keyspace.delete(b"k" * 1000)
    keyspace.put(b"other")
    keyspace.compact(4)
    keyspace.remove()
    assert (stored(keyspace, Tree.KEYS), stored(keyspace, Tree.REVISIONS)) == (1, 1)
    assert stored(keyspace, Tree.LONG_KEYS) == 0


def test_a_tombstone_at_the_revision_stays_for_watchers_until_the_next(keyspace: Keyspace) -> None:
    keyspace.put(b"k")
    keyspace.delete(b"k")
    keyspace.compact(3)
    before_removal = keyspace.changes(3)
    keyspace.remove()
    assert keyspace.changes(3) == before_removal
    [(main, [event])] = keyspace.changes(3)
    assert (main, event.is_delete, event.previous) == (3, True, None)
    keyspace.put(b"other")
    keyspace.compact(4)
    keyspace.remove()
    assert (stored(keyspace, Tree.KEYS), stored(keyspace, Tree.REVISIONS)) == (1, 1)


def test_a_removal_resumes_after_a_restart(keyspace: Keyspace) -> None:
    for _ in range(20):
        keyspace.put(b"k")
    keyspace.compact(keyspace.store.revision)
    removal = keyspace.store.removal()
    assert removal is not None
    txn = keyspace.backend.begin_write()
    assert not removal.step(txn, 5)
    txn.commit()
    lost = keyspace.backend.begin_write()
    removal.step(lost, 5)
    lost.abort()
    keyspace.store = Store(keyspace.backend)
    keyspace.remove()
    assert stored(keyspace, Tree.REVISIONS) == 1


def test_a_compaction_during_a_removal_is_done_after_it(keyspace: Keyspace) -> None:
    for _ in range(20):
        keyspace.put(b"k")
    keyspace.compact(10)
    removal = keyspace.store.removal()
    assert removal is not None
    txn = keyspace.backend.begin_write()
    removal.step(txn, 2)
    txn.commit()
    keyspace.compact(15)
    keyspace.remove()
    assert stored(keyspace, Tree.REVISIONS) == keyspace.store.revision - 15 + 1


def test_the_hash_does_not_depend_on_the_progress_of_removal(keyspace: Keyspace) -> None:
    for number in range(12):
        keyspace.put(b"%d" % (number % 4))
        keyspace.delete(b"%d" % (number % 3))
    keyspace.compact(keyspace.store.revision - 2)
    hashes = {keyspace.hash()}
    while (removal := keyspace.store.removal()) is not None:
        txn = keyspace.backend.begin_write()
        removal.step(txn, 1)
        txn.commit()
        hashes.add(keyspace.hash())
    assert len(hashes) == 1


def test_a_removal_that_an_earlier_release_has_begun_leaves_nothing_behind(
    keyspace: Keyspace,
) -> None:
    for _ in range(20):
        keyspace.put(b"k")
    keyspace.compact(21)
    txn = keyspace.backend.begin_write()
    for main in range(12, 21):  # it walks down the key's chain
        txn.delete(Tree.REVISIONS, encode_revision(main, 0))
    txn.put(Tree.META, meta.REMOVAL, struct.pack(">qQQQQ", 21, 21, 0, 11, 0))
    txn.commit()
    keyspace.remove()
    assert stored(keyspace, Tree.REVISIONS) == 1
    assert keyspace.backend.peek().get(Tree.META, meta.REMOVAL) is None


@pytest.mark.slow
def test_removal_copies_each_page_about_once_however_the_keys_were_written(tmp_path: Path) -> None:
    backend = LmdbBackend(tmp_path, quota_bytes=GIB)
    store, rng = Store(backend), Random(0)
    txn = backend.begin_write()
    writer = store.begin(txn)
    for _ in range(20_000):
        writer.put(b"%d" % rng.randrange(400), bytes(100), 0)
        writer.end_request()
    writer.compact(writer.revision)
    writer.finish()
    txn.commit()
    store.commit(writer)
    size = backend.size_bytes
    while (removal := store.removal()) is not None:  # the first checkpoint pins every page
        txn = backend.begin_write()
        removal.step(txn, 1000)
        txn.commit()
    assert backend.live_bytes < size / 5
    assert backend.size_bytes < 1.5 * size
    backend.close()


def test_a_step_removes_few_long_keys(keyspace: Keyspace) -> None:
    """Each has a directory for every chunk."""
    keys = [b"%d" % number * 100_000 for number in range(5)]
    for key in keys:
        keyspace.put(key)
        keyspace.delete(key)
    keyspace.put(b"other")
    keyspace.compact(keyspace.store.revision)
    counts = [stored(keyspace, Tree.KEYS)]
    while (removal := keyspace.store.removal()) is not None:
        txn = keyspace.backend.begin_write()
        removal.step(txn, 100)
        txn.commit()
        counts.append(stored(keyspace, Tree.KEYS))
    assert set(counts) == {1, 2, 3, 4, 5, 6}


@pytest.mark.parametrize("records_max", [1, 7, 1000])
def test_keys_that_were_deleted_repeatedly_vanish_whatever_the_step(keyspace, records_max):
    keys = [b"k" * size for size in (1, 2, 479, 480, 1000)]
    for _ in range(3):
        for key in keys:
            keyspace.put(key)
        keyspace.delete(b"\0", b"\0")
    keyspace.put(keys[0])
    keyspace.compact(keyspace.store.revision)

    while (removal := keyspace.store.removal()) is not None:
        txn = keyspace.backend.begin_write()
        removal.step(txn, records_max)
        txn.commit()

    trees = (Tree.KEYS, Tree.LONG_KEYS, Tree.REVISIONS)
    assert [stored(keyspace, tree) for tree in trees] == [1, 0, 1]
