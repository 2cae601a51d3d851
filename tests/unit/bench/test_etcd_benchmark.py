"""Parsing the output of etcd's `benchmark` tool, including errors."""

import pytest

from kvstore_bench.drivers import LoadFailed
from kvstore_bench.drivers.etcd_benchmark import parse_summary

OUTPUT = """
Summary:
  Total:\t1.25 secs.
  Slowest:\t1.0e-01 secs.
  Requests/sec:\t2400.5

Latency distribution:
  50% in 0.002 secs.
  99% in 0.05 secs.
  99.9% in 0.09 secs.
"""


def test_the_summary_is_parsed() -> None:
    assert parse_summary(OUTPUT) == {
        "total_s": 1.25,
        "max_s": 0.1,
        "rate": 2400.5,
        "p50_s": 0.002,
        "p99_s": 0.05,
        "p999_s": 0.09,
    }


@pytest.mark.parametrize("output", ["", f"{OUTPUT}\nError distribution:\n  [3]\tunavailable.\n"])
def test_output_with_errors_is_refused(output: str) -> None:
    with pytest.raises(LoadFailed):
        parse_summary(output)
