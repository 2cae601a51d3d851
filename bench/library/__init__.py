"""Benchmarks of kvstore as a library: embedded nodes, and simulated tests."""
