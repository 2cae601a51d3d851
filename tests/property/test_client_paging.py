"""A scan returns exactly its range, in bounded pages and at a cost in proportion to its size."""

import random
from bisect import bisect_left
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.client import EVERYTHING, Header, KeyValue, RangeResult
from kvstore.client.keys import on_the_wire
from kvstore.client.paging import PAGE_BYTES, Pager

awkward_keys = st.lists(st.sampled_from(b"\x00\x01a\xfe\xff"), min_size=1, max_size=5).map(bytes)


def pages_of(
    stored: list[bytes], keys: KeyRange, page_size: int, value: bytes = b""
) -> list[RangeResult]:
    """Run a scan against a model of the Range RPC."""
    pager, pages = Pager(keys, page_size=page_size, revision=0, keys_only=False), []
    while not pager.is_done:
        get = pager.request()
        assert get.revision == (7 if pages else 0)
        start, end = KeyRange.of(*on_the_wire(get.keys))
        low = bisect_left(stored, start)
        high = max(low, len(stored) if end is None else bisect_left(stored, end))
        found = stored[low : min(high, low + get.limit)]
        kvs = tuple(KeyValue(key, value, 1, 1, 1, 0) for key in found)
        pages.append(
            RangeResult(Header(1, 1, 7 + len(pages), 1), kvs, high - low > len(kvs), high - low)
        )
        pager.received(pages[-1])
    return pages


@pytest.mark.slow
@given(
    st.sets(awkward_keys, min_size=30, max_size=120),
    st.just(b"") | awkward_keys,
    st.none() | awkward_keys.filter(lambda key: key != b"\x00"),
    st.integers(1, 3),
)
def test_the_pages_add_up_to_the_range(
    stored: set[bytes], start: bytes, end: bytes | None, page_size: int
) -> None:
    keys = KeyRange(start, end)
    pages = pages_of(sorted(stored), keys, page_size)
    assert [kv.key for page in pages for kv in page] == sorted(k for k in stored if k in keys)
    assert max(map(len, pages)) <= page_size


@pytest.mark.parametrize(
    "key_of",
    [
        lambda n: b"users/%08d" % n,
        lambda n: b"users/%d/a/long/constant/part/of/the/key/%d" % (n // 700, n),
        lambda n: b"%032x" % random.Random(n).getrandbits(128),
    ],
    ids=["numbered", "nested", "hashed"],
)
def test_the_server_does_not_count_the_whole_rest_for_every_page(
    key_of: Callable[[int], bytes],
) -> None:
    size, page_size = 20_000, 20
    pages = pages_of(sorted(map(key_of, range(size))), EVERYTHING, page_size)
    assert sum(page.count for page in pages) < 40 * size  # rather than 500 times
    assert len(pages) < 2 * size / page_size


def test_pages_of_large_values_have_few_keys() -> None:
    pages = pages_of([b"%04d" % n for n in range(200)], EVERYTHING, 1000, bytes(MIB))
    assert len(pages[0]) <= 32
    assert max(map(len, pages[1:])) * MIB <= PAGE_BYTES


def test_a_page_that_is_too_large_shrinks_to_one_key() -> None:
    pager = Pager(EVERYTHING, page_size=1000, revision=0, keys_only=False)
    assert [pager.shrink() for _ in range(3)] == [True, True, False]
    assert pager.request().limit == 1
