"""Readahead changes no result and skips no checksum, and a copy equals LMDB's own."""

import os
from contextlib import closing
from itertools import chain

import lmdb
import pytest

from kvstore.apply.snapshot import SnapshotBuilder, head_of, snapshot_chunks
from kvstore.backend import bulk_tree, checked_copy
from kvstore.backend.backend import WHOLE
from kvstore.backend.checked_file import CheckedFile
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.base.errors import KeyspaceDamaged, StorageFull
from kvstore.base.limits import GIB, KIB
from kvstore.mvcc import Removal
from tests.support.rpc import kernel
from tests.support.storage.limited_disk import LimitedDisk

pytestmark = pytest.mark.slow


@pytest.fixture(params=[0, 1, 5])
def generator(request):
    return kernel.Generator(request.param, has_long_keys=request.param == 1)


@pytest.fixture(params=["kernel", "python"])
def keyspace(request, tmp_path, generator, monkeypatch):
    monkeypatch.setattr(bulk_tree, "_PAGES_MAX", 7)
    monkeypatch.setattr(checked_copy, "_BATCH_BYTES", 64 * KIB)
    native = kernel.built_kernel() if request.param == "kernel" else None
    monkeypatch.setattr("kvstore.kernel.native", native)
    with kernel.opened(tmp_path / "source", native) as opened:
        for opened.backend.splits_values in (False, True):
            opened.put(b"long", generator.random.randbytes(100_000))
            with opened.request() as writer:
                generator.write(writer, 200)
        yield opened


def records_of(slices):
    return [record for keys, values in slices for record in zip(keys, values, strict=True)]


def content(backend):
    with closing(backend.begin_read()) as txn:
        return {tree: list(txn.scan(tree)) for tree in Tree}


def test_a_bulk_view_reads_what_any_view_does(keyspace, generator):
    random, backend = generator.random, keyspace.backend
    with closing(backend.begin_read()) as plain, closing(backend.begin_bulk_read()) as bulk:
        for tree in (KEYS, REVISIONS, Tree.LEASES) * 4:
            keys = [b"\x00", b"\xff", *(key for key, _ in plain.scan(tree))]
            bounds = random.choice((b"", *keys[::50])), random.choice((None, random.choice(keys)))
            cut = {"value_bytes_max": random.choice((0, 19, WHOLE))}
            wanted = random.choice((list, sorted))(random.choices(keys, k=300))
            found, expected = (
                (
                    records_of(txn.scan_slices(tree, *bounds, **cut)),
                    list(chain.from_iterable(txn.get_slices(tree, wanted, **cut))),
                )
                for txn in (bulk, plain)
            )
            assert found == expected


@pytest.mark.parametrize("keyspace", ["python"], indirect=True)
def test_nearly_every_page_is_asked_for_before_it_is_read(keyspace, monkeypatch):
    announced, unannounced, page = set(), set(), CheckedFile.page

    def read(file, number):
        unannounced.update({number} - announced)
        return page(file, number)

    monkeypatch.setattr(CheckedFile, "read_ahead", lambda _, numbers: announced.update(numbers))
    monkeypatch.setattr(CheckedFile, "page", read)
    with closing(keyspace.backend.begin_bulk_read()) as txn:
        keys = [key for key, _ in records_of(txn.scan_slices(REVISIONS))]
        announced.clear()
        list(txn.get_slices(REVISIONS, keys))
    assert len(unannounced) < len(announced) / 5


@pytest.mark.parametrize("generator", [0], indirect=True)
def test_what_is_loaded_for_a_delete_covers_every_long_value(keyspace):
    keyspace.put(b"with pieces in several leaves", bytes(1024 * KIB))
    with closing(keyspace.backend.begin_bulk_read()) as txn:
        keys, pages = [key for key, _ in txn.scan(REVISIONS)], []
        while len(pages) < len(keys):
            pages += txn.load_for_delete(REVISIONS, keys[len(pages) :])
        assert sum(pages) == txn._checked.trees[REVISIONS].root.overflow_pages


