"""The rows and the screen of `kvstore top`."""

from dataclasses import replace

import click
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.cli.top_view import TITLES, Sample, View, rows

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


NOTE = "memberID:1234567890123456789 alarm:NOSPACE; etcdserver: no leader; and some more words"


def busy_view(name: str = "m") -> View:
    view = View()
    for second, puts in enumerate([0, 0, 70_000, 210_000]):
        first = replace(sample(second, puts), name=f"{name}1", revision=12_345_678)
        second_member = replace(
            first, endpoint="http://m2:2379", name=f"{name}2", role="follower", applied_index=4
        )
        away = Sample(endpoint="http://m3:2379", at=0, name=f"{name}3", note="connection refused")
        view.add([replace(first, note=NOTE), second_member, away])
    return view


def lines(view: View, width: int = 80, height: int = 24) -> list[str]:
    return click.unstyle(view.screen(width, height)).split("\n")


def order(view: View) -> list[str]:
    return [line.split()[0] for line in lines(view)[3:6]]


@given(st.integers(30, 250), st.integers(1, 60), st.text("srp?", max_size=8), st.integers(1, 90))
def test_the_screen_fits_the_terminal(width: int, height: int, keys: str, name_length: int) -> None:
    view = busy_view("m" * name_length)
    for key in keys:
        view.press(key)
    found = lines(view, width, height)
    assert len(found) <= height
    assert max(map(len, found)) <= width


@pytest.mark.parametrize(
    ("width", "hidden"),
    [(200, []), (80, ["ENDPOINT"]), (60, ["ENDPOINT", "REVISION", "TXN/s", "DEL/s"])],
)
def test_a_narrow_terminal_hides_columns_and_truncates_nothing(
    width: int, hidden: list[str]
) -> None:
    found = lines(busy_view(), width)
    assert found[2].split() == [title for title in TITLES[:-1] if title not in hidden]
    assert {"leader", "140k"} <= set(found[3].split())
    text = " ".join(" ".join(found).split())
    assert "…" not in text
    assert f"m1: {NOTE}" in text
    assert "m3 (http://m3:2379): connection refused" in text


def test_the_chart_shows_the_history_from_zero_to_the_peak() -> None:
    assert "PUT/s  140k  ▁▅█ peak 140k" in lines(busy_view())


def test_keys_sort_pause_and_explain() -> None:
    view = busy_view()
    assert order(view) == ["m1", "m2", "m3"]
    view.press("s")
    view.press("s")
    assert "sorted by LAG" in lines(view)[0]
    assert order(view) == ["m2", "m1", "m3"]
    view.press("r")
    assert order(view) == ["m3", "m1", "m2"]
    view.press(" ")
    assert lines(view)[0].startswith("PAUSED")
    view.press("?")
    assert "r      Reverse the order." in lines(view)


def test_a_member_without_a_status_has_no_lag() -> None:
    refusing = Sample(endpoint="http://m2:2379", at=1.0, role="follower")
    assert rows([], [sample(1.0, 1), refusing])[1][TITLES.index("LAG")] == "-"
