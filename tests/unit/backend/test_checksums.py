"""Damage to the data file is found: by a read, a start, a commit, a copy and the scrubber."""

import errno
import itertools
import os
import re
import struct
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from pathlib import Path
from random import Random

import lmdb
import pytest

from kvstore.backend import checkpoint
from kvstore.backend.backend import SLICE
from kvstore.backend.damage import DAMAGED_FILE
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.base.errors import CorruptKeyspace, KeyspaceDamaged, KeyspaceUnreadable, MemberFailed
from kvstore.base.limits import GIB
from tests.support.features import PAGE_BYTES, PAGE_SCALE

RECORDS = {
    b"key%04d" % (2 * number): b"value%04d" % number * 8 * PAGE_SCALE for number in range(200)
}
KEY = b"key0200"


def opened(directory: Path, *, has_checksums: bool = False) -> closing[LmdbBackend]:
    return closing(LmdbBackend(directory, quota_bytes=GIB, has_checksums=has_checksums))


def put(backend: LmdbBackend, records: dict[bytes, bytes], tree: Tree = KEYS) -> None:
    txn = backend.begin_write()
    txn.put_many(tree, list(records.items()))
    txn.commit()


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[LmdbBackend]:
    with opened(tmp_path / "keyspace", has_checksums=True) as filled:
        put(filled, RECORDS)
        filled.save()
        yield filled


def write(directory: Path, offset: int, data: bytes) -> None:
    with (directory / DATA_FILE).open("r+b") as file:
        os.pwrite(file.fileno(), data, offset)


def offset_of(backend: LmdbBackend, data: bytes) -> int:
    content = (backend.directory / DATA_FILE).read_bytes()
    found = [match.start() for match in re.finditer(re.escape(data), content)]
    (offset,) = (offset for offset in found if not is_unused(content, offset))
    return offset


def is_unused(content: bytes, offset: int) -> bool:
    """Whether this is the free space of a leaf, where a split leaves copies of records."""
    page, within = divmod(offset, PAGE_BYTES)
    number, flags, start, end = struct.unpack_from("<Q2xHHH", content, page * PAGE_BYTES)
    return number == page and bool(flags & 2) and start <= within < end


def drop_the_last_record_of_a_leaf(backend: LmdbBackend) -> None:
    """Damage that leaves every record intact: a page's header counts one record too few."""
    size = backend.env.stat()["psize"]
    field = offset_of(backend, KEY + RECORDS[KEY]) // size * size + 12
    (end,) = struct.unpack_from("<H", (backend.directory / DATA_FILE).read_bytes(), field)
    write(backend.directory, field, struct.pack("<H", end - 2))


@pytest.mark.parametrize("read", ["get", "get_many", "scan", "scan_values", "scan_back"])
@pytest.mark.parametrize(("at", "byte"), [(3, b"1"), (4, b"0"), (6, b"1"), (9, b"!")])
def test_a_damaged_key_or_value_is_neither_returned_nor_missed(
    backend: LmdbBackend, read: str, at: int, byte: bytes
) -> None:
    write(backend.directory, offset_of(backend, KEY + RECORDS[KEY]) + at, byte)
    bounds = (KEY + b"\0", KEY) if read == "scan_back" else (KEY, KEY + b"\0")
    arguments = {"get": (KEY,), "get_many": ([KEY],)}.get(read, bounds)
    with (
        closing(backend.begin_read()) as txn,
        pytest.raises(KeyspaceDamaged, match="wrong checksum"),
    ):
        list(getattr(txn, read)(KEYS, *arguments) or ())
    with pytest.raises(KeyspaceDamaged, match=r"data\.mdb is damaged: .* replace this member"):
        backend.check_undamaged()
    with pytest.raises(KeyspaceDamaged):
        backend.peek()


@pytest.mark.parametrize("read", ["scan", "scan_values", "scan_back"])
def test_damage_inside_a_list_is_found(backend: LmdbBackend, read: str) -> None:
    write(backend.directory, offset_of(backend, RECORDS[KEY]), b"V")
    with closing(backend.begin_read()) as txn, pytest.raises(KeyspaceDamaged, match="checksum"):
        list(getattr(txn, read)(KEYS))


def test_a_start_finds_damage_that_leaves_all_records_intact(backend: LmdbBackend) -> None:
    drop_the_last_record_of_a_leaf(backend)
    backend.close()
    with pytest.raises(KeyspaceDamaged, match="do not match"), opened(backend.directory):
        pass