def as_lmdb_sees(directory):
    with lmdb.open(str(directory), max_dbs=len(Tree), lib_version=0) as env:
        trees = [env.open_db(tree.value) for tree in Tree]
        with env.begin() as txn:
            stored = [(txn.stat(tree), list(txn.cursor(tree))) for tree in trees]
        return env.stat(), env.info()["last_pgno"], stored


def test_a_copy_equals_that_of_lmdb_and_can_be_written_to(keyspace, generator, tmp_path):
    keyspace.backend.copy_to(tmp_path / "ours")
    (tmp_path / "theirs").mkdir()
    keyspace.backend.env.copy(str(tmp_path / "theirs"), compact=True)
    assert as_lmdb_sees(tmp_path / "ours") == as_lmdb_sees(tmp_path / "theirs")

    with kernel.opened(tmp_path / "ours", None) as copy:
        assert copy.backend.slack_bytes == keyspace.backend.slack_bytes
        for each in (keyspace, copy):
            each.delete(b"1", b"m")
            each.compact(each.put(b"k"))
        remove_as_a_member(copy, Removal(garbage_max=generator.random.choice((50, 5000))))
        copy.backend.save()
    keyspace.remove()
    with kernel.opened(tmp_path / "ours", None) as reopened:
        assert content(reopened.backend) == content(keyspace.backend)


def remove_as_a_member(keyspace, removal):
    while keyspace.store.removal() is not None:
        if removal.needs_read:
            with closing(keyspace.backend.begin_bulk_read()) as view:
                removal.read(view, 40)
        else:
            txn = keyspace.backend.begin_write()
            removal.write(txn, 25)
            txn.commit()


@pytest.mark.parametrize("generator", [0], indirect=True)
@pytest.mark.parametrize("work", ["scan", "copy"])
def test_no_checksum_is_skipped(keyspace, tmp_path, work):
    backend, path = keyspace.backend, tmp_path / "source" / DATA_FILE
    keyspace.put(b"marked", bytes(50_000) + b"a mark" + bytes(50_000))
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), b"A", path.read_bytes().index(b"a mark"))
    with closing(backend.begin_bulk_read()) as txn, pytest.raises(KeyspaceDamaged):
        backend.copy_to(tmp_path / "copy") if work == "copy" else list(txn.scan_slices(REVISIONS))


@pytest.mark.parametrize(("generator", "keyspace"), [(0, "python")], indirect=True)
def test_a_copy_stops_before_it_fills_the_disk(keyspace, tmp_path, monkeypatch):
    keyspace.backend._reserve_bytes = 64 * KIB
    free = iter((GIB, GIB))
    monkeypatch.setattr("kvstore.backend.copy_file.free_bytes", lambda _: next(free, KIB))
    with pytest.raises(StorageFull, match="beside the copy"):
        keyspace.backend.copy_to(tmp_path / "copy")
    keyspace.put(b"k")


@pytest.mark.parametrize(("generator", "keyspace"), [(0, "python")], indirect=True)
def test_a_snapshot_that_does_not_fit_is_refused_before_a_commit(keyspace, tmp_path, monkeypatch):
    for number in range(12):
        keyspace.put(b"%d" % number, bytes(1024 * KIB))
    with closing(keyspace.backend.begin_bulk_read()) as txn:
        chunks = list(snapshot_chunks(txn, head_of(txn, 1, b""), chunk_bytes_max=256 * KIB))
    LimitedDisk(monkeypatch, 10 * 1024 * KIB)
    with kernel.opened(tmp_path / "new", None) as new:
        with pytest.raises(StorageFull):
            list(map(SnapshotBuilder(new.backend, None).add, chunks))
        assert 1024 * KIB < new.backend.size_bytes <= 10 * 1024 * KIB
