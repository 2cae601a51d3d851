"""Rare contents of etcd backups; tests/conformance covers the rest with a real etcd."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from kvstore.apply import StateMachine
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.limits import GIB, MIB
from kvstore.server.restore import etcd_backup
from kvstore.wire.pb import kv_pb2


class Buckets:
    """A fake of `BoltFile`."""

    def __init__(self, **buckets: dict[bytes, bytes]) -> None:
        self.buckets = buckets

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        yield from self.buckets.get(bucket.decode(), {}).items()


def revision_key(main: int) -> bytes:
    return main.to_bytes(8) + b"_" + bytes(8)


def test_a_bumped_revision_is_preserved() -> None:
    put = kv_pb2.KeyValue(key=b"k", value=b"v", create_revision=2, mod_revision=2, version=1)
    file = Buckets(
        key={revision_key(2): put.SerializeToString(), revision_key(1_000_002): b""},
        meta={b"scheduledCompactRev": revision_key(1_000_002)},
    )
    backend = MemoryBackend()
    etcd_backup._fill(file, backend, lambda _: None)
    store = StateMachine(backend).store
    assert (store.revision, store.compact_revision) == (1_000_002, 1_000_002)
    view = store.view()
    assert view.get(b"k") is not None
    view.close()


def test_an_import_of_small_leased_keys_allocates_little_disk_space(tmp_path: Path) -> None:
    lease, records = 7, {}
    for revision in range(2, 3002):
        put = kv_pb2.KeyValue(key=b"%d" % revision, value=b"v", version=1, lease=lease)
        put.create_revision = put.mod_revision = revision
        records[revision_key(revision)] = put.SerializeToString()
    file = Buckets(key=records, lease={lease.to_bytes(8): b""})
    allocated: list[int] = []

    def measure(_: int = 0) -> None:
        allocated.append(sum(path.stat().st_blocks * 512 for path in tmp_path.iterdir()))

    with closing(LmdbBackend(tmp_path, quota_bytes=GIB)) as backend:
        etcd_backup._fill(file, backend, measure)
        measure()

    assert max(allocated) < 32 * MIB
