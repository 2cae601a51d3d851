"""The read cache serves recently read keys, and always agrees with the keyspace."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.backend.backend import Reader
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.mvcc.fast import read_cache
from kvstore.mvcc.fast.read_cache import ReadCache
from kvstore.mvcc.long_values import live_key_values
from tests.support.fast_paths import needs_fast_paths
from tests.support.storage.keyspace import Keyspace

KEYS = [b"a", b"b", b"c", b"long" * 200]
WAYS = st.sampled_from(["put", "batch", "delete"])


def write(keyspace: Keyspace, way: str, key: bytes, value: bytes) -> None:
    """Change a key through one of the write paths."""
    with keyspace.request() as writer:
        if way == "put" or (way != "delete" and len(key) > 100):
            writer.put(key, value, 0)
        elif way == "batch":
            batch = writer.begin_batch()
            batch.put(key, value, 0)
            batch.end_request()
            writer.store_batch(batch)
    if way == "delete":
        keyspace.delete(key)


def found_one_by_one(keyspace: Keyspace, keys: list[bytes]) -> list[bytes | None]:
    """Read keys from the trees, bypassing the cache."""
    view = keyspace.store.view()
    found = [view.get(key) for key in keys]
    view.close()
    return [None if each is None else each.key_value for each in found]


@pytest.mark.slow
@given(
    st.lists(
        st.tuples(
            WAYS,
            st.sampled_from(KEYS),
            st.sampled_from([b"short", b"x" * 5000]),
            st.lists(st.sampled_from([*KEYS, b"never"]), min_size=1, max_size=6),
        ),
        max_size=20,
    )
)
def test_reads_are_current_after_every_kind_of_write(
    steps: list[tuple[str, bytes, bytes, list[bytes]]],
) -> None:
    keyspace = Keyspace(MemoryBackend())
    for way, key, value, wanted in steps:
        write(keyspace, way, key, value)
        view = keyspace.store.view()
        for _ in range(2):
            assert view.key_values(wanted) == found_one_by_one(keyspace, wanted)
        view.close()


def test_an_older_view_keeps_its_values() -> None:
    keyspace = Keyspace(MemoryBackend())
    keyspace.put(b"k", b"old")
    old = keyspace.store.view()
    before = old.key_value(b"k")
    keyspace.put(b"k", b"new")
    new = keyspace.store.view()
    after = new.key_value(b"k")
    assert before is not None
    assert after is not None
    assert (before[-3:], after[-3:]) == (b"old", b"new")
    assert (old.key_value(b"k"), new.key_value(b"k")) == (before, after)


@needs_fast_paths
def test_a_key_is_looked_up_once() -> None:
    keyspace = Keyspace(MemoryBackend())
    keyspace.put(b"k")
    keyspace.put(b"other")
    view = keyspace.store.peek()
    first = view.key_value(b"k")
    assert view.key_value(b"k") is first
    keyspace.put(b"other")
    view = keyspace.store.peek()
    assert view.key_value(b"k") is first
    keyspace.put(b"k")
    assert keyspace.store.peek().key_value(b"k") != first


@needs_fast_paths
@pytest.mark.parametrize("way", ["put", "batch"])
def test_a_write_updates_a_cached_key(way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    keyspace = Keyspace(MemoryBackend())
    keyspace.put(b"k", b"old")
    assert keyspace.store.peek().key_value(b"k")
    write(keyspace, way, b"k", b"new")
    stored = found_one_by_one(keyspace, [b"k"])
    monkeypatch.delattr(read_cache, "live_key_values")
    assert keyspace.store.peek().key_values([b"k"]) == stored


@pytest.mark.parametrize(("value_bytes", "known"), [(10, 100), (400, 100), (1800, 3), (100_000, 0)])
def test_values_that_grow_stay_within_the_bounds(value_bytes: int, known: int) -> None:
    keyspace = Keyspace(MemoryBackend())
    keys = [b"%05d" % number for number in range(100)]
    for key in keys:
        keyspace.put(key, b"v")
    cache = ReadCache(keyspace.store.revision, bytes_max=100_000)
    cache.key_values(keyspace.backend.peek(), keys)
    with keyspace.request() as writer:
        for key in [*keys, b"never read"]:
            writer.put(key, b"v" * value_bytes, 0)
    cache.advance(writer.revision, writer.changed)
    assert len(cache) == known
    txn = keyspace.backend.peek()
    assert cache.key_values(txn, keys) == live_key_values(txn, keys)


@pytest.mark.parametrize("value_bytes", range(65_515, 65_530))
def test_writes_and_reads_have_the_same_size_limit_for_caching(value_bytes: int) -> None:
    keyspace, txn = stored([b"k"])
    written, read = (ReadCache(keyspace.store.revision) for _ in range(2))
    written.key_values(txn, [b"k"])
    with keyspace.request() as writer:
        writer.put(b"k", bytes(value_bytes), 0)
    written.advance(writer.revision, writer.changed)
    read.key_values(keyspace.backend.peek(), [b"k"])
    assert len(written) == len(read)


def test_memory_is_bounded_and_long_values_are_not_cached() -> None:
    keyspace = Keyspace(MemoryBackend())
    keys = [b"%05d" % number for number in range(5000)]
    for key in keys:
        keyspace.put(key, b"v" * 100)
    keyspace.put(b"long", b"v" * 100_000)
    txn = keyspace.backend.begin_read()
    cache = ReadCache(keyspace.store.revision, bytes_max=200_000)
    for key in [*keys, b"long"]:
        assert cache.key_values(txn, [key]) == live_key_values(txn, [key])
    assert 300 < len(cache) < 200_000 / 300
    assert cache.key_values(txn, keys) == live_key_values(txn, keys)
    assert 300 < len(cache) < 200_000 / 300, "many that are read at once are bounded, too"
    txn.close()


def test_long_values_do_not_evict_short_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    short, long = ([b"%c%d" % (kind, number) for number in range(100)] for kind in b"sl")
    keyspace, _ = stored(short)
    for key in long:
        keyspace.put(key, b"v" * 4000)
    txn = keyspace.backend.peek()
    cache = ReadCache(keyspace.store.revision, bytes_max=200_000)
    first = cache.key_values(txn, short)
    cache.key_values(txn, long)
    assert len(cache) == len(short) + 2
    monkeypatch.delattr(read_cache, "live_key_values")
    assert cache.key_values(txn, short) == first


def stored(keys: list[bytes]) -> tuple[Keyspace, Reader]:
    keyspace = Keyspace(MemoryBackend())
    with keyspace.request() as writer:
        for key in keys:
            writer.put(key, b"v", 0)
    return keyspace, keyspace.backend.peek()
