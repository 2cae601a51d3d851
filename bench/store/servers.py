"""The kvstore server as the repository's benchmarks start it."""

from dataclasses import replace

from tests.support.clusters.process import KVSTORED

BENCH_KVSTORED = replace(KVSTORED, environment={"KVSTORE_FAILPOINTS": ""})
"""The tests' server without failpoints, which add a file lookup to every fsync."""
