"""Measures a cache's memory.

    python -m tests.support.clients.cache_memory ENDPOINT KEYS VALUE_BYTES

Prints the size of the keys and values, and the process's peak RSS before the cache, after loading
it, and after a new listing in which every value has changed. All are in bytes.
"""

import sys
import threading
from pathlib import Path

from kvstore.client import CacheChange, Client, Put

_KEY = b"measured/%011d"


def peak_bytes() -> int:
    lines = Path("/proc/self/status").read_text().splitlines()
    return 1024 * next(int(line.split()[1]) for line in lines if line.startswith("VmHWM"))


def write(client: Client, count: int, value: bytes) -> int:
    for start in range(0, count, 128):
        puts = [Put(_KEY % number, value) for number in range(start, min(start + 128, count))]
        revision = client.txn(success=puts, idempotent=True).header.revision
    return revision


def main(endpoint: str, count: int, value_bytes: int) -> None:
    client = Client(endpoint).within(120)
    is_paused, may_resume, revisions = threading.Event(), threading.Event(), set()

    def on_change(change: CacheChange) -> None:
        if change.key == b"measured/pause" and change.value is not None:
            cache._watch._drop()  # type: ignore[union-attr]  # as if the connection broke
            is_paused.set()
            may_resume.wait()
        elif change.previous is not None:
            revisions.add(cache.revision)

    write(client, count, b"a" * value_bytes)
    before = peak_bytes()
    with client.cache("measured/", on_change=on_change) as cache:
        assert len(cache) == count
        loaded = peak_bytes()
        client.put("measured/pause", "")
        is_paused.wait()
        client.delete("measured/pause")
        client.compact(write(client, count, b"b" * value_bytes))
        may_resume.set()
        cache.catch_up(timeout=None)
        assert set(cache.values()) == {b"b" * value_bytes}
        assert len(revisions) <= 1, "the changes came from the watch, not from a listing"
    print(count * (len(_KEY % 0) + value_bytes), before, loaded, peak_bytes())


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
