"""Print the size of a snapshot and the peak memory while creating it, both in bytes."""

import tracemalloc

from kvstore.apply.snapshot import head_of, snapshot_chunks
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import ClusterId
from kvstore.base.limits import KIB
from tests.support.storage.keyspace import Keyspace

KEYS, VALUE_BYTES = 100, 50 * KIB


def main() -> None:
    keyspace = Keyspace(MemoryBackend())
    for number in range(KEYS):
        keyspace.put(b"%d" % number, bytes(VALUE_BYTES))
    txn = keyspace.backend.begin_read()
    head = head_of(txn, ClusterId(1), b"")

    def send() -> int:
        return sum(map(len, snapshot_chunks(txn, head, chunk_bytes_max=32 * KIB)))

    send()  # a tracer, such as coverage, allocates memory when code first runs
    tracemalloc.start()
    print(send(), tracemalloc.get_traced_memory()[1])


if __name__ == "__main__":
    main()
