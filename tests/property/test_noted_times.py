"""The stored series of revision timestamps, compared with a list of all samples."""

from bisect import bisect_left
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.limits import MIB
from kvstore.member.maintenance.revision_times import (
    HOURS,
    MINUTES,
    SECONDS,
    Sample,
    Series,
    SeriesLayout,
)

MEASURES = SeriesLayout(spacing_ms=100, first_id=7, parts_max=3, samples_max=4)

STEPS = st.lists(st.tuples(st.integers(0, 300), st.integers(1, 50)), max_size=60)
"""The milliseconds and revisions that pass before each sample."""
UNSTEADY_STEPS = st.lists(
    st.tuples(st.integers(0, 300) | st.integers(-3000, 300), st.integers(1, 50)), max_size=60
)
"""The same, with a clock that sometimes jumps backward."""
Steps = list[tuple[int, int]]


def written(steps: Steps) -> tuple[dict[int, bytes], list[Sample]]:
    """Record each sample under a new leader; return the stored data and the samples."""
    store: dict[int, bytes] = {}
    samples: list[Sample] = []
    now, revision = 10_000, 1
    for pause, changes in steps:
        now += pause
        revision += changes
        writer = Series(MEASURES, store.get)
        writer.catch_up()
        sample = Sample(now, revision)
        if (part := writer.with_sample(sample)) is not None:
            store[part[0]] = part[1]
            samples.append(sample)
    return store, samples


def opened(store: dict[int, bytes]) -> Series:
    series = Series(MEASURES, store.get)
    series.catch_up()
    return series


def left_in(series: Series, samples: list[Sample]) -> list[Sample]:
    return [] if series.oldest is None else samples[samples.index(series.oldest) :]


@pytest.mark.slow
@given(UNSTEADY_STEPS, st.lists(st.integers(0, 30_000), min_size=1))
def test_the_last_sample_up_to_a_time_is_found(steps: Steps, moments: list[int]) -> None:
    store, samples = written(steps)
    series = opened(store)
    for moment in moments:
        before = [sample for sample in left_in(series, samples) if sample.unix_ms <= moment]
        assert series.at(moment) == (before[-1] if before else None)


@pytest.mark.slow
@given(UNSTEADY_STEPS)
def test_the_first_sample_of_each_revision_is_found(steps: Steps) -> None:
    store, samples = written(steps)
    series = opened(store)
    left = left_in(series, samples)
    revisions = [sample.revision for sample in left]
    if left:
        for revision in range(revisions[0] + 1, revisions[-1] + 1):
            assert series.since(revision) == left[bisect_left(revisions, revision)]
        assert series.since(revisions[0]) is None  # it may be older than the remaining samples
        assert series.since(revisions[-1] + 1) is None


@given(STEPS)
def test_only_the_oldest_samples_are_evicted(steps: Steps) -> None:
    store, samples = written(steps)
    least = (MEASURES.parts_max - 1) * MEASURES.samples_max
    assert len(left_in(opened(store), samples)) >= min(len(samples), least)
    assert len(store) <= MEASURES.parts_max
    assert all(later.unix_ms - earlier.unix_ms >= 100 for earlier, later in pairwise(samples))


@pytest.mark.slow
@given(UNSTEADY_STEPS, st.integers(1, 20))
def test_incremental_loading_gives_the_same_series_as_loading_once(
    steps: Steps, every: int
) -> None:
    store: dict[int, bytes] = {}
    series = opened(store)
    for end in range(0, len(steps) + 1, every):
        store.update(written(steps[:end])[0])
        series.catch_up()
        new = opened(store)
        assert (series.oldest, series.newest) == (new.oldest, new.newest)
        for moment in range(0, 30_000, 3000):
            assert series.at(moment) == new.at(moment)


def test_ten_years_of_samples_take_less_than_two_mebibytes() -> None:
    total = 0
    for measures in (SECONDS, MINUTES, HOURS):
        store: dict[int, bytes] = {}
        for number in range(measures.samples_max):
            unix_ms = 1_766_390_400_000 + number * (measures.spacing_ms + 150)
            series = Series(measures, store.get)
            series.catch_up()
            part = series.with_sample(Sample(unix_ms, 20 * unix_ms))  # 20,000 writes a second
            assert part is not None
            store[part[0]] = part[1]
        (full,) = store.values()
        total += len(full) * measures.parts_max
    assert total < 2 * MIB
