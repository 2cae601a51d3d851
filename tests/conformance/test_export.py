"""etcd accepts exported snapshots. tests/interop/test_migration.py makes the whole round trip."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kvstore.apply import meta
from kvstore.apply.backup_file import framed
from kvstore.apply.snapshot import head_of, snapshot_chunks
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import ClusterId, LogIndex, Term
from kvstore.base.key_range import KeyRange
from kvstore.client import EVERYTHING, Client, Put
from kvstore.mvcc import HashResult, HashSlices, Store
from kvstore.mvcc import meta as keyspace_meta
from kvstore.server.restore.bolt_file import BoltFile
from kvstore.server.restore.bolt_writer import KEY_BYTES_MAX, write_bolt_file
from kvstore.server.restore.etcd_export import etcd_snapshot
from tests.support.clusters.etcd import etcd_tool
from tests.support.clusters.restored import restored_etcd
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow, pytest.mark.etcd]


def status_of(snapshot: Path) -> dict[str, int]:
    """Return `etcdutl snapshot status`, which first runs bbolt's consistency check."""
    command = [etcd_tool("etcdutl"), "snapshot", "status", "-w", "json", str(snapshot)]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    found: dict[str, int] = json.loads(ended.stdout)
    return found


def backup_of(backend: MemoryBackend, path: Path) -> Path:
    txn = backend.begin_write()
    keyspace_meta.set_format(txn)
    meta.set_applied(txn, meta.Applied(LogIndex(9), Term(2)))
    txn.commit()
    with closing(backend.begin_read()) as read:
        chunks = snapshot_chunks(read, head_of(read, ClusterId(1), b""), chunk_bytes_max=1 << 16)
        path.write_bytes(b"".join(framed(chunks)))
    return path


def result_last(slices: HashSlices) -> Iterator[HashResult | None]:
    yield (yield from slices)


def exported(backend: MemoryBackend, directory: Path) -> Path:
    pieces = etcd_snapshot(backup_of(backend, directory / "backup"), directory, lambda _: None)
    (directory / "etcd.db").write_bytes(b"".join(pieces))
    return directory / "etcd.db"


def test_etcd_has_the_same_hash_and_can_rewrite_and_defragment_the_store(tmp_path: Path) -> None:
    backend = MemoryBackend()
    store, txn = Store(backend), backend.begin_write()
    writer = store.begin(txn)
    for step in range(300):  # three levels; later steps replace some of a revision's versions
        for key in range(step * 2, step * 2 + 5):
            writer.put(b"%04d" % key, b"v" * (1_000_000 if key == 77 else 1500), 0)
        writer.delete_range(KeyRange.single(b"%04d" % (step * 2 - 7)))
        writer.end_request()
    writer.compact(150)
    writer.finish()
    txn.commit()
    store.commit(writer)
    with closing(store.view()) as view:
        (hashed,) = filter(None, result_last(view.hash_kv()))

    snapshot = exported(backend, tmp_path)

    with BoltFile(snapshot) as file:
        oldest = [key for key, _ in file.items(b"key") if int.from_bytes(key[:8]) == 2]
    assert [key[-1] for key in oldest] == [0]  # the only version of revision 2 that is still live
    with restored_etcd(snapshot) as etcd, Client(etcd.endpoints) as client:
        found = client.hash_kv()
        assert (found.hash, found.compact_revision, found.hash_revision) == hashed
        client.delete(EVERYTHING)
        revision = client.txn(success=[Put(b"%d" % key, b"new") for key in range(99)]).header
        client.compact(revision.revision, physical=True)
        snapshot.write_bytes(b"".join(blob for blob, _ in client.snapshot()))
        assert status_of(snapshot)["totalKey"] == 99
        client.defragment(etcd.endpoints[0])
        assert client.range(EVERYTHING, count_only=True).count == 99


def test_an_empty_store_is_exported(tmp_path: Path) -> None:
    backup, snapshot = backup_of(MemoryBackend(), tmp_path / "backup"), tmp_path / "etcd.db"
    ctl("snapshot", "convert", str(backup), str(snapshot))
    assert status_of(snapshot)["totalKey"] == 0
    with restored_etcd(snapshot) as etcd, Client(etcd.endpoints) as client:
        assert client.put("k", "v").header.revision == 2


def test_a_damaged_backup_is_not_converted(tmp_path: Path) -> None:
    backup = backup_of(MemoryBackend(), tmp_path / "backup")
    backup.write_bytes(backup.read_bytes().replace(b"format", b"fornat"))
    assert "is damaged" in ctl("snapshot", "convert", str(backup), str(tmp_path / "new"), code=1)
    assert list(tmp_path.iterdir()) == [backup]


def test_trees_of_every_shape_pass_the_consistency_check(tmp_path: Path) -> None:
    buckets = {
        b"%d of %d" % (size, length): [(key.to_bytes(length), b"v" * 900) for key in range(size)]
        for length, sizes in ((8, [0, 1, 700]), (1300, [*range(40), 999]), (KEY_BYTES_MAX, [40]))
        for size in sizes
    }
    with (tmp_path / "db").open("wb") as file:
        write_bolt_file(file, {**buckets, b"meta": []})
    assert status_of(tmp_path / "db")["totalSize"] == (tmp_path / "db").stat().st_size
