"""Usage from a container's counters, across its starts."""

from kvstore_kube.kube_api.resource_metrics import Reading, Usage, usage


def test_a_new_or_restarted_container_is_measured_from_its_start() -> None:
    now = Reading(at=110, cpu_s=2, memory_bytes=5, started_at=106)
    assert usage(None, now) == usage(Reading(100, 1, 5, 50), now) == Usage(110, 4, 0.5, 5)


def test_a_counter_that_fell_or_a_repeated_reading_says_nothing() -> None:
    before = Reading(100, 9, 5)
    assert usage(before, Reading(110, 2, 5)) is None
    assert usage(before, before) is None