@pytest.mark.parametrize("read", ["get", "scan", "scan_values", "scan_back"])
def test_a_page_that_is_intact_but_outdated_is_not_read(backend: LmdbBackend, read: str) -> None:
    size = backend.env.stat()["psize"]
    start = offset_of(backend, KEY + RECORDS[KEY]) // size * size
    outdated = (backend.directory / DATA_FILE).read_bytes()[start : start + size]
    put(backend, {KEY: b"newer"})
    write(backend.directory, offset_of(backend, KEY + b"newer") // size * size + 8, outdated[8:])
    arguments = (KEY,) if read == "get" else ()
    with closing(backend.begin_read()) as txn, pytest.raises(KeyspaceDamaged, match="checksum"):
        list(getattr(txn, read)(KEYS, *arguments))


def test_the_end_of_a_long_value_is_verified(backend: LmdbBackend) -> None:
    put(backend, {KEY: bytes(20_000) + b"the end"})
    write(backend.directory, offset_of(backend, b"the end"), b"T")
    with closing(backend.begin_read()) as txn, pytest.raises(KeyspaceDamaged, match="checksum"):
        txn.get(KEYS, KEY)


def test_a_scan_ends_with_its_view(backend: LmdbBackend) -> None:
    with closing(backend.begin_read()) as txn:
        records = txn.scan(KEYS)
        next(records)
    with pytest.raises(lmdb.Error):
        next(records)
    backend.check_undamaged()


@pytest.mark.slow
@pytest.mark.parametrize("value_bytes", [8, 3000])
def test_reads_merge_uncommitted_changes(tmp_path: Path, value_bytes: int) -> None:
    random, model = Random(value_bytes), dict[bytes, bytes]()
    keys = [b"%04d" % number + b"k" * 100 for number in range(1500)]
    with opened(tmp_path, has_checksums=True) as backend:
        for changes in (900, 1, 5, 700, 3, 40, 0, 1500, 2, 300):
            txn = backend.begin_write(is_short=changes % 2 == 1 or changes > 500)
            for key in random.sample(keys, changes):
                if random.random() < 0.3:
                    assert txn.delete(KEYS, key) == (model.pop(key, None) is not None)
                else:
                    model[key] = random.randbytes(random.randrange(value_bytes))
                    txn.put(KEYS, key, model[key])
            for start, end in [(b"", b"9"), *(sorted(random.sample(keys, 2)) for _ in range(5))]:
                inside = sorted(item for item in model.items() if start <= item[0] < end)
                assert list(txn.scan(KEYS, start, end)) == inside
                assert list(txn.scan_back(KEYS, end, start)) == inside[::-1]
                slices = list(txn.scan_values(KEYS, start, end))
                assert all(0 < len(some) <= SLICE for some in slices)
                assert list(chain(*slices)) == [value for _, value in inside]
            assert txn.get_many(KEYS, keys) == [model.get(key) for key in keys]
            assert txn.count(KEYS) == len(model)
            txn.commit()


@pytest.mark.slow
def test_the_checksums_follow_commits_that_reuse_pages(tmp_path: Path) -> None:
    random = Random(1)
    with opened(tmp_path, has_checksums=True) as backend:
        for _ in range(4):
            with closing(backend.begin_read()):  # the freelist grows to several levels meanwhile
                for size in (*random.choices((10, 5000), k=120), 3_000_000):
                    put(backend, {key: bytes(size) for key in random.sample(list(RECORDS), 1)})
                txn = backend.begin_write()
                for key in RECORDS:
                    txn.delete(KEYS, key)
                txn.commit()
            backend.save()
        put(backend, RECORDS)
        backend.save()
    with opened(tmp_path) as backend, closing(backend.begin_read()) as view:
        assert dict(view.scan(KEYS)) == RECORDS


def test_the_scrubber_finds_a_damaged_page(backend: LmdbBackend) -> None:
    list(backend.scrub())
    drop_the_last_record_of_a_leaf(backend)
    with pytest.raises(KeyspaceDamaged, match=r"page \d+, at offset"):
        list(backend.scrub())


def test_a_checkpoint_does_not_vouch_for_damage_since_the_commit(
    backend: LmdbBackend,
) -> None:
    put(backend, {b"fresh": b"not yet saved"}, REVISIONS)
    write(backend.directory, offset_of(backend, b"not yet saved"), b"N")
    backend.save()
    with pytest.raises(KeyspaceDamaged, match="wrong checksum"):
        list(backend.scrub())


def test_a_commit_does_not_vouch_for_the_copy_of_a_damaged_page(backend: LmdbBackend) -> None:
    drop_the_last_record_of_a_leaf(backend)
    with pytest.raises(KeyspaceDamaged, match="wrong checksum"):
        put(backend, {KEY: b"changed"})
    with pytest.raises(KeyspaceDamaged):
        backend.save()


@pytest.mark.parametrize("length", [8, None], ids=["its number", "all of it"])
def test_a_commit_does_not_vouch_for_a_page_that_poses_as_another(
    backend: LmdbBackend, length: int | None
) -> None:
    """LMDB then frees the other page, which is intact."""
    size = backend.env.stat()["psize"]
    other = offset_of(backend, RECORDS[b"key0000"]) // size * size
    page = (backend.directory / DATA_FILE).read_bytes()[other : other + size]
    write(backend.directory, offset_of(backend, RECORDS[KEY]) // size * size, page[:length])
    with pytest.raises(KeyspaceDamaged, match="wrong checksum"):
        put(backend, {KEY: b"newer"})


def test_a_commit_does_not_free_the_pages_that_a_damaged_long_value_names(
    backend: LmdbBackend,
) -> None:
    padding = bytes(3000 * PAGE_SCALE)
    put(backend, {b"a": b"first" + padding, b"b": b"second" + padding})
    other = offset_of(backend, b"second") - 16
    number = (backend.directory / DATA_FILE).read_bytes()[other : other + 8]
    write(backend.directory, offset_of(backend, b"first") - 16, number)
    with pytest.raises(KeyspaceDamaged, match="wrong checksum"):
        put(backend, {b"a": b"short"})


def test_a_commit_does_not_take_a_separator_from_a_damaged_leaf(tmp_path: Path) -> None:
    keys = [b"%03d0" % number + b"k" * 480 for number in range(160)]  # eight to a page of 4 KiB
    with opened(tmp_path, has_checksums=True) as backend:
        txn = backend.begin_write()
        txn.append_many(KEYS, [(key, b"intact") for key in keys])
        txn.commit()
        write(tmp_path, offset_of(backend, keys[64] + b"intact") + 3, b"1")
        txn = backend.begin_write()
        for key in keys[:60]:  # empties the first branch, but leaves the damaged leaf alone
            txn.delete(KEYS, key)
        with pytest.raises(KeyspaceDamaged, match="wrong checksum"):
            txn.commit()


def test_a_commit_does_not_build_on_a_damaged_meta_page(backend: LmdbBackend) -> None:
    write(backend.directory, 136, b"\xff")
    with pytest.raises(KeyspaceDamaged, match="meta page 0"):
        put(backend, {KEY: b"changed"})


def test_a_start_reports_an_unreadable_page(
    backend: LmdbBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read(descriptor: int, size: int, offset: int) -> bytes:
        if offset <= bad < offset + size:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return real_read(descriptor, size, offset)

    bad, real_read = offset_of(backend, RECORDS[KEY]), os.pread
    backend.close()
    monkeypatch.setattr(os, "pread", read)
    with pytest.raises(KeyspaceUnreadable, match="unreadable"), opened(backend.directory):
        pass
    monkeypatch.undo()
    with opened(backend.directory) as reopened:
        reopened.check_undamaged()


def fail_reads(monkeypatch: pytest.MonkeyPatch, count: int) -> None:
    def read(descriptor: int, size: int, offset: int) -> bytes:
        if next(reads) < count:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return real_read(descriptor, size, offset)

    reads, real_read = itertools.count(), os.pread
    monkeypatch.setattr(os, "pread", read)


def test_the_scrubber_retries_a_failed_read(
    backend: LmdbBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_reads(monkeypatch, 1)
    list(backend.scrub())
    backend.check_undamaged()


def test_a_lasting_read_error_stops_the_backend_without_a_mark_or_a_repair(
    backend: LmdbBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_reads(monkeypatch, 3)
    with pytest.raises(MemberFailed, match="unreadable") as failure:
        list(backend.scrub())
    assert not isinstance(failure.value, CorruptKeyspace)
    with pytest.raises(MemberFailed, match="unreadable"):
        backend.check_undamaged()
    backend.close()
    with opened(backend.directory) as reopened:
        reopened.check_undamaged()


def test_a_copy_that_is_damaged_as_it_is_written_is_refused(
    backend: LmdbBackend, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def damage_the_copy(descriptor: int, size: int) -> None:
        write(tmp_path / "copy", os.pread(descriptor, size, 0).index(RECORDS[KEY]), b"V")

    monkeypatch.setattr(checkpoint, "write_back", damage_the_copy)
    with pytest.raises(MemberFailed, match="differs from the keyspace"):
        backend.copy_to(tmp_path / "copy")
    backend.check_undamaged()


def test_a_defragmentation_does_not_vouch_for_damage(backend: LmdbBackend, tmp_path: Path) -> None:
    backend.copy_to(tmp_path / "intact")
    with opened(tmp_path / "intact") as copy:
        assert copy.has_checksums
    drop_the_last_record_of_a_leaf(backend)
    with pytest.raises(KeyspaceDamaged):
        backend.copy_to(tmp_path / "damaged")


def test_any_damage_at_rest_is_refused_and_marked_or_is_harmless(tmp_path: Path) -> None:
    with opened(tmp_path, has_checksums=True) as backend:
        for records in (RECORDS, {KEY: b"long" * 3000}, {KEY: RECORDS[KEY], b"z": b"z" * 5000}):
            put(backend, records)
            backend.save()
        size = backend.env.stat()["psize"]
    intact, random, refused = (tmp_path / DATA_FILE).read_bytes(), Random(1), 0
    for page in range(0, len(intact), size):
        flipped = page + random.choice((random.randrange(24), random.randrange(size)))
        for offset, data in ((flipped, bytes([intact[flipped] ^ 4])), (page, bytes(size))):
            (tmp_path / DATA_FILE).write_bytes(intact)
            write(tmp_path, offset, data)
            try:
                with opened(tmp_path) as backend, closing(backend.begin_read()) as txn:
                    assert dict(txn.scan(KEYS)) == {**RECORDS, b"z": b"z" * 5000}
            except KeyspaceDamaged as damage:
                assert "at offset" not in str(damage), "the start has missed it"  # noqa: PT017
                (tmp_path / DAMAGED_FILE).unlink()
                refused += 1
    assert refused > len(intact) // size // 2


def test_a_marked_keyspace_stays_closed(tmp_path: Path) -> None:
    with opened(tmp_path, has_checksums=True) as backend:
        put(backend, RECORDS)
        backend.save()
        write(tmp_path, offset_of(backend, RECORDS[KEY]), b"V")
        with pytest.raises(KeyspaceDamaged):
            list(backend.scrub())
    with (
        pytest.raises(KeyspaceDamaged, match=r"an earlier run found damage \(data\.mdb: page"),
        opened(tmp_path),
    ):
        pass


def test_a_keyspace_gains_checksums_only_in_a_copy(tmp_path: Path) -> None:
    records = RECORDS | {b"large%d" % number: bytes(400_000) for number in range(4)}
    with opened(tmp_path / "old") as old:
        put(old, records)
        old.save()
    with opened(tmp_path / "old", has_checksums=True) as old:
        assert not old.has_checksums
        old.copy_to(tmp_path / "new", adds_checksums=True)
    with opened(tmp_path / "new") as new, closing(new.begin_read()) as txn:
        assert new.has_checksums
        assert dict(txn.scan(KEYS)) == records


def test_no_checkpoint_is_saved_and_no_view_begun_once_damage_is_found(backend) -> None:
    put(backend, {b"other": b""}, REVISIONS)
    saved = (backend.directory / checkpoint.CHECKPOINT_FILE).read_bytes()
    pending = backend.begin_checkpoint()
    write(backend.directory, offset_of(backend, RECORDS[KEY]), b"V")
    with closing(backend.begin_read()) as txn, pytest.raises(KeyspaceDamaged):
        txn.get(KEYS, KEY)
    with pytest.raises(KeyspaceDamaged):
        pending.make_durable()
    with pytest.raises(KeyspaceDamaged):
        backend.begin_read()
    assert (backend.directory / checkpoint.CHECKPOINT_FILE).read_bytes() == saved


@pytest.mark.parametrize("change", ["put", "delete", "append", "put_many"])
def test_an_error_of_lmdb_on_a_damaged_page_is_reported_as_damage(backend, change) -> None:
    last, size = max(RECORDS), backend.env.stat()["psize"]
    flags = offset_of(backend, last + RECORDS[last]) // size * size + 10
    write(backend.directory, flags, bytes(2))  # neither a branch nor a leaf
    arguments = {"delete": (last,), "put_many": ([(last, b"")],)}.get(change, (last + b"x", b""))
    txn = backend.begin_write()
    with pytest.raises(KeyspaceDamaged):  # noqa: PT012 - a change may be buffered
        getattr(txn, change)(KEYS, *arguments)
        txn.commit()


def test_a_delete_of_a_key_that_damage_hides_is_not_ignored(backend) -> None:
    write(backend.directory, offset_of(backend, KEY + RECORDS[KEY]) + 6, b"1")
    txn = backend.begin_write()
    with pytest.raises(KeyspaceDamaged):  # noqa: PT012 - a change may be buffered
        txn.delete(KEYS, KEY)
        txn.commit()


@pytest.mark.parametrize("field", [16, 128], ids=["magic", "root"])
def test_a_copy_with_a_malformed_meta_page_is_refused(
    backend, tmp_path, monkeypatch, field
) -> None:
    def damage_the_copy(_descriptor: int, _size: int) -> None:
        write(tmp_path / "copy", backend.env.stat()["psize"] + field, b"\x7f" * 4)

    monkeypatch.setattr(checkpoint, "write_back", damage_the_copy)
    with pytest.raises(MemberFailed, match="differs from the keyspace"):
        backend.copy_to(tmp_path / "copy")
    backend.check_undamaged()
