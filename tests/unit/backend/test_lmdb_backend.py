"""Behavior specific to the LMDB backend: locks, file formats and disk space."""

import ast
import logging
import os
import struct
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

import kvstore
from kvstore.backend.directory_lock import KeyspaceInUse
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE, parse_meta, read_metas
from kvstore.backend.schema import Tree
from kvstore.base.errors import CorruptKeyspace, Stopped, StorageFull
from kvstore.base.limits import GIB, Limits
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.testing.waiting import wait_until
from tests.support.features import needs_fallocate, needs_proc
from tests.support.storage.page_cache import cached_pages, needs_page_cache

MIB = 1 << 20


def filled(directory: Path, count: int = 100) -> LmdbBackend:
    backend = LmdbBackend(directory, quota_bytes=MIB)
    txn = backend.begin_write()
    for number in range(count):
        txn.put(Tree.KEYS, b"%d" % number, b"v" * 1000)
    txn.commit()
    return backend


def test_a_second_opener_is_refused_and_the_first_not_disturbed(tmp_path: Path) -> None:
    first = filled(tmp_path)
    with pytest.raises(KeyspaceInUse):
        LmdbBackend(tmp_path, quota_bytes=MIB)
    view = first.begin_read()
    assert view.count(Tree.KEYS) == 100
    view.close()
    first.close()


@pytest.mark.slow
def test_another_process_is_refused(tmp_path: Path) -> None:
    backend = filled(tmp_path)
    script = (
        "import sys, pathlib\n"
        "from kvstore.backend.lmdb_backend import LmdbBackend\n"
        "LmdbBackend(pathlib.Path(sys.argv[1]), quota_bytes=1)\n"
    )
    ended = subprocess.run(
        [sys.executable, "-c", script, str(tmp_path)], capture_output=True, text=True, check=False
    )
    assert ended.returncode == 1
    assert "KeyspaceInUse" in ended.stderr
    backend.close()


def test_saved_data_is_present_after_reopening(tmp_path: Path) -> None:
    backend = filled(tmp_path)
    backend.save()
    backend.close()
    backend = LmdbBackend(tmp_path, quota_bytes=MIB)
    view = backend.begin_read()
    assert view.get(Tree.KEYS, b"42") == b"v" * 1000
    view.close()
    backend.close()


@pytest.mark.parametrize(
    ("offset", "damage"),
    [(16, b"\x00\x00\x00\x00"), (20, struct.pack("<I", 2)), (40, struct.pack("<I", 1000))],
    ids=["magic", "format version", "page size"],
)
def test_a_file_of_another_format_is_refused(tmp_path: Path, offset: int, damage: bytes) -> None:
    filled(tmp_path).close()
    with (tmp_path / DATA_FILE).open("r+b") as file:
        file.seek(offset)
        file.write(damage)
    with pytest.raises(CorruptKeyspace):
        read_metas(tmp_path / DATA_FILE)


def test_a_truncated_file_is_refused(tmp_path: Path) -> None:
    filled(tmp_path).close()
    os.truncate(tmp_path / DATA_FILE, 100)
    with pytest.raises(CorruptKeyspace):
        LmdbBackend(tmp_path, quota_bytes=MIB)


def test_the_parsed_meta_pages_match_lmdb(tmp_path: Path) -> None:
    backend = filled(tmp_path)
    info = backend.env.info()
    newest = max(read_metas(tmp_path / DATA_FILE), key=lambda meta: meta.txn_id)
    assert newest.txn_id == info["last_txnid"]
    assert newest.last_page == info["last_pgno"]
    assert newest.map_bytes == info["map_size"]
    assert newest.page_bytes == backend.env.stat()["psize"]
    backend.close()


def test_a_meta_page_in_the_wrong_slot_is_refused(tmp_path: Path) -> None:
    filled(tmp_path).close()
    with (tmp_path / DATA_FILE).open("rb") as file:
        page = file.read(4096)
    assert parse_meta(page, number=0)
    with pytest.raises(CorruptKeyspace):
        parse_meta(page, number=1)


