"""The benchmark of a large store, on a tiny one."""

import sys

import pytest

from bench.store.large import command
from bench.store.large.dataset import Dataset, key, key_ranges, prefix
from bench.store.large.rows import Plan
from kvstore.testing.program import KVSTORED


def test_a_dataset_has_its_size_in_distinct_keys_that_are_spread_over_the_prefixes():
    dataset = Dataset.of_size(0.01)
    requests = list(dataset.transactions(range(dataset.keys)))
    puts = [operation.request_put for request in requests for operation in request.success]
    assert len({put.key for put in puts}) == dataset.keys
    assert sum(len(put.value) for put in puts) == pytest.approx(10**7, rel=0.05)
    assert sum(key(number) < prefix(30) for number in range(2000)) == pytest.approx(600, rel=0.1)


def test_the_ranges_of_a_group_hold_each_of_its_keys_once():
    keys = [name for name in map(key, range(30_000)) if name.startswith(prefix(7))]
    counts = [
        sum(start <= name < end for name in keys) for start, end in key_ranges(range(7, 8), 3)
    ]
    assert sum(counts) == len(keys)
    assert counts == pytest.approx([100] * 3, rel=0.3)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [("defrag", "no row defrag"), ("--consume", "need --keep"), ("--size=0", "is in GB")],
)
def test_wrong_arguments_are_refused_before_a_store_is_filled(arguments, message, capsys):
    with pytest.raises(SystemExit, match="2"):
        command.main([arguments])
    assert message in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the benchmarks measure through /proc")
def test_rows_run_on_a_copy_of_the_kept_store(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("kvstore_bench.machine.MEMORY_FILE_SYSTEMS", ())  # no figure is judged
    plan = Plan(rows=("backup", "watchers", "restore"), count=100, in_flight=1)
    storage = command.Storage(tmp_path, tmp_path / "kept")
    assert command.measure(plan, {"kvstore": KVSTORED}, [Dataset(200)], storage) == 0
    table = capsys.readouterr().out
    for row in ("backup: puts/s", "100 watchers: anonymous MiB", "restore and start: s"):
        assert f"| {row} | " in table
    assert [path.name for path in tmp_path.glob("*/*")] == ["kvstore-200"]
