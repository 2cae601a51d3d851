"""Backups and snapshots are read piece by piece, also by the compiled modules."""

import tracemalloc

from kvstore.apply.snapshot import head_of, snapshot_chunks
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import ClusterId
from kvstore.base.limits import KIB
from tests.support.keyspace import Keyspace

KEYS, VALUE_BYTES = 100, 50 * KIB


def test_a_snapshot_holds_only_a_few_values_at_a_time() -> None:
    keyspace = Keyspace(MemoryBackend())
    for number in range(KEYS):
        keyspace.put(b"%d" % number, bytes(VALUE_BYTES))
    txn = keyspace.backend.begin_read()
    chunks = snapshot_chunks(txn, head_of(txn, ClusterId(1), b""), chunk_bytes_max=32 * KIB)

    tracemalloc.start()
    try:
        sent_bytes = sum(map(len, chunks))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        txn.close()

    assert sent_bytes > KEYS * VALUE_BYTES
    assert peak_bytes < 10 * VALUE_BYTES