@needs_fallocate
def test_reserved_space_is_allocated_and_not_counted_as_used(tmp_path: Path) -> None:
    backend = filled(tmp_path)
    size = backend.size_bytes
    backend.reserve(MIB, 1)
    assert backend.can_preallocate
    assert (tmp_path / DATA_FILE).stat().st_blocks * 512 >= size + 2 * MIB
    assert backend.size_bytes == size
    backend.close()


def test_a_nearly_full_disk_is_refused_before_anything_is_allocated(tmp_path: Path) -> None:
    with pytest.raises(StorageFull):
        LmdbBackend(tmp_path / "new", quota_bytes=MIB, reserve_bytes=1 << 60)


def test_a_change_beyond_the_map_is_refused(tmp_path: Path) -> None:
    backend = filled(tmp_path)
    with pytest.raises(StorageFull):
        backend.reserve(1 << 40, 1)
    backend.close()


def test_deleting_frees_live_bytes_but_not_the_file(tmp_path: Path) -> None:
    backend = filled(tmp_path, 1000)
    size, live = backend.size_bytes, backend.live_bytes
    txn = backend.begin_write()
    for number in range(1000):
        txn.delete(Tree.KEYS, b"%d" % number)
    txn.commit()
    assert backend.live_bytes < live / 10
    assert backend.size_bytes >= size
    backend.close()


@pytest.mark.slow
def test_the_map_is_opened_once_and_far_larger_than_the_quota(tmp_path: Path) -> None:
    for quota_gib, map_gib in ((1, 32), (8, 128), (128, 1024), (512, 2048)):
        backend = LmdbBackend(tmp_path / str(quota_gib), quota_bytes=quota_gib * GIB)
        assert backend.env.info()["map_size"] == map_gib * GIB
        backend.close()
    resizers = [
        source
        for source in Path(kvstore.__file__).parent.rglob("*.py")
        for node in ast.walk(ast.parse(source.read_text()))
        if isinstance(node, ast.Attribute) and node.attr == "set_mapsize"
    ]
    assert resizers == [], "resizing an open map drops the page pin of its readers"


def test_the_map_is_never_written_through(tmp_path: Path) -> None:
    """Through the map, a full or failed disk would raise SIGBUS."""
    backend = filled(tmp_path)
    assert not backend.env.flags()["writemap"]
    backend.close()


@needs_proc
def test_the_reader_table_uses_no_disk_space(tmp_path: Path) -> None:
    """LMDB writes it through a memory map too."""
    (tmp_path / "lock.mdb").write_bytes(b"an earlier version's")
    LmdbBackend(tmp_path, quota_bytes=MIB).close()
    backend = filled(tmp_path)
    readers = [backend.begin_read() for _ in range(1000)]
    assert all(reader.count(Tree.KEYS) == 100 for reader in readers)
    for reader in readers:
        reader.close()
    assert not os.path.lexists(tmp_path / "lock.mdb")
    backend.close()


