import errno
import os
from pathlib import Path

import pytest

from kvstore.backend.checkpoint import (
    CHECKPOINT_FILE,
    FAILED_FILE,
    RUN_FILE,
    UNFINISHED_FILE,
    Checkpointer,
)
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE, read_metas
from kvstore.backend.schema import Tree
from kvstore.base import failpoint
from kvstore.base.errors import CorruptKeyspace, DiskSpaceLost, MemberFailed, StorageFull
from kvstore.base.limits import GIB
from tests.support.features import PAGE_SCALE, needs_proc
from tests.support.storage.data_files import trusted_by_former_versions


def put(backend: LmdbBackend, value: bytes) -> None:
    txn = backend.begin_write()
    txn.put(Tree.KEYS, b"key", value)
    txn.commit()


def value_in(directory: Path) -> bytes | None:
    backend = LmdbBackend(directory, quota_bytes=GIB)
    txn = backend.begin_read()
    found = txn.get(Tree.KEYS, b"key")
    txn.close()
    backend.close()
    return found


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """A keyspace checkpointed at `old` and left at `new`."""
    directory = tmp_path / "keyspace.1"
    backend = LmdbBackend(directory, quota_bytes=GIB)
    put(backend, b"old")
    checkpoint = backend.begin_checkpoint()
    put(backend, b"new")
    checkpoint.make_durable()
    checkpoint.finish()
    put(backend, b"new")
    backend.close()
    return directory


def grown_and_shrunk(directory: Path) -> LmdbBackend:
    """Return a keyspace whose last pages one transaction allocated and freed again."""
    backend = LmdbBackend(directory, quota_bytes=GIB)
    for _ in range(4):  # create free pages, into which the freelist can grow
        put(backend, b"old")
        backend.save()
    txn = backend.begin_write()
    txn.put(Tree.KEYS, b"long", bytes(50_000 * PAGE_SCALE))
    txn.delete(Tree.KEYS, b"long")
    txn.put(Tree.KEYS, b"key", b"kept")
    txn.commit()
    return backend


def test_pages_freed_before_they_were_written_are_not_reported_missing(tmp_path: Path) -> None:
    backend = grown_and_shrunk(tmp_path / "keyspace.1")
    backend.save()
    backend.close()
    newest = max(read_metas(tmp_path / "keyspace.1" / DATA_FILE), key=lambda meta: meta.txn_id)
    size = (tmp_path / "keyspace.1" / DATA_FILE).stat().st_size
    assert size == (newest.last_page + 1) * newest.page_bytes
    assert value_in(tmp_path / "keyspace.1") == b"kept"


def test_a_file_of_an_earlier_version_may_end_before_its_last_free_pages(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Checkpointer, "_fill_up", lambda *_: None)
    backend = grown_and_shrunk(tmp_path / "keyspace.1")
    backend.save()
    backend.close()
    file = tmp_path / "keyspace.1" / DATA_FILE
    newest = max(read_metas(file), key=lambda meta: meta.txn_id)
    missing = newest.last_page + 1 - file.stat().st_size // newest.page_bytes
    assert missing > 0
    assert value_in(tmp_path / "keyspace.1") == b"kept"


def test_opening_restores_the_checkpoint_however_the_last_run_ended(directory: Path) -> None:
    assert value_in(directory) == b"old"


@needs_proc
def test_a_remounted_volume_is_rolled_back_to_the_checkpoint(
    directory: Path,
) -> None:
    """Boot, device and inode are the same, but the pages since the checkpoint are garbage."""
    first = max(meta.last_page for meta in read_metas(directory / DATA_FILE)) - 1
    with (directory / DATA_FILE).open("r+b") as file:
        file.seek(first * 4096)
        file.write(os.urandom(2 * 4096))
    (directory / RUN_FILE).write_bytes(trusted_by_former_versions(directory / DATA_FILE))
    assert value_in(directory) == b"old"


def test_a_failed_start_leaves_the_checkpoint_unchanged(directory: Path) -> None:
    saved = (directory / CHECKPOINT_FILE).read_bytes()
    for _ in range(3):
        assert value_in(directory) == b"old"
    assert (directory / CHECKPOINT_FILE).read_bytes() == saved


def test_a_clean_shutdown_leaves_nothing_to_replay(directory: Path) -> None:
    backend = LmdbBackend(directory, quota_bytes=GIB)
    put(backend, b"newest")
    backend.begin_checkpoint().make_durable()  # never finished, because the loop has stopped
    put(backend, b"last")
    backend.save()
    backend.close()
    assert value_in(directory) == b"last"


