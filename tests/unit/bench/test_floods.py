"""The table and the goal of the flood benchmark."""

import pytest
from click.testing import CliRunner

from kvstore_bench.floods.catalog import FLOODS, NO_FLOOD, POLITE
from kvstore_bench.floods.command import floods
from kvstore_bench.floods.table import FloodLoad, Latency, Row, Table, read_rows


def rows(server, median_ms, *, is_limited=False, failures=0):
    calm = dict.fromkeys(POLITE, Latency(1.0, 2.0, 100, 0))
    flooded = dict.fromkeys(POLITE, Latency(median_ms, 50.0, 100, failures))
    return [
        Row(server, is_limited, NO_FLOOD, calm, None),
        *(Row(server, is_limited, name, flooded, FloodLoad(5e6, 0, 0.1)) for name in FLOODS),
    ]


@pytest.mark.parametrize(
    ("fair_ms", "limited_ms", "failures", "is_missed"),
    [(3.0, 9.0, 0, False), (9.0, 3.0, 0, False), (3.1, 3.1, 0, True), (9.0, 1.0, 1, True)],
)
def test_the_goal_is_met_without_a_limit_or_with_one(fair_ms, limited_ms, failures, is_missed):
    limited = rows("kvstore", limited_ms, is_limited=True, failures=failures)
    table = Table([*rows("etcd", 1.0), *rows("kvstore", fair_ms), *limited])
    assert len(table.missed_goals()) == is_missed * len(FLOODS) * len(POLITE)


@pytest.mark.slow
def test_a_short_run_measures_both_clients_without_and_with_a_limit(tmp_path):
    options = ["--no-etcd", "--members=1", "--seconds=0.2", f"--out={tmp_path}"]
    ended = CliRunner().invoke(floods, ["puts", *options, f"--directory={tmp_path}"])
    assert ended.exit_code == 0, ended.output

    measured, _ = read_rows(next(tmp_path.glob("*.jsonl")))
    assert [(row.flood, row.is_limited) for row in measured] == [
        (name, is_limited) for is_limited in (False, True) for name in (NO_FLOOD, "puts")
    ]
    assert all(row.load.bytes_per_s > 0 for row in measured[1::2])
    assert not any(latency.failures for row in measured for latency in row.latencies.values())
