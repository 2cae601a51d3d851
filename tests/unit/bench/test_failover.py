"""The failover benchmark's checks and figures."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from kvstore_bench.cli import bench
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.failover import table
from kvstore_bench.failover.history import History, Request, Stored

REQUESTS = [
    Request(sent_at=0.5, ended_at=1.0, key="a", revision=2),
    Request(sent_at=1.0, ended_at=2.0, key="unknown", error="timed out"),
    Request(sent_at=2.0, ended_at=2.5, revision=2),
    Request(sent_at=3.75, ended_at=4.0, key="b", revision=3),
]
EVENTS = [("a", 2), ("b", 3), ("end", 4)]
STORED = {key: Stored(revision, 1) for key, revision in EVENTS}
HISTORY = History(REQUESTS, [EVENTS], [2.0, 9.0])
STALE_READ = Request(sent_at=4.5, ended_at=4.6, revision=2)


@pytest.mark.parametrize(
    ("history", "stored", "problem"),
    [
        (HISTORY, STORED | {"unknown": Stored(6, 2)}, "applied 2 times"),
        (HISTORY, {"a": STORED["a"]}, "b at revision 3 is lost"),
        (replace(HISTORY, requests=[*REQUESTS, STALE_READ]), STORED, "stale revision 2"),
        (replace(HISTORY, watches=[EVENTS[1:]]), STORED, "a watch saw"),
        (replace(HISTORY, watches=[[EVENTS[0], *EVENTS]]), STORED, "a watch saw"),
    ],
)
def test_only_a_wrong_history_is_rejected(
    history: History, stored: dict[str, Stored], problem: str
) -> None:
    HISTORY.check(STORED)
    HISTORY.check(STORED | {"unknown": Stored(5, 1)})
    with pytest.raises(LoadFailed, match=problem):
        history.check(stored)


def row_of(history: History) -> table.Row:
    return table.row_of(history, table.Round(0, 4, 5, 1), event="kill", client="Go", server="etcd")


def test_neither_reads_nor_errors_end_a_pause() -> None:
    line = table.text([row_of(HISTORY)] * 2).splitlines()[-1]
    assert line == "| kill | etcd | Go | 2 | 3,000 | 3,000 | 250 | 8 | 2 | 2 | 2 |"


def test_a_client_that_hangs_pauses_for_the_whole_round() -> None:
    hung = Request(sent_at=0.0, ended_at=9.0, client=1, key="c", revision=9)
    assert row_of(replace(HISTORY, requests=[*REQUESTS, hung])).pause_ms == 5000


def test_an_unknown_event_is_refused_with_the_known_ones() -> None:
    result = CliRunner().invoke(bench, ["failover", "flood"])
    assert result.exit_code == 2
    assert "available: none, kill-leader" in result.output
