"""Benchmarks that need this repository. `kvstore bench` itself is in `src/kvstore_bench`."""
