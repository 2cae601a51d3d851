"""Benchmarks of the Kubernetes side. `idle_nodes` and `startup_time` are parts of the others."""