@needs_proc
def test_the_marker_that_earlier_versions_trust_is_removed(directory: Path) -> None:
    (directory / RUN_FILE).write_bytes(trusted_by_former_versions(directory / DATA_FILE))
    backend = LmdbBackend(directory, quota_bytes=GIB)
    assert not (directory / RUN_FILE).exists()
    put(backend, b"newest")
    backend.close()
    assert not (directory / RUN_FILE).exists()


def fail_at(point: str, number: int) -> None:
    def fail() -> None:
        raise OSError(number, os.strerror(number))

    failpoint.arm(point, fail)


def test_a_failed_sync_is_permanent_and_is_reported_at_the_next_start(tmp_path: Path) -> None:
    directory = tmp_path / "keyspace.1"
    backend = LmdbBackend(directory, quota_bytes=GIB)
    put(backend, b"lost")
    fail_at("checkpoint_before_sync", errno.EIO)
    checkpoint = backend.begin_checkpoint()
    try:
        with pytest.raises(MemberFailed, match="Input/output error"):
            checkpoint.make_durable()
    finally:
        failpoint.disarm("checkpoint_before_sync")
    with pytest.raises(MemberFailed, match="Input/output error"):
        backend.save()
    assert (directory / FAILED_FILE).exists()
    backend.close()
    backend = LmdbBackend(directory, quota_bytes=GIB)
    assert "Input/output error" in backend.former_failure
    backend.close()
    assert not (directory / FAILED_FILE).exists()
    assert value_in(directory) is None


def test_a_sync_that_finds_the_disk_full_lets_the_member_restart(
    directory: Path,
) -> None:
    before = value_in(directory)
    backend = LmdbBackend(directory, quota_bytes=GIB)
    put(backend, b"lost")
    fail_at("checkpoint_before_sync", errno.EDQUOT)
    try:
        with pytest.raises(DiskSpaceLost, match="quota"):
            backend.begin_checkpoint().make_durable()
    finally:
        failpoint.disarm("checkpoint_before_sync")
    backend.close()
    assert value_in(directory) == before


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT])
def test_on_a_full_disk_the_previous_checkpoint_remains_until_there_is_space(
    directory: Path, number: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    backend = LmdbBackend(directory, quota_bytes=GIB)
    put(backend, b"newer")
    checkpoint = backend.begin_checkpoint()

    def refuse(descriptor: int) -> None:
        raise OSError(number, os.strerror(number))

    with monkeypatch.context() as full:
        full.setattr("kvstore.base.system_calls.sync", refuse)
        with pytest.raises(StorageFull):
            checkpoint.make_durable()
    checkpoint.abandon()
    assert not (directory / FAILED_FILE).exists()
    put(backend, b"newest")
    checkpoint = backend.begin_checkpoint()
    checkpoint.make_durable()
    checkpoint.finish()
    backend.close()
    assert value_in(directory) == b"newest"


def test_a_directory_that_was_never_checkpointed_is_reset(directory: Path) -> None:
    (directory / UNFINISHED_FILE).touch()
    assert value_in(directory) is None
    assert not (directory / UNFINISHED_FILE).exists()


@pytest.mark.parametrize("name", [CHECKPOINT_FILE, DATA_FILE])
def test_a_missing_data_file_or_checkpoint_is_refused(directory: Path, name: str) -> None:
    (directory / name).unlink()
    with pytest.raises(CorruptKeyspace, match=name):
        value_in(directory)


@pytest.mark.parametrize("offset", [0, 8, 12, 16, 20 + 16, 20 + 20, 20 + 144])
def test_a_damaged_or_unknown_checkpoint_is_refused(directory: Path, offset: int) -> None:
    path = directory / CHECKPOINT_FILE
    image = bytearray(path.read_bytes())
    image[offset] ^= 0xFF
    path.write_bytes(image)
    for _ in range(2):  # twice: a failed open must release the lock
        with pytest.raises(CorruptKeyspace, match="checkpoint"):
            value_in(directory)


def test_a_data_file_shorter_than_its_checkpoint_is_refused(directory: Path) -> None:
    os.truncate(directory / DATA_FILE, 8192)
    with pytest.raises(CorruptKeyspace, match="8192 bytes"):
        value_in(directory)
