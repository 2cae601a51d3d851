"""Benchmarks of the store that need the launchers of the tests, or take too long for others."""
