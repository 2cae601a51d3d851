"""When a long range is paginated, its keys are counted once and the count stays correct."""

import pytest

from kvstore.backend.backend import SLICE
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.fast.range_counts import COUNTS_MAX, RangeCounts
from kvstore.mvcc.key_value import key_of
from kvstore.mvcc.range import RangeQuery, RangeResult
from tests.support.fast_paths import needs_fast_paths
from tests.support.storage.keyspace import EVERYTHING, Keyspace

KEYS = 20 * SLICE
LIMIT = SLICE


@pytest.fixture
def keyspace() -> Keyspace:
    filled = Keyspace(MemoryBackend())
    with filled.request() as writer:
        for number in range(KEYS):
            writer.put(b"%06d" % number, b"v", 0)
    return filled


def page(keyspace: Keyspace, query: RangeQuery) -> tuple[RangeResult, int]:
    """Read a page; return it and the number of slices that it took."""
    view = keyspace.store.view()
    kvs: list[bytes] = []
    slices = view.range_slices(query)
    steps = 0
    while True:
        steps += 1
        try:
            kvs += next(slices)
        except StopIteration as end:
            view.close()
            return RangeResult(kvs, end.value.count, end.value.more, view.revision), steps


def behind(found: RangeResult, **fields: int) -> RangeQuery:
    """Return the query for the next page."""
    start = key_of(found.kvs[-1]) + b"\x00"
    return RangeQuery(keys=KeyRange(start, None), limit=LIMIT, **fields)  # type: ignore[arg-type]


@needs_fast_paths
def test_only_the_first_page_counts_the_remaining_keys(keyspace: Keyspace) -> None:
    found, steps = page(keyspace, RangeQuery(keys=EVERYTHING, limit=LIMIT))
    assert steps > KEYS // SLICE
    left = KEYS

    while found.more:
        left -= LIMIT
        found, steps = page(keyspace, behind(found))
        assert (found.count, len(found.kvs)) == (left, LIMIT)
        assert steps <= 3
    assert left == LIMIT


@needs_fast_paths
def test_writes_between_pages_adjust_the_count_cheaply(keyspace: Keyspace) -> None:
    fixed, _ = page(keyspace, RangeQuery(keys=EVERYTHING, limit=LIMIT))
    revision = keyspace.store.revision
    for number in range(10):
        keyspace.put(b"%06d" % (KEYS - number))  # one of them is new
        keyspace.put(b"000000")
    keyspace.delete(b"%06d" % (KEYS - 20), b"%06d" % (KEYS - 15))

    now, steps = page(keyspace, behind(fixed))
    assert (now.count, steps <= 3) == (KEYS - LIMIT + 1 - 5, True)
    then, steps = page(keyspace, behind(fixed, revision=revision))
    assert (then.count, steps <= 3) == (KEYS - LIMIT, True)


def test_a_range_is_recounted_after_a_compaction(keyspace: Keyspace) -> None:
    found, _ = page(keyspace, RangeQuery(keys=EVERYTHING, limit=LIMIT))
    keyspace.delete(b"%06d" % (KEYS - 1))
    keyspace.put(b"new")
    keyspace.compact(keyspace.store.revision)
    keyspace.remove()

    found, _ = page(keyspace, behind(found))

    assert found.count == KEYS - LIMIT


@needs_fast_paths
def test_a_page_with_many_remaining_keys_is_read_in_slices(keyspace: Keyspace) -> None:
    first = RangeQuery(keys=EVERYTHING, limit=LIMIT)
    view = keyspace.store.view()
    assert view.short_range(first, 1 << 30) is None
    assert view.short_range(RangeQuery(keys=EVERYTHING, count_only=True), 1 << 30) is None
    view.close()
    page(keyspace, first)

    view = keyspace.store.view()
    found = view.short_range(first, 1 << 30)
    view.close()

    assert found is not None
    assert (found.count, len(found.kvs), found.more) == (KEYS, LIMIT, True)


def test_the_cache_is_bounded_and_skips_ranges_with_long_keys() -> None:
    counts = RangeCounts()

    for number in range(3 * COUNTS_MAX):
        counts.remember(KeyRange(b"%d" % (number % (2 * COUNTS_MAX)), None), number, number)
    assert len(counts) == COUNTS_MAX
    assert len(counts._latest) <= COUNTS_MAX
    counts.remember(KeyRange(b"k" * 5000, None), 1, 1)

    assert (KeyRange(b"k" * 5000, None), 1) not in counts._counts
