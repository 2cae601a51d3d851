"""The rows of `kvstore top`."""

from kvstore.cli.top import TITLES, Sample, rows

PUTS = "etcd_mvcc_put_total"


def sample(at: float, puts: float, *, applied: int = 10) -> Sample:
    return Sample(
        endpoint="http://m1:2379",
        at=at,
        name="m1",
        role="leader",
        revision=7,
        applied_index=applied,
        size_bytes=3 * 1024 * 1024,
        metrics={PUTS: puts, "etcd_debugging_mvcc_watcher_total": 2},
    )


def test_rates_are_computed_between_two_samples() -> None:
    (row,) = rows([sample(1.0, 100)], [sample(3.0, 500)])
    shown = dict(zip(TITLES, row, strict=True))
    assert shown["PUT/s"] == "200"
    assert (shown["WATCHERS"], shown["SPACE"]) == ("2", "3.0 MiB")
    assert shown["TXN/s"] == "-", "the metric is missing"


def test_a_restarted_member_has_no_negative_rate() -> None:
    (row,) = rows([sample(1.0, 100)], [sample(2.0, 5)])
    assert row[TITLES.index("PUT/s")] == "0"


def test_lag_is_the_distance_to_the_highest_applied_index() -> None:
    behind = Sample(endpoint="http://m2:2379", at=1.0, role="follower", applied_index=4)
    found = rows([], [sample(1.0, 1), behind])
    assert [row[TITLES.index("LAG")] for row in found] == ["0", "6"]


def test_an_unreachable_member_shows_the_error() -> None:
    away = Sample(endpoint="http://m2:2379", at=0.0, name="m2", note="connection refused")
    (row,) = rows([], [away])
    assert len(row) == len(TITLES)
    assert (row[2], row[-1]) == ("away", "connection refused")