def test_without_fallocate_a_warning_is_logged_and_free_space_decides(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("kvstore.backend.file_space.can_allocate", lambda descriptor: False)
    with caplog.at_level(logging.WARNING):
        backend = LmdbKeyspaces(tmp_path, Limits(reserve_bytes=0)).open(1)
    assert [record.message for record in caplog.records] == [
        "the filesystem cannot preallocate space: if it fills up, this member may stop"
    ]
    backend.reserve(MIB, 1)
    monkeypatch.setattr("kvstore.backend.file_space.free_bytes", lambda descriptor: 0)
    with pytest.raises(StorageFull):
        backend.reserve(MIB, 1)
    backend.close()


@needs_fallocate
def test_blocks_that_a_copy_shares_do_not_count_on_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvstore.backend.file_space.can_share", lambda descriptor: True)
    backend = filled(tmp_path)
    backend.reserve(MIB, 1)
    monkeypatch.setattr("kvstore.backend.file_space.free_bytes", lambda descriptor: 0)
    backend.reserve(MIB, 1)  # the blocks are not shared yet
    monkeypatch.setattr("kvstore.backend.file_space.own_bytes", lambda descriptor: 0)
    with pytest.raises(StorageFull):
        backend.reserve(MIB, 1)
    backend.close()


def test_committed_entries_may_use_the_disk_reserve(tmp_path: Path) -> None:
    with closing(LmdbBackend(tmp_path, quota_bytes=MIB)) as empty:
        empty.save()
    backend = LmdbBackend(tmp_path, quota_bytes=MIB, reserve_bytes=1 << 60)
    with pytest.raises(StorageFull):
        backend.reserve(100 * MIB, 1)
    backend.reserve(100 * MIB, 1, may_use_reserve=True)
    backend.close()


def test_a_copy_on_a_full_disk_leaves_nothing_behind(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keyspaces = LmdbKeyspaces(tmp_path, Limits(reserve_bytes=0))
    backend = keyspaces.open(1)
    monkeypatch.setattr("kvstore.backend.lmdb_backend.adopt", _refuse)
    with pytest.raises(StorageFull):
        keyspaces.copy(backend, 2)
    assert keyspaces.generations() == [1]
    backend.close()


def test_a_canceled_copy_leaves_nothing_behind(tmp_path):
    def cancel():
        raise Stopped

    keyspaces = LmdbKeyspaces(tmp_path, Limits(reserve_bytes=0))
    keyspaces.adds_checksums = True
    backend = keyspaces.open(1)
    with pytest.raises(Stopped):
        keyspaces.copy(backend, 2, cancel)
    assert keyspaces.generations() == [1]
    backend.close()


def _refuse(*_: object, **__: object) -> None:
    raise StorageFull("the disk is full")


@needs_page_cache
def test_a_new_page_is_cached_without_readahead(tmp_path: Path) -> None:
    backend = filled(tmp_path)
    with (tmp_path / DATA_FILE).open("rb") as file:
        used = backend.size_bytes // backend.env.stat()["psize"]
        assert cached_pages(file.fileno()).cached <= used + 16
    backend.close()


@needs_page_cache
def test_with_low_memory_new_blocks_are_cached_before_they_are_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvstore.backend.prefetch.usable_memory_bytes", lambda: 4 * GIB)
    backend = filled(tmp_path)
    backend.reserve(32 * MIB, 1)
    backend.reserve(64 * MIB, 1)
    with (tmp_path / DATA_FILE).open("rb") as file:
        size = os.fstat(file.fileno()).st_size
        assert size > backend.size_bytes + 64 * MIB
        new_pages = (size - backend.size_bytes) // os.sysconf("SC_PAGE_SIZE")
        wait_until(
            lambda: cached_pages(file.fileno()).cached >= new_pages,
            timeout_s=10,
            what="new blocks in the page cache",
        )
    backend.close()


@pytest.mark.parametrize(("memory_bytes", "are_read"), [(4 * GIB, True), (16 * GIB, False)])
@needs_fallocate
def test_new_blocks_are_prefetched_only_with_low_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, memory_bytes: int, *, are_read: bool
) -> None:
    read_from: list[int] = []
    monkeypatch.setattr("kvstore.backend.prefetch.usable_memory_bytes", lambda: memory_bytes)
    monkeypatch.setattr(
        "kvstore.backend.prefetch.prefetch", lambda *_, start=0: read_from.append(start)
    )
    backend = filled(tmp_path)
    backend.reserve(32 * MIB, 1)
    backend.reserve(64 * MIB, 1)
    backend.close()  # this joins the prefetch thread
    assert any(read_from) == are_read


@needs_page_cache
def test_a_copy_is_in_memory_before_it_is_opened(tmp_path: Path) -> None:
    backend = filled(tmp_path / "1", 1000)
    backend.copy_to(tmp_path / "2")
    with (tmp_path / "2" / DATA_FILE).open("rb") as file:
        size = os.fstat(file.fileno()).st_size
        assert cached_pages(file.fileno()).cached == size // os.sysconf("SC_PAGE_SIZE")
    backend.close()
