"""What only some etcds leave in their files; tests/conformance asks a real one for the rest."""

from collections.abc import Iterator

from kvstore.apply import StateMachine
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.server.restore import etcd_backup
from kvstore.wire.pb import kv_pb2


class Buckets:
    """A file of bbolt's, as far as it is read."""

    def __init__(self, **buckets: dict[bytes, bytes]) -> None:
        self.buckets = buckets

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        yield from self.buckets.get(bucket.decode(), {}).items()


def place(main: int) -> bytes:
    return main.to_bytes(8) + b"_" + bytes(8)


def test_a_revision_that_a_restore_has_raised_stays_raised() -> None:
    put = kv_pb2.KeyValue(key=b"k", value=b"v", create_revision=2, mod_revision=2, version=1)
    file = Buckets(
        key={place(2): put.SerializeToString(), place(1_000_002): b""},
        meta={b"scheduledCompactRev": place(1_000_002)},
    )
    backend = MemoryBackend()
    etcd_backup._fill(file, backend, lambda _: None)
    store = StateMachine(backend).store
    assert (store.revision, store.compact_revision) == (1_000_002, 1_000_002)
    view = store.view()
    assert view.get(b"k") is not None
    view.close()
